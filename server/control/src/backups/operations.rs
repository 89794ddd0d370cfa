//! CreateBackup, DescribeBackup, ListBackups and DeleteBackup.
//!
//! A backup in progress is listed in its table's record, which keeps the archive going and delays a
//! deletion. Its own record is written once its moment is fixed. A failed request stays listed for
//! two minutes, so that a repeated one finds the archive that the partitions are taking up.

use std::sync::Arc;

use futures::future::BoxFuture;
use stator_backup::Error as StoreError;
use stator_catalog::archives::ArchiveSetting;
use stator_catalog::records::{TableRecord, record_key};
use stator_model::api::{
    BackupDescription, CreateBackup, DeleteBackup, DescribeBackup, ListBackups, ListBackupsAnswer,
};
use stator_model::error::{Applied, limit_reached};
use stator_model::limits::{BACKUPS_IN_PROGRESS_MAX, BACKUPS_MAX};
use stator_model::{Error, ErrorKind, Result};
use stator_server_base::errors::unavailable;
use stator_server_data::catalog::table::Table;
use stator_server_data::context::CallContext;
use stator_server_data::serve::records::AppliedBy;

use super::archive::definition_of;
use super::catalog::in_use;
use super::checks::CheckedBackup;
use super::record::{BackupRecord, BackupState, Record as _, StoreFacts, Stored};
use super::{Backups, SMALL_ITEMS_MAX, show_time, store_error};

/// The most backups in a page.
const PAGE_MAX: u32 = 100;

/// A backup after an operation.
pub struct BackupAnswer {
    pub record: BackupRecord,
    /// Unlike the record, it can show that a new backup is complete.
    description: BackupDescription,
}

impl From<BackupAnswer> for BackupDescription {
    fn from(answer: BackupAnswer) -> Self {
        answer.description
    }
}

pub struct BackupPage {
    pub records: Vec<BackupRecord>,
    /// The ARN of the last backup, if more follow.
    pub last_arn: Option<String>,
    descriptions: Vec<BackupDescription>,
}

fn describe(backup: &CheckedBackup, store: StoreFacts) -> BackupDescription {
    let mut description = backup.record.describe(store);
    description.is_encrypted &= !matches!(backup.unchecked, Some(StoreError::NotEncrypted(_)));
    description.unchecked = backup.unchecked.as_ref().map(ToString::to_string);
    description
}

impl From<BackupPage> for ListBackupsAnswer {
    fn from(page: BackupPage) -> Self {
        let mut answer = Self::default();
        answer.backups = page.descriptions;
        answer.last_evaluated_backup_arn = page.last_arn;
        answer
    }
}

impl Backups {
    /// Fixes the moment of a new backup, and stores its record.
    pub fn create_backup<'a>(
        &'a self,
        request: &'a CreateBackup,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupAnswer>> {
        Box::pin(async move {
            let backup = self.store_backup_once(request, cx).await?;
            let latest = self.await_small_backup(backup.clone(), cx).await;
            Ok(BackupAnswer {
                description: latest.describe(self.store_facts().await),
                record: backup,
            })
        })
    }

    pub(super) async fn store_backup(
        &self,
        request: &CreateBackup,
        (id, created_ms): (String, u64),
        cx: &CallContext,
    ) -> Result<BackupRecord> {
        let name = &request.table_name;
        if self.service.records(cx).count(BackupRecord::KIND).await? >= BACKUPS_MAX {
            return Err(limit_reached(format!(
                "A cluster can have {BACKUPS_MAX} backups: delete some"
            )));
        }
        self.check_archive(name, cx).await?;
        let hold = |archive: &mut ArchiveSetting| {
            // An earlier attempt of the call may have listed it.
            if archive.backups.contains(&id) {
                return Ok(());
            }
            if archive.backups.len() >= BACKUPS_IN_PROGRESS_MAX {
                let text = format!("{BACKUPS_IN_PROGRESS_MAX} backups of {name} are in progress");
                return Err(Error::new(ErrorKind::LimitExceeded, text));
            }
            archive.backups.push(id.clone());
            Ok(())
        };
        let record = self.change_archive(name, cx, hold).await?;
        let name = request.backup_name.clone();
        let backup = BackupRecord { name, created_ms, ..self.begin_backup(record, id, cx).await? };
        self.catalog.write_in_call(&Stored(backup.clone(), 0), cx).await?;
        Ok(backup)
    }

    /// Refuses a backup that could only wait for a key or for the store. If the table has no
    /// archive, its description is the test.
    async fn check_archive(&self, name: &str, cx: &CallContext) -> Result<()> {
        let Some(archive) = self.catalog.open_table(name, cx).await?.settings.archive else {
            return Ok(());
        };
        if let Some(id) = self.status.backup_keys.chosen() {
            self.status.backup_keys.find(&id, &archive.folder).map_err(store_error)?;
        }
        self.store.in_time(cx, self.store.get()?.check_owner()).await
    }

    async fn store_facts(&self) -> StoreFacts {
        let is_encrypted = self.status.backup_keys.is_folder_encrypted();
        StoreFacts { shares_disk: self.store.shares_disk().await, is_encrypted }
    }

    /// Fixes the moment of a backup that the table's record lists.
    pub(super) async fn begin_backup(
        &self,
        record: TableRecord,
        id: String,
        cx: &CallContext,
    ) -> Result<BackupRecord> {
        if record.settings.taken_up < record.settings.archive_version {
            return Err(unavailable(
                "A partition of the table does not answer: no backup was created",
            ));
        }
        if let Some(archive) = &record.settings.archive {
            self.checks.await_checks(&archive.folder, cx).await;
        }
        let table = Arc::new(Table::new(record));
        let moment_ms = self.service.fix_moment(&table, cx).await;
        let moment_ms = moment_ms.map_err(|error| error.with_applied(Applied::No))?;
        Ok(self.new_backup(&table.record, id, moment_ms).await)
    }

    /// The record of a backup that is about to be created, without its name.
    pub(super) async fn new_backup(
        &self,
        table: &TableRecord,
        id: String,
        moment_ms: u64,
    ) -> BackupRecord {
        let (item_count, size_bytes) = self.status.count_items(table).await;
        BackupRecord {
            id,
            name: String::new(),
            created_ms: moment_ms,
            moment_ms,
            expires_ms: None,
            schedule: None,
            archive: table
                .settings
                .archive
                .as_ref()
                .map(|it| it.folder.clone())
                .unwrap_or_default(),
            table: definition_of(table, &self.tables),
            item_count,
            size_bytes,
            state: BackupState::Creating,
            holds_ms: Vec::new(),
        }
    }

    /// Waits briefly, so that the next request finds the backup of a small table complete.
    async fn await_small_backup(&self, backup: BackupRecord, cx: &CallContext) -> BackupRecord {
        if backup.item_count > SMALL_ITEMS_MAX || backup.state != BackupState::Creating {
            return backup;
        }
        let arn = backup.arn();
        let has_ended = || async {
            let Stored(current, _) = self.catalog.backup(&arn, cx).await.ok()?;
            (current.state != BackupState::Creating).then_some(current)
        };
        self.service.poll_catalog(self.service.hold_limit(cx), has_ended).await.unwrap_or(backup)
    }

    /// Looks for the backup's manifest first, so that the answer shows its loss.
    pub fn describe_backup<'a>(
        &'a self,
        request: &'a DescribeBackup,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupAnswer>> {
        Box::pin(async move {
            let Stored(record, _) = self.catalog.backup(&request.backup_arn, cx).await?;
            let mut backup = CheckedBackup::new(record);
            self.checks.check_manifests(std::slice::from_mut(&mut backup), cx).await;
            let description = describe(&backup, self.store_facts().await);
            Ok(BackupAnswer { record: backup.record, description })
        })
    }

    pub fn list_backups<'a>(
        &'a self,
        request: &'a ListBackups,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupPage>> {
        Box::pin(async move {
            let limit = request.limit.unwrap_or(PAGE_MAX) as usize;
            let times = request.from_ms.unwrap_or(0)..request.until_ms.unwrap_or(u64::MAX);
            let is_wanted = |backup: &BackupRecord| {
                backup.state != BackupState::Deleted
                    && times.contains(&backup.created_ms)
                    && request.table_name.as_ref().is_none_or(|name| *name == backup.table.name)
                    && request
                        .is_system
                        .is_none_or(|is_system| is_system == backup.expires_ms.is_some())
            };
            let after = request.exclusive_start_backup_arn.as_deref().map(BackupRecord::key_in);
            let found = self.catalog.find((after, limit + 1), is_wanted, cx).await?;
            let last_arn = found.get(limit).map(|_| found[limit - 1].0.arn());
            let page = found.into_iter().take(limit);
            let mut backups = Vec::from_iter(page.map(|Stored(it, _)| CheckedBackup::new(it)));
            self.checks.check_manifests(&mut backups, cx).await;
            let store = self.store_facts().await;
            let descriptions = backups.iter().map(|it| describe(it, store)).collect();
            let records = backups.into_iter().map(|it| it.record).collect();
            Ok(BackupPage { records, last_arn, descriptions })
        })
    }

    /// Marks a backup as deleted, and returns its last record.
    pub fn delete_backup<'a>(
        &'a self,
        request: &'a DeleteBackup,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupAnswer>> {
        Box::pin(async move {
            let arn = request.backup_arn.as_str();
            let key = record_key(BackupRecord::KIND, &BackupRecord::key_in(arn));
            let marked = Box::pin(self.mark_deleted(arn, cx));
            let applied = self.service.records.once(key, cx, marked).await?;
            let record = match applied {
                AppliedBy::This(record) => record,
                AppliedBy::Earlier(_) => self.deleted_earlier(arn, cx).await?,
            };
            let description = record.describe(self.store_facts().await);
            Ok(BackupAnswer { record, description })
        })
    }

    async fn mark_deleted(&self, arn: &str, cx: &CallContext) -> Result<BackupRecord> {
        loop {
            let Stored(backup, revision) = self.catalog.backup(arn, cx).await?;
            let is_damaged = matches!(backup.state, BackupState::Damaged(_));
            if let Some(expires_ms) = backup
                .expires_ms
                .filter(|_| !is_damaged && !matches!(backup.state, BackupState::Failed(_)))
            {
                return Err(Error::validation(format!(
                    "Invalid Request: User is not allowed to delete the system backup with arn \
                         {arn}. It will automatically expire on {}",
                    show_time(expires_ms)
                )));
            }
            let running = self.catalog.running_restores(cx).await?;
            if running.iter().any(|job| job.backup_arn == Some(backup.arn())) {
                return Err(in_use(format!("Backup is being used to restore table: {arn}")));
            }
            self.keep_summary(&backup, cx).await?;
            let deleted = Stored(BackupRecord { state: BackupState::Deleted, ..backup }, revision);
            if self.catalog.write_in_call(&deleted, cx).await? {
                self.service.records(cx).delete_failure(&deleted.0.arn()).await?;
                if is_damaged {
                    self.checks.request_survey(&deleted.0.archive, |_| {}, cx).await?;
                    self.checks.await_checks(&deleted.0.archive, cx).await;
                }
                return Ok(deleted.0);
            }
        }
    }
}
