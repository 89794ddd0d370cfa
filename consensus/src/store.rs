//! A group's log as raft-rs sees it. It has the terms of all entries after the truncation mark, and
//! the newest entries in memory. Older entries are read back from the node's log, for a follower
//! that lags or for the applier after a restart.
//!
//! # Invariants
//! - Entries stay in memory until they are synced and queued for the applier. So only synced
//!   entries are read from disk, and the applier needs such reads only after a restart.
//! - An entry that is read back must have the index and term recorded here. Otherwise it is
//!   refused.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use stator_storage::log::LogEntry;
use stator_storage::machine::{Committed, GroupId};

use crate::read_back::LimitedLogReader;
use crate::types::Configuration;

/// Maximum number of placeholder entries (index and term, no data) returned to raft-rs for one
/// `Ready`.
const LISTED_MAX: usize = 4096;

pub(crate) struct Store {
    group: GroupId,
    reader: Arc<LimitedLogReader>,
    /// The last turn in which entries were read back for a follower.
    last_read_turn: Cell<u64>,
    hard_state: HardState,
    /// The configuration with which raft-rs starts.
    conf_state: ConfState,
    /// Index and term of the last truncated entry, or of the artificial first snapshot (R14).
    mark: (u64, u64),
    /// The term of each entry after the truncation point, `mark`.
    terms: VecDeque<u64>,
    /// The tail of the log, cached in memory.
    cache: VecDeque<Entry>,
    cache_bytes: usize,
    /// True while raft-rs builds a `Ready`. Uncached entries are then returned without their data,
    /// which avoids disk reads.
    listing: bool,
    /// A snapshot that is ready to be sent, and its receiver.
    offer: Option<(u64, Snapshot)>,
    /// The encoded configuration of the last offered snapshot. Empty if it has the founding
    /// members.
    offered_configuration: Bytes,
    /// The follower for which raft-rs requested a snapshot when none was prepared.
    snapshot_needed_by: Cell<Option<u64>>,
}

impl Store {
    pub(crate) fn new(
        group: GroupId,
        reader: Arc<LimitedLogReader>,
        mark: (u64, u64),
        terms: &[u64],
        conf_state: ConfState,
    ) -> Self {
        Self {
            group,
            reader,
            last_read_turn: Cell::new(0),
            hard_state: HardState::default(),
            conf_state,
            mark,
            terms: terms.iter().copied().collect(),
            cache: VecDeque::new(),
            cache_bytes: 0,
            listing: false,
            offer: None,
            offered_configuration: Bytes::new(),
            snapshot_needed_by: Cell::new(None),
        }
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub(crate) const fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(crate) const fn mark(&self) -> (u64, u64) {
        self.mark
    }

    pub(crate) fn last(&self) -> u64 {
        self.mark.0 + self.terms.len() as u64
    }

    pub(crate) const fn cache_bytes(&self) -> usize {
        self.cache_bytes
    }

    /// The term of the entry at `index`, if that entry is in the log or is the last truncated one.
    pub(crate) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.mark.0 {
            return Some(self.mark.1);
        }
        let offset = index.checked_sub(self.mark.0 + 1)?;
        self.terms.get(usize::try_from(offset).ok()?).copied()
    }

    /// Appends entries. They replace existing ones from the first one's index on.
    pub(crate) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        self.cut_from(first.index);
        for entry in entries {
            self.terms.push_back(entry.term);
            self.cache_bytes += entry.data.len();
            self.cache.push_back(entry);
        }
    }

    fn cut_from(&mut self, index: u64) {
        let keep = usize::try_from(index.saturating_sub(self.mark.0 + 1)).unwrap_or(usize::MAX);
        self.terms.truncate(keep);
        while self.cache.back().is_some_and(|entry| entry.index >= index) {
            if let Some(entry) = self.cache.pop_back() {
                self.cache_bytes -= entry.data.len();
            }
        }
    }

    /// Drops the content of the oldest cached entries, up to index `free`, until the cache is
    /// within `bytes_max`. Their terms are kept.
    pub(crate) fn shrink_cache(&mut self, bytes_max: usize, free: u64) {
        while self.cache_bytes > bytes_max && self.evict_oldest(free) {}
    }

    fn evict_oldest(&mut self, free: u64) -> bool {
        if self.cache.front().is_none_or(|entry| entry.index > free) {
            return false;
        }
        self.cache_bytes -= self.cache.pop_front().map_or(0, |entry| entry.data.len());
        true
    }

    /// Truncates the log up to `index`. Returns the index and term of the last truncated entry.
    pub(crate) fn truncate(&mut self, index: u64) -> (u64, u64) {
        if index > self.mark.0
            && let Some(term) = self.term_of(index)
        {
            let truncated = usize::try_from(index - self.mark.0).unwrap_or(usize::MAX);
            self.terms.drain(..truncated);
            self.mark = (index, term);
            while self.evict_oldest(index) {}
        }
        self.mark
    }

    /// Replaces the whole log by a snapshot.
    pub(crate) fn reset(&mut self, index: u64, term: u64) {
        self.mark = (index, term);
        self.terms.clear();
        self.cache.clear();
        self.cache_bytes = 0;
    }

    /// Sets the snapshot to offer, with its receiver.
    pub(crate) fn offer(&mut self, offer: Option<(u64, Snapshot)>) {
        self.offer = offer;
    }

    /// Sets the configuration as of the offered snapshot. raft-rs's own form lacks the ranks and
    /// the index.
    pub(crate) fn offer_configuration(&mut self, configuration: Option<&Configuration>) {
        self.offered_configuration = configuration.map(Configuration::encode).unwrap_or_default();
    }

    pub(crate) fn offered_configuration(&self) -> Bytes {
        self.offered_configuration.clone()
    }

    /// Returns and clears the id of the follower for which raft-rs requested a snapshot when none
    /// was prepared.
    pub(crate) fn take_snapshot_needed_by(&self) -> Option<u64> {
        self.snapshot_needed_by.take()
    }

    /// Sets whether uncached entries are returned without their data. Enable this while raft-rs
    /// builds a `Ready`.
    pub(crate) fn set_listing(&mut self, listing: bool) {
        self.listing = listing;
    }

    /// The committed entries in `low..high` for the applier: at least one, then as many as fit in
    /// `bytes_max`.
    pub(crate) fn committed(
        &self,
        low: u64,
        high: u64,
        bytes_max: u64,
    ) -> raft::Result<(Vec<Committed>, usize)> {
        let mut taken = Vec::new();
        let mut bytes = 0usize;
        let mut take = |index: u64, term: u64, data: &Bytes| {
            if !taken.is_empty() && (bytes + data.len()) as u64 > bytes_max {
                return false;
            }
            bytes += data.len();
            taken.push(Committed { index, term, data: data.clone() });
            true
        };
        if let Some(skip) = low.checked_sub(self.cached_from()) {
            let cached = self.cache.iter().skip(usize::try_from(skip).unwrap_or(usize::MAX));
            let mut cached = cached.take_while(|entry| entry.index < high);
            let _ = cached.all(|entry| take(entry.index, entry.term, &entry.data));
        } else {
            let read = self.read_back(low, high.min(self.cached_from()), bytes_max)?;
            let _ = read.iter().all(|entry| take(entry.index, entry.term, &entry.data));
        }
        Ok((taken, bytes))
    }

    /// Reads a configuration entry from the disk. Returns its term, too.
    pub(crate) fn configuration(&self, index: u64) -> Result<(u64, Configuration), String> {
        let read = self.read_back(index, index + 1, u64::MAX).map_err(|error| error.to_string())?;
        let decoded = read.first().and_then(|it| Some((it.term, Configuration::decode(&it.data)?)));
        decoded.ok_or_else(|| format!("entry {index} has an invalid configuration"))
    }

    fn cached_from(&self) -> u64 {
        self.cache.front().map_or(self.last() + 1, |entry| entry.index)
    }

    /// Reads entries that are only on disk.
    fn read_back(&self, low: u64, high: u64, bytes_max: u64) -> raft::Result<Vec<LogEntry>> {
        let other = |error: Box<dyn std::error::Error + Send + Sync>| {
            raft::Error::Store(StorageError::Other(error))
        };
        let read = self.reader.log.entries(self.group, low..high, bytes_max);
        let read = read.map_err(|error| other(error.into()))?;
        let is_as_recorded = (low..high)
            .zip(&read)
            .all(|(index, entry)| entry.index == index && Some(entry.term) == self.term_of(index));
        if read.is_empty() || read.len() as u64 > high - low || !is_as_recorded {
            let what = format!("entries {low}..{high} are not in the log as they were written");
            return Err(other(what.into()));
        }
        Ok(read)
    }

    /// Calls [`Store::range`] for a lagging follower. Returns `LogTemporarilyUnavailable` if the
    /// turn's read budget is used up or the read fails. Corruption is passed on instead, so raft-rs
    /// panics and the replica stops.
    fn range_for_follower(&self, low: u64, high: u64, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        let later = || raft::Error::Store(StorageError::LogTemporarilyUnavailable);
        let turn = self.reader.turn_for_follower(self.last_read_turn.get()).ok_or_else(later)?;
        self.last_read_turn.set(turn);
        let read = self.range(low, high, bytes_max);
        match &read {
            Ok(entries) => {
                self.reader.count_read(entries.iter().map(|entry| entry.data.len() as u64).sum());
            }
            Err(raft::Error::Store(StorageError::Other(error)))
                if error.downcast_ref().is_some_and(|error| !is_damage(error)) =>
            {
                tracing::error!(group = self.group.0, %error, "cannot read the log");
                return Err(later());
            }
            Err(_) => {}
        }
        read
    }

    /// The entries `low..high`, at least one, then as many as fit in `bytes_max`.
    fn range(&self, low: u64, high: u64, bytes_max: u64) -> raft::Result<Vec<Entry>> {
        let cached_from = self.cached_from();
        let mut batch = EntryBatch { taken: Vec::new(), bytes: 0, bytes_max };
        let mut next = low;
        while next < cached_from.min(high) {
            if self.listing {
                // Return placeholders instead of reading the disk: the host loads committed entries
                // itself when the applier has capacity. This avoids loading a long unapplied log
                // after a restart.
                if batch.taken.len() >= LISTED_MAX {
                    return Ok(batch.taken);
                }
                let term = self.term_of(next).unwrap_or_default();
                batch.taken.push(Entry { index: next, term, ..Entry::default() });
                next += 1;
                continue;
            }
            let left = bytes_max.saturating_sub(batch.bytes);
            for entry in self.read_back(next, cached_from.min(high), left)? {
                next = entry.index + 1;
                if !batch.take(to_raft(entry)) {
                    return Ok(batch.taken);
                }
            }
        }
        let skip = usize::try_from(next.saturating_sub(cached_from)).unwrap_or(usize::MAX);
        for entry in self.cache.iter().skip(skip).take_while(|entry| entry.index < high) {
            if !batch.take(entry.clone()) {
                break;
            }
        }
        Ok(batch.taken)
    }
}

const fn is_damage(error: &stator_storage::Error) -> bool {
    matches!(error, stator_storage::Error::Corruption { .. })
}

/// Collects entries up to a size limit.
struct EntryBatch {
    taken: Vec<Entry>,
    bytes: u64,
    bytes_max: u64,
}

impl EntryBatch {
    fn take(&mut self, entry: Entry) -> bool {
        let bytes = self.bytes.saturating_add(entry.data.len() as u64);
        if bytes > self.bytes_max && !self.taken.is_empty() {
            return false;
        }
        self.bytes = bytes;
        self.taken.push(entry);
        true
    }
}

/// Converts an entry to the format of the log.
pub(crate) fn to_log(entry: &Entry) -> LogEntry {
    let kind = if Configuration::is_entry(&entry.data) { LogEntry::CONFIGURATION } else { 0 };
    LogEntry { index: entry.index, term: entry.term, kind, data: entry.data.clone() }
}

fn to_raft(entry: LogEntry) -> Entry {
    Entry { index: entry.index, term: entry.term, data: entry.data, ..Entry::default() }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.mark.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        // Apply the per-turn read limit only to reads for a follower (`can_async`): raft-rs cannot
        // retry other reads.
        if context.can_async() && low < self.cached_from() {
            return self.range_for_follower(low, high, bytes_max);
        }
        self.range(low, high, bytes_max)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.mark.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        self.term_of(index).ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.mark.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        match &self.offer {
            Some((receiver, offer))
                if *receiver == to
                    && offer.get_metadata().index >= request_index.max(self.mark.0) =>
            {
                Ok(offer.clone())
            }
            _ => {
                self.snapshot_needed_by.set(Some(to));
                Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable))
            }
        }
    }
}

#[cfg(test)]
mod tests;
