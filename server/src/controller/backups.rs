//! Completes backups and restores, describes archives in the store, and ends those that nothing
//! needs any more. The records of tables say what is left to do.

mod completion;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use stator_backup::{Manifest, Store as _, document, names};
use stator_catalog::archives::{ArchiveSetting, Recovery};
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_model::error::ErrorCode;
use stator_model::limits::RECOVERY_DAYS_MAX;
use stator_model::schema::TableStatus;
use stator_model::{Error, Result};

use self::completion::{LAST, RunningChecks};
use super::ReconcileTask;
use crate::backups::Backups;
use crate::backups::records::{ArchiveRecord, BackupRecord, Definition, RestoreJob, Stored};
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::status::backups::DAY_MS;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const TABLES_AT_ONCE: usize = 16;

pub(crate) struct BackupTask {
    backups: Arc<Backups>,
    /// For each archive: the record of its table when it was last described.
    described: Mutex<BTreeMap<String, Arc<TableRecord>>>,
    /// The archives whose first copy needs no watching.
    copied: Mutex<BTreeSet<String>>,
    checks: Mutex<RunningChecks>,
}

impl ReconcileTask for BackupTask {
    const NAME: &'static str = "backups";
    const INTERVAL: Duration = Duration::from_millis(200);
    const IS_URGENT: bool = true;

    async fn step(&mut self) -> Result<bool> {
        let has_work =
            |it: &&Arc<TableRecord>| it.settings.archive.is_some() || it.settings.filling.is_some();
        let cx = self.context();
        let tables: Vec<_> = self
            .backups
            .service
            .read_tables(&cx, |all| all.all().filter(has_work).cloned().collect())
            .await?;
        let archives = tables.iter().filter_map(|table| table.settings.archive.as_ref());
        let backups: BTreeMap<_, _> = archives.map(|it| (&it.folder, &it.backups)).collect();
        self.described().retain(|folder, _| backups.contains_key(folder));
        self.copied().retain(|folder| backups.contains_key(folder));
        self.checks()
            .retain(|(folder, id, ..), _| backups.get(folder).is_some_and(|it| it.contains(id)));
        let this = &*self;
        let steps = futures::stream::iter(tables).map(|table| async move {
            this.next_step(&table).await.unwrap_or_else(|error| {
                tracing::debug!(table = table.name, %error, "cannot continue a backup or restore: will retry");
                false
            })
        });
        Ok(steps
            .buffer_unordered(TABLES_AT_ONCE)
            .fold(true, |all, it| async move { all && it })
            .await)
    }

    fn reset(&mut self) {
        self.described().clear();
        self.checks().clear();
    }
}

impl BackupTask {
    pub(crate) fn new(backups: Arc<Backups>) -> Self {
        Self {
            backups,
            described: Mutex::default(),
            copied: Mutex::default(),
            checks: Mutex::default(),
        }
    }

    fn described(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Arc<TableRecord>>> {
        self.described.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn copied(&self) -> std::sync::MutexGuard<'_, BTreeSet<String>> {
        self.copied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn context(&self) -> CallContext {
        self.backups.service.background_context(CALL_TIMEOUT)
    }

    /// Replaces the settings of a table. Returns false, because another step follows.
    async fn set(&self, table: &TableRecord, settings: SettingsRecord) -> Result<bool> {
        let new = TableRecord { settings, ..table.clone() };
        self.backups.service.records(&self.context()).change(table, &new).await.map(|_| false)
    }

    /// Returns whether nothing is left to do.
    async fn next_step(&self, table: &Arc<TableRecord>) -> Result<bool> {
        match (&table.settings.filling, &table.settings.archive) {
            // An import fills it.
            (Some(_), _) if RestoreJob::of(table).is_none() => Ok(true),
            (Some(_), _) if table.status == TableStatus::Deleting => {
                let cluster = self.backups.cluster_folder(&self.context()).await?;
                drop(
                    self.backups
                        .store()?
                        .delete(&names::job(&cluster, &table.id.to_string()))
                        .await,
                );
                Ok(true)
            }
            (Some(filling), _) => {
                super::restores::step(&self.backups, table, filling).await.map(|()| false)
            }
            (None, Some(archive)) => match self.continue_archive(table, archive).await {
                Err(error) if error.code() == Some(ErrorCode::BackupStoreUnavailable) => {
                    if let Some(why) = self.backups.object_refusal() {
                        self.fail_without_space(table, archive, &why).await?;
                    }
                    Err(error)
                }
                continued => continued,
            },
            (None, None) => Ok(true),
        }
    }

    async fn continue_archive(
        &self,
        table: &Arc<TableRecord>,
        archive: &ArchiveSetting,
    ) -> Result<bool> {
        if archive.recovery.is_none() && archive.backups.is_empty() {
            // The cleanup needs the record. The store may be the reason why recovery was disabled.
            self.record_archive(table, archive, None).await?;
            return self.set(table, table.settings.with_archive(None)).await;
        }
        if table.status == TableStatus::Deleting && archive.recovery.is_some() {
            return self.start_last_backup(table, archive).await;
        }
        let mut is_copied = self.copied().contains(&archive.folder);
        if !is_copied || !archive.backups.is_empty() {
            is_copied = self.watch_space(table, archive).await?;
            self.copied().extend(is_copied.then(|| archive.folder.clone()));
        }
        if self.described().get(&archive.folder) != Some(table) {
            match self.describe(&self.record_archive(table, archive, None).await?).await {
                Err(lost) if lost.code() == Some(ErrorCode::BackupDamaged) => {
                    let cx = self.context();
                    if !self.backups.damage_of(&archive.folder, &cx).await?.needs_survey {
                        let why = || Some(lost.message().to_owned());
                        self.backups
                            .request_survey(&archive.folder, |it| it.read_error = why(), &cx)
                            .await?;
                    }
                    return self.fail_backups(table, archive, lost.message()).await;
                }
                described => described?,
            }
            self.described().insert(archive.folder.clone(), table.clone());
        }
        let mut left = archive.clone();
        for id in &archive.backups {
            if !self.continue_backup(table, id).await? {
                break;
            }
            left.backups.retain(|other| other != id);
        }
        if left != *archive {
            return self.set(table, table.settings.with_archive(Some(left))).await;
        }
        Ok(left.backups.is_empty() && is_copied)
    }

    /// Updates the catalog's record of an archive, unless its table has ended. Returns the record.
    async fn record_archive(
        &self,
        table: &TableRecord,
        archive: &ArchiveSetting,
        ended_ms: Option<u64>,
    ) -> Result<ArchiveRecord> {
        let cx = self.context();
        let recovery = archive.recovery.map(|Recovery { days, since_ms }| (days, since_ms));
        let new = ArchiveRecord {
            folder: archive.folder.clone(),
            table: Definition::of(table),
            recovery,
            ended_ms,
        };
        let revision = match self.backups.read::<ArchiveRecord>(&archive.folder, &cx).await? {
            Some(Stored(known, _)) if known == new || known.ended_ms.is_some() => return Ok(known),
            known => known.map_or(0, |Stored(_, revision)| revision),
        };
        let new = Stored(new, revision);
        let is_written = self.backups.write(&new, &cx).await?;
        is_written.then_some(new.0).ok_or_else(|| Error::internal("another controller is running"))
    }

    /// Copies the record of an archive to the store. A description that has vanished stays missing
    /// until a survey has judged the loss.
    async fn describe(&self, archive: &ArchiveRecord) -> Result<()> {
        let (store, name) = (self.backups.store()?, names::description(&archive.folder));
        let put = async {
            store.get(&name, 0..1).await?;
            self.backups.checks.knows_store.store(true, Relaxed);
            document::put(store, &name, archive).await
        };
        put.await.map_err(|error| self.backups.store_failed(error))
    }

    /// Replaces the recovery of a table that is being deleted by a backup of its last moment.
    async fn start_last_backup(
        &self,
        table: &TableRecord,
        archive: &ArchiveSetting,
    ) -> Result<bool> {
        let routes = Arc::new(Table { record: table.clone() });
        let now_ms = self.backups.service.fix_moment(&routes, &self.context()).await?;
        let moment_ms =
            self.record_archive(table, archive, Some(now_ms)).await?.ended_ms.unwrap_or(now_ms);
        let id = format!("{moment_ms:014}{LAST}");
        let backup = BackupRecord {
            name: format!("{}$DeletedTableBackup", table.name),
            expires_ms: Some(moment_ms + u64::from(RECOVERY_DAYS_MAX) * DAY_MS),
            ..self.backups.new_backup(table, id.clone(), moment_ms).await
        };
        self.backups.write(&Stored(backup, 0), &self.context()).await?;
        let backups = archive.backups.iter().cloned().chain([id]).collect();
        let archive = ArchiveSetting { recovery: None, backups, ..archive.clone() };
        self.set(table, table.settings.with_archive(Some(archive))).await
    }

    async fn put_manifest(&self, name: &str, manifest: Manifest) -> Result<()> {
        document::put(self.backups.store()?, name, &manifest)
            .await
            .map_err(|it| self.backups.store_failed(it))
    }
}
