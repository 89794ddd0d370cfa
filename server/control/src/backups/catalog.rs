//! Reads and writes the catalog for backups, restores, exports and imports: their records, the
//! failures that `stator status` shows, and the cluster's format.

use std::sync::Arc;
use std::time::Duration;

use stator_backup::names;
use stator_catalog::records::{Fields, TableRecord, record_key};
use stator_model::error::ErrorCode;
use stator_model::schema::TableStatus;
use stator_model::{Error, ErrorKind, Result};
use stator_server_base::clock::Clock;
use stator_server_base::metrics::Metrics;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::context::CallContext;
use stator_server_data::serve::Service;

use super::record::{BackupRecord, BackupState, Record, Stored};
use crate::jobs;
use crate::jobs::records::restore::RestoreRecord;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// A cluster raises its format within about two seconds.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(8);
/// How many records are listed at once.
const PAGE: usize = 200;

pub fn table_not_found(name: &str) -> Error {
    Error::new(ErrorKind::ResourceNotFound, format!("Table not found: {name}"))
        .with_code(ErrorCode::TableNotFound)
}

pub(crate) fn in_use(text: String) -> Error {
    Error::new(ErrorKind::ResourceInUse, text).with_code(ErrorCode::BackupInUse)
}

/// Typed access to the catalog.
pub(crate) struct BackupCatalog {
    pub(super) state: Arc<Catalog>,
    pub(super) is_embedded: bool,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) service: Arc<Service>,
}

impl BackupCatalog {
    /// The context for one call of a job.
    pub(crate) fn context(&self) -> CallContext {
        self.service.background_context(CALL_TIMEOUT)
    }

    pub(crate) async fn read<T: Record>(
        &self,
        key: &str,
        cx: &CallContext,
    ) -> Result<Option<Stored<T>>> {
        let item = self.service.records(cx).get(record_key(T::KIND, key)).await?;
        item.as_ref().map(Stored::from_item).transpose()
    }

    /// Reads the records after a key, until `limit` of them are wanted.
    pub(crate) async fn find<T: Record>(
        &self,
        (mut after, limit): (Option<String>, usize),
        is_wanted: impl Fn(&T) -> bool,
        cx: &CallContext,
    ) -> Result<Vec<Stored<T>>> {
        let mut found = Vec::new();
        loop {
            let page = self.service.records(cx).list(T::KIND, after.as_deref(), Some(PAGE)).await?;
            for item in &page {
                let record = Stored::<T>::from_item(item)?;
                after = Some(record.0.key());
                found.extend(is_wanted(&record.0).then_some(record));
            }
            if page.len() < PAGE || found.len() >= limit {
                found.truncate(limit);
                return Ok(found);
            }
        }
    }

    pub(crate) async fn all<T: Record>(&self, cx: &CallContext) -> Result<Vec<Stored<T>>> {
        self.find((None, usize::MAX), |_| true, cx).await
    }

    /// Stores a record. Returns false if it has changed since it was read.
    pub(crate) async fn write<T: Record>(
        &self,
        record: &Stored<T>,
        cx: &CallContext,
    ) -> Result<bool> {
        self.service.records(cx).store_document(&record.document()?).await
    }

    /// Like [`Self::write`], for the write that decides a client's operation. It carries the call.
    pub(super) async fn write_in_call<T: Record>(
        &self,
        record: &Stored<T>,
        cx: &CallContext,
    ) -> Result<bool> {
        self.service.records.client_in_call(cx).store_document(&record.document()?).await
    }

    /// Deletes a record. Returns false if it has changed since it was read.
    pub(crate) async fn remove<T: Record>(
        &self,
        record: &Stored<T>,
        cx: &CallContext,
    ) -> Result<bool> {
        self.service.records(cx).delete_document(&record.document()?).await
    }

    /// Logs a failure, and makes `stator status` show it.
    pub(crate) async fn report(&self, id: &str, text: String, cx: &CallContext) -> Result<()> {
        jobs::report(&self.service, &*self.clock, id, text, cx).await
    }

    /// Like [`Self::report`], but keeps an earlier failure with this id. Each report starts another
    /// step, which may report again, and the text of an outage can differ each time.
    pub(crate) async fn report_once(&self, id: &str, text: String, cx: &CallContext) -> Result<()> {
        let is_shown = self.service.records(cx).failure(id).await?.is_some();
        if is_shown { Ok(()) } else { self.report(id, text, cx).await }
    }

    /// The folder of this cluster in the store.
    pub(crate) async fn cluster_folder(&self, cx: &CallContext) -> Result<String> {
        let cluster = self.service.records(cx).get(record_key("cluster", "cluster")).await?;
        Ok(names::cluster(Fields(&cluster.unwrap_or_default()).text("cluster_id")?))
    }

    /// A table that clients can use.
    pub(crate) async fn open_table(&self, name: &str, cx: &CallContext) -> Result<TableRecord> {
        let table = self.service.table_record(name, cx).await?;
        let is_open = |it: &TableRecord| it.is_open() && it.status != TableStatus::Creating;
        table.filter(is_open).ok_or_else(|| table_not_found(name))
    }

    pub(crate) async fn backup(&self, arn: &str, cx: &CallContext) -> Result<Stored<BackupRecord>> {
        let backup = self.read::<BackupRecord>(&BackupRecord::key_in(arn), cx).await?;
        backup.filter(|backup| backup.0.state != BackupState::Deleted).ok_or_else(|| {
            Error::new(ErrorKind::ResourceNotFound, format!("Backup not found: {arn}"))
                .with_code(ErrorCode::BackupNotFound)
        })
    }

    /// A backup that can be read. A damaged one may have been repaired, or have intact partitions.
    pub(crate) async fn available_backup(
        &self,
        arn: &str,
        cx: &CallContext,
    ) -> Result<BackupRecord> {
        let Stored(backup, _) = self.backup(arn, cx).await?;
        match &backup.state {
            BackupState::Available | BackupState::Damaged(_) => Ok(backup),
            BackupState::Failed(why) => {
                let error = Error::validation(format!("The backup has failed: {why}"));
                Err(error.with_code(ErrorCode::BackupDamaged))
            }
            _ => Err(in_use(format!("Backup is being created: {arn}"))),
        }
    }

    /// Records that a backup will never be complete. Returns false if its record has changed.
    pub(crate) async fn fail_backup(
        &self,
        Stored(backup, revision): Stored<BackupRecord>,
        why: String,
        cx: &CallContext,
    ) -> Result<bool> {
        let text = format!(
            "the backup {} of the table {} has failed: {why}",
            backup.name, backup.table.name
        );
        let failed = Stored(BackupRecord { state: BackupState::Failed(why), ..backup }, revision);
        let is_written = self.write(&failed, cx).await?;
        if is_written {
            self.metrics.backups.backups[1].inc();
            self.report(&failed.0.arn(), text, cx).await?;
        }
        Ok(is_written)
    }

    pub(crate) async fn running_restores(&self, cx: &CallContext) -> Result<Vec<RestoreRecord>> {
        self.service
            .read_tables(cx, |tables| tables.all().filter_map(|it| RestoreRecord::of(it)).collect())
            .await
    }

    /// The format that the cluster writes.
    pub(crate) fn written_format(&self) -> u32 {
        self.state.written_format()
    }

    /// Makes an embedded database raise its format, if that is below this one.
    pub(super) fn want_format(&self, format: u32) {
        if self.is_embedded && self.written_format() < format {
            self.state.want_newest_format();
        }
    }

    /// The part of a request's time in which it may wait for the cluster's record.
    fn brief_wait(&self, cx: &CallContext) -> CallContext {
        let now_ns = self.clock.monotonic_ns();
        cx.for_at_most(FORMAT_TIMEOUT.min(cx.left(now_ns) * 4 / 5), now_ns)
    }

    /// Waits briefly for a format. Returns whether the cluster writes it.
    pub(crate) async fn reaches_format(&self, format: u32, cx: &CallContext) -> bool {
        self.service.reaches_format(format, &self.brief_wait(cx)).await
    }

    /// Waits briefly until this node has read the cluster's record, and so knows the backup key and
    /// the format.
    pub(crate) async fn await_start(&self, cx: &CallContext) -> Result<()> {
        self.service.await_start(&self.brief_wait(cx)).await
    }
}
