//! Which kinds of records, and which parts of a table, the backup store has.
//!
//! The `match` and the patterns here are exhaustive, so a new kind or field needs a decision.
//! `TableOptions::inherited_by` decides for each option of a table.

use stator_consensus::GroupId;
use stator_model::Item;
use stator_model::schema::{IndexStatus, TableStatus};

use crate::fields::Fields;
use crate::records::{Lineage, PartitionRecord, SplitState, TableRecord};
use crate::settings::SettingsRecord;

/// Whether the store has a kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saved {
    /// It has this part, in this object.
    Yes(&'static str),
    /// It lacks the kind, for this reason.
    No(&'static str),
}

macro_rules! record_kinds {
    ($($kind:ident = $name:literal,)*) => {
        /// A kind of record in the catalog. Debug builds refuse to store any other.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RecordKind {
            $($kind,)*
        }

        impl RecordKind {
            const NAMES: &[(&str, Self)] = &[$(($name, Self::$kind),)*];
        }
    };
}

record_kinds! {
    Cluster = "cluster",
    Setting = "setting",
    Key = "key",
    Revoked = "revoked",
    Region = "region",
    Table = "table",
    Index = "index",
    Partition = "partition",
    Archive = "archive",
    Backup = "backup",
    ClockJumps = "clock-jumps",
    Counter = "counter",
    Node = "node",
    NodeState = "node_state",
    Joined = "joined",
    Dropped = "dropped",
    Transfer = "transfer",
    ExportPosition = "export-position",
    Failure = "failure",
    Damage = "damage",
    Stalls = "stalls",
    SettingsUpload = "settings_upload",
    RestoredSettings = "restored_settings",
    StoreOwner = "store_owner",
}

impl RecordKind {
    /// The kind with this name. As a constant, it checks a name during compilation.
    pub const fn named(name: &str) -> Option<Self> {
        let mut at = 0;
        while at < Self::NAMES.len() {
            if Self::NAMES[at].0.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
                return Some(Self::NAMES[at].1);
            }
            at += 1;
        }
        None
    }

    pub fn of(item: &Item) -> Option<Self> {
        Self::named(Fields(item).text("kind").ok()?)
    }

    pub const fn saved(self) -> Saved {
        use Saved::{No, Yes};
        match self {
            Self::Cluster => Yes("the settings for TLS and throughput, in settings.json"),
            Self::Setting => Yes("the copies and strict zones, in settings.json"),
            Self::Key | Self::Revoked => Yes("all of it, in settings.json"),
            Self::Region => Yes("the name and the endpoints, in settings.json, for the operator"),
            Self::Table => Yes("its `definition`, in settings.json and with each backup"),
            Self::Index => Yes("the state of its splits, in the options of its table"),
            Self::Partition => Yes("the number of partitions, with their table"),
            Self::Archive => Yes("all of it, as the archive's description"),
            Self::Backup => Yes("all of it, in the backup's manifest"),
            Self::ClockJumps => Yes("the periods, in clock-jumps.json"),
            Self::Counter => No("a new cluster assigns its own ids"),
            Self::Node | Self::NodeState | Self::Joined | Self::Dropped => {
                No("a new cluster has its own nodes and replicas")
            }
            Self::Transfer => No("exports and imports end with their cluster"),
            Self::ExportPosition => No("it describes the items of a table now, not at a moment"),
            Self::Failure | Self::Damage | Self::Stalls | Self::SettingsUpload => {
                No("it reports on this cluster's own work")
            }
            Self::RestoredSettings => No("it only lets this cluster repeat its own restore"),
            Self::StoreOwner => No("a new cluster has its own folder"),
        }
    }
}

/// The part of a table's record that the store has. Its one partition means nothing.
pub fn definition(table: &TableRecord) -> TableRecord {
    let TableRecord {
        name,
        id,
        key_schema,
        vectors,
        created_ms,
        deletion_protection,
        settings,
        options,
        copies,
        lineage: Lineage { state, parents: _, truncation: _, successor: _ },
        // These belong to the running table, like its parents and its truncation.
        status: _,
        partitions: _,
    } = table;
    // A record is invalid without any partition.
    let partition = PartitionRecord::founded(GroupId(0), (0, u64::MAX), Vec::new());
    TableRecord {
        name: name.clone(),
        id: *id,
        status: TableStatus::Active,
        key_schema: key_schema.clone(),
        vectors: vectors.clone(),
        created_ms: *created_ms,
        deletion_protection: *deletion_protection,
        settings: saved_settings(settings),
        options: options.clone(),
        copies: *copies,
        partitions: vec![partition],
        lineage: Lineage { state: saved_splits(state), ..Lineage::default() },
    }
}

fn saved_settings(settings: &SettingsRecord) -> SettingsRecord {
    let SettingsRecord {
        expires_by,
        hides_expired,
        indexes,
        triggers_version,
        // Only the enabled stream and the live triggers: the store has no changes for the others.
        streams: _,
        triggers: _,
        // The days of recovery and the names of the regions are stored beside the record.
        archive: _,
        regions: _,
        // It orders the changes of several regions, and a restored table has one.
        expiry_changed_ms: _,
        // These count the changes that the partitions have applied.
        version: _,
        taken_up: _,
        expiry_version: _,
        archive_version: _,
        // A restore builds indexes from the items.
        index_of: _,
        // These describe the table's past.
        filling: _,
        restored: _,
        disabled_kinesis: _,
        sealed_ms: _,
    } = settings;
    SettingsRecord {
        expires_by: expires_by.clone(),
        hides_expired: *hides_expired,
        indexes: indexes.iter().filter(|it| it.status != IndexStatus::Deleting).cloned().collect(),
        streams: settings.stream().into_iter().copied().collect(),
        triggers: settings.live_triggers().cloned().collect(),
        // Without it, the record omits the triggers.
        triggers_version: *triggers_version,
        ..SettingsRecord::default()
    }
}

fn saved_splits(state: &SplitState) -> SplitState {
    let SplitState {
        is_manual,
        // It counts toward the stored number of partitions.
        wanted_partitions: _,
        // These concern the old partitions.
        revision: _,
        has_records: _,
        last_group: _,
        reservations: _,
        doubles_through: _,
    } = *state;
    // Without a revision, the record omits the state.
    SplitState { revision: is_manual.into(), is_manual, ..SplitState::default() }
}
