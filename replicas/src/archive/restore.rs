//! Loads the items of a new partition from a manifest, in the order of their keys (R62).

use bytes::Bytes;
use futures::future::join;
use stator_backup::{Cut, Error, Manifest, Part, Version, document, names};
use stator_model::EncodedItem;
use stator_model::api::PutItem;
use stator_model::write::PreparedWrite;
use stator_storage::partition::ArchiveStep;
use stator_storage::partition::archive::Restore;

use super::{Failure, Leader};

/// The items for an entry, and the key of the last one.
struct Batch {
    items: Vec<PreparedWrite>,
    last_key: Bytes,
}

impl Leader {
    /// Loads the remaining items, and ends the restore unless the failure is temporary.
    pub(super) async fn restore(&self, restore: Restore) -> Result<(), Failure> {
        let _permit = self.archives.restores.acquire().await;
        let end = match self.load(restore).await {
            Ok(()) => Ok(()),
            Err(Failure::Store(error)) if !error.is_temporary() => Err(error.to_string()),
            Err(failure) => return Err(failure),
        };
        self.submit(ArchiveStep::EndRestore(end)).await.map(drop)
    }

    async fn load(&self, restore: Restore) -> Result<(), Failure> {
        let (store, spec) = (self.store()?, &self.replica.spec);
        let Manifest { moment_ms, parts, .. } = document::get(store, &restore.manifest).await?;
        let own = names::partition("", spec.hash_start, spec.hash_end);
        let part = parts.into_iter().find(|part| part.folder.ends_with(&own));
        let part = part.ok_or_else(|| Error::damaged(&restore.manifest, "it lacks a partition"))?;
        let mut cut = Cut::open(store, &part, [moment_ms; 2], restore.after).await?;
        let mut batch = self.next_batch(&mut cut, &part).await?;
        while !batch.items.is_empty() {
            let (written, next) = join(self.write(batch), self.next_batch(&mut cut, &part)).await;
            written?;
            self.succeeded();
            batch = next?;
        }
        Ok(())
    }

    async fn next_batch(&self, cut: &mut Cut<'_>, part: &Part) -> Result<Batch, Error> {
        let spec = &self.replica.spec;
        let (mut batch, mut bytes) = (Batch { items: Vec::new(), last_key: Bytes::new() }, 0);
        while bytes < self.node.batches.delivery_bytes
            && let Some(Version { key, item, .. }) = cut.next().await?
        {
            let Some(item) = item else { continue };
            bytes += key.len() + item.len();
            let put = PutItem { item: EncodedItem::from_bytes(item), ..PutItem::default() };
            let has_key = |write: &PreparedWrite| {
                let hash = write.key.hash();
                spec.owns(hash) && key.strip_prefix(&hash.to_be_bytes()) == Some(write.key.bytes())
            };
            let write = put.prepare(&spec.key_schema).ok().filter(has_key);
            let invalid = || Error::damaged(&part.folder, "an item does not fit the table");
            batch.items.push(write.ok_or_else(invalid)?);
            batch.last_key = key;
        }
        Ok(batch)
    }

    /// Writes a batch in as many entries as it needs. The partition skips what it has already.
    async fn write(&self, batch: Batch) -> Result<(), Failure> {
        loop {
            let outcome = self.submit(ArchiveStep::Load(batch.items.clone())).await;
            let restore = self.settings()?.restore.filter(|restore| restore.end.is_none());
            if restore.ok_or(Failure::Replica)?.after >= batch.last_key {
                return Ok(());
            }
            // A busy log refuses entries. Reading the store again would cost more than waiting.
            if outcome.is_err() {
                self.node.runtime.sleep(super::PAUSE_MIN).await;
            }
        }
    }
}
