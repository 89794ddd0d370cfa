//! The log: one segmented write-ahead log per node, shared by all its replicas.
//!
//! # Content
//! The log contains [`Record`]s of many groups, in the order in which they were staged. Consensus
//! passes the records of a turn as one batch. Waiting batches are written together and synced once
//! (group commit).
//!
//! # Parts
//! - [`format`](mod@format): the bytes of segments and records.
//! - [`LogCore`]: the core, without IO. It manages segments, positions, and which records are
//!   needed.
//! - [`recover`]: reads the segments, distinguishes a torn tail from corruption, and returns each
//!   group's state.
//! - `scrub`: reads full segments again, slowly, while the log is open.
//! - [`Files`]: runs [`DiskOp`]s on a [`Disk`](crate::disk::Disk).
//! - [`LogQueue`]: turns that wait until the log accepts them. Some of their records may overtake
//!   others.
//! - [`Log`]: the interface for hosts. A [`LogWriter`] and a [`SegmentFiller`] do its work in
//!   steps, either on their own threads or in the simulator.
//!
//! # Guarantees
//! - Completed writes survive a crash. Of records that are staged but not completed, a prefix may
//!   survive.
//! - Damage before the position that is known to be synced is
//!   [`Error::Corruption`](crate::Error::Corruption), and never shortens the log.
//! - A failed sync of records stops the log for good, and so does damage found while entries are
//!   rewritten. The log then accepts no more batches, and reports none as done.
//! - The size of all segment files, including spare ones, never exceeds
//!   [`LogOptions::budget_bytes`]. One case is excepted: after a crash while a full log was being
//!   rewritten, opening it takes one segment more for a moment.
//!
//! # Limits
//! - Tombstones are kept for as long as the log: 17 or 25 bytes for each removed group.
//! - A batch is not atomic: after a crash, only its first records may be there. Hard states are
//!   written after all other records of a batch, so that a commit index never names a missing
//!   entry.
//! - No later write confirms the last write before a crash, so damage to it looks like a torn tail.
//!   [`Log::close`] writes a last mark that confirms it after a clean stop.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::machine::GroupId;

mod core;
mod files;
pub mod format;
mod index;
mod queue;
mod read;
mod recovery;
mod scrub;
mod writer;

#[cfg(test)]
mod tests;

pub use self::core::{DiskOp, Fill, LogCore, Pressure, SegmentFile, Write};
pub use self::files::Files;
pub use self::format::fuzz_segment;
pub use self::index::{Located, Place};
pub use self::queue::LogQueue;
pub use self::read::{Source, read_entries, read_sources};
pub use self::recovery::recover;
pub use self::writer::{Log, LogUser, LogWriter, SegmentFiller, SyncedPosition, WriterStep};

/// An entry of a group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's index in its group's Raft log.
    pub index: u64,
    /// The term it was proposed in.
    pub term: u64,
    /// The kind of entry. The log only reports which entries are of [`LogEntry::CONFIGURATION`].
    pub kind: u8,
    /// The content, opaque to the log.
    pub data: Bytes,
}

impl LogEntry {
    /// The kind of an entry that changes the members of its group.
    pub const CONFIGURATION: u8 = 3;
}

/// The state of a Raft replica that must survive a restart, besides its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The highest term seen.
    pub term: u64,
    /// The replica that this one voted for in that term; zero for none.
    pub vote: u64,
    /// The last known commit index.
    pub commit: u64,
}

/// The last entry before the start of a group's log. The log contains neither this entry nor
/// earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The Raft index of the last dropped entry.
    pub index: u64,
    /// The Raft term of the last dropped entry.
    pub term: u64,
}

/// A record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An entry. It replaces all entries of the group from its index on. There must be no gap
    /// before it.
    Entry {
        /// The Raft group that the entry belongs to.
        group: GroupId,
        /// The entry to append.
        entry: LogEntry,
    },
    /// The group's hard state, which replaces the last one. It is written after all other records
    /// of its batch.
    HardState {
        /// The Raft group that the hard state belongs to.
        group: GroupId,
        /// The new term, vote and commit index.
        state: HardState,
    },
    /// Drops the group's entries up to the mark. The mark must not be after the last entry.
    Truncate {
        /// The Raft group whose log is truncated.
        group: GroupId,
        /// The last entry to drop.
        mark: Mark,
    },
    /// Starts the group's log again after the mark, without entries: a snapshot was installed, or
    /// the group was created, with an artificial first snapshot (R14). The hard state is kept.
    Reset {
        /// The Raft group whose log is reset.
        group: GroupId,
        /// The index and term of the snapshot. The group's log continues after this index.
        mark: Mark,
    },
    /// Starts the records of a replica that was added to an existing group. It replaces the
    /// tombstone of an earlier replica (R30).
    Added {
        /// The replica's Raft group.
        group: GroupId,
        /// The index of the entry that added the replica.
        added_at: u64,
    },
    /// Removes the group's replica from this node for good. The log accepts records of the group
    /// again only after a later replica is added.
    Tombstone {
        /// The replica's Raft group.
        group: GroupId,
        /// The index of the entry that added the replica; 0 for a founding replica.
        added_at: u64,
    },
}

impl Record {
    /// The record's group.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        match self {
            Self::Entry { group, .. }
            | Self::HardState { group, .. }
            | Self::Truncate { group, .. }
            | Self::Reset { group, .. }
            | Self::Added { group, .. }
            | Self::Tombstone { group, .. } => *group,
        }
    }
}

/// The recovered state of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRecovery {
    /// The last hard state, or the default one. Its commit index may be after the last entry (R12).
    pub hard_state: HardState,
    /// The group's truncation mark: the entry just before its log starts.
    pub mark: Mark,
    /// The terms of the entries from `mark.index + 1` on, without gaps.
    pub terms: Vec<u64>,
    /// The indexes of the configuration entries among them.
    pub configurations: Vec<u64>,
    /// The index of the entry that added the replica; 0 for a founding replica.
    pub added_at: u64,
    /// Whether the replica was permanently removed. If so, the log has no state and no entries of
    /// it.
    pub tombstone: bool,
}

impl GroupRecovery {
    /// The index of the last entry, or of the mark if there is none.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.mark.index + self.terms.len() as u64
    }
}

/// The result of opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The groups that have records in the log.
    pub groups: BTreeMap<GroupId, GroupRecovery>,
    /// Whether the log ends with the remains of an interrupted write: a torn tail.
    pub torn: bool,
    /// Where the log ended before it was opened. Writing continues in a new segment.
    pub end: Position,
}

/// Settings of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// Length of a segment file in bytes: a multiple of 4,096, from 16 KiB to 1 GiB. A record may
    /// take a quarter of it.
    pub segment_bytes: u64,
    /// Maximum bytes of all segment files: at least four segments, one of which is reserved for
    /// opening the log.
    pub budget_bytes: u64,
    /// Maximum bytes that wait to be written; at most half a segment.
    pub pending_bytes: u64,
    /// Maximum number of batches that wait to be written.
    pub pending_batches: usize,
    /// Number of segments that are created in advance.
    pub spare_segments: usize,
    /// Part of the seed of all checksums, so that nobody can forge records inside entries. Use a
    /// value that users cannot guess. An existing log keeps its own salt.
    pub salt: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            budget_bytes: 1 << 30,
            pending_bytes: 32 << 20,
            pending_batches: 4096,
            spare_segments: 2,
            salt: 0,
        }
    }
}

/// A position in the log. Segments are ordered by incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The segment's incarnation, counted from one and never reused.
    pub segment: u64,
    /// The offset in its file, in bytes.
    pub offset: u64,
}

impl Position {
    /// The position as one number, with the same order. A segment has at most 1 GiB.
    #[must_use]
    pub const fn to_number(self) -> u64 {
        self.segment.saturating_mul(1 << 32).saturating_add(self.offset)
    }
}

/// Statistics of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Bytes of all segment files, including spare ones.
    pub file_bytes: u64,
    /// Bytes of the segments that are not released yet.
    pub used_bytes: u64,
    /// Bytes of the records that are still needed.
    pub live_bytes: u64,
    /// Segments in use.
    pub segments: usize,
    /// Segments that are ready for use.
    pub spares: usize,
    /// Everything before this position is synced.
    pub synced: Position,
    /// Writes completed.
    pub writes: u64,
    /// Syncs of files completed.
    pub syncs: u64,
    /// The number of records written and synced, including rewritten ones.
    pub records: u64,
    /// Records rewritten to release a segment.
    pub rewritten: u64,
    /// Bytes that the log has accepted but not synced yet.
    pub pending_bytes: u64,
}
