//! Decides which partitions have lost their quorum, and where each one continues. Does no IO.

use std::collections::BTreeSet;

use stator_catalog::records::{CATALOG_GROUP, PartitionRecord, TableRecord};
use stator_consensus::{Configuration, Member, NodeId, ReplicaId};
use stator_model::schema::TableStatus;
use stator_model::{Error, Result};
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::ReplicaRole;
use stator_proto::v1::LostPartition;
use stator_replicas::lifecycle::lost_quorum::index_after_loss;
use stator_server_data::errors::unavailable;

/// Where a partition without a quorum continues.
#[derive(Debug)]
pub(super) struct Restoration<'a> {
    pub(super) table: &'a TableRecord,
    /// The partition, with a replica on `node`.
    pub(super) partition: PartitionRecord,
    pub(super) node: NodeId,
    /// Whether no complete replica is left, so that the partition starts without items.
    pub(super) is_empty: bool,
}

impl Restoration<'_> {
    /// Describes the loss for the operator.
    pub(super) fn loss(&self) -> LostPartition {
        LostPartition {
            table_name: self.table.name.clone(),
            group: self.partition.group.0,
            survivor_node_id: (!self.is_empty).then_some(self.node.0),
        }
    }
}

/// Whether the catalog has a quorum. Without one, a node that is being rebuilt cannot recreate its
/// replicas, so it is useless to wait for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatalogQuorum {
    Present,
    Lost,
}

/// Plans the restoration of a table's partitions that have no quorum without the `lost` nodes.
/// `reports` are those of all other nodes.
///
/// The result depends only on the arguments, so two operators who run the command at once choose
/// the same replica.
///
/// # Errors
/// A remaining voter cannot be read at the moment, or nothing is left of the catalog.
pub(super) fn plan<'a>(
    table: &'a TableRecord,
    lost: &BTreeSet<NodeId>,
    reports: &[wire::ReplicaStatusResponse],
    catalog: CatalogQuorum,
) -> Result<Vec<Restoration<'a>>> {
    let partitions = table.partitions.iter().filter(|_| table.status != TableStatus::Deleting);
    partitions
        .filter_map(|partition| plan_partition(table, partition.clone(), lost, reports, catalog))
        .collect()
}

fn plan_partition<'a>(
    table: &'a TableRecord,
    mut partition: PartitionRecord,
    lost: &BTreeSet<NodeId>,
    reports: &[wire::ReplicaStatusResponse],
    catalog: CatalogQuorum,
) -> Option<Result<Restoration<'a>>> {
    let group = partition.group.0;
    let replicas = reports.iter().filter_map(|report| {
        Some((NodeId(report.node_id), report.groups.iter().find(|status| status.group == group)?))
    });
    let replicas: Vec<_> = replicas.collect();
    let reported =
        replicas.iter().filter_map(|(_, status)| Configuration::decode(&status.configuration));
    let newest = reported
        .filter(|it| it.index > 0 && it.index >= partition.version)
        .max_by_key(|it| it.index);
    let newest =
        newest.unwrap_or_else(|| Configuration::founding(partition.members.iter().copied()));
    if can_elect_leader(&newest, lost, &replicas) {
        return None;
    }
    partition.update(&newest);
    // Such a replica may have the only copy: it is being restored, it replays its log, or its
    // engine is being reopened. One that waits for a leader never gets its data.
    let may_have_data = |(node, status): &&(NodeId, &wire::GroupStatus)| {
        let is_uncreated = status.role() == ReplicaRole::Lacking && status.replica_id == 0;
        let waits_in_vain = status.needs_leader || is_uncreated && catalog == CatalogQuorum::Lost;
        !is_complete(status)
            && !waits_in_vain
            && (status.role() == ReplicaRole::Stopped
                || newest.on(*node).is_some_and(|(_, role)| role.votes()))
    };
    if let Some((node, _)) = replicas.iter().find(may_have_data) {
        return Some(Err(unavailable(&format!(
            "node {node} cannot read its replica of table {} now: wait, or restart that node, or stop it and name it as lost too. `stator dump TABLE --eventual` saves the tables that can be read",
            table.name
        ))));
    }
    let complete = replicas.iter().filter(|(node, status)| {
        is_complete(status)
            && partition.on(*node).is_some_and(|member| member.replica.0 == status.replica_id)
    });
    let best = complete.max_by_key(|(node, status)| {
        let is_sound = !status.suspect_replicas.contains(&status.replica_id);
        (is_sound, status.last_term, status.last_index, *node)
    });
    if let Some((node, _)) = best {
        return Some(Ok(Restoration { table, partition, node: *node, is_empty: false }));
    }
    if partition.group == CATALOG_GROUP {
        return Some(Err(Error::validation(
            "no remaining node has a complete replica of the catalog, so the cluster cannot be restored: start one of the lost nodes, or load a dump into a new cluster",
        )));
    }
    let node =
        NodeId(reports.get(usize::try_from(group).ok()?.checked_rem(reports.len())?)?.node_id);
    partition.version = index_after_loss(partition.version);
    partition.members = vec![Member { replica: ReplicaId::added(partition.version, node)?, node }];
    partition.learners.clear();
    Some(Ok(Restoration { table, partition, node, is_empty: true }))
}

fn is_complete(status: &wire::GroupStatus) -> bool {
    matches!(status.role(), ReplicaRole::Leader | ReplicaRole::Follower | ReplicaRole::Learner)
}

/// Whether the voters that are not `lost` can have a leader. A quorum is not always enough: a voter
/// that waits for a snapshot cannot lead, and does not vote for a shorter log than its own.
fn can_elect_leader(
    members: &Configuration,
    lost: &BTreeSet<NodeId>,
    replicas: &[(NodeId, &wire::GroupStatus)],
) -> bool {
    let status_of =
        |voter: Member| replicas.iter().find(|(node, _)| *node == voter.node).map(|it| it.1);
    let remains = |voter: Member| !lost.contains(&voter.node);
    let log = |status: &wire::GroupStatus| (status.last_term, status.last_index);
    members.voters().filter(|voter| remains(*voter)).any(|candidate| match status_of(candidate) {
        Some(own) if own.needs_leader => false,
        Some(own) if own.role() == ReplicaRole::Follower => members.has_quorum(|voter| {
            remains(voter)
                && !status_of(voter).is_some_and(|it| it.needs_leader && log(it) > log(own))
        }),
        _ => members.has_quorum(remains),
    })
}

#[cfg(test)]
mod tests;
