//! Remembers which records of the catalog the last entries have written, so that nodes need not
//! read all records to find a change.

use std::collections::BTreeSet;

use bytes::Bytes;
use stator_catalog::follow::{Journal, Writes};
use stator_consensus::Configuration;
use stator_model::sync::Mutex;
use stator_storage::machine::Committed;
use stator_storage::partition::entry::Entry;

/// The keys that this node's replica of the catalog has recently written.
#[derive(Default)]
pub struct CatalogChanges(Mutex<Journal<Bytes>>);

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
        for Committed { index, data, .. } in entries {
            if data.is_empty() || Configuration::is_entry(data) {
                journal.record(*index, None);
            } else if let Ok(entry) = Entry::decode(*index, data) {
                let changes = entry.writes.iter().filter_map(|write| write.change());
                journal.record(*index, changes.map(|it| Bytes::copy_from_slice(it.key())));
            } else {
                journal.restart_after(*index);
            }
        }
    }

    /// Returns what has changed after entry `index`. `applied` is the replica's applied index,
    /// which a snapshot moves without entries.
    pub fn since(&self, index: u64, applied: u64) -> ChangedKeys {
        let Writes { last, keys } = self.writes_since(index, applied);
        ChangedKeys { last, keys: keys.map(|keys| keys.into_iter().map(|(_, key)| key).collect()) }
    }

    /// Like [`Self::since`], in the order of the log.
    #[doc(hidden)]
    pub fn writes_since(&self, index: u64, applied: u64) -> Writes<Bytes> {
        self.0.lock().since(index, applied)
    }
}

#[cfg(test)]
mod tests {
    use stator_catalog::follow::KEYS_MAX;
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
