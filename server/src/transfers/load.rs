//! Writes the items of objects into a table, in the order of their names.
//!
//! After a failover, the items since the last recorded progress are put again.

use std::time::Duration;

use futures::future::try_join;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use stator_backup::{Object, Store as _};
use stator_catalog::records::TableRecord;
use stator_model::ErrorKind;
use stator_model::api::{BatchWriteItem, WriteRequest};
use stator_model::schema::TableStatus;
use tokio::time::Instant;

use super::input::{self, Portion};
use super::{Job, Load, POLL_INTERVAL, Progress, State, Stop, Transfer, context};

/// The most objects of a job, as in DynamoDB.
const OBJECTS_MAX: usize = 50_000;
const BATCH_ITEMS: usize = 25;
const BATCHES_AT_ONCE: usize = 16;
const SAVE_EVERY: Duration = Duration::from_millis(500);

impl Job<'_> {
    /// Fills the new table, and opens it. If the objects cannot be read, it deletes the table.
    pub(super) async fn import(&mut self, load: &Load) -> Result<(), Stop> {
        if self.ready_table().await?.settings.filling.is_some() {
            let loaded = self.load(load).await.map_err(|stop| self.limit(stop));
            let table = self.ready_table().await?;
            let new = match &loaded {
                Ok(()) => {
                    TableRecord { settings: table.settings.with_filling(None), ..table.clone() }
                }
                Err(Stop::End(_)) => TableRecord { status: TableStatus::Deleting, ..table.clone() },
                Err(_) => return loaded,
            };
            if !self.backups.service.records(&context(self.backups)).change(&table, &new).await? {
                return Err(crate::errors::unavailable("the table has changed").into());
            }
            loaded?;
        }
        while self.ready_table().await?.describe().status == TableStatus::Creating {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let Progress { errors, first_error: Some(first), .. } = &self.transfer.progress else {
            return Ok(());
        };
        let why =
            format!("{errors} items were invalid and were not imported. The first one: {first}");
        Err(Stop::failed("ItemValidationError", why))
    }

    /// Waits until the partitions of the job's table have its settings.
    async fn ready_table(&self) -> Result<TableRecord, Stop> {
        let (name, id) = (&self.transfer.table_name, self.transfer.table_id);
        loop {
            let table = self.backups.service.table_record(name, &context(self.backups)).await?;
            match table.filter(|table| table.id == id && table.status != TableStatus::Deleting) {
                None => return Err(Stop::failed("TableNotFound", "the table was deleted")),
                Some(it) if it.status == TableStatus::Active && !it.settings.is_pending() => {
                    return Ok(it);
                }
                Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    pub(super) async fn load(&mut self, load: &Load) -> Result<(), Stop> {
        let (store, table) = (self.backups.store()?, self.ready_table().await?);
        let prefix = self.name_of(&load.from)?;
        let errors_to = load.errors_to.as_ref().map(|it| self.name_of(&it.output())).transpose()?;
        let objects = store.files(&prefix, OBJECTS_MAX + 1).await?;
        if objects.is_empty() && !store.has_bucket(&load.from.bucket).await? {
            let why =
                format!("the backup store {} has no folder {}", store.url(), load.from.bucket);
            return Err(Stop::failed("S3NoSuchBucket", why));
        }
        if objects.len() > OBJECTS_MAX {
            let why = format!("the prefix has more than {OBJECTS_MAX} objects");
            return Err(Stop::failed("LimitExceeded", why));
        }
        self.transfer.progress.input_bytes_total = Some(objects.iter().map(|it| it.bytes).sum());
        let mut saved = Instant::now();
        for object in &objects {
            let Progress { position, offset, .. } = &self.transfer.progress;
            let offset = if object.name == *position { *offset } else { 0 };
            if object.name < *position || offset == u64::MAX {
                continue;
            }
            let (mut portions, download) =
                input::read(store, object, (table.clone(), load.csv.clone()), offset);
            let write = async {
                while let Some(portion) = portions.recv().await {
                    let units_max = load.units_max.unwrap_or(u64::MAX).max(1);
                    let pace = tokio::time::sleep(Duration::from_micros(
                        portion.units * 1_000_000 / units_max,
                    ));
                    self.write_portion(object, portion, errors_to.as_deref()).await?;
                    if saved.elapsed() >= SAVE_EVERY {
                        self.save().await?;
                        saved = Instant::now();
                    }
                    pace.await;
                }
                Ok(())
            };
            // A failed download ends both at once, so it is never taken for the end of the object.
            try_join(async { download.await.map_err(Stop::from) }, write).await?;
            if self.transfer.progress.offset != u64::MAX
                || self.transfer.progress.position != object.name
            {
                return Err(Stop::failed(
                    "InternalServerError",
                    format!("cannot read {}", object.name),
                ));
            }
        }
        self.save().await
    }

    async fn write_portion(
        &mut self,
        object: &Object,
        portion: Portion,
        errors_to: Option<&str>,
    ) -> Result<(), Stop> {
        let Portion { puts, mut errors, offset, items, bytes, .. } = portion;
        // Neighbours by hash share a partition.
        let puts: Vec<_> = puts.into_values().collect();
        let batches: Vec<_> =
            puts.chunks(BATCH_ITEMS).map(|batch| self.write_batch(batch)).collect();
        let refused: Vec<_> =
            futures::stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE).try_concat().await?;
        let progress = &mut self.transfer.progress;
        progress.items += items - refused.len() as u64;
        errors.extend(refused);
        if let Some(folder) = errors_to.filter(|_| !errors.is_empty()) {
            let line = |(number, why): &(u64, String)| {
                json!({"Object": object.name, "ItemNumber": number, "ErrorMessage": why})
                    .to_string()
                    + "\n"
            };
            let name = format!("{folder}{}/errors/{:08}.json", self.transfer.id, progress.files);
            self.backups
                .store()?
                .put(&name, errors.iter().map(line).collect::<String>().into())
                .await?;
            progress.files += 1;
        }
        if let (None, Some((number, why))) = (&progress.first_error, errors.first()) {
            progress.first_error = Some(format!("item {number} of {}: {why:.1000}", object.name));
        }
        progress.errors += errors.len() as u64;
        progress.item_bytes += bytes;
        progress.input_bytes += if offset == u64::MAX { object.bytes } else { 0 };
        (progress.position, progress.offset) = (object.name.clone(), offset);
        Ok(())
    }

    /// Returns the items that the table has refused, and why.
    async fn write_batch(&self, batch: &[(u64, WriteRequest)]) -> Result<Vec<(u64, String)>, Stop> {
        if self.put(batch).await?.is_none() {
            return Ok(Vec::new());
        }
        let mut refused = Vec::new();
        for one in batch.chunks(1) {
            refused.extend(self.put(one).await?.map(|why| (one[0].0, why)));
        }
        Ok(refused)
    }

    /// Returns why an item is refused, if one is.
    async fn put(&self, batch: &[(u64, WriteRequest)]) -> Result<Option<String>, Stop> {
        let (name, puts) = (&self.transfer.table_name, batch.iter().map(|(_, put)| put.clone()));
        let request_items = [(name.clone(), puts.collect())].into();
        let mut request = BatchWriteItem { request_items, ..BatchWriteItem::default() };
        loop {
            let cx = context(self.backups).with_pins();
            cx.pin_table(name, self.transfer.table_id);
            match self.backups.service.batch_write_item(&request, &cx).await {
                Ok(answer) if answer.unprocessed_items.is_empty() => return Ok(None),
                Ok(answer) => request.request_items = answer.unprocessed_items,
                Err(error) => match error.kind() {
                    ErrorKind::Validation | ErrorKind::ItemCollectionSizeLimitExceeded => {
                        return Ok(Some(error.message().to_owned()));
                    }
                    // Waiting here is cheaper than reading the object again.
                    _ => self.check_still_wanted().await?,
                },
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn check_still_wanted(&self) -> Result<(), Stop> {
        self.ready_table().await?;
        let stored =
            self.backups.read::<Transfer>(&self.transfer.id, &context(self.backups)).await?;
        match stored.is_some_and(|stored| stored.0.state == State::Running) {
            true => Ok(()),
            false => Err(Stop::End(State::Cancelled)),
        }
    }
}
