//! The keyspace of a node's engine. Every key that a node writes begins with a tag for its kind.
//!
//! | tag | key after the tag | value | lifetime |
//! |---|---|---|---|
//! | `01` [`EngineKey::Node`] | nothing (a longer key belongs to the engine) | the node's identity: cluster id, node id, format version | as long as the engine |
//! | `02` [`EngineKey::Replica`] | group, 8 bytes | the replica's record: its table, range of hashes and generation (R19) | from the replica's start until its range is deleted |
//! | `03` [`EngineKey::Applied`] | group, 8 bytes | the applied mark: index, term, voters (R12) | as the replica; written by every batch |
//! | `04` [`EngineKey::Settings`] | group, 8 bytes | what the partition stores besides its items, and for which consumers, see [`settings`](crate::partition::settings) | from the table's first setting until the replica's range is deleted |
//! | `05` [`EngineKey::ChangeLog`] | group, 8 bytes | the size of the partition's change log, and how far it was trimmed | from its first change on; written by every batch with changes |
//! | `06` [`EngineKey::Source`] | group, 8 bytes · the source's group, 8 bytes · its region | how far the partition has received the changes of a partition in another region, or of the table that it is an index of (R20), see [`source`](crate::partition::source) | from the first delivery until the table leaves that region |
//! | `07` [`EngineKey::Transactions`] | group, 8 bytes | the partition's highest commit time (R46), a bound on the times of its tokens, and whether it is closed (R54), see [`records`](crate::partition::transactions::records) | from its first commit time or token on |
//! | `08` [`EngineKey::Lineage`] | group, 8 bytes | the splits of the partition and of its ancestors, and its cancelled ones (R66) | from its first split or cancellation on; a child has it from its start |
//! | `09`..`0f` | | reserved for other data of a group: its highest stamp (R19), its tombstone | |
//! | `10` [`EngineKey::Item`] | table id, 4 bytes · hash of the partition key, 8 bytes · primary key, as `stator_model::key` encodes it | an item, or an entry of a global index, which is a table of its own, see [`item`](crate::item) | from its put to its delete |
//! | `11` [`EngineKey::Change`] | group, 8 bytes · index of the entry, 8 bytes · ordinal in it, 4 bytes (R10) | a change of an item, see [`change`](crate::partition::change) | until it is trimmed |
//! | `12` [`EngineKey::Expiry`] | group, 8 bytes · seconds since the Unix epoch, 8 bytes · hash and primary key, as for the item | nothing: at that time, the item is checked, because it may have expired, see [`expiry`](crate::partition::expiry) | until then, or until the item is deleted or gets an earlier expiry time |
//! | `13` [`EngineKey::LocalIndex`] | table id, 4 bytes · number of the index, 1 byte · hash, 8 bytes · [`LocalIndexKey`](stator_model::key::LocalIndexKey) | nothing: the item itself is read | as the item, until its key in the index changes |
//! | `14` [`EngineKey::Tombstone`] | as for the item | when the item was deleted (R21), see [`tombstone`](crate::partition::tombstone) | in tables of several regions: until no region can send an older version |
//! | `15` [`EngineKey::Collection`] | table id, 4 bytes · hash, 8 bytes · partition key | the total size of the items with that partition key, see [`collection`](crate::partition::collection) | in tables with local indexes: as long as there is such an item |
//! | `16` [`EngineKey::Lock`] | as for the item | the transaction that holds the item, and the new image (R39) | from the prepare until the transaction is finished |
//! | `17` [`EngineKey::Commit`] | table id, 4 bytes · hash, 8 bytes · term, 8 bytes · serial, 8 bytes | the commit time of an attempt, and where it has locks (R48) | until these locks are gone |
//! | `18` [`EngineKey::Token`] | table id, 4 bytes · hash, 8 bytes · the client's token | the hash of the request, and when it committed (R53). After a byte `ff` instead of a token: the fence of a retry (R93) | at least ten minutes |
//! | `19` [`EngineKey::Calls`] | table id, 4 bytes · the partition's first hash, 8 bytes · index of the entry, 8 bytes | the calls whose writes the entry has, see [`calls`](crate::partition::calls) (R92) | at least ten minutes |
//! | `1a`..`1f` | | reserved for other data about items | |
//! | `20`..`fe` | | free | |
//! | `ff` | | used by an engine itself, never written by a node: see [`ENGINE_TAG`] | |
//!
//! Integers are big endian, so encoded keys have the same order as [`EngineKey`]: by kind, then by
//! their parts from left to right.
//!
//! # Invariants
//! - A tag never changes its meaning. If a kind is abandoned, its tag stays unused.
//! - Keys of items contain the table and the hash, never a partition, so splitting a partition
//!   moves no item. Keys with a group belong to this group alone: a split writes new ones
//!   for each child.
//! - Keys that every batch overwrites (the applied mark, the size of the change log) are outside
//!   every range of items. An engine that keeps old versions in memory would have to scan all of
//!   these versions.
//! - Table ids are never reused, so the remains of a deleted table never appear in another one.

use bytes::{BufMut, Bytes, BytesMut};

use crate::error::{Error, Result};
use crate::item::Region;
use crate::machine::GroupId;

mod items;
mod ranges;

use items::with_tag;
pub use items::{
    collection_key, hash_in, item_key, item_key_of, lock_key, primary_key, tombstone_key,
};
pub(crate) use ranges::NO_HASHES;
pub use ranges::{
    PartitionRanges, collection_range, end_of_prefix, hash_range, local_index_range,
    local_index_ranges, partition_ranges, prefix_range, table_range, tombstone_range,
};

/// The first byte of keys that an engine may use for itself. No [`EngineKey`] begins with it, and
/// no scan or get returns such a key.
pub const ENGINE_TAG: u8 = 0xff;

const NODE: u8 = 0x01;
const REPLICA: u8 = 0x02;
const APPLIED: u8 = 0x03;
const SETTINGS: u8 = 0x04;
const CHANGE_LOG: u8 = 0x05;
const SOURCE: u8 = 0x06;
const TRANSACTIONS: u8 = 0x07;
const LINEAGE: u8 = 0x08;
const ITEM: u8 = 0x10;
const CHANGE: u8 = 0x11;
const EXPIRY: u8 = 0x12;
const LOCAL_INDEX: u8 = 0x13;
const TOMBSTONE: u8 = 0x14;
const COLLECTION: u8 = 0x15;
const LOCK: u8 = 0x16;
const COMMIT: u8 = 0x17;
const TOKEN: u8 = 0x18;
const CALLS: u8 = 0x19;

/// The bytes before the primary key in an item's key: tag, table id and hash.
pub const ITEM_PREFIX_BYTES: usize = 1 + 4 + 8;

/// The bytes before the index's own key in a key of a local index: tag, table id, number of the
/// index and hash.
pub const LOCAL_INDEX_PREFIX_BYTES: usize = 1 + 4 + 1 + 8;

/// The length of a change's key, in bytes.
pub const CHANGE_KEY_BYTES: usize = 1 + 8 + 8 + 4;

/// A key of a node's engine. The order of the variants, and of their fields, is the order of the
/// encoded keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EngineKey {
    /// The node's identity.
    Node,
    /// The record of a replica on this node.
    Replica {
        /// The replica's Raft group.
        group: GroupId,
    },
    /// The applied mark of a replica.
    Applied {
        /// The replica's Raft group.
        group: GroupId,
    },
    /// The settings of a partition.
    Settings {
        /// The partition's Raft group.
        group: GroupId,
    },
    /// The size of a partition's change log.
    ChangeLog {
        /// The partition's Raft group.
        group: GroupId,
    },
    /// How far a partition has received the changes of another one.
    Source {
        /// The Raft group of the receiving partition.
        group: GroupId,
        /// The Raft group of the sending partition, in the sender's cluster.
        source: u64,
        /// The region of the sending partition.
        region: Region,
    },
    /// The summary of a partition's transactions.
    Transactions {
        /// The partition's Raft group.
        group: GroupId,
    },
    /// The splits of a partition and of its ancestors.
    Lineage {
        /// The partition's Raft group.
        group: GroupId,
    },
    /// An item.
    Item {
        /// The table's id.
        table_id: u32,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The encoding of the primary key: partition key, then sort key.
        key: Bytes,
    },
    /// A change of an item.
    Change {
        /// The Raft group of the item's partition.
        group: GroupId,
        /// The index of the Raft entry that wrote the item.
        index: u64,
        /// The number of the change in the entry, from 0.
        ordinal: u32,
    },
    /// The time at which an item expires.
    Expiry {
        /// The Raft group of the item's partition.
        group: GroupId,
        /// Seconds since the Unix epoch.
        at: u64,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The encoding of the primary key.
        key: Bytes,
    },
    /// An entry in a local index.
    LocalIndex {
        /// The table's id.
        table_id: u32,
        /// The number of the local index.
        number: u8,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The key in the index.
        key: Bytes,
    },
    /// The deletion of an item.
    Tombstone {
        /// The table's id.
        table_id: u32,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The encoding of the primary key.
        key: Bytes,
    },
    /// The size of an item collection.
    Collection {
        /// The table's id.
        table_id: u32,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The encoding of the partition key.
        key: Bytes,
    },
    /// The lock of an item.
    Lock {
        /// The table's id.
        table_id: u32,
        /// hash64 of the partition key's encoding.
        hash: u64,
        /// The encoding of the primary key.
        key: Bytes,
    },
    /// The commit record of an attempt.
    Commit {
        /// The table of the transaction's first item.
        table_id: u32,
        /// The hash of that item.
        hash: u64,
        /// The term in which the attempt began.
        term: u64,
        /// The number of the attempt.
        serial: u64,
    },
    /// The token of a committed transaction.
    Token {
        /// The table of the transaction's first item.
        table_id: u32,
        /// The hash of that item.
        hash: u64,
        /// The client's token.
        text: Bytes,
    },
    /// The calls whose writes an entry has.
    Calls {
        /// The table's id.
        table_id: u32,
        /// The first hash of the partition that searches the record.
        hash: u64,
        /// The index of the Raft entry.
        index: u64,
    },
}

impl EngineKey {
    /// The tag of the key's kind.
    #[must_use]
    pub const fn tag(&self) -> u8 {
        match self {
            Self::Node => NODE,
            Self::Replica { .. } => REPLICA,
            Self::Applied { .. } => APPLIED,
            Self::Settings { .. } => SETTINGS,
            Self::ChangeLog { .. } => CHANGE_LOG,
            Self::Item { .. } => ITEM,
            Self::Change { .. } => CHANGE,
            Self::Expiry { .. } => EXPIRY,
            Self::LocalIndex { .. } => LOCAL_INDEX,
            Self::Source { .. } => SOURCE,
            Self::Tombstone { .. } => TOMBSTONE,
            Self::Collection { .. } => COLLECTION,
            Self::Transactions { .. } => TRANSACTIONS,
            Self::Lineage { .. } => LINEAGE,
            Self::Lock { .. } => LOCK,
            Self::Commit { .. } => COMMIT,
            Self::Token { .. } => TOKEN,
            Self::Calls { .. } => CALLS,
        }
    }

    /// The group whose replicated data has this key. `None` if the key belongs to a hash, a node or
    /// a single replica.
    pub(crate) const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Settings { group }
            | Self::ChangeLog { group }
            | Self::Transactions { group }
            | Self::Lineage { group }
            | Self::Source { group, .. }
            | Self::Change { group, .. }
            | Self::Expiry { group, .. } => Some(*group),
            _ => None,
        }
    }

    /// The key as the engine stores it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Node => Bytes::from_static(&[NODE]),
            Self::Replica { group }
            | Self::Applied { group }
            | Self::Settings { group }
            | Self::Transactions { group }
            | Self::Lineage { group }
            | Self::ChangeLog { group } => encode_group(self.tag(), *group),
            Self::Source { group, source, region } => {
                let name = region.as_str().as_bytes();
                let mut out = BytesMut::with_capacity(1 + 8 + 8 + name.len());
                out.put_u8(SOURCE);
                out.put_u64(group.0);
                out.put_u64(*source);
                out.put_slice(name);
                out.freeze()
            }
            Self::Item { table_id, hash, key }
            | Self::Tombstone { table_id, hash, key }
            | Self::Collection { table_id, hash, key }
            | Self::Lock { table_id, hash, key }
            | Self::Token { table_id, hash, text: key } => {
                encode_hashed(self.tag(), *table_id, *hash, key)
            }
            Self::Commit { table_id, hash, term, serial } => {
                let id = u128::from(*term) << 64 | u128::from(*serial);
                encode_hashed(COMMIT, *table_id, *hash, &id.to_be_bytes())
            }
            Self::Calls { table_id, hash, index } => {
                encode_hashed(CALLS, *table_id, *hash, &index.to_be_bytes())
            }
            Self::Change { group, index, ordinal } => {
                let mut out = BytesMut::with_capacity(CHANGE_KEY_BYTES);
                out.put_u8(CHANGE);
                out.put_u64(group.0);
                out.put_u64(*index);
                out.put_u32(*ordinal);
                out.freeze()
            }
            Self::LocalIndex { table_id, number, hash, key } => {
                local_index_key(*table_id, *number, *hash, key)
            }
            Self::Expiry { group, at, hash, key } => {
                let mut out = BytesMut::with_capacity(1 + 3 * 8 + key.len());
                out.put_u8(EXPIRY);
                out.put_u64(group.0);
                out.put_u64(*at);
                out.put_u64(*hash);
                out.put_slice(key);
                out.freeze()
            }
        }
    }

    /// Decodes a key. An item's primary key is a slice of the input. It is not validated, because
    /// this takes the schema of its table.
    ///
    /// # Errors
    /// `Error::Corruption` if the bytes are not a valid key.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        Self::parse(bytes).ok_or_else(|| {
            Error::corruption(format!("key {}", hex(bytes)), 0, "not a key of this keyspace")
        })
    }

    fn parse(bytes: &Bytes) -> Option<Self> {
        let (&tag, rest) = bytes.split_first()?;
        match tag {
            NODE => rest.is_empty().then_some(Self::Node),
            REPLICA => Some(Self::Replica { group: parse_group(rest)? }),
            APPLIED => Some(Self::Applied { group: parse_group(rest)? }),
            SETTINGS => Some(Self::Settings { group: parse_group(rest)? }),
            CHANGE_LOG => Some(Self::ChangeLog { group: parse_group(rest)? }),
            TRANSACTIONS => Some(Self::Transactions { group: parse_group(rest)? }),
            LINEAGE => Some(Self::Lineage { group: parse_group(rest)? }),
            CHANGE => {
                let (group, rest) = rest.split_first_chunk::<8>()?;
                let (index, ordinal) = rest.split_first_chunk()?;
                Some(Self::Change {
                    group: parse_group(group)?,
                    index: u64::from_be_bytes(*index),
                    ordinal: u32::from_be_bytes(ordinal.try_into().ok()?),
                })
            }
            SOURCE => {
                let (group, rest) = rest.split_first_chunk::<8>()?;
                let (source, region) = rest.split_first_chunk()?;
                Some(Self::Source {
                    group: parse_group(group)?,
                    source: u64::from_be_bytes(*source),
                    region: Region::new(std::str::from_utf8(region).ok()?)?,
                })
            }
            EXPIRY => {
                let (group, rest) = rest.split_first_chunk::<8>()?;
                let (at, rest) = rest.split_first_chunk()?;
                let (hash, key) = rest.split_first_chunk()?;
                Some(Self::Expiry {
                    group: parse_group(group)?,
                    at: u64::from_be_bytes(*at),
                    hash: u64::from_be_bytes(*hash),
                    key: bytes.slice_ref(key),
                })
            }
            LOCAL_INDEX => {
                let (table_id, rest) = rest.split_first_chunk()?;
                let (&number, rest) = rest.split_first()?;
                let (hash, key) = rest.split_first_chunk()?;
                Some(Self::LocalIndex {
                    table_id: u32::from_be_bytes(*table_id),
                    number,
                    hash: u64::from_be_bytes(*hash),
                    key: bytes.slice_ref(key),
                })
            }
            ITEM | TOMBSTONE | COLLECTION | LOCK | COMMIT | TOKEN | CALLS => {
                let (table_id, rest) = rest.split_first_chunk()?;
                let (hash, _) = rest.split_first_chunk()?;
                let (table_id, hash) = (u32::from_be_bytes(*table_id), u64::from_be_bytes(*hash));
                let key = bytes.slice(ITEM_PREFIX_BYTES..);
                Some(match tag {
                    ITEM => Self::Item { table_id, hash, key },
                    TOMBSTONE => Self::Tombstone { table_id, hash, key },
                    COLLECTION => Self::Collection { table_id, hash, key },
                    LOCK => Self::Lock { table_id, hash, key },
                    TOKEN => Self::Token { table_id, hash, text: key },
                    CALLS => {
                        let index = u64::from_be_bytes(key[..].try_into().ok()?);
                        Self::Calls { table_id, hash, index }
                    }
                    _ => {
                        let (term, serial) = key.split_first_chunk()?;
                        let serial = u64::from_be_bytes(serial.try_into().ok()?);
                        Self::Commit { table_id, hash, term: u64::from_be_bytes(*term), serial }
                    }
                })
            }
            _ => None,
        }
    }
}

fn parse_group(bytes: &[u8]) -> Option<GroupId> {
    Some(GroupId(u64::from_be_bytes(bytes.try_into().ok()?)))
}

fn encode_group(tag: u8, group: GroupId) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + 8);
    out.put_u8(tag);
    out.put_u64(group.0);
    out.freeze()
}

fn encode_item(table_id: u32, hash: u64, key: &[u8]) -> Bytes {
    encode_hashed(ITEM, table_id, hash, key)
}

fn encode_hashed(tag: u8, table_id: u32, hash: u64, key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(ITEM_PREFIX_BYTES + key.len());
    out.put_slice(&item_prefix(table_id, hash));
    out[0] = tag;
    out.put_slice(key);
    out.freeze()
}

/// The engine key of an entry in a local index.
#[must_use]
pub fn local_index_key(table_id: u32, number: u8, hash: u64, key: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(LOCAL_INDEX_PREFIX_BYTES + key.len());
    out.put_u8(LOCAL_INDEX);
    out.put_u32(table_id);
    out.put_u8(number);
    out.put_u64(hash);
    out.put_slice(key);
    out.freeze()
}

fn item_prefix(table_id: u32, hash: u64) -> [u8; ITEM_PREFIX_BYTES] {
    let mut prefix = [ITEM; ITEM_PREFIX_BYTES];
    prefix[1..5].copy_from_slice(&table_id.to_be_bytes());
    prefix[5..].copy_from_slice(&hash.to_be_bytes());
    prefix
}

/// Bytes in hexadecimal, at most the first 64. Errors and logs show keys in this form.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    const SHOWN: usize = 64;
    use std::fmt::Write;
    let mut out = String::with_capacity(2 * bytes.len().min(SHOWN) + 3);
    for byte in bytes.iter().take(SHOWN) {
        // Writing to a string cannot fail.
        let _ = write!(out, "{byte:02x}");
    }
    if bytes.len() > SHOWN {
        out.push_str("...");
    }
    out
}

/// For fuzzing. Decodes any bytes, and checks that a decoded key is encoded to the same bytes.
///
/// # Panics
/// If encoding the decoded key gives different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<EngineKey> {
    let bytes = Bytes::copy_from_slice(data);
    let key = EngineKey::decode(&bytes).ok()?;
    assert_eq!(key.encode(), bytes, "{key:?}");
    Some(key)
}

#[cfg(test)]
mod tests;
