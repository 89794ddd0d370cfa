//! Queues the records of a host's turns until the log accepts them. Records that free log space may
//! skip the queue.
//!
//! A turn that is larger than one batch is written in pieces, in the order of its records. Only the
//! last piece has the turn's number, so a turn is reported as synced after all of its records.
//!
//! # Overtaking
//! A log without free space accepts no entries until segments are released. The records that
//! release them would wait forever behind those entries, so they are written first
//! ([`LogQueue::releasing`], [`LogQueue::overtake`]): truncations, resets to a snapshot, and
//! tombstones. Hard states never overtake other records, so an old vote cannot replace a newer one.
//! This is as safe as the original order:
//! - *Nothing is acknowledged earlier* (R6, R18). Messages and snapshot installations wait for the
//!   last piece of their turn, which stays behind all earlier pieces.
//! - *A truncation* drops entries that are synced and durably applied. It does not affect newer
//!   entries of its group.
//! - *A reset* drops all earlier entries of its group. Those that still wait in the queue are
//!   discarded, because they must not be written after the reset. A crash may leave the reset with
//!   an older hard state. This can also happen in the original order, between the reset and its own
//!   hard state (R12). It is safe, because no other node has seen a newer term or vote.
//! - *A tombstone* removes its group from this node. All earlier records of the group that still
//!   wait are discarded, including hard states. A removed replica sends nothing, so no other node
//!   relies on them (R8).

use std::collections::{BTreeMap, VecDeque};

use crate::log::{LogCore, Record};
use crate::machine::GroupId;
use crate::mutation::{Mutation, planted};

/// Turns whose records the log has not accepted yet, in order.
#[derive(Debug, Default)]
pub struct LogQueue {
    pieces: VecDeque<QueuedBatch>,
}

/// One batch of a turn's records. `turn` is set only in the turn's last batch.
#[derive(Debug)]
struct QueuedBatch {
    turn: Option<u64>,
    records: Vec<Record>,
}

impl LogQueue {
    /// Adds the records of a turn, in pieces of at most `bytes_max`.
    pub fn push(&mut self, turn: u64, records: Vec<Record>, bytes_max: u64) {
        let mut pieces = LogCore::in_pieces(records, bytes_max).into_iter().peekable();
        while let Some(records) = pieces.next() {
            let turn = pieces.peek().is_none().then_some(turn);
            self.pieces.push_back(QueuedBatch { turn, records });
        }
    }

    /// The next batch to write, with its turn's number if it is the last batch of that turn.
    #[must_use]
    pub fn front(&self) -> Option<(Option<u64>, &[Record])> {
        self.pieces.front().map(|piece| (piece.turn, &piece.records[..]))
    }

    /// Removes the next batch, which the log has accepted.
    pub fn pop(&mut self) {
        self.pieces.pop_front();
    }

    /// Whether no batch is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// The total size of the queued records, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| LogCore::weight(&piece.records)).sum()
    }

    /// Drops all queued batches.
    pub fn clear(&mut self) {
        self.pieces.clear();
    }

    /// The waiting records that release segments, in order, up to `bytes_max`. `releases` is
    /// [`LogCore::releases`].
    pub fn releasing(&self, bytes_max: u64, releases: impl Fn(&Record) -> bool) -> Vec<Record> {
        let mut bytes = 0;
        let fits = |record: &&Record| {
            bytes += LogCore::weight(std::slice::from_ref(*record));
            bytes <= bytes_max
        };
        let waiting = self.pieces.iter().flat_map(|piece| &piece.records);
        let waits = |record: &Record| {
            planted(Mutation::SnapshotBlocked) && matches!(record, Record::Reset { .. })
        };
        waiting
            .filter(|record| releases(record) && !waits(record))
            .take_while(fits)
            .cloned()
            .collect()
    }

    /// Call this when the log has accepted records from [`LogQueue::releasing`] ahead of all
    /// others. Removes these records, and those that they make obsolete.
    pub fn overtake(&mut self, taken: &[Record]) {
        let mut left: BTreeMap<GroupId, VecDeque<&Record>> = BTreeMap::new();
        for record in taken {
            left.entry(record.group()).or_default().push_back(record);
        }
        for piece in &mut self.pieces {
            piece.records.retain(|record| {
                let Some(ahead) = left.get_mut(&record.group()) else { return true };
                if ahead.front() == Some(&record) {
                    ahead.pop_front();
                    return false;
                }
                !ahead.iter().any(|later| voids(later, record))
            });
        }
    }
}

/// Whether a record makes an earlier one of the same group obsolete.
const fn voids(later: &Record, earlier: &Record) -> bool {
    match later {
        Record::Reset { .. } => !matches!(earlier, Record::HardState { .. } | Record::Added { .. }),
        Record::Tombstone { .. } => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
