//! The versions of the format of logs, engines, records and messages. `membership::format` raises
//! the one that a cluster writes.

/// The newest format that this program knows.
pub const NEWEST: u32 = 9;
/// The oldest format with which a node runs. `control::upgrade` brings older data to it.
pub const FLOOR: u32 = 8;
/// The format of version 0.1.0.
pub const FIRST_RELEASED: u32 = 4;

/// The advice for a cluster below the floor.
pub const WAYS_TO_THE_FLOOR: &str = "Either stop all nodes and start them with this version, or \
    upgrade them one by one to version 0.1.4 first, until `stator status` shows no hold and no upgrade";

/// The refusal to run beside the older program `on` some nodes.
#[must_use]
pub fn older_cluster_message(on: &str) -> String {
    format!(
        "this version needs data format {FLOOR}, but the data is older, and an older version runs on \
         {on}. {WAYS_TO_THE_FLOOR}"
    )
}

/// The format from which nodes ask each other for the ends of their logs (R90).
pub const WITH_LOG_ENDS: u32 = 9;
/// The format from which a change of a table's expiry applies to all its regions.
pub const WITH_SHARED_EXPIRY: u32 = 9;
/// The format from which the reports of nodes have their hot keys and their backfills.
pub const WITH_LOAD_REPORTS: u32 = 9;
/// The format from which the first backup key encrypts the earlier objects, too (S13).
pub const WITH_ENCRYPTED_FOLDERS: u32 = 9;
/// The format from which a cluster marks its folder in the backup store (R61).
pub const WITH_STORE_OWNERS: u32 = 9;
/// The format from which a bulk put records its open portion, and an export checks its schema.
pub const WITH_EXACT_BULK_JOBS: u32 = 9;
/// The format from which the store says when a table was deleted, and an export records its label.
pub const WITH_DELETED_SOURCES: u32 = 9;
/// The format from which the streams and triggers of a deleted table outlive it (R54).
pub const WITH_REMNANTS: u32 = 9;
/// The format from which the catalog stores the cluster's account and region.
pub const WITH_STORED_SCOPE: u32 = 9;
/// The format from which partitions and records remember the calls that wrote them (R92).
pub const WITH_CALL_IDS: u32 = 9;
/// The format from which all partitions of a transaction look up its token, and each table keeps it (R53).
pub const WITH_SHARED_TOKENS: u32 = 9;
/// The format from which leaders ask other nodes for their terms, to confirm strong reads (R5).
pub const WITH_TERM_CHECKS: u32 = 9;
