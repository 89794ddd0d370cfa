//! A node whose engine is lost rebuilds it from its log and from the other nodes.

use std::convert::Infallible;
use std::sync::Arc;

use crate::faults::CrashKind;
use crate::node::endpoint::Endpoint;
use crate::node::{Presence, new_engine};
use crate::world::World;
use crate::world::time::{MS, SECOND};

impl World {
    /// Deletes a node's engine, but only if the other nodes have complete copies. A real node checks that before it rebuilds.
    pub(crate) fn lose_engine(&mut self, node: usize) {
        let is_healthy = |other: usize| {
            let state = &self.nodes[other];
            let process = state.process.as_ref().filter(|_| !state.paused && !state.is_rebuilding);
            process.is_some_and(|process| {
                let resources = &process.resources;
                resources.replicas.all().iter().all(|it| {
                    resources.is_complete(it) || !self.voters(it.spec.group).contains(&other)
                })
            })
        };
        let may_lack_copies = self.plan.layout.small || self.plan.layout.late;
        let has_lost_member = |other: usize| {
            self.nodes[other].presence == Presence::Lost && self.group_on(other).is_some()
        };
        if may_lack_copies
            || !self.is_present(node)
            || !self.present_nodes().all(is_healthy)
            || self.node_range().any(has_lost_member)
        {
            return;
        }
        self.coverage.increment("engines lost");
        // The longer downtime lets the other nodes elect new leaders.
        let downtime = match self.rng.chance(500) {
            true => self.rng.between(5 * MS, 500 * MS),
            false => self.rng.between(SECOND, 2500 * MS),
        };
        self.crash(node, CrashKind::Kill, downtime);
        let state = &mut self.nodes[node];
        state.engine = new_engine(&self.plan);
        state.is_rebuilding = true;
        state.injected_losses.extend(&self.groups);
        // Fill the log, which the node cannot truncate until its data is restored.
        let for_ns = self.rng.between(SECOND, 3 * SECOND);
        self.fill_logs(for_ns, 0);
    }
}

impl Endpoint {
    /// Waits until the rebuild finishes. The node recreates its replicas by following the records.
    pub(crate) async fn rebuild(self: Arc<Self>) {
        let node = self.node;
        let delete_marker = || {
            self.world.update(move |world| world.nodes[node].is_rebuilding = false);
            Ok::<_, Infallible>(())
        };
        self.lifecycle.finish_rebuild(delete_marker).await;
        self.world.count("engines rebuilt");
    }
}
