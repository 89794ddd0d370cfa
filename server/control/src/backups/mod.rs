//! Backups and point-in-time recovery (PITR). The operations only change records, and jobs do the
//! work. The leaders of partitions upload the items (`stator_replicas::archive`).
//!
//! - `operations`: creates, lists and deletes backups. `pitr`: enables and describes PITR.
//!   `verify`: reads a backup to its end. `schedules`: starts and expires scheduled backups.
//! - `plan` and `run`: complete backups, and end archives. [`moments`]: chooses their objects.
//! - [`sources`]: finds the folders of other clusters. `stored_backups`, `stored_deletion`: list and
//!   delete their contents. [`settings`]: the object with settings and keys.
//! - `checks`: finds damage. [`space`]: protects the node's disk. `shifts`: warns of wrong times.
//!   `last_upload`: runs when the node stops. `holds`: keeps a backup while its restore starts.
//! - [`record`]: what the catalog and the store say about them. [`store`], `bucket`: where the
//!   objects are.

#[cfg(feature = "server")]
pub(crate) mod bucket;
mod checks;
mod holds;
mod last_upload;
pub(crate) mod moments;
mod operations;
mod pitr;
mod plan;
pub mod record;
mod run;
mod schedules;
pub mod settings;
mod shifts;
pub mod sources;
pub(crate) mod space;
pub mod store;
mod stored_backups;
mod stored_deletion;
#[cfg(test)]
pub(crate) mod testing;
mod truncation;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use jiff::Timestamp;
use stator_backup::{Store as _, document, names};
use stator_catalog::archives::ArchiveSetting;
use stator_catalog::records::{Fields, TableRecord, record_key};
use stator_catalog::rules::TablePlacement;
use stator_machine::random;
use stator_model::error::{ErrorCode, Retry};
use stator_model::schema::TableStatus;
use stator_model::{Error, ErrorKind, Result};
use stator_replicas::archive::{ArchiveOptions, Archives};
use stator_server_data::clock::Clock;
use stator_server_data::clock::cluster::ClusterClock;
use stator_server_data::config::NodeConfig;
use stator_server_data::context::CallContext;
use stator_server_data::metrics::Metrics;
use stator_server_data::serve::Service;
use stator_server_data::snapshots::pace::Pace;

#[cfg(feature = "server")]
pub use self::bucket::{credential_problem, trigger_credentials};
use self::checks::run::{DamageJob, JumpJob, RoundJob};
pub(crate) use self::moments::MomentObjects;
pub(crate) use self::operations::in_use;
pub(crate) use self::pitr::pitr_not_enabled;
pub use self::pitr::table_not_found;
use self::record::ArchiveRecord;
use self::run::BackupJob;
use self::schedules::run::ScheduleJob;
use self::store::BackupStore;
use crate::jobs::{self, Runner, Task};
use crate::status::StatusReader;
use crate::tables::{TableOperations, busy};

/// The answer waits for a backup or a restore only if its table has at most this many items.
pub(crate) const SMALL_ITEMS_MAX: u64 = 1000;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// If the folder's device is not known within this time, it counts as another disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);
const NO_STORE: &str =
    "this node has no backup store: give all nodes of the cluster the same --backup-store";

/// Creates and restores backups.
pub struct Backups {
    pub(crate) store: Option<Arc<BackupStore>>,
    /// The stores that restores may read.
    pub(crate) sources: Vec<sources::SourceStore>,
    pub clock: Arc<dyn Clock>,
    pub time: Arc<ClusterClock>,
    checks: checks::Checks,
    pub metrics: Arc<Metrics>,
    pub tables: Arc<TableOperations>,
    pub status: Arc<StatusReader>,
    pub service: Arc<Service>,
}

/// Creates what the tasks of leaders share.
pub fn archives(
    store: Option<Arc<BackupStore>>,
    sources: &[sources::SourceStore],
    config: &NodeConfig,
) -> Archives {
    let store = store.map(|store| store as Arc<dyn stator_backup::Store>);
    let store = store.ok_or_else(|| stator_backup::Error::Unavailable(NO_STORE.to_owned()));
    let (rate, entries) = (config.backup_rate.bytes(), config.memory_plan().restore_entries());
    let mut archives =
        Archives::new(store, ArchiveOptions::new(config.backup_interval, rate, entries));
    for source in sources {
        let objects: Arc<dyn stator_backup::Store> = source.objects.clone();
        archives.restore_stores.extend(source.id.zip(Some(objects)));
    }
    archives
}

/// Converts an error of the store for a client.
#[expect(clippy::needless_pass_by_value, reason = "map_err passes it by value")]
pub(crate) fn store_error(error: stator_backup::Error) -> Error {
    let (kind, code) = match error {
        stator_backup::Error::Unavailable(_) => {
            (ErrorKind::Unavailable, ErrorCode::BackupStoreUnavailable)
        }
        stator_backup::Error::NotRestorable(_) => {
            (ErrorKind::Validation, ErrorCode::InvalidRestoreTime)
        }
        _ => (ErrorKind::InternalServerError, ErrorCode::BackupDamaged),
    };
    Error::new(kind, error.to_string()).with_code(code).with_retry(Retry::Never)
}

/// A time in ISO 8601, for texts.
pub(crate) fn show_time(ms: u64) -> Timestamp {
    i64::try_from(ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or(Timestamp::MAX)
}

impl Backups {
    pub fn new(
        store: Option<Arc<BackupStore>>,
        sources: Vec<sources::SourceStore>,
        time: Arc<ClusterClock>,
        tables: Arc<TableOperations>,
    ) -> Arc<Self> {
        let (status, service) = (tables.status.clone(), tables.service.clone());
        if let Some(store) = &store {
            store.space.protect(&tables.config.data_dir, &status.resources.disk_space);
        }
        let (clock, metrics) = (time.clone(), status.metrics.clone());
        let checks = checks::Checks::new(&tables.config);
        Arc::new(Self { store, sources, clock, time, checks, metrics, tables, status, service })
    }

    pub fn tasks(self: &Arc<Self>, jobs: &Runner) -> Vec<Task> {
        let config = &self.tables.config;
        let rounds =
            |is_scan, pace| RoundJob { backups: self.clone(), is_scan, pace, visits: 0.into() };
        let damage = DamageJob { backups: self.clone(), pace: self.checks.pace.share() };
        let mut tasks = vec![
            ("the size of the backups", self.clone().measure_store().boxed()),
            jobs.task("the surveys of backups", rounds(false, self.checks.pace.share())),
            jobs.task("the damage of backups", damage),
            jobs.task("the jumps of the clocks", JumpJob(self.clone())),
            jobs.task("the control of backups", BackupJob(self.clone())),
            jobs.task("the schedules of backups", ScheduleJob::new(self.clone())),
        ];
        if config.scrub_rate.bytes() > 0 {
            let scans = rounds(true, Pace::new(config.scrub_rate.bytes()));
            tasks.push(jobs.task("the scans of backups", scans));
        }
        #[cfg(feature = "server")]
        if let Some(store) = self.store.clone().filter(|_| config.backup_store.is_some()) {
            tasks.push(("the check of the backup store", store.watch(self.status.clone()).boxed()));
        }
        tasks
    }

    /// The context for one call of a job.
    pub(crate) fn context(&self) -> CallContext {
        self.service.background_context(CALL_TIMEOUT)
    }

    pub fn store(&self) -> Result<&BackupStore> {
        let none = || Error::validation(NO_STORE).with_code(ErrorCode::BackupStoreUnavailable);
        self.store.as_deref().ok_or_else(none)
    }

    pub(crate) async fn shares_disk(&self) -> bool {
        let Some(store) = &self.store else { return false };
        tokio::time::timeout(DISK_TIMEOUT, store.shares_disk()).await.unwrap_or(false)
    }

    /// Waits for the store, but leaves the request time to answer.
    async fn in_time<T>(
        &self,
        cx: &CallContext,
        calls: impl Future<Output = stator_backup::Result<T>>,
    ) -> Result<T> {
        self.in_time_at(self.store()?.url(), cx, calls).await
    }

    /// Like [`Self::in_time`], for the store with this URL.
    pub(crate) async fn in_time_at<T>(
        &self,
        url: &str,
        cx: &CallContext,
        calls: impl Future<Output = stator_backup::Result<T>>,
    ) -> Result<T> {
        let limit = cx.left(self.clock.monotonic_ns()) * 7 / 8;
        let slow = format!("the backup store {url} has not answered in time");
        let result = tokio::time::timeout(limit, calls).await;
        result.unwrap_or(Err(stator_backup::Error::Unavailable(slow))).map_err(store_error)
    }

    /// Logs a failure, and makes `stator status` show it.
    pub async fn report(&self, id: &str, text: String, cx: &CallContext) -> Result<()> {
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

    /// Describes a new archive in the store. Partitions upload only where they find that.
    pub(crate) async fn begin_archive(
        &self,
        table: &TableRecord,
        cx: &CallContext,
    ) -> Result<ArchiveSetting> {
        self.tables.check_store_label(&table.name, &TablePlacement::of(table)?)?;
        let (store, cluster) = (self.store()?, self.cluster_folder(cx).await?);
        let folder = names::archive(&cluster, &table.name, self.clock.wall_ms(), random() as u32);
        let table = self.definition_of(table);
        let record =
            ArchiveRecord { folder: folder.clone(), table, recovery: None, ended_ms: None };
        let name = names::description(&folder);
        let put = self.in_time(cx, document::put(store, &name, &record)).await;
        if put.is_err() {
            // The object may exist anyway, and no record would lead the cleanup to it.
            let limit = cx.left(self.clock.monotonic_ns()) / 8;
            _ = tokio::time::timeout(limit, store.delete(&name)).await;
        }
        put.map(|()| ArchiveSetting { folder, recovery: None, backups: Vec::new() })
    }

    /// Changes the archive of a table, and begins one if it has none. Returns the new record once
    /// all partitions know the archive.
    async fn change_archive(
        &self,
        name: &str,
        cx: &CallContext,
        change: impl Fn(&mut ArchiveSetting) -> Result<()>,
    ) -> Result<TableRecord> {
        let table = self.open_table(name, cx).await?;
        self.store()?;
        self.service.await_format("Backups", cx).await?;
        let mut begun = None;
        let changed = loop {
            let with_archive = |record: &TableRecord| {
                if record.status != TableStatus::Active || record.id != table.id {
                    return Err(busy(record, "deleted"));
                }
                self.tables.check_store_label(name, &TablePlacement::of(record)?)?;
                let archive = record.settings.archive.as_ref().or(begun.as_ref());
                let Some(mut archive) = archive.cloned() else { return Ok(record.clone()) };
                change(&mut archive)?;
                Ok(TableRecord {
                    settings: record.settings.with_archive(Some(archive)),
                    ..record.clone()
                })
            };
            let changed = self.tables.change_record(name, "updated", cx, with_archive).await?;
            if changed.settings.archive.is_some() {
                break changed;
            }
            self.check_space(&changed, cx).await?;
            begun = Some(self.begin_archive(&changed, cx).await?);
        };
        let folder = changed.settings.archive.as_ref().map(|archive| &archive.folder);
        if let Some(unused) = begun.filter(|begun| Some(&begun.folder) != folder) {
            drop(self.in_time(cx, self.store()?.delete(&names::description(&unused.folder))).await);
        }
        let is_taken_up = || async {
            let current = self.service.table_record(name, cx).await.ok()??;
            (current.settings.taken_up >= changed.settings.archive_version).then_some(current)
        };
        let current = self.service.poll_catalog(self.service.hold_limit(cx), is_taken_up).await;
        Ok(current.filter(|current| current.id == changed.id).unwrap_or(changed))
    }
}
