//! Counts the healthy replicas ("copies") of each table, and finds out why copies are missing.

use std::collections::BTreeMap;

use stator_consensus::NodeId;
use stator_model::schema::TableStatus;
use stator_proto::peer::v1 as wire;
use stator_proto::v1;

use super::partitions::{Statuses, describe, index_by_replica};
use crate::catalog::indexes::{entries_of, kind_of};
use crate::catalog::operations::REPLICATION_FACTOR;
use crate::catalog::records::{PartitionRecord, TableRecord};

#[cfg(test)]
mod tests;

/// A replica that lags by this many entries does not count as a copy: the partition could not commit with it at once.
const LAG_MAX: u64 = 1000;

/// Counts the copies in a cluster of `nodes` nodes. `records` contains the tables and their global indexes, if the catalog could be read.
pub(super) fn count_copies(
    catalog: &TableRecord,
    records: Option<&[TableRecord]>,
    nodes: usize,
    statuses: &Statuses,
) -> v1::ClusterCopies {
    let counter = CopyCounter { nodes, statuses, by_replica: index_by_replica(statuses) };
    let by_name: BTreeMap<&str, &TableRecord> =
        records.into_iter().flatten().map(|record| (record.name.as_str(), record)).collect();
    let tables = by_name.values().filter(|record| kind_of(&record.name) == "table").map(|table| {
        let prefix = entries_of(&table.name, "");
        let indexes = by_name.range(prefix.as_str()..).map(|(_, index)| *index);
        let indexes = indexes.take_while(|index| index.name.starts_with(&prefix));
        let indexes = indexes.filter(|index| !is_in_transition(index.status));
        counter.count_table(table, indexes.flat_map(|index| &index.partitions))
    });
    v1::ClusterCopies {
        catalog: Some(counter.count_table(catalog, std::iter::empty())),
        tables: tables.collect(),
        tables_known: records.is_some(),
    }
}

const fn is_in_transition(status: TableStatus) -> bool {
    matches!(status, TableStatus::Creating | TableStatus::Deleting)
}

struct CopyCounter<'a> {
    nodes: usize,
    statuses: &'a Statuses,
    by_replica: BTreeMap<(u64, NodeId), &'a wire::GroupStatus>,
}

struct PartitionCopies {
    copies: u32,
    wanted: u32,
    losses_survived: u32,
}

impl CopyCounter<'_> {
    fn count_table<'a>(
        &self,
        table: &'a TableRecord,
        index_partitions: impl Iterator<Item = &'a PartitionRecord>,
    ) -> v1::TableCopies {
        let mut total = v1::TableCopies {
            table_name: table.name.clone(),
            table_id: table.id,
            in_transition: is_in_transition(table.describe().status),
            ..v1::TableCopies::default()
        };
        let partitions = table.partitions.iter().chain(index_partitions);
        let counts = partitions.map(|partition| self.count_partition(partition, &mut total));
        let worst = counts.min_by_key(|it| (it.copies >= it.wanted, it.losses_survived, it.copies));
        if let Some(worst) = worst {
            total.copies = worst.copies;
            total.copies_wanted = worst.wanted;
            total.losses_survived = worst.losses_survived;
        }
        total
    }

    /// Counts the copies of a partition, and adds the causes of missing copies to `table`.
    fn count_partition(
        &self,
        partition: &PartitionRecord,
        table: &mut v1::TableCopies,
    ) -> PartitionCopies {
        let status_on = |node: NodeId| self.by_replica.get(&(partition.group.0, node)).copied();
        let mut copies = 0_u32;
        let described = describe(&table.table_name, partition, status_on);
        for replica in &described.replicas {
            let node = NodeId(replica.node_id);
            let is_stuck = replica.behind >= Some(LAG_MAX)
                || status_on(node).is_some_and(|status| status.cannot_apply);
            let cause = match status_on(node).map(wire::GroupStatus::role) {
                _ if !self.statuses.contains_key(&node) => &mut table.silent_node_ids,
                // Missing and empty replicas count as lacking, not damaged, even if they are suspects: their node
                // creates or rebuilds them by itself.
                None | Some(wire::ReplicaRole::Lacking) => &mut table.lacking_node_ids,
                Some(wire::ReplicaRole::Stopped) => &mut table.damaged_node_ids,
                Some(_) if replica.suspect => &mut table.damaged_node_ids,
                Some(_) if is_stuck => &mut table.lacking_node_ids,
                Some(_) => {
                    copies += 1;
                    continue;
                }
            };
            if let Err(position) = cause.binary_search(&node.0) {
                cause.insert(position, node.0);
            }
        }
        let members = partition.members.len();
        if described.differs_at > 0 && !described.replicas.iter().any(|replica| replica.suspect) {
            // No majority has the same data, so at most one replica is right. A single replica is damaged itself.
            copies = copies.min(u32::from(members > 1));
            table.replicas_differ = true;
        }
        let wanted = REPLICATION_FACTOR.min(self.nodes).max(members);
        table.too_few_replicas |= members < wanted;
        let [wanted, quorum] =
            [wanted, members / 2 + 1].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
        PartitionCopies { copies, wanted, losses_survived: copies.saturating_sub(quorum) }
    }
}
