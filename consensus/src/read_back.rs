//! Reads entries back from the node's log, with a limit per turn for followers.
//!
//! When a node comes back, many groups notice it in the same turn. If each read everything that may
//! be in flight to a follower, this would use too much memory and delay all groups. So each group
//! reads once in a turn, and all groups share a limit. A group that reaches the limit reads later,
//! at the next heartbeat or answer of the follower.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use stator_storage::log::LogEntry;
use stator_storage::machine::GroupId;

/// Reads entries back from the node's log. Only entries that were reported persisted are requested.
pub trait LogReader: Send + Sync + 'static {
    /// The entries of a group in a range of indexes, at least one, then as many as fit in
    /// `bytes_max`.
    ///
    /// # Errors
    /// The log cannot be read.
    fn entries(
        &self,
        group: GroupId,
        range: Range<u64>,
        bytes_max: u64,
    ) -> stator_storage::Result<Vec<LogEntry>>;
}

/// The log reader of all groups of a host, with their limit per turn.
pub(crate) struct LimitedLogReader {
    pub(crate) log: Arc<dyn LogReader>,
    turn: AtomicU64,
    /// Bytes that may still be read for followers in this turn.
    bytes_left: AtomicU64,
}

impl LimitedLogReader {
    /// Creates a reader that allows no reads for followers until `begin_turn` is called.
    pub(crate) fn new(log: Arc<dyn LogReader>) -> Arc<Self> {
        Arc::new(Self { log, turn: AtomicU64::new(0), bytes_left: AtomicU64::new(0) })
    }

    /// Begins a turn in which `bytes_max` may be read for followers. The last message may exceed
    /// it.
    pub(crate) fn begin_turn(&self, turn: u64, bytes_max: u64) {
        self.turn.store(turn, Ordering::Relaxed);
        self.bytes_left.store(bytes_max, Ordering::Relaxed);
    }

    /// Returns the current turn if a group may read the log for a follower. Returns `None` if the
    /// group's `last` read was in this turn, or the turn's byte budget is used up.
    pub(crate) fn turn_for_follower(&self, last: u64) -> Option<u64> {
        let turn = self.turn.load(Ordering::Relaxed);
        (turn != last && self.bytes_left.load(Ordering::Relaxed) > 0).then_some(turn)
    }

    /// Bytes that may still be read for followers in this turn.
    pub(crate) fn bytes_left(&self) -> u64 {
        self.bytes_left.load(Ordering::Relaxed)
    }

    /// Counts bytes that were read for a follower.
    pub(crate) fn count_read(&self, bytes: u64) {
        let bytes_left = self.bytes_left.load(Ordering::Relaxed);
        self.bytes_left.store(bytes_left.saturating_sub(bytes), Ordering::Relaxed);
    }
}
