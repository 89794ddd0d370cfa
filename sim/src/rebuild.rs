//! A node whose engine is lost rebuilds it from its log and from the other nodes.

use std::convert::Infallible;
use std::sync::Arc;

use crate::endpoint::Endpoint;
use crate::faults::CrashKind;
use crate::items::{NODES, Shape, founded, partition_spec};
use crate::time::{MS, SECOND};
use crate::world::{World, new_engine};

impl World {
    /// A node loses its engine, if the others have everything that it had: a real node asks them before it goes on without.
    pub(crate) fn lose_engine(&mut self, node: usize) {
        let is_whole = |other: usize| {
            let state = &self.nodes[other];
            let process = state.process.as_ref().filter(|_| !state.paused && !state.is_rebuilding);
            process.is_some_and(|process| {
                process.resources.replicas.all().iter().all(|it| it.data.note().is_some())
            })
        };
        let has_only_copies = self.plan.shape.small || self.plan.shape.late;
        if has_only_copies || !(0..NODES).all(is_whole) {
            return;
        }
        self.reached.one("engines lost");
        // In a longer time, the other nodes elect new leaders.
        let down = match self.rng.chance(500) {
            true => self.rng.between(5 * MS, 500 * MS),
            false => self.rng.between(SECOND, 2500 * MS),
        };
        self.crash(node, CrashKind::Kill, down);
        let state = &mut self.nodes[node];
        state.engine = new_engine(&self.plan);
        state.is_rebuilding = true;
        // Nothing in its log can be deleted until it has its data.
        let for_ns = self.rng.between(SECOND, 3 * SECOND);
        self.fill_logs(for_ns, 0);
    }
}

impl Endpoint {
    /// Restores the replicas that the run began with, which are not in the catalog, and waits for the end of the rebuild.
    pub(crate) async fn rebuild(self: Arc<Self>, shape: Shape) {
        let node = self.node;
        let specs: Vec<_> = founded().map(|group| partition_spec(group, node, shape)).collect();
        while self.lifecycle.create_replicas(specs.clone(), false).await.is_err() {
            self.world.delay(|_| 100 * MS).await;
        }
        let delete_marker = || {
            self.world.update(move |world| world.nodes[node].is_rebuilding = false);
            Ok::<_, Infallible>(())
        };
        self.lifecycle.finish_rebuild(delete_marker).await;
        self.world.count("engines rebuilt");
    }
}
