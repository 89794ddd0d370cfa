//! Output of a replica that must wait until the log has synced (R6).
//!
//! Each raft-rs `Ready` is numbered, and their output is released strictly in that order. A `Ready`
//! that writes nothing still waits for earlier ones, because it may acknowledge entries that they
//! are writing. raft-rs is notified of the sync before the output is released.

use std::collections::VecDeque;

/// A raft-rs `Ready` whose output `O` is held back until the log has synced.
#[derive(Debug)]
pub(crate) struct PendingReady<O> {
    /// The sequence number that raft-rs gave the `Ready`.
    pub(crate) number: u64,
    /// The turn whose log write must be synced before the output is released.
    pub(crate) turn: u64,
    /// The index of the last entry that the `Ready` wrote, if any.
    pub(crate) last_index: Option<u64>,
    /// Whether the `Ready` changed the term or the vote. Nothing may be sent in the new term until
    /// the change is synced.
    pub(crate) changes_vote: bool,
    pub(crate) output: O,
}

#[derive(Debug)]
pub(crate) struct Outbox<O> {
    pending: VecDeque<PendingReady<O>>,
}

impl<O> Outbox<O> {
    pub(crate) const fn new() -> Self {
        Self { pending: VecDeque::new() }
    }

    /// The turn that the newest pending `Ready` waits for. A later `Ready` that writes nothing must
    /// wait for the same turn.
    pub(crate) fn last_turn(&self) -> Option<u64> {
        self.pending.back().map(|ready| ready.turn)
    }

    /// Whether no write is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether a new term or vote is not synced yet.
    pub(crate) fn has_unsynced_vote(&self) -> bool {
        self.pending.iter().any(|ready| ready.changes_vote)
    }

    pub(crate) fn push(&mut self, ready: PendingReady<O>) {
        self.pending.push_back(ready);
    }

    /// Records that `turn` overwrites the log from `from_index` on, and makes each pending `Ready`
    /// with entries there wait for `turn`. Otherwise those entries could count as synced after a
    /// partial overwrite has removed them from disk.
    pub(crate) fn overwrite(&mut self, from_index: u64, turn: u64) {
        let wrote =
            |ready: &PendingReady<O>| ready.last_index.is_some_and(|last| last >= from_index);
        if let Some(first) = self.pending.iter().position(wrote) {
            self.pending.iter_mut().skip(first).for_each(|ready| ready.turn = turn);
        }
    }

    /// Removes and returns the oldest pending `Ready`, if the sync of `turn` covers it.
    pub(crate) fn release(&mut self, turn: u64) -> Option<PendingReady<O>> {
        if self.pending.front()?.turn <= turn { self.pending.pop_front() } else { None }
    }
}

#[cfg(test)]
mod tests;
