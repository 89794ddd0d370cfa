//! Replicas match the catalog. A removed replica is never recreated on the same node (R8). At the end of a run, all tables are active, and
//! each node has exactly its assigned replicas.

use std::collections::BTreeSet;

use stator_catalog::records::TableRecord;
use stator_consensus::GroupId;
use stator_model::schema::TableStatus;
use stator_storage::partition::spec::list_specs;
use stator_storage::partition::{self, PartitionSpec};

use super::CheckResult;
use crate::world::World;
use crate::world::layout::{Layout, initial_groups, node_id};

/// The removed replicas, by node and group.
#[derive(Default)]
pub(crate) struct Tables(BTreeSet<(usize, GroupId)>);

impl Tables {
    /// Records that a node has confirmed the removal of a replica.
    pub(crate) fn removed(&mut self, node: usize, group: GroupId) {
        self.0.insert((node, group));
    }

    /// Checks that a running replica was not removed earlier.
    pub(crate) fn check_not_removed(&self, node: usize, group: GroupId) -> CheckResult {
        if !self.0.contains(&(node, group)) {
            return Ok(());
        }
        Err(format!("node {node} runs a replica of group {} that it had removed", group.0))
    }
}

/// Checks that all tables are active, and that the node stores exactly its assigned replicas.
fn check_settled(
    node: usize,
    layout: Layout,
    stored: &[PartitionSpec],
    tables: &[TableRecord],
) -> CheckResult {
    if let Some(table) = tables.iter().find(|table| table.status != TableStatus::Active) {
        return Err(format!("table {} of id {} stays {:?}", table.name, table.id, table.status));
    }
    let ids: BTreeSet<u32> = tables.iter().map(|table| table.id).collect();
    if ids.len() != tables.len() {
        return Err("two tables have the same id".to_owned());
    }
    let of_tables = tables.iter().flat_map(|table| &table.partitions);
    let assigned = of_tables
        .filter(|partition| partition.members.iter().any(|member| member.node == node_id(node)));
    let initial_groups = initial_groups().filter(|group| layout.members(*group).contains(&node));
    let wanted: BTreeSet<GroupId> =
        initial_groups.chain(assigned.map(|partition| partition.group)).collect();
    let stored: BTreeSet<GroupId> = stored.iter().map(|spec| spec.group).collect();
    if wanted == stored {
        return Ok(());
    }
    Err(format!("node {node} holds replicas of {stored:?}, and the catalog says {wanted:?}"))
}

impl World {
    /// Checks that the replicas of each node match the catalog.
    pub(crate) fn check_tables(&self) -> CheckResult {
        for node in 0..self.nodes.len() {
            let engine = self.nodes[node].engine.as_ref();
            let stored = list_specs(engine).map_err(|error| error.to_string())?;
            let tables = self.read_final_tables(node);
            let tables = tables.map_err(|message| format!("on node {node}: {message}"))?;
            check_settled(node, self.plan.layout, &stored, &tables)?;
        }
        Ok(())
    }

    /// Reads the tables from a node's catalog replica. Fails if a deletion is unfinished.
    fn read_final_tables(&self, node: usize) -> Result<Vec<TableRecord>, String> {
        let engine = self.nodes[node].engine.as_ref();
        let spec = crate::world::layout::catalog_spec(node, self.plan.layout);
        let read = |kind: &str| {
            let query = stator_catalog::requests::page(kind, None, None);
            let query = query.prepare(&stator_catalog::records::catalog_schema());
            let query = query.map_err(|error| error.to_string())?;
            let page = partition::query(engine, &spec, &query, &mut || false);
            let items = page.map_err(|error| format!("{error:?}"))?.items;
            let items = items.iter().map(stator_model::EncodedItem::decode);
            items.collect::<stator_model::Result<Vec<_>>>().map_err(|error| error.to_string())
        };
        let dropped = read("dropped")?.len();
        if dropped > 0 {
            return Err(format!("{dropped} deleted tables are not cleaned up"));
        }
        let tables = read("table")?.iter().map(TableRecord::from_item).collect();
        let tables: stator_model::Result<Vec<TableRecord>> = tables;
        tables.map_err(|error| error.to_string())
    }
}
