//! The description of a partition, and the record of it that a node stores for each of its
//! replicas.
//!
//! This record makes a replica the owner of its range (R19): it is checked before anything is
//! written to a range or deleted from it. It comes from the catalog. Each node has a copy, so that
//! it can start its replicas before it can reach any other node.
//!
//! ```text
//! version 1 · group 8 · table id 4 · generation 8 · first hash 8 · last hash 8 · replica 8 · table name · region
//! · partition key · sort key, or type 0 · count of members 2, each: replica 8 · node 8
//! · in version 2, of a global index: the keys of the table that it is of
//! · of each local index, if there are any: name · sort key · projection 1 (1 all, 2 keys, 3 and these) · count of attributes 2, each
//! · crc32 of the key and all before
//! ```
//! A split parent keeps its range, but has *released* its hashes (R64). Its record is version 3,
//! followed by the above with its own version.
//!
//! A name is its length in two bytes, and its text. A key is its attribute's type (1 string, 2
//! number, 3 binary) and name. A key of a global index may have several attributes; all but the
//! last have 128 added to their type. The keys of a vector index are type 0, its partition key, and
//! its definition in the form of a key.

mod ownership;

use bytes::{BufMut, Bytes};
use stator_model::key::KeyRange;
use stator_model::limits::{
    ATTRIBUTE_NAME_BYTES_MAX, INCLUDED_ATTRIBUTES_MAX, INDEX_KEY_ATTRIBUTES_MAX,
    KEY_ATTRIBUTE_NAME_BYTES_MAX, LOCAL_INDEXES_MAX, TABLE_NAME_BYTES_MAX,
};
use stator_model::schema::{
    IndexProjection, KeyAttribute, KeySchema, KeyType, LocalIndex, MoreKeys,
};
use stator_model::vector::VectorIndex;
use stator_model::vector::stored_form::{DEFINITION_PARTS_MAX, decode_schema, encode_schema};

#[doc(hidden)]
pub use self::ownership::ReplicaRecord;
use crate::configuration::{self, Configuration, NodeId, ReplicaId};
use crate::engine::{Batch, Reader};
use crate::error::{Error, Result};
use crate::item::Region;
use crate::key::{EngineKey, NO_HASHES, PartitionRanges, hash_range, partition_ranges};
use crate::machine::GroupId;
use crate::partition::cursor::{self, Cursor};

/// The format version for partitions of a table, as opposed to a global index.
pub const FORMAT: u8 = 1;

/// The format for partitions of a global index.
pub const FORMAT_OF_INDEX: u8 = 2;

/// The format for replicas that have released their hashes, and the newest one that can be read.
const FORMAT_RELEASED: u8 = 3;

/// Maximum length of the name of a table or an index. An index has its table's name, one more
/// character, and its own name.
const NAME_BYTES_MAX: usize = 2 * TABLE_NAME_BYTES_MAX + 1;

/// Maximum number of members of a partition, and of voters of a group. A partition on nine nodes
/// needs fewer, even while all its members are being replaced.
pub const MEMBERS_MAX: usize = 32;

/// A replica of a partition, and its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// The replica's id in Raft, which is never reused (R8).
    pub replica: u64,
    /// The id of the node that hosts the replica.
    pub node: u64,
}

/// A partition, from the view of one of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionSpec {
    /// The Raft group that replicates the partition.
    pub group: GroupId,
    /// The table's id.
    pub table_id: u32,
    /// The table's name, only for errors and metrics.
    pub table_name: String,
    /// The version of this range. It increases whenever the range is split or merged (R1, R19).
    pub generation: u64,
    /// The first hash of the range.
    pub hash_start: u64,
    /// The last hash of the range, included.
    pub hash_end: u64,
    /// The table's primary key.
    pub key_schema: KeySchema,
    /// For the entries of a vector index, its definition.
    pub vectors: Option<Box<VectorIndex>>,
    /// The name of this region in stamps; empty while the table is in one cluster only.
    pub region: Region,
    /// The partition's replicas when this one was created. Later members are in the applied record
    /// and in the log (R26).
    pub members: Vec<Member>,
    /// The id of this replica.
    pub replica: u64,
}

impl PartitionSpec {
    /// The name of the partition for people, such as `music/0`.
    #[must_use]
    pub fn name(&self) -> String {
        self.group.name_in(&self.table_name)
    }

    /// Whether this partition belongs to a global index instead of a table.
    #[must_use]
    pub const fn is_index(&self) -> bool {
        !self.key_schema.behind.is_empty()
    }

    /// Whether items with this hash of their partition key belong to this partition.
    #[must_use]
    pub const fn owns(&self, hash: u64) -> bool {
        self.hash_start <= hash && hash <= self.hash_end
    }

    /// Whether an engine key belongs to this partition, as the key of an item or of other data.
    #[must_use]
    pub fn owns_key(&self, key: &Bytes) -> bool {
        match EngineKey::decode(key) {
            Ok(
                EngineKey::Item { table_id, hash, .. }
                | EngineKey::LocalIndex { table_id, hash, .. }
                | EngineKey::Tombstone { table_id, hash, .. }
                | EngineKey::Collection { table_id, hash, .. }
                | EngineKey::Lock { table_id, hash, .. }
                | EngineKey::Commit { table_id, hash, .. }
                | EngineKey::Calls { table_id, hash, .. }
                | EngineKey::Token { table_id, hash, .. },
            ) => table_id == self.table_id && self.owns(hash),
            Ok(key) => key.group() == Some(self.group),
            Err(_) => false,
        }
    }

    /// The ranges of all data of the partition: its items, and other data.
    #[must_use]
    pub fn ranges(&self) -> PartitionRanges {
        partition_ranges(self.group, self.table_id, self.hash_start, self.hash_end)
    }

    /// Like [`PartitionSpec::ranges`], but only with the group's keys if the replica `is_released`.
    pub(in crate::partition) fn owned_ranges(&self, is_released: bool) -> PartitionRanges {
        let (first, last) = if is_released { NO_HASHES } else { (self.hash_start, self.hash_end) };
        partition_ranges(self.group, self.table_id, first, last)
    }

    /// The engine keys of the partition's items.
    #[must_use]
    pub fn items(&self) -> KeyRange {
        hash_range(self.table_id, self.hash_start, self.hash_end)
    }

    /// Whether two partitions' ranges have a hash in common.
    #[must_use]
    pub const fn overlaps(&self, other: &Self) -> bool {
        self.table_id == other.table_id
            && self.hash_start <= other.hash_end
            && other.hash_start <= self.hash_end
    }

    /// The replica ids of all members, in their order.
    #[must_use]
    pub fn replicas(&self) -> Vec<u64> {
        self.members.iter().map(|member| member.replica).collect()
    }

    /// The members that the group had when this replica was created, all as voters.
    #[must_use]
    pub fn first_configuration(&self) -> Configuration {
        Configuration::founding(self.members.iter().map(|member| configuration::Member {
            replica: ReplicaId(member.replica),
            node: NodeId(member.node),
        }))
    }

    /// The index of the entry that added this replica; 0 for a founding replica.
    #[must_use]
    pub const fn added_at(&self) -> u64 {
        ReplicaId(self.replica).added_at()
    }

    /// Encodes the value for [`PartitionSpec::decode`].
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_after(Vec::new())
    }

    fn encode_after(&self, mut out: Vec<u8>) -> Bytes {
        out.put_u8(if self.is_index() { FORMAT_OF_INDEX } else { FORMAT });
        out.put_u64(self.group.0);
        out.put_u32(self.table_id);
        for number in [self.generation, self.hash_start, self.hash_end, self.replica] {
            out.put_u64(number);
        }
        cursor::put_text(&mut out, &self.table_name);
        cursor::put_text(&mut out, self.region.as_str());
        let stored = encode_schema(&self.key_schema, self.vectors.as_deref());
        put_keys(&mut out, &stored.partition, stored.sort.as_ref(), &stored.more);
        out.put_u16(cursor::count(self.members.len()));
        for member in &self.members {
            out.put_u64(member.replica);
            out.put_u64(member.node);
        }
        if self.is_index() {
            put_key(&mut out, self.key_schema.behind.iter().take(1));
            put_key(&mut out, self.key_schema.behind.iter().skip(1));
        }
        for index in &self.key_schema.local_indexes {
            cursor::put_text(&mut out, &index.name);
            put_key(&mut out, std::iter::once(&index.sort));
            put_projection(&mut out, &index.projection);
        }
        cursor::close(&key_of(self.group), out)
    }

    /// Reads the record of a group's replica.
    ///
    /// # Errors
    /// `Error::Corruption` if the value is invalid or belongs to another group; `Error::Version` if
    /// it is newer than this code.
    pub fn decode(group: GroupId, value: &Bytes) -> Result<Self> {
        let place = format!("the record of the replica of group {}", group.0);
        let format = cursor::format_of(value, FORMAT_RELEASED);
        let mut cursor = cursor::open(&key_of(group), value, format, &place)?;
        let format = if format == FORMAT_RELEASED { cursor.u8() } else { Some(format) };
        format
            .filter(|format| [FORMAT, FORMAT_OF_INDEX].contains(format))
            .and_then(|format| Self::parse(&mut cursor, format == FORMAT_OF_INDEX))
            .filter(|spec| cursor.is_empty() && spec.group == group)
            .ok_or_else(|| Error::corruption(place, 0, "not a partition"))
    }

    fn parse(cursor: &mut Cursor, is_index: bool) -> Option<Self> {
        let group = GroupId(cursor.u64()?);
        let table_id = cursor.u32()?;
        let [generation, hash_start, hash_end, replica] =
            [cursor.u64()?, cursor.u64()?, cursor.u64()?, cursor.u64()?];
        let table_name = cursor.text(NAME_BYTES_MAX)?;
        let region = Region::new(&cursor.text(Region::MAX_BYTES)?)?;
        let (partition, sort, more) = keys(cursor)?;
        let count = usize::from(cursor.u16()?);
        if hash_start > hash_end || count > MEMBERS_MAX {
            return None;
        }
        let members = (0..count)
            .map(|_| Some(Member { replica: cursor.u64()?, node: cursor.u64()? }))
            .collect::<Option<_>>()?;
        let mut behind = Vec::new();
        if is_index {
            let (partition, sort, more) = keys(cursor)?;
            behind = std::iter::once(partition).chain(sort).collect();
            more.is_empty().then_some(())?;
        }
        let mut local_indexes = Vec::new();
        while !cursor.is_empty() {
            let name = cursor.text(TABLE_NAME_BYTES_MAX)?;
            let [sort] = key(cursor, 1)?.try_into().ok()?;
            let index = LocalIndex { name, sort, projection: projection(cursor)? };
            local_indexes.push(Some(index).filter(|_| local_indexes.len() < LOCAL_INDEXES_MAX)?);
        }
        let (key_schema, vectors) =
            decode_schema(KeySchema { partition, sort, more, local_indexes, behind })?;
        Some(Self {
            group,
            table_id,
            table_name,
            generation,
            hash_start,
            hash_end,
            key_schema,
            vectors,
            region,
            members,
            replica,
        })
    }
}

/// The engine key of the record.
fn key_of(group: GroupId) -> Bytes {
    EngineKey::Replica { group }.encode()
}

/// Marks a key attribute that is not the last one of its key.
const MORE_ATTRIBUTES: u8 = 0x80;

/// Appends the attributes of a key, or a zero for an empty key.
fn put_key<'a>(out: &mut Vec<u8>, attributes: impl Iterator<Item = &'a KeyAttribute>) {
    let mut attributes = attributes.peekable();
    if attributes.peek().is_none() {
        out.put_u8(0);
    }
    while let Some(attribute) = attributes.next() {
        let key_type = match attribute.key_type {
            KeyType::S => 1,
            KeyType::N => 2,
            KeyType::B => 3,
        };
        out.put_u8(if attributes.peek().is_some() { key_type | MORE_ATTRIBUTES } else { key_type });
        cursor::put_text(out, &attribute.name);
    }
}

/// Appends a partition key and a sort key, or the keys of a vector index.
pub(in crate::partition) fn put_keys(
    out: &mut Vec<u8>,
    partition: &KeyAttribute,
    sort: Option<&KeyAttribute>,
    more: &MoreKeys,
) {
    if sort.is_none() && !more.sort.is_empty() {
        out.put_u8(0);
    }
    put_key(out, std::iter::once(partition).chain(&more.partition));
    put_key(out, sort.into_iter().chain(&more.sort));
}

/// Decodes the attributes of a key.
fn key(cursor: &mut Cursor, attributes_max: usize) -> Option<Vec<KeyAttribute>> {
    let mut attributes = Vec::new();
    while attributes.len() < attributes_max {
        let kind = cursor.u8()?;
        let key_type = match kind & !MORE_ATTRIBUTES {
            0 if kind == 0 && attributes.is_empty() => return Some(attributes),
            1 => KeyType::S,
            2 => KeyType::N,
            3 => KeyType::B,
            _ => return None,
        };
        // Allow four bytes per character, because the limit on names counts characters.
        let name = cursor.text(4 * KEY_ATTRIBUTE_NAME_BYTES_MAX)?;
        attributes.push(Some(KeyAttribute { name, key_type }).filter(|it| !it.name.is_empty())?);
        if kind & MORE_ATTRIBUTES == 0 {
            return Some(attributes);
        }
    }
    None
}

/// Decodes a partition key and a sort key. Returns the first attribute of each, and the other ones.
pub(in crate::partition) fn keys(
    cursor: &mut Cursor,
) -> Option<(KeyAttribute, Option<KeyAttribute>, MoreKeys)> {
    let mut partition = key(cursor, INDEX_KEY_ATTRIBUTES_MAX)?.into_iter();
    let Some(first) = partition.next() else {
        let mut partition = key(cursor, INDEX_KEY_ATTRIBUTES_MAX)?.into_iter();
        let sort = key(cursor, DEFINITION_PARTS_MAX).filter(|parts| !parts.is_empty())?;
        return Some((partition.next()?, None, MoreKeys { partition: partition.collect(), sort }));
    };
    let mut sort = key(cursor, INDEX_KEY_ATTRIBUTES_MAX)?.into_iter();
    let first_sort = sort.next();
    let more = MoreKeys { partition: partition.collect(), sort: sort.collect() };
    Some((first, first_sort, more))
}

/// Appends the projection of an index.
pub(in crate::partition) fn put_projection(out: &mut Vec<u8>, projection: &IndexProjection) {
    let (kind, names) = match projection {
        IndexProjection::All => (1, &[][..]),
        IndexProjection::KeysOnly => (2, &[][..]),
        IndexProjection::Include(names) => (3, &names[..]),
    };
    out.put_u8(kind);
    out.put_u16(cursor::count(names.len()));
    names.iter().for_each(|name| cursor::put_text(out, name));
}

/// Decodes the projection of an index.
pub(in crate::partition) fn projection(cursor: &mut Cursor) -> Option<IndexProjection> {
    let (kind, count) = (cursor.u8()?, usize::from(cursor.u16()?));
    if count > INCLUDED_ATTRIBUTES_MAX {
        return None;
    }
    let names: Vec<String> =
        (0..count).map(|_| cursor.text(ATTRIBUTE_NAME_BYTES_MAX)).collect::<Option<_>>()?;
    match kind {
        1 if names.is_empty() => Some(IndexProjection::All),
        2 if names.is_empty() => Some(IndexProjection::KeysOnly),
        3 => Some(IndexProjection::Include(names)),
        _ => None,
    }
}

/// Adds the record of a replica to a batch.
///
/// # Errors
/// `Error::Corruption` if the spec is invalid, so that its record could not be decoded again.
pub fn put_spec(batch: &mut Batch, spec: &PartitionSpec) -> Result<()> {
    ReplicaRecord { spec: spec.clone(), is_released: false }.put(batch)
}

/// The record of a group's replica on this node, if it has one.
///
/// # Errors
/// The errors of [`PartitionSpec::decode`], or a fault of the engine.
pub fn read_spec(reader: &dyn Reader, group: GroupId) -> Result<Option<PartitionSpec>> {
    let value = reader.get(&key_of(group))?;
    value.map(|value| PartitionSpec::decode(group, &value)).transpose()
}

/// The records of all replicas on this node, by group.
///
/// # Errors
/// The errors of [`PartitionSpec::decode`], or a fault of the engine.
pub fn list_specs(reader: &dyn Reader) -> Result<Vec<PartitionSpec>> {
    list_each_spec(reader)?.into_iter().map(|(_, spec)| spec).collect()
}

/// The records of the replicas on this node that belong to the same tables as `groups`. Only their
/// ranges can overlap with those of `groups`. The upper half of a group's id is its table's id.
///
/// # Errors
/// The errors of [`list_specs`].
pub fn list_sibling_specs(
    reader: &dyn Reader,
    groups: impl Iterator<Item = GroupId>,
) -> Result<Vec<PartitionSpec>> {
    Ok(ReplicaRecord::list_siblings(reader, groups)?.into_iter().map(|it| it.spec).collect())
}

/// Like [`list_specs`], but includes records that cannot be decoded, with their errors.
///
/// # Errors
/// A fault of the engine.
pub fn list_each_spec(reader: &dyn Reader) -> Result<Vec<(GroupId, Result<PartitionSpec>)>> {
    let each = ReplicaRecord::list_each(reader)?.into_iter();
    Ok(each.map(|(group, record)| (group, record.map(|it| it.spec))).collect())
}

/// For fuzzing. Decodes any bytes, once as they are and once with a correct checksum, and checks
/// that the result encodes to the same bytes.
///
/// # Panics
/// If the decoded value encodes to different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<PartitionSpec> {
    let group = GroupId(data.get(8).copied().unwrap_or_default().into());
    let _ = PartitionSpec::decode(group, &Bytes::copy_from_slice(data));
    let value = cursor::close(&key_of(group), data.to_vec());
    let record = ReplicaRecord::decode(group, &value).ok()?;
    assert_eq!(record.encode(), value, "{record:?}");
    Some(record.spec)
}

#[cfg(test)]
mod tests;
