//! Finds the replicas that still have to leave a node, and the obstacles that keep the controller
//! from moving replicas.

use std::collections::BTreeMap;

use stator_catalog::nodes::NodeState;
use stator_consensus::{Member, NodeId};
use stator_proto::peer::v1::GroupStatus;
use stator_proto::v1::{self, Obstacle};

use super::partitions::{PartitionState, differs_without_majority};
use super::state::ClusterState;

#[cfg(test)]
mod tests;

/// Maximum tables that are named for one obstacle.
const NAMED_TABLES_MAX: usize = 5;

impl PartitionState<'_> {
    /// Why the members of this partition cannot become `wanted` voters on active nodes, if there is
    /// a reason.
    pub(super) fn obstacle(&self, wanted: usize) -> Option<Obstacle> {
        let cluster = self.cluster;
        if !self.has_quorum(None) {
            return Some(Obstacle::NoQuorum);
        }
        let Some((_, leader)) = self.leader() else { return Some(Obstacle::NoLeader) };
        if differs_without_majority(&self.describe()) {
            return Some(Obstacle::ReplicasDiffer);
        }
        if self.is_stalled_by_disks(leader) {
            return Some(Obstacle::DiskFull);
        }
        let is_voter = |node| self.members.voters().any(|voter| voter.node == node);
        let stays = |node| cluster.state_of(node) == NodeState::Active;
        let staying = || self.members.voters().filter(|it| stays(it.node));
        if staying().count() >= wanted {
            // The controller does not leave a partition that takes writes to full disks.
            let has_space = |voter: Member| !cluster.has_full_disk(voter.node);
            let is_refused = self.voter_count() > wanted
                && self.members.has_quorum(has_space)
                && 2 * staying().filter(|it| has_space(*it)).count() <= wanted;
            return is_refused.then_some(Obstacle::DiskFull);
        }
        let rule = cluster.rule(self.table);
        let beside: Vec<NodeId> =
            staying().map(|it| it.node).filter(|it| rule.admits(*it)).collect();
        let fits = |node| rule.admits(node) && rule.has_room(node, &beside, wanted);
        let others = cluster.active_nodes().filter(|node| !is_voter(*node) && fits(*node));
        let mut targets = others.filter_map(|node| cluster.reports.get(&node)).peekable();
        if targets.peek().is_none() {
            return Some(Obstacle::NoTarget);
        }
        // A node needs space for the snapshot and the installed data together. A learner has taken
        // its part already.
        let needed = if self.learners().next().is_some() { 0 } else { 2 * leader.size_bytes };
        let has_space = targets
            .any(|it| !it.refuses_entries && it.free_bytes.is_none_or(|free| free >= needed));
        (!has_space).then_some(Obstacle::NoSpace)
    }

    /// Whether the partition can commit nothing, because it needs a voter whose disk is too full
    /// for the entries that it lacks. Voters that have all entries accept a change of members
    /// (R32).
    fn is_stalled_by_disks(&self, leader: &GroupStatus) -> bool {
        let is_stuck = |voter: Member, status: &GroupStatus| {
            self.cluster.has_full_disk(voter.node) && status.last_index < leader.last_index
        };
        let keeps_up = |voter| self.running(voter).is_some_and(|status| !is_stuck(voter, status));
        leader.cannot_apply
            || leader.commit_index < leader.last_index && !self.members.has_quorum(keeps_up)
    }
}

/// Describes the replicas that are left on each draining or removed node. Nodes without replicas
/// are omitted.
pub(crate) fn evacuations(cluster: &ClusterState) -> BTreeMap<NodeId, v1::Evacuation> {
    let mut evacuations: BTreeMap<NodeId, v1::Evacuation> = BTreeMap::new();
    for partition in cluster.partitions() {
        let nodes = partition.members.all().map(|member| member.node);
        for node in nodes.filter(|node| cluster.state_of(*node) != NodeState::Active) {
            let evacuation = evacuations.entry(node).or_default();
            evacuation.replicas_left += 1;
            if let Some(obstacle) = partition.obstacle(partition.copies_wanted()) {
                add_blocked(&mut evacuation.blocked, obstacle, &partition.table.name);
            }
        }
    }
    evacuations
}

/// Counts the partitions with a voter on a removed node that keep a starting node from being ready.
/// `None` if the state does not show that.
///
/// A new node waits for all of them, so that a rolling replacement does too. A node with replicas
/// waits only if no other node could take them.
pub(crate) fn awaited_replacements(
    cluster: &ClusterState,
    own: NodeId,
    is_new: bool,
) -> Option<usize> {
    let active = cluster.active_nodes().count();
    let awaited = cluster.partitions().filter(|partition| {
        let voters = || partition.members.voters().map(|voter| voter.node);
        let wanted = partition.copies_wanted();
        voters().any(|node| cluster.state_of(node) == NodeState::Removed)
            && (is_new || active <= wanted && voters().all(|node| node != own))
            && partition.obstacle(wanted) != Some(Obstacle::NoTarget)
    });
    (cluster.records.is_ok() && cluster.answers(own)).then(|| awaited.count())
}

fn add_blocked(all: &mut Vec<v1::BlockedReplicas>, obstacle: Obstacle, table_name: &str) {
    let at = all.iter().position(|it| it.obstacle() == obstacle).unwrap_or_else(|| {
        all.push(v1::BlockedReplicas { obstacle: obstacle.into(), ..Default::default() });
        all.len() - 1
    });
    let v1::BlockedReplicas { replicas, table_names, .. } = &mut all[at];
    *replicas += 1;
    add_table_name(table_names, table_name);
}

/// Adds a name to a short list of examples.
pub(super) fn add_table_name(table_names: &mut Vec<String>, table_name: &str) {
    if table_names.len() < NAMED_TABLES_MAX && table_names.iter().all(|it| it != table_name) {
        table_names.push(table_name.to_owned());
    }
}
