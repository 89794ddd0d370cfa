//! CreateBackup, DescribeBackup, ListBackups and DeleteBackup.
//!
//! A backup in progress is listed in its table's record, which keeps the archive going and delays a
//! deletion. Its own record is written once its moment is fixed.

use std::sync::Arc;

use futures::future::BoxFuture;
use stator_catalog::archives::ArchiveSetting;
use stator_catalog::records::TableRecord;
use stator_machine::random;
use stator_model::api::{
    BackupDescription, CreateBackup, DeleteBackup, DescribeBackup, ListBackups, ListBackupsAnswer,
    split_backup_arn,
};
use stator_model::error::{Applied, ErrorCode};
use stator_model::limits::{BACKUPS_IN_PROGRESS_MAX, BACKUPS_MAX};
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::catalog::table::Table;
use stator_server_data::context::CallContext;
use stator_server_data::errors::unavailable;

use super::record::{BackupRecord, BackupState, Stored};
use super::{Backups, SMALL_ITEMS_MAX, show_time};
use crate::jobs::records::restore::RestoreRecord;

/// The most backups in a page.
const PAGE_MAX: u32 = 100;

pub(crate) fn in_use(text: String) -> Error {
    Error::new(ErrorKind::ResourceInUse, text).with_code(ErrorCode::BackupInUse)
}

fn key_in(arn: &str) -> String {
    let (table_name, id) = split_backup_arn(arn).unwrap_or_default();
    BackupRecord::key_of(table_name, id)
}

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
    shares_disk: bool,
}

impl From<BackupPage> for ListBackupsAnswer {
    fn from(page: BackupPage) -> Self {
        let mut answer = Self::default();
        answer.backups = page.records.iter().map(|it| it.describe(page.shares_disk)).collect();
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
            let (name, created_ms) = (&request.table_name, self.clock.wall_ms());
            // The numbers 0 and 1 mark last and scheduled backups.
            let id = format!("{created_ms:014}-{:08x}", (random() as u32).max(2));
            let too_many = |text: String| Error::new(ErrorKind::LimitExceeded, text);
            if self.find((None, BACKUPS_MAX), |_: &BackupRecord| true, cx).await?.len()
                >= BACKUPS_MAX
            {
                return Err(too_many(format!(
                    "A cluster can have {BACKUPS_MAX} backups: delete some"
                )));
            }
            let hold = |archive: &mut ArchiveSetting| {
                if archive.backups.len() >= BACKUPS_IN_PROGRESS_MAX {
                    return Err(too_many(format!(
                        "{BACKUPS_IN_PROGRESS_MAX} backups of {name} are in progress"
                    )));
                }
                archive.backups.push(id.clone());
                Ok(())
            };
            let record = self.change_archive(name, cx, hold).await?;
            let name = request.backup_name.clone();
            let backup =
                BackupRecord { name, created_ms, ..self.begin_backup(record, id, cx).await? };
            self.write(&Stored(backup.clone(), 0), cx).await?;
            let latest = self.await_small_backup(backup.clone(), cx).await;
            Ok(BackupAnswer {
                description: latest.describe(self.shares_disk().await),
                record: backup,
            })
        })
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
            self.await_checks(&archive.folder, cx).await;
        }
        let table = Arc::new(Table::new(record));
        let moment_ms = self.service.fix_moment(&table, cx).await;
        let moment_ms = moment_ms.map_err(|error| error.with_applied(Applied::No))?;
        Ok(self.new_backup(&table.record, id, moment_ms).await)
    }

    /// The record of a backup that is about to be created, without its name.
    pub(crate) async fn new_backup(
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
            table: self.definition_of(table),
            item_count,
            size_bytes,
            state: BackupState::Creating,
            holds_ms: Vec::new(),
        }
    }

    /// Waits briefly, so that the next request finds the backup of a small table complete.
    async fn await_small_backup(&self, backup: BackupRecord, cx: &CallContext) -> BackupRecord {
        if backup.item_count > SMALL_ITEMS_MAX {
            return backup;
        }
        let arn = backup.arn();
        let has_ended = || async {
            let Stored(current, _) = self.backup(&arn, cx).await.ok()?;
            (current.state != BackupState::Creating).then_some(current)
        };
        self.service.poll_catalog(self.service.hold_limit(cx), has_ended).await.unwrap_or(backup)
    }

    pub(crate) async fn backup(&self, arn: &str, cx: &CallContext) -> Result<Stored<BackupRecord>> {
        let backup = self.read::<BackupRecord>(&key_in(arn), cx).await?;
        backup.filter(|backup| backup.0.state != BackupState::Deleted).ok_or_else(|| {
            Error::new(ErrorKind::ResourceNotFound, format!("Backup not found: {arn}"))
                .with_code(ErrorCode::BackupNotFound)
        })
    }

    /// Looks for the backup's manifest first, so that the answer shows its loss.
    pub fn describe_backup<'a>(
        &'a self,
        request: &'a DescribeBackup,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupAnswer>> {
        Box::pin(async move {
            let Stored(mut record, _) = self.backup(&request.backup_arn, cx).await?;
            self.check_manifests(std::slice::from_mut(&mut record), cx).await;
            Ok(BackupAnswer { description: record.describe(self.shares_disk().await), record })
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
            let after = request.exclusive_start_backup_arn.as_deref().map(key_in);
            let found = self.find((after, limit + 1), is_wanted, cx).await?;
            let last_arn = found.get(limit).map(|_| found[limit - 1].0.arn());
            let mut records: Vec<_> =
                found.into_iter().take(limit).map(|Stored(backup, _)| backup).collect();
            self.check_manifests(&mut records, cx).await;
            Ok(BackupPage { records, last_arn, shares_disk: self.shares_disk().await })
        })
    }

    /// Marks a backup as deleted, and returns its last record.
    pub fn delete_backup<'a>(
        &'a self,
        request: &'a DeleteBackup,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<BackupAnswer>> {
        Box::pin(async move {
            let arn = &request.backup_arn;
            loop {
                let Stored(backup, revision) = self.backup(arn, cx).await?;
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
                if self.restores(cx).await?.iter().any(|job| job.backup_arn == Some(backup.arn())) {
                    return Err(in_use(format!("Backup is being used to restore table: {arn}")));
                }
                let deleted =
                    Stored(BackupRecord { state: BackupState::Deleted, ..backup }, revision);
                if self.write(&deleted, cx).await? {
                    self.service.records(cx).delete_failure(&deleted.0.arn()).await?;
                    if is_damaged {
                        self.request_survey(&deleted.0.archive, |_| {}, cx).await?;
                        self.await_checks(&deleted.0.archive, cx).await;
                    }
                    let description = deleted.0.describe(self.shares_disk().await);
                    return Ok(BackupAnswer { record: deleted.0, description });
                }
            }
        })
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

    /// The running restores.
    pub(crate) async fn restores(&self, cx: &CallContext) -> Result<Vec<RestoreRecord>> {
        self.service
            .read_tables(cx, |tables| tables.all().filter_map(|it| RestoreRecord::of(it)).collect())
            .await
    }
}
