//! Reads and writes the records that decide which replica of a node owns a hash (R19, R64).

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::{FORMAT_RELEASED, PartitionSpec, key_of};
use crate::engine::{Batch, Direction, Reader};
use crate::error::Result;
use crate::key::{EngineKey, prefix_range};
use crate::machine::GroupId;

/// The keys of the records of one table start with the same bytes: a tag and the table's id.
const TABLE_PREFIX_BYTES: usize = 1 + 4;

/// The record of a replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaRecord {
    /// The replica's partition.
    pub spec: PartitionSpec,
    /// Whether the replica owns no hashes, because its partition has split.
    pub is_released: bool,
}

impl ReplicaRecord {
    /// Whether a node cannot have both replicas. Ranges may overlap only if the ancestor has released
    /// its hashes: until then, its log may create its descendants.
    #[must_use]
    pub const fn conflicts_with(&self, other: &Self) -> bool {
        self.spec.group.0 != other.spec.group.0
            && self.spec.overlaps(&other.spec)
            && (self.excludes(other) || other.excludes(self))
    }

    const fn excludes(&self, other: &Self) -> bool {
        !self.is_released && (!other.is_released || self.spec.generation < other.spec.generation)
    }

    pub(super) fn encode(&self) -> Bytes {
        self.spec.encode_after(Vec::from_iter(self.is_released.then_some(FORMAT_RELEASED)))
    }

    pub(super) fn decode(group: GroupId, value: &Bytes) -> Result<Self> {
        let is_released = value.first() == Some(&FORMAT_RELEASED);
        Ok(Self { spec: PartitionSpec::decode(group, value)?, is_released })
    }

    /// Adds the record to a batch. Fails if it could not be decoded again.
    pub(in crate::partition) fn put(&self, batch: &mut Batch) -> Result<()> {
        let value = self.encode();
        Self::decode(self.spec.group, &value)?;
        batch.put(key_of(self.spec.group), value);
        Ok(())
    }

    /// Whether the group's replica on this node has released its hashes.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn has_released(reader: &dyn Reader, group: GroupId) -> Result<bool> {
        let Some(value) = reader.get(&key_of(group))? else { return Ok(false) };
        Ok(Self::decode(group, &value)?.is_released)
    }

    /// The records of the replicas on this node that belong to the same tables as `groups`.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn list_siblings(
        reader: &dyn Reader,
        groups: impl IntoIterator<Item = GroupId>,
    ) -> Result<Vec<Self>> {
        let of_table = |group| key_of(group).slice(..TABLE_PREFIX_BYTES);
        let mut records = Vec::new();
        for prefix in groups.into_iter().map(of_table).collect::<BTreeSet<_>>() {
            records.extend(Self::list(reader, prefix)?);
        }
        records.into_iter().map(|(_, record)| record).collect()
    }

    /// The records of all replicas on this node, including those that cannot be decoded.
    ///
    /// # Errors
    /// A fault of the engine.
    pub fn list_each(reader: &dyn Reader) -> Result<Vec<(GroupId, Result<Self>)>> {
        Self::list(reader, key_of(GroupId(0)).slice(..1))
    }

    fn list(reader: &dyn Reader, prefix: Bytes) -> Result<Vec<(GroupId, Result<Self>)>> {
        let mut records = Vec::new();
        reader.scan(&prefix_range(prefix), Direction::Forward, &mut |key, value| {
            if let EngineKey::Replica { group } = EngineKey::decode(&key)? {
                records.push((group, Self::decode(group, &value)));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(records)
    }
}
