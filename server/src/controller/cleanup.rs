//! Deletes the objects and records that no backup, no restore and no period of recovery needs.
//!
//! # Invariants
//! - The manifests in the store decide which objects backups need. So a catalog that has lost
//!   records deletes no backup. While a complete backup lacks its manifest, its archive is kept.
//! - An archive with a backup, a restore or an export in progress is left alone (R60).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup::{History, Manifest, Store as _, document, names};
use stator_catalog::archives::{ArchiveSetting, Failure};
use stator_model::Result;
use stator_replicas::archive::ArchiveEvent;
use stator_replicas::upkeep::UpkeepService as _;
use tokio::time::Instant;

use super::ReconcileTask;
use crate::backups::Backups;
use crate::backups::records::{ArchiveRecord, BackupRecord, BackupState, RestoreJob};
use crate::backups::store::BackupStore;
use crate::context::CallContext;
use crate::status::backups::period_start_ms;
use crate::status::damage::DamageRecord;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often an archive with recovery is cleaned. Its objects also stay this much longer than its
/// period, for restores that are about to begin.
const CLEAN_EVERY: Duration = Duration::from_secs(3600);
/// How long `stator status` shows a failure.
const FAILURE_LIFE: Duration = Duration::from_secs(24 * 3600);
const DELETIONS_AT_ONCE: usize = 8;

pub(crate) struct CleanupTask {
    backups: Arc<Backups>,
    /// For each archive: when it was cleaned, and what was needed of it then.
    cleaned: BTreeMap<String, (Instant, Needs)>,
}

/// What is needed of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Needs {
    /// The days of recovery: 0 while the table uploads only for backups, and `None` afterwards.
    days: Option<u32>,
    backups: BTreeSet<String>,
}

impl ReconcileTask for CleanupTask {
    const NAME: &'static str = "cleanup of backups";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

    async fn step(&mut self) -> Result<bool> {
        let backups = self.backups.clone();
        // Nothing expires while the clocks disagree.
        let (Some(store), Some(now_ms)) = (&backups.store, backups.service.older_than(CLEAN_EVERY))
        else {
            return Ok(true);
        };
        let failures = self.current_failures().await?;
        // Each of these is created before the next one can refer to it, so the order matters.
        let archives = backups.all::<ArchiveRecord>(&self.context()).await?;
        let (live, restores): (Vec<ArchiveSetting>, Vec<RestoreJob>) = backups
            .service
            .read_tables(&self.context(), |tables| {
                let jobs = tables.all().filter_map(|it| RestoreJob::of(it));
                (
                    tables.all().filter_map(|it| it.settings.archive.clone()).collect(),
                    jobs.collect(),
                )
            })
            .await?;
        for damage in backups.all::<DamageRecord>(&self.context()).await? {
            if backups.read::<ArchiveRecord>(&damage.0.archive, &self.context()).await?.is_none() {
                backups.remove(&damage, &self.context()).await?;
            }
        }
        let exported = self.exported().await?;
        let records = self.end_backups(store, &restores, &failures, now_ms).await?;
        self.cleaned.retain(|folder, _| archives.iter().any(|it| it.0.folder == *folder));
        for archive in &archives {
            let folder = &archive.0.folder;
            let live = live.iter().find(|live| live.folder == *folder);
            let own = || records.iter().filter(|backup| backup.archive == *folder);
            if own().any(|backup| backup.state == BackupState::Creating)
                || restores.iter().any(|job| job.archive == *folder)
                || exported.contains(folder)
            {
                continue;
            }
            let days = match (archive.0.window_after_deletion(now_ms), live) {
                (Some(_), _) => archive.0.recovery.map(|(days, _)| days),
                (None, live) => live.map(|live| live.recovery.map_or(0, |recovery| recovery.days)),
            };
            let needs = Needs { days, backups: own().map(|backup| backup.id.clone()).collect() };
            let is_clean = |(at, known): &(Instant, Needs)| {
                *known == needs && (days.is_none() || at.elapsed() < CLEAN_EVERY)
            };
            if self.cleaned.get(folder).is_some_and(is_clean) {
                continue;
            }
            // A deletion ends the archive's record before the table's recovery. With the old record
            // and the new table, no period would seem to need the objects.
            let current = backups.read::<ArchiveRecord>(folder, &self.context()).await?;
            if current.is_none_or(|current| current.1 != archive.1) {
                continue;
            }
            let window_ms = days.map(|days| period_start_ms(days, now_ms));
            let complete: Vec<_> = own()
                .filter(|it| matches!(it.state, BackupState::Available | BackupState::Damaged(_)))
                .collect();
            let cleaned = self.clean(store, &archive.0, &complete, window_ms).await;
            self.report(folder, &archive.0.table.name, cleaned.as_ref().err(), &failures).await?;
            match cleaned {
                Ok(true) if needs.backups.is_empty() => {
                    backups.remove(archive, &self.context()).await?;
                }
                Ok(_) => _ = self.cleaned.insert(folder.clone(), (Instant::now(), needs)),
                Err(_) => {}
            }
        }
        Ok(true)
    }

    fn reset(&mut self) {
        self.cleaned.clear();
    }
}

impl CleanupTask {
    pub(crate) fn new(backups: Arc<Backups>) -> Self {
        Self { backups, cleaned: BTreeMap::new() }
    }

    fn context(&self) -> CallContext {
        self.backups.service.background_context(CALL_TIMEOUT)
    }

    /// The archives that unfinished exports read.
    #[cfg(feature = "server")]
    async fn exported(&self) -> Result<Vec<String>> {
        use crate::transfers::{Transfer, Work};
        let all = self.backups.all::<Transfer>(&self.context()).await?.into_iter();
        let archives = all.filter_map(|stored| match stored.0 {
            Transfer { work: Work::Export(it), ended_ms: None, .. } => Some(it.archive),
            _ => None,
        });
        Ok(archives.collect())
    }

    #[cfg(not(feature = "server"))]
    fn exported(&self) -> impl Future<Output = Result<Vec<String>>> {
        std::future::ready(Ok(Vec::new()))
    }

    /// Makes `stator status` show why a folder or an object cannot be cleaned, until it can.
    async fn report(
        &self,
        place: &str,
        table: &str,
        error: Option<&stator_backup::Error>,
        failures: &[Failure],
    ) -> Result<()> {
        let (id, cx) = (format!("cleanup/{place}"), self.context());
        let shown = failures.iter().find(|failure| failure.id == id);
        let Some(error) = error else {
            let Some(_) = shown else { return Ok(()) };
            return self.backups.service.records(&cx).delete_failure(&id).await;
        };
        self.backups.metrics.backups.record(ArchiveEvent::StoreFailed);
        let text = format!("the cleanup of old backups of {table} has failed: {error}");
        // Each report starts another step, and the text of an outage can differ each time.
        if shown.is_some_and(|shown| shown.text == text || error.is_temporary()) {
            return Ok(());
        }
        self.backups.report(&id, text, &cx).await
    }

    /// Deletes old failures, and returns the others.
    async fn current_failures(&self) -> Result<Vec<Failure>> {
        let before_ms = self.backups.service.older_than(FAILURE_LIFE).unwrap_or(0);
        let records = self.backups.service.records(&self.context());
        let all = records.failures(usize::MAX).await?.into_iter();
        let (old, current): (Vec<_>, _) = all.partition(|failure| failure.at_ms < before_ms);
        for failure in old {
            records.delete_failure(&failure.id).await?;
        }
        Ok(current)
    }

    /// Removes the backups that are deleted or have expired, and fails those whose table has given
    /// them up. Returns the others.
    async fn end_backups(
        &self,
        store: &BackupStore,
        restores: &[RestoreJob],
        failures: &[Failure],
        now_ms: u64,
    ) -> Result<Vec<BackupRecord>> {
        let (backups, mut left) = (&self.backups, Vec::new());
        for stored in backups.all::<BackupRecord>(&self.context()).await? {
            let backup = &stored.0;
            let has_expired = backup.expires_ms.is_some_and(|expires_ms| expires_ms < now_ms)
                && restores.iter().all(|job| job.archive != backup.archive);
            let is_over = has_expired || backup.state == BackupState::Deleted;
            if (is_over || backup.state == BackupState::Creating) && !self.is_held(backup).await? {
                if !is_over {
                    let why = "its table was deleted without it, or the store has lost its objects"
                        .to_owned();
                    backups.fail_backup(stored.clone(), why, &self.context()).await?;
                } else {
                    let cluster = backups.cluster_folder(&self.context()).await?;
                    let manifest = names::backup(&cluster, &backup.table.name, &backup.id);
                    let error = store.delete(&manifest).await.err();
                    self.report(&manifest, &backup.table.name, error.as_ref(), failures).await?;
                    if error.is_none() {
                        backups.remove(&stored, &self.context()).await?;
                        continue;
                    }
                }
            }
            left.push(stored.0);
        }
        Ok(left)
    }

    /// Whether the controller may still write the manifest of a backup.
    async fn is_held(&self, backup: &BackupRecord) -> Result<bool> {
        let table = self.backups.service.table_record(&backup.table.name, &self.context()).await?;
        let archive =
            table.and_then(|table| table.settings.archive).filter(|it| it.folder == backup.archive);
        // The last backup of a table gets its record before it replaces the recovery, or a
        // backup that fails.
        Ok(archive.is_some_and(|it| {
            it.backups.contains(&backup.id)
                || backup.expires_ms.is_some() && (it.recovery.is_some() || !it.backups.is_empty())
        }))
    }

    /// Deletes what neither the moments from `window_ms` on nor a backup needs. Returns whether
    /// nothing is left.
    async fn clean(
        &self,
        store: &BackupStore,
        archive: &ArchiveRecord,
        complete: &[&BackupRecord],
        window_ms: Option<u64>,
    ) -> stator_backup::Result<bool> {
        if window_ms.is_none() {
            store.delete(&names::description(&archive.folder)).await?;
        }
        let cluster = archive.folder.split("/archives/").next().unwrap_or_default();
        let mut pinned = stator_backup::Pinned::default();
        let mut missing: BTreeSet<_> =
            complete.iter().map(|it| names::backup(cluster, &it.table.name, &it.id)).collect();
        for manifest in store.list(&names::backups_of(cluster, &archive.table.name)).await? {
            missing.remove(&manifest.name);
            let Manifest { parts, .. } = document::get(store, &manifest.name).await?;
            parts
                .iter()
                .filter(|it| it.folder.starts_with(&archive.folder))
                .for_each(|it| pinned.add(it));
        }
        for folder in store.folders(&archive.folder).await? {
            let garbage = History::read(store, &folder).await?.garbage(window_ms, &pinned);
            if let Some(name) = missing.first().filter(|_| !garbage.is_empty()) {
                return Err(stator_backup::Error::Missing(name.clone()));
            }
            let delete = |name: String| async move {
                store
                    .delete(&name)
                    .await
                    .map(|()| _ = self.backups.metrics.backups.deleted_objects.inc())
            };
            futures::stream::iter(garbage)
                .map(delete)
                .buffered(DELETIONS_AT_ONCE)
                .try_collect::<()>()
                .await?;
        }
        Ok(window_ms.is_none() && pinned.is_empty())
    }
}
