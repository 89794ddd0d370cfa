//! Records of backups for tests.

use stator_catalog::archives::{ArchiveSetting, Recovery};

use super::record::{BackupRecord, BackupState, Definition};
use crate::status::testing::table;

pub(crate) const FOLDER: &str = "stator/c/archives/music/1";

/// An archive with so many days of PITR, and these backups in progress.
pub(crate) fn setting(days: Option<u32>, backups: &[&str]) -> ArchiveSetting {
    let recovery = days.map(|days| Recovery { days, since_ms: 0 });
    let backups = backups.iter().map(ToString::to_string).collect();
    ArchiveSetting { folder: FOLDER.to_owned(), recovery, backups }
}

/// The backup `0-1` in that archive.
pub(crate) fn backup(state: BackupState) -> BackupRecord {
    BackupRecord {
        id: "0-1".to_owned(),
        name: String::new(),
        created_ms: 0,
        moment_ms: 1000,
        expires_ms: None,
        schedule: None,
        archive: FOLDER.to_owned(),
        table: Definition::of(&table("music", 1, 1)),
        item_count: 0,
        size_bytes: 0,
        state,
        holds_ms: Vec::new(),
    }
}
