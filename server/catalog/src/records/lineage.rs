//! The past of a table: the partitions that have split, and its last truncation.

use std::collections::BTreeMap;

use stator_consensus::{GroupId, Member, NodeId};
use stator_model::schema::{IndexStatus, TableStatus};
use stator_model::{AttributeValue, Result};

use super::{PartitionRecord, SplitReason, SplitState, TableRecord};
use crate::fields::{Fields, malformed, number, numbers};
use crate::indexes::IndexRecord;

/// The past and planned splits of a table, and its last truncation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The part that the table's own record stores.
    pub state: SplitState,
    /// The partitions that have split, including retired ones. Each precedes its descendants.
    pub parents: Vec<Parent>,
    pub truncation: Option<Truncation>,
    /// Set while a truncation has both the old and the new partitions. Needs format 9.
    pub successor: Option<Successor>,
}

/// A partition that has split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parent {
    /// Keeps its range and generation. It has no replicas once it is retired.
    pub partition: PartitionRecord,
    pub split: SplitRecord,
}

/// A split that a parent's log has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitRecord {
    /// The first hash of the upper child.
    pub hash: u64,
    /// The lower child, and the upper one.
    pub children: [GroupId; 2],
    /// The index of the split entry.
    pub index: u64,
    /// The first voters of both children, ordered by rank.
    pub members: Vec<Member>,
    /// The labels (`begun_ms`) of the streams that have a shard in the parent.
    pub streams: Vec<u64>,
    pub reason: SplitReason,
    /// When the controller recorded the split.
    pub time_ms: u64,
}

impl Lineage {
    /// Its state is stored, because version 0.1.4 does not split a table that has a stream and no
    /// state.
    pub fn of_new_table() -> Self {
        Self { state: SplitState { revision: 1, ..SplitState::default() }, ..Self::default() }
    }
}

impl Parent {
    pub const fn is_retired(&self) -> bool {
        self.partition.members.is_empty()
    }
}

/// The last truncation of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The table that is replaced. It differs from the id of the successor, which keeps this record.
    pub table_id: u32,
    /// The `begun_ms` of the successor's indexes. It is later than those of the old indexes.
    pub time_ms: u64,
    /// The successor's number of partitions, if it is not that of the table.
    pub partitions: Option<u32>,
}

impl Truncation {
    pub(crate) fn to_value(self) -> AttributeValue {
        let mut fields = BTreeMap::from([
            ("table_id".to_owned(), number(self.table_id.into())),
            ("time_ms".to_owned(), number(self.time_ms)),
        ]);
        fields.extend(self.partitions.map(|it| ("partitions".to_owned(), number(it.into()))));
        AttributeValue::M(fields)
    }

    pub(crate) fn from_fields(fields: &Fields<'_>) -> Result<Self> {
        let table_id = fields.number("table_id")?.try_into().map_err(|_| malformed("table_id"))?;
        let partitions = fields.optional("partitions", Fields::number)?.map(u32::try_from);
        let partitions = partitions.transpose().map_err(|_| malformed("partitions"))?;
        Ok(Self { table_id, time_ms: fields.number("time_ms")?, partitions })
    }
}

/// The new partitions of a truncated table. They receive its recent calls before the old ones are
/// removed (R96).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    pub id: u32,
    pub partitions: Vec<PartitionRecord>,
    /// Whether they have all calls.
    pub has_calls: bool,
}

impl Successor {
    /// Stores only the nodes of each partition, because two whole lists may not fit into a record.
    pub(crate) fn to_value(&self) -> AttributeValue {
        let partitions = self.partitions.iter().map(|partition| {
            let nodes = numbers(partition.members.iter().map(|member| member.node.0));
            AttributeValue::M([("nodes".to_owned(), nodes)].into())
        });
        AttributeValue::M(BTreeMap::from([
            ("table_id".to_owned(), number(self.id.into())),
            ("partitions".to_owned(), AttributeValue::L(partitions.collect())),
            ("has_calls".to_owned(), self.has_calls.into()),
        ]))
    }

    pub(crate) fn from_fields(fields: &Fields<'_>) -> Result<Self> {
        let id = fields.number("table_id")?.try_into().map_err(|_| malformed("table_id"))?;
        let nodes = fields.list("partitions")?.iter().map(|partition| {
            let partition = Fields(partition.as_m().ok_or_else(|| malformed("partitions"))?);
            Ok(partition.numbers("nodes")?.into_iter().map(NodeId).collect())
        });
        Ok(Self {
            id,
            partitions: PartitionRecord::of_new_table(id, nodes.collect::<Result<_>>()?),
            has_calls: fields.get("has_calls")?.as_bool().ok_or_else(|| malformed("has_calls"))?,
        })
    }
}

#[doc(hidden)]
impl TableRecord {
    /// Describes the partitions of this table's successor, for their creation and their routes.
    pub fn of_successor(&self, successor: &Successor) -> Self {
        Self {
            id: successor.id,
            status: TableStatus::Creating,
            partitions: successor.partitions.clone(),
            lineage: Lineage::of_new_table(),
            ..self.clone()
        }
    }

    /// Whether a truncation still needs a node's replicas, of the old or of the new partitions.
    pub fn needs_for_truncation(&self, node: NodeId) -> bool {
        let successor = self.lineage.successor.iter().flat_map(|it| &it.partitions);
        let mut partitions = self.partitions.iter().chain(successor);
        self.is_being_replaced() && partitions.any(|it| it.on(node).is_some())
    }

    /// This table if it has the id, or else its successor if that has it.
    pub(crate) fn with_id(self, id: u32) -> Option<Self> {
        match &self.lineage.successor {
            Some(successor) if successor.id == id => Some(self.of_successor(successor)),
            _ => (self.id == id).then_some(self),
        }
    }

    /// Whether a truncation removes the old partitions, or creates the new ones.
    pub fn is_being_replaced(&self) -> bool {
        let truncation = self.lineage.truncation;
        truncation.is_some_and(|it| it.table_id == self.id || self.status == TableStatus::Creating)
    }

    /// The number of partitions that the last truncation has asked for.
    pub fn truncation_partitions(&self) -> Option<u32> {
        self.lineage.truncation?.partitions
    }

    /// Whether the table is being replaced, or still waits for its new global indexes.
    pub fn is_truncating(&self) -> bool {
        let time_ms = self.lineage.truncation.map(|it| it.time_ms);
        let is_missing =
            |it: &IndexRecord| it.status == IndexStatus::Creating && Some(it.begun_ms) == time_ms;
        self.is_being_replaced()
            || self.status == TableStatus::Active && self.settings.indexes.iter().any(is_missing)
    }
}
