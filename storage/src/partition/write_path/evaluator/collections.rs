//! Tracks the sizes of item collections, in tables with local indexes.

use bytes::Bytes;
use stator_model::EncodedItem;
use stator_model::api::ItemCollectionMetrics;
use stator_model::error::{Error as RequestError, ErrorKind};
use stator_model::key::Key;
use stator_model::limits::ITEM_COLLECTION_BYTES_MAX;

use super::PartitionEvaluator;
use crate::error::{Error, Result};
use crate::item::walked_size;
use crate::key::{collection_key, hex, primary_key};
use crate::machine::Draft;
use crate::partition::collection;
use crate::partition::entry;

/// How a write changes the size of a collection.
pub(super) struct CollectionChange {
    /// The engine key of the collection.
    key: Bytes,
    before: u64,
    pub(super) after: u64,
    /// The index of the in-flight entry that set the size `before`; zero if the size was read from
    /// the engine.
    index: u64,
}

impl PartitionEvaluator {
    /// The size of a collection in bytes after all entries in flight, and the index of the entry
    /// that has set it.
    fn collection(&self, key: &Bytes) -> Result<(u64, u64)> {
        if let Some((index, size)) = self.collections.get(key) {
            return Ok((*size, index));
        }
        Ok((collection::read(self.engine.as_ref(), key)?, 0))
    }

    /// The bytes that an item adds to its collection: its own, and those of its entry in each local
    /// index.
    fn bytes_in_collection(&self, engine_key: &Bytes, image: Option<&EncodedItem>) -> Result<u64> {
        let Some(image) = image else { return Ok(0) };
        let own = walked_size(image, engine_key)?;
        let corrupt = |error: RequestError| {
            Error::corruption(format!("item {}", hex(engine_key)), 0, error.message())
        };
        let schema = &self.spec.key_schema;
        let indexed = schema.local_indexes.iter().map(|index| {
            if image.attribute(&index.sort.name)?.is_none() {
                return Ok(0);
            }
            let entry = index.entry_of(schema, image)?;
            entry.map_or(Ok(own), |entry| entry.stored_size().map(|size| size as u64))
        });
        let indexed: std::result::Result<u64, _> = indexed.sum();
        Ok(own + indexed.map_err(corrupt)?)
    }

    /// How an item's collection changes when one image replaces another. `None` in a table without
    /// local indexes.
    pub(super) fn collection_change(
        &self,
        engine_key: &Bytes,
        images: [Option<&EncodedItem>; 2],
    ) -> Result<Option<CollectionChange>> {
        if self.spec.key_schema.local_indexes.is_empty() {
            return Ok(None);
        }
        let corrupt = |what: &str| Error::corruption(format!("item {}", hex(engine_key)), 0, what);
        let primary = primary_key(&self.spec.key_schema, engine_key);
        let primary =
            primary.ok_or_else(|| corrupt("its key does not match the table's key schema"))?;
        let key = collection_key(self.spec.table_id, &primary);
        let (before, index) = self.collection(&key)?;
        let [old, new] = images;
        // Saturate instead of failing the write: the stored size may omit items that were written
        // before sizes were tracked.
        let without = before.saturating_sub(self.bytes_in_collection(engine_key, old)?);
        let after = without.saturating_add(self.bytes_in_collection(engine_key, new)?);
        Ok(Some(CollectionChange { key, before, after, index }))
    }

    /// Whether the partition is so large that a collection in it may be near its limit.
    pub(super) fn may_have_full_collections(&self) -> bool {
        let indexes = self.spec.key_schema.local_indexes.len() as u64;
        let upper_bound = self.state.counters.size_bytes.saturating_mul(1 + indexes);
        indexes > 0 && upper_bound > ITEM_COLLECTION_BYTES_MAX - (16 << 20)
    }

    /// Adds the new size of a collection to the draft. Returns the number of writes added: 1, or 0
    /// if the size is unchanged.
    pub(super) fn resize(&mut self, collection_change: CollectionChange, draft: &mut Draft) -> u32 {
        let CollectionChange { key, before, after, .. } = collection_change;
        if before == after {
            return 0;
        }
        let value = (after > 0).then(|| collection::seal(&key, after));
        entry::push(&mut draft.payload, &key, value.as_deref());
        self.collections.put(draft.index, key, after);
        1
    }

    /// The reported size of an item's collection, and the entry that it depends on. `None` in a
    /// table without local indexes.
    pub(super) fn metrics_of(&self, key: &Key) -> Result<Option<(ItemCollectionMetrics, u64)>> {
        if self.spec.key_schema.local_indexes.is_empty() {
            return Ok(None);
        }
        let (size_bytes, index) = self.collection(&collection_key(self.spec.table_id, key))?;
        Ok(Some((self.metrics(key, size_bytes), index)))
    }

    /// Reports that an item's collection has this size.
    pub(super) fn metrics(&self, key: &Key, size_bytes: u64) -> ItemCollectionMetrics {
        ItemCollectionMetrics::of(key, &self.spec.key_schema, size_bytes)
    }
}

impl CollectionChange {
    /// Refuses a write that makes a collection exceed its limit. Also returns the entry that the
    /// size depends on.
    pub(super) fn check(&self) -> std::result::Result<(), (RequestError, u64)> {
        if self.after <= self.before || self.after <= ITEM_COLLECTION_BYTES_MAX {
            return Ok(());
        }
        let kind = ErrorKind::ItemCollectionSizeLimitExceeded;
        Err((RequestError::new(kind, "Collection size exceeded."), self.index))
    }
}
