//! The catalog's records, and the items that store them.
//!
//! The catalog is a table with one partition. These are its records:
//!
//! | `kind` | `id` | the record | written by |
//! |---|---|---|---|
//! | `cluster` | `cluster` | the cluster's id, format version, election and lease times, and initial nodes | the first node that finds none |
//! | `counter` | `table`, `node` | the last assigned id | the node that needs an id, with an atomic increment |
//! | `counter` | `calls` | the last note of a [call](crate::calls), from format 9 | CreateBackup, DeleteBackup |
//! | `table` | the table's name | [`TableRecord`] | CreateTable, UpdateTable, DeleteTable, the controller |
//! | `index` | `TABLE:INDEX` | a [`TableRecord`] for the entries of a global [index](crate::indexes) | UpdateTable, the controller |
//! | `index` | `TABLE#TABLE_ID` | a [`TableRecord`] for the [remnant](crate::remnants) of a deleted table, from format 9 | the controller |
//! | `partition` | `TABLE/TABLE_ID/GROUP` | a partition that has moved or split | the controller |
//! | `dropped` | the table's id | the replicas of a deleted table that still have to be removed | the controller |
//! | `joined` | a data directory's incarnation | the id of the node that joined with it | the node that accepted it |
//! | `node` | the node's id | [`NodeRecord`](crate::nodes::NodeRecord) | the node itself, when it starts |
//! | `node_state` | the node's id | its [`NodeState`](crate::nodes::NodeState), once it has been drained or removed | the operator's commands, a node that takes over its address |
//! | `setting` | `copies` | the cluster's number of copies, and whether its zones are strict | the operator's commands |
//! | `setting` | `forgotten` | the highest id of a table whose replicas stay although it has no record | the restoration of the catalog's quorum |
//! | `archive`, `backup`, `transfer`, `failure` | a folder, an id | a [`Document`](crate::archives::Document) | the operations on backups, the controller |
//! | `stalls` | a node's id | its background work that has not advanced for long | the node |
//! | `region` | the region's name | [`RegionRecord`](crate::regions::RegionRecord) | the node that connects its cluster to another |
//!
//! `saved::RecordKind` lists all kinds, and says which of them the backup store has.

mod indexes;
mod lineage;
mod split_state;

use std::collections::BTreeMap;

use stator_consensus::{Configuration, GroupId, Member, NodeId, ReplicaId};
use stator_model::schema::{
    IndexStatus, KeyAttribute, KeySchema, KeyType, ReplicaStatus, TableDescription, TableStatus,
};
use stator_model::vector::VectorIndex;
use stator_model::vector::stored_form::{decode_schema, encode_schema};
use stator_model::{AttributeValue, Error, Item, Result};
use stator_storage::item::Region;
use stator_storage::partition::{self, PartitionSpec};

pub use self::lineage::{Lineage, Parent, SplitRecord, Successor, Truncation};
pub use self::split_state::{Reservation, SplitReason, SplitState};
pub use crate::fields::{Fields, malformed, number, record_key};
use crate::fields::{schema_from_fields, schema_to_value};
use crate::indexes::{IndexRecord, SEPARATOR, kind_of, public_name};
use crate::settings::SettingsRecord;
use crate::stored_options::StoredOptions;

/// The id of the catalog's own table.
pub const CATALOG_TABLE: u32 = 0;
/// The table name in requests for the catalog. A client's table can have the same name, because the
/// catalog is addressed by its group.
pub const CATALOG_NAME: &str = "stator.catalog";
/// The catalog's only group.
pub const CATALOG_GROUP: GroupId = GroupId(0);

/// The catalog's key schema.
pub fn catalog_schema() -> KeySchema {
    let attribute = |name: &str| KeyAttribute { name: name.to_owned(), key_type: KeyType::S };
    KeySchema::new(attribute("kind"), Some(attribute("id")))
}

/// A partition of a table, and the nodes of its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRecord {
    pub group: GroupId,
    /// Increases with each change of the range (R19).
    pub generation: u64,
    pub first_hash: u64,
    /// The end of the partition's hash range, inclusive.
    pub last_hash: u64,
    /// The replicas that vote, ordered by election priority (rank).
    pub members: Vec<Member>,
    /// The replicas without a vote: new ones that catch up, and old ones that are about to be
    /// removed.
    pub learners: Vec<Member>,
    /// The log index of the configuration that `members` and `learners` were copied from; 0 for the
    /// founders. The group may already have a newer one (R26).
    pub version: u64,
    /// The lowest number of voters that a controller may have requested for the next configuration,
    /// if that is fewer than `members`.
    pub shrinks_to: Option<u8>,
}

/// The catalog's record of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRecord {
    pub name: String,
    pub id: u32,
    pub status: TableStatus,
    pub key_schema: KeySchema,
    /// For the entries of a vector index, its definition.
    pub vectors: Option<Box<VectorIndex>>,
    pub created_ms: u64,
    pub deletion_protection: bool,
    pub settings: SettingsRecord,
    pub options: StoredOptions,
    /// The number of copies that the table should have. `None` if it follows the cluster's setting.
    pub copies: Option<u8>,
    /// The table's current partitions, ordered by hash range. The ranges have no gaps.
    pub partitions: Vec<PartitionRecord>,
    #[doc(hidden)]
    pub lineage: Lineage,
}

impl PartitionRecord {
    /// The record of a new partition.
    pub const fn founded(
        group: GroupId,
        (first_hash, last_hash): (u64, u64),
        members: Vec<Member>,
    ) -> Self {
        Self {
            group,
            generation: 1,
            first_hash,
            last_hash,
            members,
            learners: Vec::new(),
            version: 0,
            shrinks_to: None,
        }
    }

    /// Divides the hashes evenly among partitions with these nodes, which are ordered by rank.
    pub(crate) fn of_new_table(table_id: u32, nodes: Vec<Vec<NodeId>>) -> Vec<Self> {
        let count = nodes.len() as u128;
        let first_of = |index: u32| ((1u128 << 64) * u128::from(index)).div_ceil(count);
        let founded = |(index, nodes): (u32, Vec<NodeId>)| {
            let group = GroupId(u64::from(table_id) << 32 | u64::from(index));
            let hashes = [first_of(index), first_of(index + 1) - 1]
                .map(|it| u64::try_from(it).unwrap_or(u64::MAX));
            let member = |(replica, node)| Member { replica: ReplicaId(replica), node };
            Self::founded(group, hashes.into(), (1..).zip(nodes).map(member).collect())
        };
        (0..).zip(nodes).map(founded).collect()
    }

    /// The voters and the learners.
    pub fn replicas(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().chain(&self.learners)
    }

    /// The replica on a node.
    pub fn on(&self, node: NodeId) -> Option<Member> {
        self.replicas().find(|member| member.node == node).copied()
    }

    /// Copies a committed configuration into this record, if it is newer. Returns whether it was.
    pub fn update(&mut self, configuration: &Configuration) -> bool {
        let is_newer = configuration.index > self.version;
        if is_newer {
            self.members = configuration.voters().collect();
            self.learners = configuration.non_voters().collect();
            self.version = configuration.index;
            self.shrinks_to = None;
        }
        is_newer
    }

    /// The lowest number of voters that the group can have, although it may be one change ahead of
    /// this record.
    pub fn fewest_voters(&self) -> usize {
        self.shrinks_to.map_or(usize::MAX, usize::from).min(self.members.len())
    }

    /// Whether too few replicas are left for a quorum. The group may be one change ahead of this
    /// record, so learners count, too.
    pub fn has_lost_its_quorum(&self, is_gone: impl Fn(NodeId) -> bool) -> bool {
        self.replicas().filter(|member| !is_gone(member.node)).count() <= self.fewest_voters() / 2
    }

    /// Whether the replica that entry `added_at` added on `node` has left the group. An outdated
    /// record never gives a false yes.
    pub fn has_removed(&self, node: NodeId, added_at: u64) -> bool {
        self.version > added_at
            && self.on(node).is_none_or(|member| member.replica.added_at() != added_at)
    }
}

impl TableRecord {
    /// Describes a node's replica of a partition. `None` if the node has none.
    pub fn replica_on(&self, partition: &PartitionRecord, node: NodeId) -> Option<PartitionSpec> {
        let own = partition.on(node)?;
        let members = partition
            .replicas()
            .map(|member| partition::Member { replica: member.replica.0, node: member.node.0 });
        Some(PartitionSpec {
            group: partition.group,
            table_id: self.id,
            table_name: self.public_name().to_owned(),
            generation: partition.generation,
            hash_start: partition.first_hash,
            hash_end: partition.last_hash,
            key_schema: self.key_schema.clone(),
            vectors: self.vectors.clone(),
            // The default `Region` stands for the local region, which avoids storing its name with
            // each item.
            region: Region::default(),
            members: members.collect(),
            replica: own.replica.0,
        })
    }

    /// The key schema for a record or a message.
    pub fn stored_key_schema(&self) -> KeySchema {
        encode_schema(&self.key_schema, self.vectors.as_deref())
    }

    pub fn to_item(&self) -> Item {
        let mut item = record_key(kind_of(&self.name), &self.name);
        item.insert("table_id".into(), self.id_value());
        let [status, protection, settings] = self.changing();
        item.insert("status".into(), status);
        item.insert("deletion_protection".into(), protection);
        item.insert("settings".into(), settings);
        item.extend(self.options.encoded().map(|options| ("options".to_owned(), options.into())));
        item.extend(self.copies.map(|copies| ("copies".to_owned(), number(copies.into()))));
        item.insert("key_schema".into(), schema_to_value(&self.stored_key_schema()));
        // Another hash function would place the items elsewhere, so the record names the one that
        // was used.
        item.insert("hash".into(), stator_model::key::HASH_NAME.into());
        item.insert("created_ms".into(), number(self.created_ms));
        item.insert("partitions".into(), partitions_to_value(&self.partitions));
        let layout = Some(layout_of(&self.partitions)).filter(|layout| *layout > 0);
        item.extend(layout.map(|layout| ("layout".to_owned(), number(layout))));
        let splits = Some(&self.lineage.state).filter(|state| state.revision > 0);
        item.extend(splits.map(|state| ("splits".to_owned(), state.to_value())));
        item.extend(self.lineage.truncation.map(|it| ("truncation".to_owned(), it.to_value())));
        let successor = self.lineage.successor.as_ref();
        item.extend(successor.map(|it| ("successor".to_owned(), it.to_value())));
        item
    }

    /// Reads a table's own item. Its partitions may have newer records, which the catalog's client
    /// adds.
    pub fn from_item(item: &Item) -> Result<Self> {
        let fields = Fields(item);
        let hash = fields.text("hash")?;
        if hash != stator_model::key::HASH_NAME {
            return Err(Error::internal(format!(
                "the catalog uses the hash function {hash}, which this version does not support"
            )));
        }
        let splits = fields.optional("splits", Fields::map)?;
        let splits = splits.map(|map| SplitState::from_fields(&Fields(map))).transpose()?;
        let truncation = fields.optional("truncation", Fields::map)?;
        let truncation = truncation.map(|it| Truncation::from_fields(&Fields(it))).transpose()?;
        let successor = fields.optional("successor", Fields::map)?;
        let successor = successor.map(|it| Successor::from_fields(&Fields(it))).transpose()?;
        let stored_schema = schema_from_fields(&Fields(fields.map("key_schema")?))?;
        let (key_schema, vectors) =
            decode_schema(stored_schema).ok_or_else(|| malformed("key_schema"))?;
        let options = fields.optional("options", Fields::text)?.map(StoredOptions::decode);
        Ok(Self {
            name: fields.text("id")?.to_owned(),
            id: u32::try_from(fields.number("table_id")?).map_err(|_| malformed("table_id"))?,
            status: status_from_name(fields.text("status")?)?,
            key_schema,
            vectors,
            created_ms: fields.number("created_ms")?,
            deletion_protection: fields.get("deletion_protection")?.as_bool().unwrap_or(false),
            // Old records have no settings.
            settings: match item.get("settings") {
                Some(_) => SettingsRecord::from_fields(&Fields(fields.map("settings")?))?,
                None => SettingsRecord::default(),
            },
            options: options.transpose().map_err(|_| malformed("options"))?.unwrap_or_default(),
            copies: fields.optional("copies", Fields::copies)?,
            partitions: partitions_from(&fields)?,
            lineage: Lineage {
                state: splits.unwrap_or_default(),
                parents: Vec::new(),
                truncation,
                successor,
            },
        })
    }

    /// The fields that change over time: status, protection and settings.
    pub fn changing(&self) -> [AttributeValue; 3] {
        [self.status.name().into(), self.deletion_protection.into(), self.settings.to_value()]
    }

    /// The table's id as an attribute of the record.
    pub fn id_value(&self) -> AttributeValue {
        number(u64::from(self.id))
    }

    /// Whether clients can use the table. They cannot during the initial sync from another region,
    /// during a restore, or while the table is removed from this region. If the other regions removed this one as
    /// lost, clients can still use the table here.
    #[inline]
    pub fn is_open(&self) -> bool {
        let here = self.settings.regions.as_ref().and_then(|regions| regions.status());
        !matches!(here, Some(ReplicaStatus::Creating | ReplicaStatus::Deleting))
            && self.settings.filling.is_none()
    }

    pub fn describe(&self) -> TableDescription {
        let here = self.settings.regions.as_ref().and_then(|regions| regions.status());
        TableDescription {
            table_name: self.name.clone(),
            table_id: self.id,
            status: match (self.status, here) {
                _ if self.is_truncating() => TableStatus::Creating,
                (TableStatus::Active, Some(ReplicaStatus::Creating)) => TableStatus::Creating,
                (TableStatus::Active, _) if self.settings.filling.is_some() => {
                    TableStatus::Creating
                }
                (TableStatus::Active, _) if self.lacks_first_index() => TableStatus::Creating,
                (TableStatus::Active, Some(ReplicaStatus::Deleting)) => TableStatus::Deleting,
                (TableStatus::Active, _) if self.settings.is_updating() => TableStatus::Updating,
                (status, _) => status,
            },
            key_schema: self.key_schema.clone(),
            partitions: u32::try_from(self.partitions.len()).unwrap_or(u32::MAX),
            created_ms: self.created_ms,
            item_count: 0,
            size_bytes: 0,
            deletion_protection: self.deletion_protection,
            latest_stream: self.settings.latest_stream(&self.name),
            replicas: self.settings.regions.as_ref().map(|it| it.describe()).unwrap_or_default(),
            global_indexes: self.global_indexes(),
        }
    }

    /// Whether an index that was created together with the table is not complete yet.
    fn lacks_first_index(&self) -> bool {
        let mut indexes = self.settings.indexes.iter();
        let is_first = |index: &IndexRecord| index.begun_ms == self.created_ms;
        indexes.any(|index| is_first(index) && index.status == IndexStatus::Creating)
    }
}

/// Creates the record of a dropped table. It contains only the partitions, whose replicas have to
/// be removed.
pub fn dropped_to_item(table: &TableRecord) -> Item {
    let mut item = record_key("dropped", &table.id.to_string());
    item.insert("partitions".into(), partitions_to_value(&table.partitions));
    item
}

/// Reads the table's id and partitions from a `dropped` record.
pub fn dropped_from_item(item: &Item) -> Result<(u32, Vec<PartitionRecord>)> {
    let fields = Fields(item);
    let id = fields.text("id")?.parse().map_err(|_| malformed("id"))?;
    Ok((id, partitions_from(&fields)?))
}

/// A number that grows with each change of a table's partitions, and is 0 for a new table.
/// Conditional writes compare it instead of the whole list.
pub(crate) fn layout_of(partitions: &[PartitionRecord]) -> u64 {
    let changes = partitions.iter().map(|partition| {
        let shrunk = partition.shrinks_to.map_or(0, |voters| u8::MAX - voters);
        partition.version << u8::BITS | u64::from(shrunk)
    });
    changes.fold(0, u64::wrapping_add)
}

pub(crate) fn partitions_to_value(partitions: &[PartitionRecord]) -> AttributeValue {
    AttributeValue::L(partitions.iter().map(partition_to_value).collect())
}

pub(crate) fn partition_to_value(partition: &PartitionRecord) -> AttributeValue {
    let mut fields = BTreeMap::from([
        ("group".to_owned(), number(partition.group.0)),
        ("generation".to_owned(), number(partition.generation)),
        ("first_hash".to_owned(), number(partition.first_hash)),
        ("last_hash".to_owned(), number(partition.last_hash)),
        ("members".to_owned(), members_to_value(&partition.members)),
    ]);
    if partition.version > 0 {
        fields.insert("learners".to_owned(), members_to_value(&partition.learners));
        fields.insert("version".to_owned(), number(partition.version));
    }
    fields.extend(partition.shrinks_to.map(|it| ("shrinks_to".to_owned(), number(it.into()))));
    AttributeValue::M(fields)
}

pub(crate) fn members_to_value(members: &[Member]) -> AttributeValue {
    let members = members.iter().map(|member| {
        AttributeValue::M(BTreeMap::from([
            ("replica".to_owned(), number(member.replica.0)),
            ("node".to_owned(), number(member.node.0)),
        ]))
    });
    AttributeValue::L(members.collect())
}

fn partitions_from(fields: &Fields<'_>) -> Result<Vec<PartitionRecord>> {
    let partitions = fields.list("partitions")?;
    // Reject a table without partitions: no request for it could be routed.
    if partitions.is_empty() {
        return Err(malformed("partitions"));
    }
    partitions.iter().map(partition_from_value).collect()
}

pub(crate) fn partition_from_value(value: &AttributeValue) -> Result<PartitionRecord> {
    let fields = Fields(value.as_m().ok_or_else(|| malformed("partitions"))?);
    Ok(PartitionRecord {
        group: GroupId(fields.number("group")?),
        generation: fields.number("generation")?,
        first_hash: fields.number("first_hash")?,
        last_hash: fields.number("last_hash")?,
        members: fields.members("members")?,
        learners: fields.optional("learners", Fields::members)?.unwrap_or_default(),
        version: fields.optional("version", Fields::number)?.unwrap_or(0),
        shrinks_to: fields.optional("shrinks_to", Fields::copies)?,
    })
}

fn status_from_name(name: &str) -> Result<TableStatus> {
    [TableStatus::Creating, TableStatus::Active, TableStatus::Updating, TableStatus::Deleting]
        .into_iter()
        .find(|status| status.name() == name)
        .ok_or_else(|| malformed("status"))
}

impl TableRecord {
    pub fn is_remnant(&self) -> bool {
        self.name.contains(SEPARATOR)
    }

    /// Whether clients see a table: it is neither a remnant, nor the entries of an index.
    pub fn is_table(&self) -> bool {
        self.settings.index_of.is_none() && !self.is_remnant()
    }

    /// The name by which clients know, or knew, the table.
    pub fn public_name(&self) -> &str {
        public_name(&self.name)
    }
}

#[cfg(test)]
mod tests;
