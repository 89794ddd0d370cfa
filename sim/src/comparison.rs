//! Compares replicas: with others as of the same entry, and their counters with their data.

use stator_consensus::GroupId;
use stator_replicas::ApplyEvent;
use stator_storage::Error;
use stator_storage::engine::Engine;
use stator_storage::partition::{
    AppliedRecord, PartitionChecksum, PartitionRequest, PartitionSpec, checksum,
};

use crate::invariants::{Holds, changes, counters, expiry};
use crate::observed::Observed;
use crate::world::World;

/// A replica's data at an index.
pub(crate) struct Sample {
    found: PartitionChecksum,
    record: AppliedRecord,
    queued: Holds,
    sized: Holds,
}

/// Reads a replica's data. `None` if it is incomplete.
pub(crate) fn sample(
    engine: &dyn Engine,
    spec: &PartitionSpec,
    node: usize,
) -> Result<Option<Sample>, String> {
    let unreadable = |error: Error| format!("node {node} cannot be read: {error}");
    let found = checksum(engine, spec).map_err(unreadable)?;
    let record = AppliedRecord::read(engine, spec.group).map_err(unreadable)?;
    Ok(found.zip(record).map(|(found, record)| Sample {
        queued: expiry::queued(engine, spec, node),
        sized: changes::sized(engine, spec.group, node, found.index),
        found,
        record,
    }))
}

impl World {
    /// A replica has applied an entry that asks for sums. As of that entry, it holds what all others do.
    pub(crate) fn sum_up(&mut self, node: usize, group: GroupId, asked_at: u64) {
        let Some(process) = &self.nodes[node].process else { return };
        let Some(Some(view)) = process.endpoint.loops.views.take(group, asked_at) else { return };
        let mut summing = view.sum(&(0..=u64::MAX));
        let read = loop {
            match summing.step(1000) {
                Ok(Some(_)) => {}
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        let observer = process.observer.clone();
        let act = Box::new(move |applier: Option<&_>| {
            let Some(applier) = applier else { return };
            let summed = read.and_then(|()| summing.finish(applier));
            let at_entry = |found| PartitionChecksum { index: asked_at, ..found };
            let summed = summed.map(|found| found.map(at_entry)).map_err(|error| error.to_string());
            observer.push(Observed::Summed(group, summed));
        });
        self.tell_applier(node, ApplyEvent::With { group, act });
    }

    /// Now and then a leader wants its group's replicas compared.
    pub(crate) fn ask_for_sums(&mut self, node: usize) {
        for group in self.led(node) {
            if self.rng.chance(30) {
                self.ask_leader(node, group, PartitionRequest::Sums);
            }
        }
    }

    /// Compares a replica with what others had at its index, and its counters with what it holds.
    pub(crate) fn compare_replica(&mut self, node: usize, group: GroupId) {
        let state = &self.nodes[node];
        let Some(replica) = state.process.as_ref().and_then(|process| process.replica(group))
        else {
            return;
        };
        match sample(state.engine.as_ref(), &replica.spec, node) {
            Ok(Some(sample)) => self.compare(node, group, sample),
            Ok(None) => {}
            Err(what) => self.fail(what),
        }
    }

    pub(crate) fn compare(&mut self, node: usize, group: GroupId, sample: Sample) {
        let Sample { found, record, queued, sized } = sample;
        self.check("expiry", queued);
        self.check("changes", sized);
        self.check("counters", counters::exact(group, node, &found));
        match self.invariants.replicas.compare(group, node, &found, &record) {
            Ok(true) => self.reached.one("replicas compared"),
            Ok(false) => {}
            Err(what) => self.violated("replicas", what),
        }
    }
}
