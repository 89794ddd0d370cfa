//! The metrics of backups.

use prometheus_client::metrics::counter::Counter;
use stator_replicas::archive::ArchiveEvent;

use super::Level;
use super::registration::Registration;

/// Counts uploads, and how backups and restores end.
pub struct BackupMetrics {
    age: Level,
    uploaded: Counter,
    pub(super) saved: Counter,
    store_failures: Counter,
    gaps: Counter,
    pub damaged: Level,
    pub scanned: Counter,
    pub overdue_schedules: Level,
    pub expired: Counter,
    /// Those that have completed, and those that have failed.
    pub backups: [Counter; 2],
    pub restores: [Counter; 2],
    pub bulk_jobs: [Counter; 2],
    pub deleted_objects: Counter,
}

impl BackupMetrics {
    pub(super) fn register(t: &mut Registration<'_>) -> Self {
        let results = ["completed", "failed"];
        t.counter("backup_slowed_steps", "Always 0");
        Self {
            age: t.level(
                "backup_age_seconds",
                "The highest age of the last restorable moment of a partition that this node leads",
            ),
            uploaded: t
                .byte_counter("backup_uploaded", "Items and changes sent to the backup store"),
            saved: t.byte_counter("backup_compression_saved", "The amount by which compression has shrunk the uploads to the backup store"),
            store_failures: t.counter("backup_store_failures", "Failed uses of the backup store"),
            gaps: t.counter("backup_gaps", "Gaps in point-in-time recovery"),
            damaged: t.level("backup_damaged_archives", "Copies of tables in the backup store that are damaged or unreadable. Only the catalog's leader counts them"),
            scanned: t.byte_counter("backup_scanned", "Objects of the backup store that were read again to find damage"),
            overdue_schedules: t.level("backup_overdue_schedules", "Tables whose scheduled backup is overdue. Only the catalog's leader counts them"),
            expired: t.counter("backups_expired", "Scheduled backups that the cluster has deleted"),
            backups: t.labelled("backups", "Completed and failed backups", "result", results),
            restores: t.labelled(
                "restores",
                "Completed and failed restores",
                "result",
                results,
            ),
            bulk_jobs: t.labelled(
                "transfers",
                "Finished exports, imports and bulk puts",
                "result",
                results,
            ),
            deleted_objects: t
                .counter("backup_deleted_objects", "Objects that the cleanup has deleted"),
        }
    }

    pub fn record(&self, event: ArchiveEvent) {
        match event {
            ArchiveEvent::Uploaded(bytes) => _ = self.uploaded.inc_by(bytes),
            ArchiveEvent::StoreFailed => _ = self.store_failures.inc(),
            ArchiveEvent::Slowed => {}
            ArchiveEvent::Gap => _ = self.gaps.inc(),
            ArchiveEvent::Age(age) => _ = self.age.set(age.as_secs()),
        }
    }
}
