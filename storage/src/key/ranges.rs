//! The ranges of keys that belong to a table, a partition or an item collection.

use bytes::Bytes;
use stator_model::key::{Key, KeyRange};
use stator_model::limits::LOCAL_INDEXES_MAX;

use super::{
    CALLS, CHANGE, CHANGE_LOG, COLLECTION, COMMIT, EXPIRY, LINEAGE, LOCK, SETTINGS, SOURCE, TOKEN,
    TRANSACTIONS, encode_group, encode_item, item_prefix, local_index_key, tombstone_key, with_tag,
};
use crate::machine::GroupId;

/// The first and the last hash of an empty range, which a split parent has.
pub(crate) const NO_HASHES: (u64, u64) = (1, 0);

/// All items of a table.
#[must_use]
pub fn table_range(table_id: u32) -> KeyRange {
    hash_range(table_id, 0, u64::MAX)
}

/// The items of a table with hashes from `first` to `last`, both included: the items of a
/// partition. Empty if `first` is greater than `last`.
#[must_use]
pub fn hash_range(table_id: u32, first: u64, last: u64) -> KeyRange {
    range_between(&item_prefix(table_id, first), &item_prefix(table_id, last))
}

/// The tombstones of items with these hashes.
#[must_use]
pub fn tombstone_range(table_id: u32, first: u64, last: u64) -> KeyRange {
    let prefix = |hash| tombstone_key(&item_prefix(table_id, hash));
    range_between(&prefix(first), &prefix(last))
}

/// The entries in a local index for the items with these hashes.
#[must_use]
pub fn local_index_range(table_id: u32, number: u8, first: u64, last: u64) -> KeyRange {
    let prefix = |hash| local_index_key(table_id, number, hash, &[]);
    range_between(&prefix(first), &prefix(last))
}

/// The entries in all local indexes that a table can have, for the items with these hashes.
pub fn local_index_ranges(table_id: u32, first: u64, last: u64) -> impl Iterator<Item = KeyRange> {
    (0u8..).take(LOCAL_INDEXES_MAX).map(move |it| local_index_range(table_id, it, first, last))
}

/// The keys from the first one with prefix `first` to the last one with prefix `last`. Empty if
/// `first` is greater than `last`.
fn range_between(first: &[u8], last: &[u8]) -> KeyRange {
    let start = Bytes::copy_from_slice(first);
    let end = if first > last { Some(start.clone()) } else { end_of_prefix(last) };
    KeyRange { start, end }
}

/// The key ranges of a partition whose items have hashes from `first` to `last`, both included.
#[must_use]
pub fn partition_ranges(group: GroupId, table_id: u32, first: u64, last: u64) -> PartitionRanges {
    let of_group = |tag| prefix_range(encode_group(tag, group));
    let of_hashes = |tag| {
        let prefix = |hash| with_tag(tag, &item_prefix(table_id, hash));
        range_between(&prefix(first), &prefix(last))
    };
    PartitionRanges {
        settings: of_group(SETTINGS),
        change_log: of_group(CHANGE_LOG),
        sources: of_group(SOURCE),
        transactions: of_group(TRANSACTIONS),
        items: hash_range(table_id, first, last),
        changes: of_group(CHANGE),
        expiry: of_group(EXPIRY),
        local_indexes: local_index_ranges(table_id, first, last).collect(),
        tombstones: tombstone_range(table_id, first, last),
        collections: of_hashes(COLLECTION),
        locks: of_hashes(LOCK),
        commits: of_hashes(COMMIT),
        tokens: of_hashes(TOKEN),
        calls: of_hashes(CALLS),
    }
}

/// The ranges of a partition's keys, by kind.
#[derive(Clone, Debug)]
pub struct PartitionRanges {
    /// The partition's settings.
    pub settings: KeyRange,
    /// The key that stores the size of the change log.
    pub change_log: KeyRange,
    /// The positions up to which this partition has received the changes of other partitions.
    pub sources: KeyRange,
    /// The summary of the partition's transactions.
    pub transactions: KeyRange,
    /// The items.
    pub items: KeyRange,
    /// The records of the change log.
    pub changes: KeyRange,
    /// The times at which items expire.
    pub expiry: KeyRange,
    /// The entries in each local index.
    pub local_indexes: Vec<KeyRange>,
    /// The tombstones of deleted items.
    pub tombstones: KeyRange,
    /// The sizes of item collections.
    pub collections: KeyRange,
    /// The locks of items.
    pub locks: KeyRange,
    /// The commit records of transactions.
    pub commits: KeyRange,
    /// The tokens of transactions.
    pub tokens: KeyRange,
    /// The records of recent calls.
    pub calls: KeyRange,
}

impl PartitionRanges {
    /// All ranges that are not empty, in the order of their keys.
    pub fn in_order<C: FromIterator<KeyRange>>(self) -> C {
        let lineage = prefix_range(with_tag(LINEAGE, &self.settings.start));
        let Self { settings, change_log, sources, transactions, items, changes, expiry, .. } = self;
        let first = [settings, change_log, sources, transactions, lineage, items, changes, expiry];
        let last = [self.tombstones, self.collections, self.locks, self.commits, self.tokens];
        let all = first.into_iter().chain(self.local_indexes).chain(last).chain([self.calls]);
        all.filter(|range| range.end.as_ref() != Some(&range.start)).collect()
    }

    /// The ranges that depend only on the hashes and not on the group: the items, and data about
    /// them.
    pub fn of_hashes<C: FromIterator<KeyRange>>(self) -> C {
        let last = [self.tombstones, self.collections, self.locks, self.commits, self.tokens];
        [self.items].into_iter().chain(self.local_indexes).chain(last).chain([self.calls]).collect()
    }
}

/// The items of a table with the same partition key as `key`: an item collection.
///
/// This relies on the encoding of partition keys: none is a prefix of another one.
#[must_use]
pub fn collection_range(table_id: u32, key: &Key) -> KeyRange {
    prefix_range(encode_item(table_id, key.hash(), key.partition_bytes()))
}

/// The keys that begin with `prefix`.
#[must_use]
pub fn prefix_range(prefix: Bytes) -> KeyRange {
    let end = end_of_prefix(&prefix);
    KeyRange { start: prefix, end }
}

/// The first key after all those that begin with `prefix`, if there is one. It increments the last
/// byte that is not 255, and drops those after it.
#[must_use]
pub fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}
