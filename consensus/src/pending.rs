//! Outcomes of writes that wait until their entries are applied, ordered by index, within one term
//! of leadership (R6).

use std::collections::VecDeque;

/// A proposed entry: the clients that wait for it, and the bytes that it counts against the
/// in-flight limit.
#[derive(Debug)]
struct PendingEntry<W> {
    index: u64,
    bytes: usize,
    waiters: Vec<W>,
}

/// A leader's proposed, unapplied entries and their waiting clients, ordered by index.
#[derive(Debug)]
pub(crate) struct Pending<W> {
    entries: VecDeque<PendingEntry<W>>,
    bytes: usize,
}

impl<W> Pending<W> {
    pub(crate) const fn new() -> Self {
        Self { entries: VecDeque::new(), bytes: 0 }
    }

    /// Adds the clients of the entry that was proposed at `index`.
    pub(crate) fn add(&mut self, index: u64, bytes: usize, waiters: Vec<W>) {
        debug_assert!(self.entries.back().is_none_or(|last| last.index < index));
        self.bytes += bytes;
        self.entries.push_back(PendingEntry { index, bytes, waiters });
    }

    /// Bytes in flight.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The index of the last entry that clients wait for.
    pub(crate) fn last_index(&self) -> Option<u64> {
        self.entries.back().map(|entry| entry.index)
    }

    /// Removes and returns the clients of the next entry, if it is applied.
    pub(crate) fn next_applied(&mut self, applied: u64) -> Option<Vec<W>> {
        if self.entries.front()?.index > applied {
            return None;
        }
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.bytes;
        Some(entry.waiters)
    }

    /// Removes and returns all clients, because this replica stops leading.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = W> + use<W> {
        self.bytes = 0;
        std::mem::take(&mut self.entries).into_iter().flat_map(|entry| entry.waiters)
    }
}
