//! Tables and replicas are as the catalog says: a replica that a node has said to be rid of is never made there again (R8), a new
//! table is empty, and in the end no table is half made or half deleted, and nodes hold what there is a table for, and no more.

use std::collections::BTreeSet;

use stator_consensus::GroupId;
use stator_model::schema::TableStatus;
use stator_storage::partition::spec::list_specs;
use stator_storage::partition::{self, AppliedRecord, PartitionSpec, ReplicaState};

use super::Holds;
use crate::items::{Shape, founded, node_id};
use crate::world::World;
use stator_catalog::records::TableRecord;

/// Who is rid of what for good.
#[derive(Default)]
pub(crate) struct Tables(BTreeSet<(usize, GroupId)>);

impl Tables {
    /// A node has said that it is rid of its replica of a group.
    pub(crate) fn removed(&mut self, node: usize, group: GroupId) {
        self.0.insert((node, group));
    }

    /// A node begins with a replica, or goes on with it after a crash.
    pub(crate) fn made(&self, node: usize, group: GroupId) -> Holds {
        if !self.0.contains(&(node, group)) {
            return Ok(());
        }
        Err(format!("node {node} begins with a replica of group {} that it was rid of", group.0))
    }
}

/// In the end.
fn settled(node: usize, shape: Shape, held: &[PartitionSpec], tables: &[TableRecord]) -> Holds {
    if let Some(table) = tables.iter().find(|table| table.status != TableStatus::Active) {
        return Err(format!("table {} of id {} stays {:?}", table.name, table.id, table.status));
    }
    let ids: BTreeSet<u32> = tables.iter().map(|table| table.id).collect();
    if ids.len() != tables.len() {
        return Err("two tables have one id".to_owned());
    }
    let of_tables = tables.iter().flat_map(|table| &table.partitions);
    let mine = of_tables
        .filter(|partition| partition.members.iter().any(|member| member.node == node_id(node)));
    let founded = founded().filter(|group| shape.members(*group).contains(&node));
    let wanted: BTreeSet<GroupId> = founded.chain(mine.map(|partition| partition.group)).collect();
    let held: BTreeSet<GroupId> = held.iter().map(|spec| spec.group).collect();
    if wanted == held {
        return Ok(());
    }
    Err(format!("node {node} holds replicas of {held:?}, and the catalog says {wanted:?}"))
}

impl World {
    /// In the end each node holds what the catalog says, and nothing else.
    pub(crate) fn table_holds(&self) -> Holds {
        for node in 0..self.nodes.len() {
            let engine = self.nodes[node].engine.as_ref();
            let mut held = list_specs(engine).map_err(|error| error.to_string())?;
            // The last steps of a deletion are lost with an engine that fails before it was flushed: the node's next start goes on.
            held.retain(|spec| {
                let record = AppliedRecord::read(engine, spec.group);
                !record.is_ok_and(|it| it.is_some_and(|it| it.state == ReplicaState::Deleting))
            });
            let tables = self.tables_in_the_end(node);
            let tables = tables.map_err(|what| format!("on node {node}: {what}"))?;
            settled(node, self.plan.shape, &held, &tables)?;
        }
        Ok(())
    }

    /// The tables that the catalog's replica on a node knows in the end.
    fn tables_in_the_end(&self, node: usize) -> Result<Vec<TableRecord>, String> {
        let engine = self.nodes[node].engine.as_ref();
        let spec = crate::items::catalog_spec(node, self.plan.shape);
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
            return Err(format!("{dropped} deleted tables are not done with"));
        }
        let tables = read("table")?.iter().map(TableRecord::from_item).collect();
        let tables: stator_model::Result<Vec<TableRecord>> = tables;
        tables.map_err(|error| error.to_string())
    }
}
