//! Loses a node for good. A spare node or a new one takes over, and the controller has to heal all groups (R32).

use stator_catalog::nodes::NodeState;
use stator_consensus::{GroupId, Member};

use crate::faults::CrashKind;
use crate::node::Presence;
use crate::rng::Rng;
use crate::workload::copies::activate_node;
use crate::world::World;
use crate::world::layout::{node_id, node_index};
use crate::world::plan::{LIVENESS_NS, SAFETY_NS};
use crate::world::tasks::WorldHandle;
use crate::world::time::{MS, Ns, SECOND};

/// How long the controller may take to replace a lost node after the other faults have ended.
const HEALING_NS: Ns = LIVENESS_NS * 3 / 4;

/// When a run loses a node, and what the operator does about it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeLoss {
    at: Ns,
    /// If set, the last node starts only this long after the loss. Otherwise it is a spare from the start.
    pub(crate) joins_after: Option<Ns>,
    /// If set, the operator removes the node this long after the loss. Otherwise the controller must replace it without a command.
    removed_after: Option<Ns>,
}

impl NodeLoss {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        Self {
            at: rng.between(5 * SECOND, SAFETY_NS - 10 * SECOND),
            joins_after: rng.chance(600).then(|| rng.between(MS, 4 * SECOND)),
            removed_after: rng.chance(400).then(|| rng.between(MS, 2 * SECOND)),
        }
    }
}

impl World {
    pub(crate) fn plan_node_loss(&mut self, loss: NodeLoss) {
        let world = self.tasks.handle(None);
        world.start(lose_and_replace(world.clone(), loss));
    }

    /// Loses a random node, unless a group would lose its quorum. Returns the node.
    fn lose_node(&mut self) -> Option<usize> {
        let present: Vec<_> = self.present_nodes().collect();
        let node = self.rng.pick(&present);
        if !self.live_groups().all(|group| self.survives_loss(group, node)) {
            return None;
        }
        self.trace.record(self.now, format_args!("{node} is lost for good"));
        self.coverage.increment("nodes lost for good");
        let configurations = &self.invariants.configurations;
        if self.live_groups().any(|group| configurations.latest(group).non_voters().count() > 0) {
            self.coverage.increment("nodes lost while replicas move");
        }
        self.crash(node, CrashKind::PowerCut, 0);
        self.nodes[node].presence = Presence::Lost;
        Some(node)
    }

    /// Whether a quorum of the group keeps its data without `node`, with the current members and with the proposed ones.
    fn survives_loss(&self, group: GroupId, node: usize) -> bool {
        let configurations = &self.invariants.configurations;
        let latest = configurations.latest(group);
        let remains = |member: Member| {
            node_index(member.node) != node && !self.has_lost_copy(node_index(member.node), group)
        };
        let mut both = configurations.proposed(group).into_iter().chain([latest.as_ref()]);
        both.all(|it| it.has_quorum(remains))
    }

    /// All groups, except for those that are certainly deleted.
    fn live_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().copied().filter(|group| {
            let may_run = |node: usize| {
                self.nodes[node].process.as_ref().is_none_or(|it| it.replica(*group).is_some())
            };
            !self.invariants.tables.may_be_deleted(*group) || self.present_nodes().any(may_run)
        })
    }

    /// A group that still has a member on `node`.
    pub(crate) fn group_on(&self, node: usize) -> Option<GroupId> {
        let configurations = &self.invariants.configurations;
        self.live_groups().find(|group| configurations.latest(*group).on(node_id(node)).is_some())
    }

    /// Starts the last node for the first time. It is empty, and no node has had its id.
    fn start_new_node(&mut self) -> usize {
        let node = self.nodes.len() - 1;
        self.trace.record(self.now, format_args!("{node} joins"));
        self.coverage.increment("nodes joined");
        self.nodes[node].presence = Presence::Present;
        self.boot(node);
        node
    }
}

async fn lose_and_replace(world: WorldHandle, loss: NodeLoss) {
    world.delay(move |_| loss.at).await;
    let mut lost = None;
    while lost.is_none() && world.with(|world| world.starts_moves()).await {
        lost = world.with(World::lose_node).await;
        world.delay(|_| 100 * MS).await;
    }
    if let Some(after) = loss.joins_after {
        let world = world.clone();
        world.clone().start(async move {
            world.delay(move |_| after).await;
            activate_node(&world, world.with(World::start_new_node).await).await;
        });
    }
    let Some(node) = lost else { return };
    match loss.removed_after {
        Some(after) => world.delay(move |_| after).await,
        None => await_replacement(&world, node).await,
    }
    // The record of a deleted table stays until all of its nodes have answered or are removed.
    while world.catalog().set_node_state(node_id(node), NodeState::Removed).await.is_err() {
        world.delay(|_| 50 * MS).await;
    }
    world.count("lost nodes removed");
}

/// Waits until no group has a member on the lost node. Fails the run if that takes too long.
async fn await_replacement(world: &WorldHandle, node: usize) {
    let mut waited = 0;
    while let Some(group) = world.with(move |world| world.group_on(node)).await {
        if waited > HEALING_NS {
            let message = format!("group {} keeps its member on the lost node {node}", group.0);
            return world.update(|world| world.violated("liveness", message));
        }
        world.delay(|_| 100 * MS).await;
        if !world.with(|world| world.has_faults()).await {
            waited += 100 * MS;
        }
    }
    world.count("lost nodes replaced without a command");
}
