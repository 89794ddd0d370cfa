//! Scheduled backups.

/// Sets or removes the backup schedule of a table. Existing backups keep their expiry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpdateBackupSchedule {
    /// The table's name.
    pub table_name: String,
    /// The time between two backups: at least 10 seconds.
    pub interval_ms: Option<u64>,
    /// How long each backup is kept: 1 to 1,000 intervals.
    pub retention_ms: Option<u64>,
    /// Whether to remove the schedule. Otherwise, both times are required.
    pub disables: bool,
}

/// Describes the backup schedule of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribeBackupSchedule {
    /// The table's name.
    pub table_name: String,
}

/// The state of a backup schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupScheduleAnswer {
    /// The time between two backups, if the table has a schedule.
    pub interval_ms: Option<u64>,
    /// How long each new backup is kept.
    pub retention_ms: Option<u64>,
    /// The time of the newest available scheduled backup, in milliseconds since the Unix epoch.
    pub last_backup_ms: Option<u64>,
    /// The earliest start of the next backup.
    pub next_backup_ms: Option<u64>,
    /// Whether a newer backup should be available by now.
    pub is_overdue: bool,
    /// Whether the store is on the disk of the node that has answered.
    pub shares_disk: bool,
}

impl UpdateBackupSchedule {
    /// Creates a request. Set both times, or `disables`.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into(), ..Self::default() }
    }
}

impl DescribeBackupSchedule {
    /// Creates a request.
    #[must_use]
    pub fn new(table_name: impl Into<String>) -> Self {
        Self { table_name: table_name.into() }
    }
}
