//! Combines the reports of all nodes: which node leads each partition, and how far each replica lags.

use std::collections::BTreeMap;

use stator_consensus::NodeId;
use stator_model::schema::TableStatus;
use stator_proto::peer::v1 as wire;
use stator_proto::v1;

use crate::catalog::records::{PartitionRecord, TableRecord};
use crate::verify::Comparison;

/// Maximum partitions that a description of the cluster lists.
const PARTITIONS_MAX: usize = 10_000;

/// The reports of the nodes that answered.
pub(crate) type Statuses = BTreeMap<NodeId, Vec<wire::GroupStatus>>;

/// Describes up to `PARTITIONS_MAX` partitions of these tables, preferring unhealthy ones. Also returns the total
/// number of partitions.
pub(super) fn partitions<'a>(
    tables: impl Iterator<Item = &'a TableRecord>,
    statuses: &Statuses,
) -> (Vec<v1::PartitionDescription>, usize) {
    let by_place = index_by_replica(statuses);
    let (mut wrong, mut right) = (Vec::new(), Vec::new());
    // While a table is being deleted, missing partitions are not a problem.
    for table in tables.filter(|table| table.status != TableStatus::Deleting) {
        for partition in &table.partitions {
            let status_on = |node: NodeId| by_place.get(&(partition.group.0, node)).copied();
            let summary = describe(&table.name, partition, status_on);
            let is_right = summary.leader_node_id.is_some()
                && summary
                    .replicas
                    .iter()
                    .all(|replica| replica.behind == Some(0) && !replica.lacking)
                && summary.differs_at == 0;
            if is_right { right.push(summary) } else { wrong.push(summary) }
        }
    }
    let count = wrong.len() + right.len();
    wrong.append(&mut right);
    wrong.truncate(PARTITIONS_MAX);
    wrong.sort_by_key(|summary| summary.group);
    (wrong, count)
}

/// Indexes the reports by group and node.
pub(super) fn index_by_replica(statuses: &Statuses) -> BTreeMap<(u64, NodeId), &wire::GroupStatus> {
    statuses
        .iter()
        .flat_map(|(node, groups)| groups.iter().map(|status| ((status.group, *node), status)))
        .collect()
}

pub(super) fn describe<'a>(
    table_name: &str,
    partition: &PartitionRecord,
    status_on: impl Fn(NodeId) -> Option<&'a wire::GroupStatus>,
) -> v1::PartitionDescription {
    let runs = |node| status_on(node).filter(|own| own.role() != wire::ReplicaRole::Stopped);
    let nodes = || partition.members.iter().map(|member| member.node);
    // If two replicas report that they lead, the one with the older term is outdated.
    let leader = nodes()
        .filter_map(|node| Some((node, runs(node)?)))
        .filter(|(_, own)| own.role() == wire::ReplicaRole::Leader)
        .max_by_key(|(_, own)| own.term);
    // Take the commit index from the leader, or else the highest of any replica. The applied index counts too, because
    // the reported commit index can lag behind it.
    let known = |own: &wire::GroupStatus| own.commit_index.max(own.applied_index);
    let committed = match leader {
        Some((_, own)) => known(own),
        None => nodes().filter_map(|node| runs(node).map(known)).max().unwrap_or(0),
    };
    // The latest comparison of replicas that any node knows.
    let compared = nodes().filter_map(runs).max_by_key(|own| own.compared_at);
    let compared = compared.map(|own| Comparison {
        index: own.compared_at,
        differs: own.differs,
        suspects: own.suspects,
    });
    let compared = compared.unwrap_or_default();
    let replicas = nodes().enumerate().map(|(rank, node)| v1::ReplicaDescription {
        node_id: node.0,
        behind: runs(node).map(|own| committed.saturating_sub(own.applied_index)),
        lacking: runs(node).is_some_and(|own| own.role() == wire::ReplicaRole::Lacking),
        suspect: compared.suspects(rank),
    });
    v1::PartitionDescription {
        group: partition.group.0,
        table_name: table_name.to_owned(),
        leader_node_id: leader.map(|(node, _)| node.0),
        replicas: replicas.collect(),
        differs_at: if compared.differs { compared.index } else { 0 },
        region_lags: leader.map(|(_, own)| own.region_lags.clone()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::table::Table;

    fn own(role: wire::ReplicaRole, term: u64, commit: u64, applied: u64) -> wire::GroupStatus {
        wire::GroupStatus {
            role: role.into(),
            term,
            commit_index: commit,
            applied_index: applied,
            ..wire::GroupStatus::default()
        }
    }

    fn summary(statuses: &[(u64, wire::GroupStatus)]) -> (Option<u64>, Vec<Option<u64>>) {
        let table = Table::catalog(&[1, 2, 3].map(NodeId)).record;
        let statuses =
            statuses.iter().map(|(node, status)| (NodeId(*node), vec![status.clone()])).collect();
        let (summary, count) = partitions([&table].into_iter(), &statuses);
        assert_eq!((summary.len(), count), (1, 1));
        let behind = summary[0].replicas.iter().map(|replica| replica.behind);
        (summary[0].leader_node_id, behind.collect())
    }

    #[test]
    fn replica_lag_is_measured_against_the_leader() {
        use wire::ReplicaRole::{Follower, Leader, Stopped};
        let leader = (1, own(Leader, 5, 90, 100));
        let seen =
            summary(&[leader.clone(), (2, own(Follower, 5, 100, 98)), (3, own(Follower, 5, 7, 7))]);
        assert_eq!(seen, (Some(1), vec![Some(0), Some(2), Some(93)]));
        let seen =
            summary(&[leader.clone(), (2, own(Follower, 5, 120, 101)), (3, own(Stopped, 0, 0, 0))]);
        assert_eq!(
            seen,
            (Some(1), vec![Some(0), Some(0), None]),
            "a follower is ahead of the leader's report"
        );
        let seen = summary(&[leader, (3, own(Leader, 6, 110, 100))]);
        assert_eq!(seen, (Some(3), vec![Some(10), None, Some(10)]), "the later term leads");
        let seen = summary(&[(2, own(Follower, 5, 50, 40)), (3, own(Follower, 5, 45, 45))]);
        assert_eq!(seen, (None, vec![None, Some(10), Some(5)]));
        assert_eq!(summary(&[]), (None, vec![None; 3]));
    }

    #[test]
    fn the_latest_comparison_on_any_node_is_reported() {
        use wire::ReplicaRole::{Follower, Leader};
        let table = Table::catalog(&[1, 2, 3].map(NodeId)).record;
        let compared = |role, compared_at, suspects| wire::GroupStatus {
            compared_at,
            differs: suspects > 0,
            suspects,
            ..own(role, 5, 90, 90)
        };
        let described = |second| {
            let statuses = [(1, compared(Leader, 80, 0b100)), (2, second)];
            let statuses = statuses.map(|(node, status)| (NodeId(node), vec![status])).into();
            let (summary, _) = partitions([&table].into_iter(), &statuses);
            let suspects = summary[0].replicas.iter().map(|replica| replica.suspect);
            (summary[0].differs_at, suspects.collect::<Vec<_>>())
        };
        let differs = (80, vec![false, false, true]);
        assert_eq!(
            described(compared(Follower, 0, 0)),
            differs,
            "the node missed the comparison's result"
        );
        assert_eq!(described(compared(Follower, 85, 0)), (0, vec![false; 3]), "equal since");
    }

    #[test]
    fn unhealthy_partitions_are_listed_first() {
        let mut table = Table::catalog(&[1].map(NodeId)).record;
        let first = table.partitions[0].clone();
        table.partitions = (0..PARTITIONS_MAX as u64 + 5)
            .map(|group| PartitionRecord {
                group: stator_consensus::GroupId(group),
                ..first.clone()
            })
            .collect();
        let leads = |group| wire::GroupStatus { group, ..own(wire::ReplicaRole::Leader, 1, 1, 1) };
        let statuses = [(NodeId(1), (0..PARTITIONS_MAX as u64 + 4).map(leads).collect())].into();
        let (summary, count) = partitions([&table].into_iter(), &statuses);
        assert_eq!((summary.len(), count), (PARTITIONS_MAX, PARTITIONS_MAX + 5));
        let last = summary.last().expect("some");
        assert_eq!((last.group, last.leader_node_id), (PARTITIONS_MAX as u64 + 4, None));
        table.status = TableStatus::Deleting;
        assert_eq!(partitions([&table].into_iter(), &statuses).1, 0);
    }
}
