//! The operator's requests about nodes: drain, remove, and remove as lost. The controller then
//! moves the replicas.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use stator_catalog::nodes::{NodeRecord, NodeState};
use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::{GroupId, NodeId};
use stator_model::{Error, ErrorKind, Result};
use stator_proto::v1;
use stator_server_base::dir::members::StoredMembers;
use stator_server_base::wording::counted;
use stator_server_data::context::CallContext;

use super::{JOIN_AGAIN, Membership};
use crate::requests::ServerRequest;
use crate::status::state::ClusterState;

#[cfg(test)]
mod tests;

/// Maximum partitions that a refusal names.
const NAMED_PARTITIONS_MAX: usize = 5;

/// Stores the state of a node, if the cluster can afford it.
pub fn set_node_state<'a>(
    membership: &'a Membership,
    request: v1::SetNodeStateRequest,
    cx: &'a CallContext,
) -> BoxFuture<'a, Result<v1::SetNodeStateResponse>> {
    Box::pin(async move {
        let node = NodeId(request.node_id);
        let state = match request.state() {
            v1::NodeState::Active => NodeState::Active,
            v1::NodeState::Draining => NodeState::Draining,
            v1::NodeState::Removed => NodeState::Removed,
            v1::NodeState::Unspecified => {
                let what = "expected active, draining or removed";
                return Err(Error::validation(format!(
                    "invalid node state {}: {what}",
                    request.state
                )));
            }
        };
        let cluster = membership.cluster_state(cx).await;
        let record = check_change(&cluster, node, state)?;
        if record.state == state {
            return Ok(v1::SetNodeStateResponse {});
        }
        if state != NodeState::Active {
            membership.check_store_stays(&cluster, node, cx).await?;
        }
        if !membership.service.records(cx).set_node_state(node, state).await? {
            // The node was removed in the meantime.
            return match state {
                NodeState::Removed => Ok(v1::SetNodeStateResponse {}),
                _ => Err(was_removed(node)),
            };
        }
        tracing::info!(node = node.0, state = state.name(), "the operator set the state of a node");
        // A node that removes itself stops in its next round, so that it can send this answer first.
        if state == NodeState::Removed && node != membership.record.id {
            let nodes = vec![(&NodeRecord { state, ..record.clone() }).into()];
            membership.merge_roster(StoredMembers { catalog: None, nodes });
        }
        Ok(v1::SetNodeStateResponse {})
    })
}

/// Checks that a node may get a state, and returns its record.
fn check_change(cluster: &ClusterState, node: NodeId, state: NodeState) -> Result<&NodeRecord> {
    let record = cluster.nodes.iter().find(|record| record.id == node);
    // This comes before the catalog's error, because it explains a catalog without a quorum.
    if state == NodeState::Removed && record.is_some_and(|record| record.state != state) {
        check_removal(cluster, node)?;
    }
    let records = cluster.records.as_ref().map_err(Error::clone)?;
    let record = record.ok_or_else(|| {
        Error::validation(format!("the cluster has no node {node}: see `stator node list`"))
    })?;
    match (record.state, state) {
        (NodeState::Removed, NodeState::Active | NodeState::Draining) => Err(was_removed(node)),
        (NodeState::Active, NodeState::Draining) if cluster.active_nodes().eq([node]) => {
            Err(in_use(format!(
                "node {node} is the only active node, so its replicas cannot move. First add a node with `stator serve --join`, \
                 or cancel another drain with `stator node drain NODE --cancel`"
            )))
        }
        (NodeState::Active, NodeState::Draining) => {
            let rule = cluster.rule(&cluster.catalog);
            rule.check_drain(node, cluster.tables(), records.copies).map(|()| record)
        }
        _ => Ok(record),
    }
}

/// Refuses a removal that would lose a live replica, or leave a partition without a quorum.
fn check_removal(cluster: &ClusterState, node: NodeId) -> Result<()> {
    let held: Vec<_> = cluster.partitions().filter(|it| it.members.on(node).is_some()).collect();
    if cluster.answers(node) && !held.is_empty() {
        return Err(in_use(format!(
            "node {node} answers and still has {}: first run `stator node drain {node}`",
            counted(held.len(), "replica")
        )));
    }
    let mut tables = cluster.records.iter().flat_map(|records| records.tables.values());
    if let Some(table) = tables.find(|it| it.needs_for_truncation(node) && cluster.answers(node)) {
        return Err(in_use(format!(
            "node {node} has replicas of the table {}, which is being truncated: try again afterwards",
            table.name
        )));
    }
    let lost: Vec<_> = held.iter().filter(|partition| partition.needs(node)).collect();
    if lost.is_empty() {
        return Ok(());
    }
    let names = lost.iter().take(NAMED_PARTITIONS_MAX).map(|partition| match partition.group {
        group if group == CATALOG_GROUP.0 => "the catalog".to_owned(),
        group => format!("partition {}", GroupId(group).name_in(&partition.table.name)),
    });
    let mut names = names.collect::<Vec<_>>().join(", ");
    if lost.len() > NAMED_PARTITIONS_MAX {
        names += &format!(" and {}", counted(lost.len() - NAMED_PARTITIONS_MAX, "more partition"));
    }
    let voters = lost.iter().flat_map(|it| it.members.voters()).map(|voter| voter.node);
    let is_silent =
        |it: &NodeId| !cluster.answers(*it) && cluster.state_of(*it) != NodeState::Removed;
    let silent: BTreeSet<NodeId> = voters.filter(is_silent).collect();
    let silent = silent.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ");
    Err(in_use(format!(
        "removing node {node} would leave {names} without a quorum. Repair stopped replicas (see `stator status`), or start the nodes that \
         do not answer ({silent}). If they are lost for good, run `stator node remove {silent} --lost`, which can lose data"
    )))
}

pub(crate) fn in_use(what: String) -> Error {
    Error::new(ErrorKind::ResourceInUse, what)
}

fn was_removed(node: NodeId) -> Error {
    Error::validation(format!(
        "node {node} was removed, which is final. To add its host again, {JOIN_AGAIN}"
    ))
}

impl ServerRequest for v1::SetNodeStateRequest {
    fn detail(&self) -> String {
        format!("node {}: {:?}", self.node_id, self.state())
    }
}

/// The crate for recovery has its handler.
impl ServerRequest for v1::RemoveLostNodesRequest {
    fn detail(&self) -> String {
        format!("nodes {:?}, confirmed: {}", self.node_ids, self.is_confirmed)
    }
}
