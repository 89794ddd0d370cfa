//! Tracks committed entries that are not in the engine yet.
//!
//! ```text
//!   durable ≤ applied ≤ queued ≤ committed (and persisted here)
//! ```
//!
//! The bytes that are queued for the applier and not yet applied are limited, because the applier
//! may stall (R11) and because a campaign loads all committed, unapplied entries into memory (R12).

use std::collections::VecDeque;

/// Maximum bytes of committed entries that a follower puts off.
const DEFERRED_BYTES_MAX: usize = 64 << 10;

/// Tracks how far a replica's entries are committed, queued, applied and flushed, and which apply
/// jobs are in flight.
#[derive(Debug)]
pub(crate) struct ApplyQueue {
    committed: u64,
    queued: u64,
    applied: u64,
    durable: u64,
    /// Last index and size in bytes of each job.
    jobs: VecDeque<(u64, usize)>,
    bytes: usize,
    /// Bytes of committed entries that are not queued yet. Excludes entries committed before the
    /// last restart.
    unqueued: usize,
    /// Whether the last job has queued all committed entries, so that `unqueued` lacks nothing.
    was_emptied: bool,
    /// Whether the unqueued entries were put off.
    is_deferred: bool,
    /// Whether the snapshot that the log starts from is lost. Nothing can be applied until another
    /// one arrives.
    lacks_snapshot: bool,
}

impl ApplyQueue {
    /// Creates the queue of a replica whose entries are applied up to `applied` and committed up to
    /// `committed`.
    pub(crate) const fn new(applied: u64, committed: u64) -> Self {
        Self {
            committed,
            queued: applied,
            applied,
            durable: applied,
            jobs: VecDeque::new(),
            bytes: 0,
            unqueued: 0,
            was_emptied: false,
            is_deferred: false,
            lacks_snapshot: false,
        }
    }

    /// Creates the queue of a replica that needs a snapshot: its log starts after index `mark`, but
    /// its engine has not reached that index.
    pub(crate) fn without_snapshot(applied: u64, mark: u64, committed: u64) -> Self {
        Self { queued: mark, lacks_snapshot: true, ..Self::new(applied, committed) }
    }

    /// Records that the snapshot that the log starts from is lost. Forgets the queued jobs, which
    /// the applier has already dropped.
    pub(crate) fn lose_snapshot(&mut self) {
        self.lacks_snapshot = true;
        self.jobs.clear();
        self.bytes = 0;
    }

    /// Whether nothing can be applied until another snapshot arrives.
    pub(crate) const fn lacks_snapshot(&self) -> bool {
        self.lacks_snapshot
    }

    /// The last entry that may be queued.
    pub(crate) const fn committed(&self) -> u64 {
        self.committed
    }

    /// The last entry queued for the applier.
    pub(crate) const fn queued(&self) -> u64 {
        self.queued
    }

    pub(crate) const fn applied(&self) -> u64 {
        self.applied
    }

    /// The last entry that the engine has flushed.
    pub(crate) const fn durable(&self) -> u64 {
        self.durable
    }

    /// Bytes queued and not yet applied.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of memory that will be free once all committed entries are applied. Zero while nothing
    /// can be applied.
    pub(crate) const fn backlog(&self) -> usize {
        if self.lacks_snapshot { 0 } else { self.bytes + self.unqueued }
    }

    /// Advances the commit index to `index`. `bytes` is the size of the newly committed entries.
    pub(crate) fn commit(&mut self, index: u64, bytes: usize) {
        if index > self.committed {
            self.committed = index;
            self.unqueued += bytes;
        }
    }

    /// Whether all committed entries are queued, except for a few that were put off, and the queue
    /// is within its limit.
    pub(crate) const fn is_nearly_applied(&self, bytes_max: usize) -> bool {
        let has_few_left = self.is_deferred && self.unqueued <= DEFERRED_BYTES_MAX;
        (self.queued == self.committed || has_few_left) && self.bytes <= bytes_max
    }

    /// Puts off the unqueued entries, if there are only a few. Returns whether it has.
    pub(crate) const fn defer(&mut self) -> bool {
        self.is_deferred = self.was_emptied
            && !self.lacks_snapshot
            && self.queued < self.committed
            && self.unqueued <= DEFERRED_BYTES_MAX;
        self.is_deferred
    }

    /// Whether there are entries to queue, and the queue has room.
    pub(crate) const fn can_enqueue(&self, bytes_max: usize) -> bool {
        self.queued < self.committed && self.bytes <= bytes_max && !self.lacks_snapshot
    }

    /// Records a job sent to the applier, with its last index and its size.
    pub(crate) fn enqueue(&mut self, last: u64, bytes: usize) {
        self.queued = last;
        (self.was_emptied, self.is_deferred) = (last >= self.committed, false);
        self.bytes += bytes;
        self.unqueued = if last < self.committed { self.unqueued.saturating_sub(bytes) } else { 0 };
        self.jobs.push_back((last, bytes));
    }

    /// Records that entries up to `index` are applied. Returns whether the applied index advanced.
    pub(crate) fn apply(&mut self, index: u64) -> bool {
        // An index beyond the queue is a late report for an earlier instance of this replica.
        if index <= self.applied || index > self.queued {
            return false;
        }
        self.applied = index;
        while let Some((last, bytes)) = self.jobs.front().copied()
            && last <= index
        {
            self.jobs.pop_front();
            self.bytes -= bytes;
        }
        true
    }

    pub(crate) fn flush(&mut self, index: u64) {
        self.durable = self.durable.max(index.min(self.applied));
    }

    /// Resets the queue to a snapshot that ends at `index`. Forgets the queued jobs, because the
    /// snapshot covers their entries.
    pub(crate) fn reset(&mut self, index: u64) {
        self.committed = index;
        self.queued = index;
        self.jobs.clear();
        self.bytes = 0;
        self.unqueued = 0;
        self.lacks_snapshot = false;
    }
}

#[cfg(test)]
mod tests;
