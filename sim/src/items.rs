//! The table that callers work on, its partitions and its items.

use std::sync::Arc;

use bytes::Bytes;
use stator_consensus::{GroupId, NodeId, ReplicaId};
use stator_model::error::ErrorKind;
use stator_model::key::Key;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::write::PreparedWrite;
use stator_model::{AttributeValue, Item};
use stator_storage::item::Region;
use stator_storage::partition::{self, PartitionSpec, WriteAnswer, WriteError};

use crate::history::{Input, Output};
use crate::indexes::{ENTRIES, INDEXED, index};
use crate::regions::TWIN;
use crate::requests::{self, Write};
use crate::rng::Rng;
use stator_catalog::records::{CATALOG_GROUP, CATALOG_NAME, CATALOG_TABLE, catalog_schema};

const TABLE: &str = "items";
/// Beyond what the catalog of a run gives.
const TABLE_ID: u32 = 1_000_000;

/// The nodes of a run.
pub(crate) const NODES: usize = 3;
/// The partitions of the table.
pub(crate) const GROUPS: u64 = 4;

/// On which nodes the table's groups are. In most runs each is on all of them, from the beginning.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shape {
    /// One group is on one node alone, and one on two.
    pub(crate) small: bool,
    /// One replica of a group begins late, with nothing, when the group has run for a while.
    pub(crate) late: bool,
    /// What the order of each group's members comes from.
    pub(crate) ranks: u64,
}

impl Shape {
    /// The nodes that a group is on, by rank: another order in each run and group (R23). It stays over restarts, as it does in a
    /// cluster, where a group's record has it: nodes that disagreed on it could have equal ranks.
    pub(crate) fn members(self, group: GroupId) -> Vec<usize> {
        let count = match (self.small, group.0) {
            (true, GROUPS) => 1,
            (true, 3) => 2,
            _ => NODES,
        };
        let mut draw = Rng::new(self.ranks.wrapping_add(group.0));
        let mut nodes: Vec<usize> = (0..NODES).collect();
        for last in (1..NODES).rev() {
            nodes.swap(last, draw.index(last + 1));
        }
        nodes.truncate(count);
        nodes
    }

    /// The replica that begins late.
    pub(crate) fn late(self) -> Option<(GroupId, usize)> {
        let group = GroupId(2);
        self.late.then(|| self.members(group).last().map(|node| (group, *node))).flatten()
    }
}

/// The table's groups.
pub(crate) fn groups() -> impl Iterator<Item = GroupId> {
    (1..=GROUPS).map(GroupId)
}

/// All groups that a run begins with: the catalog's, the table's, the twin of one of these, and the index of another one.
pub(crate) fn founded() -> impl Iterator<Item = GroupId> {
    std::iter::once(CATALOG_GROUP).chain(groups()).chain([TWIN, ENTRIES])
}

pub(crate) const fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

/// The place of a node in the run.
pub(crate) const fn node_at(id: NodeId) -> usize {
    id.0 as usize - 1
}

pub(crate) fn key_schema() -> KeySchema {
    let partition = KeyAttribute { name: "pk".to_owned(), key_type: KeyType::S };
    KeySchema::new(partition, None)
}

/// A partition as one of the nodes knows it.
pub(crate) fn partition_spec(group: GroupId, node: usize, shape: Shape) -> PartitionSpec {
    if group == CATALOG_GROUP {
        return catalog_spec(node, shape);
    }
    if group == ENTRIES {
        let table = partition_spec(INDEXED, node, shape);
        return PartitionSpec {
            group,
            table_id: TABLE_ID + 2,
            hash_start: 0,
            hash_end: u64::MAX,
            key_schema: index().key_schema(&key_schema()),
            members: members_of(group, shape),
            replica: replica_id(group, node).0,
            ..table
        };
    }
    let width = u64::MAX / GROUPS;
    let at = if group == TWIN { 0 } else { group.0 - 1 };
    let is_last = group.0 == GROUPS;
    PartitionSpec {
        group,
        table_id: TABLE_ID + u32::from(group == TWIN),
        table_name: TABLE.to_owned(),
        generation: 1,
        hash_start: at * width,
        hash_end: if is_last { u64::MAX } else { (at + 1) * width - 1 },
        key_schema: key_schema(),
        region: Region::default(),
        members: members_of(group, shape),
        replica: replica_id(group, node).0,
    }
}

fn members_of(group: GroupId, shape: Shape) -> Vec<partition::Member> {
    let members = shape.members(group).into_iter();
    let member =
        |node| partition::Member { replica: replica_id(group, node).0, node: node_id(node).0 };
    members.map(member).collect()
}

pub(crate) fn catalog_spec(node: usize, shape: Shape) -> PartitionSpec {
    PartitionSpec {
        group: CATALOG_GROUP,
        table_id: CATALOG_TABLE,
        table_name: CATALOG_NAME.to_owned(),
        generation: 1,
        hash_start: 0,
        hash_end: u64::MAX,
        key_schema: catalog_schema(),
        region: Region::default(),
        members: members_of(CATALOG_GROUP, shape),
        replica: replica_id(CATALOG_GROUP, node).0,
    }
}

/// Replica ids tell nothing of nodes, so that mixing them up shows.
pub(crate) const fn replica_id(group: GroupId, node: usize) -> ReplicaId {
    ReplicaId(group.0 * 10 + node as u64 + 1)
}

/// An item: its name, its key and its partition.
#[derive(Clone, Debug)]
pub(crate) struct ItemName {
    pub(crate) name: Arc<str>,
    pub(crate) key: Key,
    pub(crate) group: GroupId,
}

impl ItemName {
    pub(crate) fn new(name: &str) -> Self {
        let attributes = Item::from([("pk".to_owned(), AttributeValue::from(name))]);
        let key = Key::of_key_attributes(&key_schema(), &attributes).expect("a name is a key");
        let width = u64::MAX / GROUPS;
        let group = GroupId((key.hash() / width).min(GROUPS - 1) + 1);
        Self { name: name.into(), key, group }
    }

    fn attributes(&self) -> Item {
        Item::from([("pk".to_owned(), AttributeValue::from(&*self.name))])
    }

    /// The write that an input stands for; `None` for a read. `pad` makes a put larger.
    pub(crate) fn write(&self, input: Input, pad: usize) -> Option<PreparedWrite> {
        let schema = key_schema();
        let prepared = match requests::write(TABLE, &self.attributes(), input, pad)? {
            Write::Put(request) => request.prepare(&schema),
            Write::Update(request) => request.prepare(&schema),
            Write::Delete(request) => request.prepare(&schema),
        };
        Some(prepared.expect("the simulator's own requests are well-formed"))
    }
}

/// A write's outcome, as a history has it.
pub(crate) fn output_of(
    input: Input,
    outcome: &Result<WriteAnswer, WriteError>,
) -> Result<Output, String> {
    match outcome {
        Ok(answer) => requests::output_of(input, answer.attributes.as_ref()),
        Err(WriteError::Refused(error)) if error.kind() == ErrorKind::ConditionalCheckFailed => {
            requests::content_of(error.item()).map(Output::Failed)
        }
        Err(error) => Err(format!("a write came to {error:?}")),
    }
}

/// A short name for the trace.
pub(crate) fn short(bytes: &Bytes) -> u64 {
    stator_model::key::hash64(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_group_meets_every_order_of_its_members() {
        for group in founded() {
            let orders = (0..100).map(|ranks| Shape { ranks, ..Shape::default() }.members(group));
            assert_eq!(orders.collect::<BTreeSet<_>>().len(), 6, "{group:?}");
        }
        let orders =
            |ranks| founded().map(move |group| Shape { ranks, ..Shape::default() }.members(group));
        assert!((0..10).any(|ranks| orders(ranks).collect::<BTreeSet<_>>().len() > 1));
    }
}
