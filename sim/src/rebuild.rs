//! A node whose engine is lost rebuilds it from its log and from the other nodes.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_consensus::group::FIRST_MARK;
use stator_replicas::inventory::recovered_without_data;
use stator_replicas::lifecycle::{create, first_mark};
use stator_storage::engine::Engine as _;
use stator_storage::log::GroupRecovery;
use stator_storage::partition::PartitionSpec;

use crate::faults::CrashKind;
use crate::items::{NODES, founded, partition_spec};
use crate::time::{MS, SECOND};
use crate::world::{World, new_engine};

impl World {
    /// A node loses its engine, if the others have everything that it had: a real node asks them before it goes on without.
    pub(crate) fn lose_engine(&mut self, node: usize) {
        let is_whole = |other: usize| {
            let state = &self.nodes[other];
            let process = state.process.as_ref().filter(|_| !state.paused && !state.is_rebuilding);
            process.is_some_and(|process| {
                process.lifecycle.replicas.all().iter().all(|it| it.data.note().is_some())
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

    /// Creates the replicas that the log knows and the engine does not contain. Those of other tables follow when the node looks at the catalog.
    pub(crate) fn restore_lost(
        &mut self,
        node: usize,
        lost: BTreeMap<GroupId, GroupRecovery>,
    ) -> Result<(), String> {
        if let Some(process) = &mut self.nodes[node].process {
            process.lost = lost;
        }
        for group in founded() {
            let spec = partition_spec(group, node, self.plan.shape);
            self.restore_replica(node, &spec)?;
        }
        Ok(())
    }

    /// Creates a replica, if the log knows it and the engine does not contain it.
    pub(crate) fn restore_replica(
        &mut self,
        node: usize,
        spec: &PartitionSpec,
    ) -> Result<(), String> {
        let Some(process) = &mut self.nodes[node].process else { return Ok(()) };
        let Some(known) = process.lost.get(&spec.group) else { return Ok(()) };
        let recovered = recovered_without_data(known);
        let first = (recovered.applied == FIRST_MARK).then(|| first_mark(spec));
        let created = create(process.lifecycle.engine.as_ref(), &[(spec.clone(), first)]);
        created.map_err(|error| error.to_string())?;
        process.lifecycle.start(spec.clone(), recovered, false, true)?;
        process.lost.remove(&spec.group);
        self.groups.insert(spec.group);
        self.reached.one("replicas rebuilt");
        Ok(())
    }

    /// The rebuild ends when every replica has its data, durably.
    pub(crate) fn end_rebuild(&mut self, node: usize) {
        let state = &mut self.nodes[node];
        let Some(process) = state.process.as_ref().filter(|_| state.is_rebuilding) else { return };
        let is_gone = |group: &GroupId| process.lifecycle.replicas.is_gone(*group);
        let all_begun = process.lost.keys().all(is_gone);
        let all_open = process.lifecycle.replicas.all().iter().all(|it| it.data.note().is_some());
        if all_begun && all_open && state.engine.flush().is_ok() {
            state.is_rebuilding = false;
            self.reached.one("engines rebuilt");
        }
    }
}
