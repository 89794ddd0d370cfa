//! Completes backups and restores, describes archives in the store, and ends those that nothing
//! needs any more. The records of tables say what is left to do.

use std::collections::BTreeMap;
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

use super::ReconcileTask;
use crate::backups::records::{
    ArchiveRecord, BackupRecord, BackupState, Definition, RestoreJob, Stored, invalid_json,
};
use crate::backups::{Backups, Planned};
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::status::backups::DAY_MS;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const TABLES_AT_ONCE: usize = 16;
/// A backup that has no record after this time has lost its request.
const ABANDONED_AFTER_MS: u64 = 120_000;

pub(crate) struct BackupTask {
    backups: Arc<Backups>,
    /// For each archive: the record of its table when it was last described.
    described: Mutex<BTreeMap<String, Arc<TableRecord>>>,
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
        let folders =
            tables.iter().filter_map(|table| Some(&table.settings.archive.as_ref()?.folder));
        let folders: std::collections::BTreeSet<_> = folders.collect();
        self.described().retain(|folder, _| folders.contains(folder));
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
    }
}

impl BackupTask {
    pub(crate) fn new(backups: Arc<Backups>) -> Self {
        Self { backups, described: Mutex::default() }
    }

    fn described(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Arc<TableRecord>>> {
        self.described.lock().unwrap_or_else(PoisonError::into_inner)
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
            (None, Some(archive)) => self.continue_archive(table, archive).await,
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
        if self.described().get(&archive.folder) != Some(table) {
            match self.describe(&self.record_archive(table, archive, None).await?).await {
                Err(lost) if lost.code() == Some(ErrorCode::BackupDamaged) => {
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
        Ok(left.backups.is_empty())
    }

    /// Gives up the backups of an archive that the store has lost.
    async fn fail_backups(
        &self,
        table: &TableRecord,
        archive: &ArchiveSetting,
        why: &str,
    ) -> Result<bool> {
        if archive.backups.is_empty() {
            return Ok(true);
        }
        for id in &archive.backups {
            let key = BackupRecord::key_of(&table.name, id);
            let backup = self.backups.read::<BackupRecord>(&key, &self.context()).await?;
            if let Some(backup) = backup.filter(|it| it.0.state == BackupState::Creating) {
                self.backups.fail_backup(backup, why.to_owned(), &self.context()).await?;
            }
        }
        let archive = ArchiveSetting { backups: Vec::new(), ..archive.clone() };
        self.set(table, table.settings.with_archive(Some(archive))).await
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

    /// Copies the record of an archive to the store. A description that has vanished stays missing,
    /// so that the partitions report the loss.
    async fn describe(&self, archive: &ArchiveRecord) -> Result<()> {
        let (store, name) = (self.backups.store()?, names::description(&archive.folder));
        let put = async {
            store.get(&name, 0..1).await?;
            document::put(store, &name, archive).await
        };
        put.await.map_err(|error| self.backups.store_failed(error))
    }

    /// Replaces the recovery of a table that is being deleted by a backup of its last moment.
    async fn start_last_backup(
        &self,
        table: &Arc<TableRecord>,
        archive: &ArchiveSetting,
    ) -> Result<bool> {
        let routes = Arc::new(Table { record: TableRecord::clone(table) });
        let now_ms = self.backups.service.fix_moment(&routes, &self.context()).await?;
        let moment_ms =
            self.record_archive(table, archive, Some(now_ms)).await?.ended_ms.unwrap_or(now_ms);
        let id = format!("{moment_ms:014}-00000000");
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

    /// Returns whether the backup needs its table no more.
    async fn continue_backup(&self, table: &TableRecord, id: &str) -> Result<bool> {
        let key = BackupRecord::key_of(&table.name, id);
        let Some(Stored(mut backup, revision)) =
            self.backups.read::<BackupRecord>(&key, &self.context()).await?
        else {
            let created_ms = BackupRecord::created_ms_of(id).unwrap_or(0);
            return Ok(self.backups.clock.wall_ms().saturating_sub(created_ms) > ABANDONED_AFTER_MS);
        };
        if backup.state != BackupState::Creating {
            return Ok(true);
        }
        let source = (&*table.name, &*backup.archive, backup.table.partitions);
        let parts = match self.backups.plan(source, [backup.moment_ms; 2], &self.context()).await? {
            Planned::Pending(_) => return Ok(false),
            Planned::Lost(why) => {
                return self
                    .backups
                    .fail_backup(Stored(backup, revision), why, &self.context())
                    .await;
            }
            Planned::Ready(parts) => parts,
        };
        backup.state = BackupState::Available;
        let name =
            names::backup(&self.backups.cluster_folder(&self.context()).await?, &table.name, id);
        let about = serde_json::to_value(&backup).map_err(invalid_json)?;
        self.put_manifest(&name, Manifest { moment_ms: backup.moment_ms, about, parts }).await?;
        let is_written = self.backups.write(&Stored(backup, revision), &self.context()).await?;
        if is_written {
            self.backups.metrics.backups.backups[0].inc();
            tracing::info!(table = table.name, id, "a backup is complete");
        }
        Ok(is_written)
    }

    async fn put_manifest(&self, name: &str, manifest: Manifest) -> Result<()> {
        document::put(self.backups.store()?, name, &manifest)
            .await
            .map_err(|it| self.backups.store_failed(it))
    }
}
