//! The table of all kinds of problems. A module in `finders` finds each of them, and words it.

use crate::level::Level;
use crate::troubles::Trouble;

/// A row of the table.
struct Row {
    name: &'static str,
    level: Level,
    trouble: Option<Trouble>,
    own_alert: Option<&'static str>,
}

macro_rules! optional {
    () => {
        None
    };
    ($value:expr) => {
        Some($value)
    };
}

macro_rules! kinds {
    ($($kind:ident $name:literal $level:ident $($trouble:ident $($alert:literal)?)?;)*) => {
        /// The kind of a finding. Each is documented by its name in the metric `stator_problems`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $(#[doc = concat!("`", $name, "`")] $kind,)*
        }

        impl Kind {
            pub(crate) const ALL: &[Self] = &[$(Self::$kind),*];

            const fn row(self) -> Row {
                match self {
                    $(Self::$kind => Row {
                        name: $name,
                        level: Level::$level,
                        trouble: optional!($(Trouble::$trouble)?),
                        own_alert: optional!($($($alert)?)?),
                    },)*
                }
            }
        }
    };
}

// A kind needs an alert of its own only for a rate, for labels such as the table, or to fire while
// nodes cannot reach each other. Without one, `StatorAlarm` or `StatorWarning` reports it.
kinds! {
    // kind             name in the metric     level    trouble      own alert
    Founding            "founding"             Warning  NodeDown;
    NodeSilent          "node_silent"          Warning  NodeDown     "StatorNodeLost";
    CopiesUnreachable   "copies_unreachable"   Warning  NodeDown     "StatorNodeLost";
    NodeUnheard         "node_unheard"         Warning  NodeDown     "StatorNodeLost";
    NodeNotReady        "node_not_ready"       Warning  NodeDown     "StatorNodeNotReady";
    NodeCrashes         "node_crashes"         Warning  NodeDown     "StatorNodeRestarts";

    NodeDamaged         "node_damaged"         Alarm    Damage;
    ReplicasDiffer      "replicas_differ"      Alarm    Damage       "StatorReplicaDamaged";
    ReplicasSuspect     "replicas_suspect"     Warning  Damage       "StatorReplicaDamaged";
    NoMajorityAgrees    "no_majority_agrees"   Warning  Damage       "StatorReplicaDamaged";

    AllDisksFull        "all_disks_full"       Alarm    FullDisk     "StatorDiskNearlyFull";
    DiskFull            "disk_full"            Warning  FullDisk     "StatorDiskNearlyFull";
    DiskLow             "disk_low"             Note     FullDisk     "StatorDiskNearlyFull";
    MoveLacksSpace      "move_lacks_space"     Warning  FullDisk;
    DiskSlow            "disk_slow"            Warning  SlowDisk     "StatorDiskSlow";

    NoLeader            "no_leader"            Alarm    Unavailable  "StatorPartitionWithoutLeader";
    NoQuorum            "no_quorum"            Warning  Unavailable  "StatorPartitionWithoutLeader";
    WritesFail          "writes_fail"          Alarm    Unavailable;
    TablesUnknown       "tables_unknown"       Warning  Unavailable;
    OldLocks            "old_locks"            Warning  Unavailable  "StatorItemsLocked";

    CopiesNotReplaced   "copies_not_replaced"  Warning  Copies       "StatorTableLacksCopies";
    ReplicasLackData    "replicas_lack_data"   Warning  Copies       "StatorTableLacksCopies";
    MoveLacksTarget     "move_lacks_target"    Warning  Copies       "StatorTableLacksCopies";
    CatalogGrows        "catalog_grows"        Note     Copies       "StatorCatalogLacksCopies";
    CopiesGrow          "copies_grow"          Note     Copies       "StatorTableLacksCopies";
    DrainBlocked        "drain_blocked"        Warning  Copies;

    PlacementUnsafe     "placement_unsafe"     Alarm    Placement    "StatorPlacementViolated";
    PlacementViolated   "placement_violated"   Warning  Placement    "StatorPlacementViolated";
    HealWaits           "heal_waits"           Warning  Placement;
    LeadersMisplaced    "leaders_misplaced"    Note     Placement;
    FewZones            "few_zones"            Note     Placement;

    ClocksDisagree      "clocks_disagree"      Alarm    Clocks       "StatorClocksDisagree";
    ClockWrong          "clock_wrong"          Warning  Clocks;
    ClockJump           "clock_jump"           Warning  Clocks;
    RegionClockAhead    "region_clock_ahead"   Warning  Clocks       "StatorRegionClockAhead";

    TlsNotRequired      "tls_not_required"     Warning  Security;
    CertificateExpires  "certificate_expires"  Warning  Security     "StatorCertificateExpires";
    SecurityFault       "security_fault"       Warning  Security;
    CredentialsInvalid  "credentials_invalid"  Alarm    Security;
    AuditLinesLost      "audit_lines_lost"     Warning  Security     "StatorAuditLogLosesLines";
    SecretsDiffer       "secrets_differ"       Alarm    Security;
    AccessConflict      "access_conflict"      Alarm    Security;
    PolicyUnenforced    "policy_unenforced"    Alarm    Security;

    BackupsStopped      "backups_stopped"      Alarm    Backups;
    BackupsAtRisk       "backups_at_risk"      Alarm    Backups;
    BackupDamaged       "backup_damaged"       Alarm    Backups      "StatorBackupDamaged";
    BackupsLimited      "backups_limited"      Note     Backups;
    BackupOverdue       "backup_overdue"       Alarm    Backups      "StatorBackupOverdue";
    BackupLate          "backup_late"          Warning  Backups      "StatorBackupLate";
    BackupGap           "backup_gap"           Warning  Backups      "StatorBackupGap";
    BackupFailed        "backup_failed"        Warning  Backups;
    BackupStoreUnfit    "backup_store_unfit"   Warning  Backups;
    BackupKeyMissing    "backup_key_missing"   Alarm    Backups;
    BackupKeyUnchosen   "backup_key_unchosen"  Warning  Backups;
    BackupKeyUnused     "backup_key_unused"    Note     Backups;
    UploadFails         "upload_fails"         Warning  Backups;
    UploadStuck         "upload_stuck"         Alarm    Backups      "StatorWorkNeedsAttention";
    SettingsUnsaved     "settings_unsaved"     Warning  Backups;

    TriggerLoss         "trigger_loss"         Alarm    TriggerLoss  "StatorWorkNeedsAttention";
    TriggerStuck        "trigger_stuck"        Alarm    TriggerLag   "StatorWorkNeedsAttention";
    TriggerLags         "trigger_lags"         Warning  TriggerLag   "StatorTriggerLags";
    TriggerPaused       "trigger_paused"       Note     TriggerLag   "StatorTriggerLags";
    TriggerFails        "trigger_fails"        Note     TriggerLag;

    RegionUnreachable   "region_unreachable"   Warning  Region       "StatorRegionUnreachable";
    RegionLags          "region_lags"          Warning  Region       "StatorRegionLags";
    RegionConflicts     "region_conflicts"     Warning  Region       "StatorRegionConflicts";
    RegionStuck         "region_stuck"         Alarm    Region       "StatorWorkNeedsAttention";

    IndexLags           "index_lags"           Warning  Index        "StatorIndexLags";
    IndexStuck          "index_stuck"          Alarm    Index        "StatorWorkNeedsAttention";
    VectorsOverBudget   "vectors_over_budget"  Warning  Index;

    SplitBlocked        "split_blocked"        Warning  Split;
    SplitStuck          "split_stuck"          Alarm    Split        "StatorWorkNeedsAttention";
    WorkStuck           "work_stuck"           Alarm    Work         "StatorWorkNeedsAttention";

    HotKey              "hot_key"              Warning  HotKey;
    RequestsFail        "requests_fail"        Warning  Requests     "StatorRequestsFail";
    RequestsThrottled   "requests_throttled"   Warning  Requests     "StatorRequestsThrottled";
    NodesOverloaded     "nodes_overloaded"     Warning  Requests     "StatorRequestsThrottled";
    RequestsSlow        "requests_slow"        Warning  Requests     "StatorRequestsSlow";

    UpgradePending      "upgrade_pending"      Note     Settings;
    HoldOutdated        "hold_outdated"        Note     Settings;
    TracesUnsent        "traces_unsent"        Warning  Settings;
    SseIgnored          "sse_ignored"          Note     Settings;

    Fact                "fact"                 Info;
}

impl Kind {
    /// Its name in metrics.
    pub(crate) const fn name(self) -> &'static str {
        self.row().name
    }

    pub(crate) const fn level(self) -> Level {
        self.row().level
    }

    /// The section of the manual that explains it. Only a plain fact has none.
    pub(crate) const fn trouble(self) -> Option<Trouble> {
        self.row().trouble
    }

    /// The rule in `alerts.yml` that reports it.
    pub(crate) fn alert(self) -> Option<&'static str> {
        self.row().own_alert.or_else(|| self.level().common_alert())
    }
}
