//! Decides the next step of an archive, and of each backup in progress.

use stator_catalog::archives::ArchiveSetting;
use stator_catalog::records::TableRecord;
use stator_model::schema::TableStatus;

use super::record::{BackupRecord, BackupState};

/// A backup that has no record after this time has lost its request.
pub(super) const ABANDONED_AFTER_MS: u64 = 120_000;
/// Ends the id of the last backup of a deleted table.
pub(super) const LAST: &str = "-00000000";
/// Ends the id of a scheduled backup.
pub(super) const SCHEDULED: &str = "-00000001";
/// The longest pause before a last backup is checked again.
const REPEAT_PAUSE_MAX_MS: u64 = 3_600_000;

#[derive(Debug, PartialEq)]
pub(super) enum ArchiveStep {
    /// Describe the archive in the store, and continue its backups.
    Continue,
    /// Replace PITR by a backup of the table's last moment.
    StartLastBackup,
    End,
}

pub(super) fn archive_step(table: &TableRecord, archive: &ArchiveSetting) -> ArchiveStep {
    match archive.recovery {
        None if archive.backups.is_empty() => ArchiveStep::End,
        Some(_) if table.status == TableStatus::Deleting => ArchiveStep::StartLastBackup,
        _ => ArchiveStep::Continue,
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum BackupStep {
    Wait,
    /// Check the objects, and write the manifest.
    Check,
    /// Remove the backup from its table's record.
    Release,
}

pub(super) fn backup_step(id: &str, backup: Option<&BackupRecord>, now_ms: u64) -> BackupStep {
    let age_ms = now_ms.saturating_sub(BackupRecord::created_ms_of(id).unwrap_or(0));
    // The pauses double, so that a store which damages every copy gets only a few.
    let pause_ms =
        |it: &BackupRecord| it.moment_ms.saturating_sub(it.created_ms).min(REPEAT_PAUSE_MAX_MS);
    match backup {
        None if age_ms > ABANDONED_AFTER_MS => BackupStep::Release,
        None => BackupStep::Wait,
        Some(it) if it.state != BackupState::Creating => BackupStep::Release,
        Some(it) if id.ends_with(LAST) && now_ms.abs_diff(it.moment_ms) < pause_ms(it) => {
            BackupStep::Wait
        }
        Some(_) => BackupStep::Check,
    }
}

/// The step for a backup that cannot be completed.
#[derive(Debug, PartialEq)]
pub(super) enum Remedy<'a> {
    Fail,
    /// A table that is being deleted first gets a last backup.
    StartLastBackup(&'a ArchiveSetting),
    /// A last backup never fails.
    Repeat,
}

pub(super) fn remedy<'a>(table: &'a TableRecord, id: &str) -> Remedy<'a> {
    match table.settings.archive.as_ref().filter(|_| depends_on_backups(table)) {
        Some(_) if id.ends_with(LAST) => Remedy::Repeat,
        Some(it) if !it.backups.iter().any(|id| id.ends_with(LAST)) => Remedy::StartLastBackup(it),
        _ => Remedy::Fail,
    }
}

/// Whether the items of a table will exist only in its backups. Partitions that do not know the
/// archive by now never upload to it.
pub(super) fn depends_on_backups(table: &TableRecord) -> bool {
    table.status == TableStatus::Deleting
        && table.settings.taken_up >= table.settings.archive_version
}

#[cfg(test)]
mod tests {
    use TableStatus::{Active, Deleting};

    use super::*;
    use crate::backups::testing::{backup, setting};
    use crate::status::testing::table;

    const LAST_ID: &str = "0-00000000";

    #[test]
    fn an_archive_ends_when_nothing_needs_it() {
        for (status, archive, step) in [
            (Active, setting(None, &[]), ArchiveStep::End),
            (Active, setting(Some(1), &[]), ArchiveStep::Continue),
            (Deleting, setting(Some(1), &[]), ArchiveStep::StartLastBackup),
            (Deleting, setting(None, &[LAST_ID]), ArchiveStep::Continue),
        ] {
            assert_eq!(
                archive_step(&TableRecord { status, ..table("music", 1, 1) }, &archive),
                step
            );
        }
    }

    #[test]
    fn a_backup_holds_its_table_until_it_has_ended() {
        for (id, state, now_ms, step) in [
            ("0-1", None, ABANDONED_AFTER_MS, BackupStep::Wait),
            ("0-1", None, ABANDONED_AFTER_MS + 1, BackupStep::Release),
            ("0-1", Some(BackupState::Creating), 1000, BackupStep::Check),
            ("0-1", Some(BackupState::Deleted), 1000, BackupStep::Release),
            (LAST_ID, Some(BackupState::Creating), 1999, BackupStep::Wait),
            (LAST_ID, Some(BackupState::Creating), 2000, BackupStep::Check),
        ] {
            assert_eq!(backup_step(id, state.map(backup).as_ref(), now_ms), step, "{id} {now_ms}");
        }
    }

    #[test]
    fn a_deleted_table_keeps_one_backup() {
        let (one, both) = (setting(None, &["0-1"]), setting(None, &["0-1", LAST_ID]));
        for (status, archive, id, expected) in [
            (Active, &one, "0-1", Remedy::Fail),
            (Deleting, &one, "0-1", Remedy::StartLastBackup(&one)),
            (Deleting, &both, "0-1", Remedy::Fail),
            (Deleting, &both, LAST_ID, Remedy::Repeat),
        ] {
            let mut table = TableRecord { status, ..table("music", 1, 1) };
            table.settings.archive = Some(archive.clone());
            assert_eq!(remedy(&table, id), expected);
        }
    }
}
