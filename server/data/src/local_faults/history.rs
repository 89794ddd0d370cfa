//! The versions that recent writes have replaced. Stale reads return them.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use stator_model::EncodedItem;

/// Beyond this size, the oldest versions are dropped, so their writes become visible.
pub(super) const BYTES_MAX: usize = 64 << 20;
/// The estimated memory of a version, without its key and item.
const OVERHEAD_BYTES: usize = 256;

/// Items of a table as they were earlier, by their encoded keys. `None` for one that did not exist.
pub type OldItems = BTreeMap<Bytes, Option<EncodedItem>>;

/// An item as it was before a write.
pub struct OldVersion {
    /// A table gets a new id when it is emptied or created again, so its old items never return.
    pub table_id: u32,
    pub key: Bytes,
    pub item: Option<EncodedItem>,
    /// When the write began, by the node's monotonic clock.
    pub written_ns: u64,
}

impl OldVersion {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.key.len() + self.item.as_ref().map_or(0, |it| it.as_bytes().len())
    }
}

/// The writes that a fault hides: those that are not earlier by their number or their time.
#[derive(Clone, Copy, Debug)]
pub(super) struct HiddenWrites {
    pub(super) from_number: u64,
    pub(super) from_ns: u64,
}

impl HiddenWrites {
    const fn contains(self, number: u64, version: &OldVersion) -> bool {
        number >= self.from_number && version.written_ns >= self.from_ns
    }
}

/// Old versions, numbered in the order of their writes.
#[derive(Default)]
pub(super) struct History {
    versions: VecDeque<OldVersion>,
    first_number: u64,
    pub(super) bytes: usize,
}

impl History {
    pub(super) fn next_number(&self) -> u64 {
        self.first_number + self.versions.len() as u64
    }

    pub(super) fn push(&mut self, version: OldVersion) {
        self.bytes += version.bytes();
        self.versions.push_back(version);
    }

    /// Drops the oldest versions, as long as no fault needs them or the history is too large.
    pub(super) fn trim(&mut self, needed: &[HiddenWrites]) {
        while let Some(oldest) = self.versions.front() {
            let is_needed = needed.iter().any(|it| it.contains(self.first_number, oldest));
            if is_needed && self.bytes <= BYTES_MAX {
                return;
            }
            self.bytes -= oldest.bytes();
            self.first_number += 1;
            self.versions.pop_front();
        }
    }

    /// Returns each written item of a table as it was before its first hidden write.
    pub(super) fn old_items(&self, table_id: u32, hidden: HiddenWrites) -> OldItems {
        let mut items = OldItems::new();
        for (number, version) in (self.first_number..).zip(&self.versions) {
            if version.table_id == table_id && hidden.contains(number, version) {
                items.entry(version.key.clone()).or_insert_with(|| version.item.clone());
            }
        }
        items
    }
}
