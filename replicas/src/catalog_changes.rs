//! Remembers which records of the catalog the last entries have written, so that nodes need not
//! read all records to find a change.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use stator_consensus::Configuration;
use stator_model::sync::Mutex;
use stator_storage::machine::Committed;
use stator_storage::partition::entry::Entry;

/// How many written keys are remembered. A node that is further behind reads all records.
const KEYS_MAX: usize = 4096;

/// The keys that this node's replica of the catalog has recently written.
#[derive(Default)]
pub struct CatalogChanges(Mutex<Journal>);

/// Contains every key that the entries after `after` and up to `last` have written.
#[derive(Default)]
struct Journal {
    after: u64,
    last: u64,
    keys: VecDeque<(u64, Bytes)>,
}

/// The changes of the catalog between two entries.
#[derive(Debug, PartialEq, Eq)]
pub struct ChangedKeys {
    /// The index of the last entry.
    pub last: u64,
    /// The engine keys that may have changed. `None` if any key may have.
    pub keys: Option<BTreeSet<Bytes>>,
}

impl CatalogChanges {
    /// Records entries that the engine contains. Call this before their writes are answered.
    pub(crate) fn record(&self, entries: &[Committed]) {
        let mut journal = self.0.lock();
        entries.iter().for_each(|entry| journal.record(entry));
    }

    /// Returns what has changed after entry `index`. `applied` is the replica's applied index,
    /// which a snapshot moves without entries.
    pub fn since(&self, index: u64, applied: u64) -> ChangedKeys {
        let journal = self.0.lock();
        let is_known = journal.last >= applied && (journal.after..=journal.last).contains(&index);
        let later = journal.keys.iter().rev().take_while(|(at, _)| *at > index);
        ChangedKeys {
            last: journal.last.max(applied),
            keys: is_known.then(|| later.map(|(_, key)| key.clone()).collect()),
        }
    }
}

impl Journal {
    fn record(&mut self, Committed { index, data, .. }: &Committed) {
        // A gap stands for a restart, a snapshot, or indexes that were skipped after lost writes.
        if *index != self.last + 1 {
            self.restart_after(index.saturating_sub(1));
        }
        self.last = *index;
        if data.is_empty() || Configuration::is_entry(data) {
            return;
        }
        let Ok(entry) = Entry::decode(*index, data) else { return self.restart_after(*index) };
        for change in entry.writes.iter().filter_map(|write| write.change()) {
            self.keys.push_back((*index, Bytes::copy_from_slice(change.key())));
            if self.keys.len() > KEYS_MAX
                && let Some((dropped, _)) = self.keys.pop_front()
            {
                self.after = dropped;
            }
        }
    }

    fn restart_after(&mut self, index: u64) {
        self.after = index;
        self.keys.clear();
    }
}

#[cfg(test)]
mod tests {
    use stator_storage::partition::entry::{EntryHeader, push, seal};

    use super::*;

    fn write(changes: &CatalogChanges, index: u64, key: &str) {
        let mut payload = Vec::new();
        push(&mut payload, key.as_bytes(), None);
        changes.record(&[Committed {
            index,
            term: 1,
            data: seal(payload, &EntryHeader::default(), 1),
        }]);
    }

    fn keys(keys: &[&'static str]) -> Option<BTreeSet<Bytes>> {
        Some(keys.iter().map(|key| Bytes::from(*key)).collect())
    }

    #[test]
    fn later_keys_are_returned() {
        let changes = CatalogChanges::default();
        [(6, "a"), (7, "b"), (8, "a")].into_iter().for_each(|(at, key)| write(&changes, at, key));
        changes.record(&[Committed { index: 9, term: 2, data: Bytes::new() }]);
        assert_eq!(changes.since(5, 9), ChangedKeys { last: 9, keys: keys(&["a", "b"]) });
        assert_eq!(changes.since(7, 8), ChangedKeys { last: 9, keys: keys(&["a"]) });
        assert_eq!(changes.since(9, 9).keys, keys(&[]));
    }

    #[test]
    fn entries_that_were_not_seen_may_have_changed_anything() {
        let changes = CatalogChanges::default();
        write(&changes, 6, "a");
        assert_eq!(changes.since(4, 6).keys, None, "before the start");
        assert_eq!(changes.since(7, 6).keys, None, "the caller has seen writes that were lost");
        assert_eq!(changes.since(6, 20), ChangedKeys { last: 20, keys: None }, "a snapshot");
        write(&changes, 21, "b");
        assert_eq!((changes.since(6, 21).keys, changes.since(20, 21).keys), (None, keys(&["b"])));
        (22..22 + KEYS_MAX as u64).for_each(|index| write(&changes, index, "c"));
        assert_eq!((changes.since(20, 21).keys, changes.since(21, 21).keys), (None, keys(&["c"])));
    }
}
