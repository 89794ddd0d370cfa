//! Counts the items of a load that repeat a key, and so replace an earlier item.

use std::collections::HashSet;
use std::hash::BuildHasher as _;

use stator_model::key::Key;

/// The maximum number of keys to remember. Their hashes take 36 MiB.
const KEYS_MAX: usize = 3_500_000;

/// The keys that a load has put.
#[derive(Default)]
pub(super) struct Repeats {
    hashes: HashSet<u64>,
    /// Whether a key was not remembered, so that `count` may be too low.
    pub(super) is_full: bool,
    pub(super) count: u64,
}

impl Repeats {
    /// Adds the key of a put. Returns whether an earlier put had it.
    pub(super) fn put(&mut self, key: &Key) -> bool {
        let hash = self.hashes.hasher().hash_one(key);
        self.is_full |= self.hashes.len() >= KEYS_MAX;
        let is_repeat =
            if self.is_full { self.hashes.contains(&hash) } else { !self.hashes.insert(hash) };
        self.count += u64::from(is_repeat);
        is_repeat
    }

    /// Forgets the key of a deleted item.
    pub(super) fn delete(&mut self, key: &Key) {
        let hash = self.hashes.hasher().hash_one(key);
        self.hashes.remove(&hash);
    }
}
