//! Starts replicas that are stored in the engine.

use std::sync::Arc;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::{Event, GroupSpec, Recovered, ReplicaId, ReplicaView, StartGroup};
use stator_storage::machine::AppliedMark;
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::{PartitionApplier, PartitionEvaluator, PartitionSpec};

use super::Lifecycle;
use super::removal::free_at_once;
use crate::comparison::Compared;
use crate::inventory::Inventory;
use crate::{ApplyEvent, Replica};

impl Lifecycle {
    /// Starts the replicas that a node has found at its start, and continues interrupted deletions.
    pub fn resume(&self, inventory: Inventory, is_rebuilding: bool) {
        // A replica that starts here may split at once. Its children must wait for all others.
        let _lock = self.change_lock.try_lock();
        if let Some(snapshots) = &self.node.snapshots {
            snapshots.retain(|group| inventory.knows(group));
        }
        self.rebuild.set(is_rebuilding, inventory.lost);
        for (group, added_at) in inventory.added_at {
            self.node.replicas.note_added(group, added_at);
        }
        for group in inventory.removed {
            self.node.replicas.note_gone(group);
        }
        // Resume interrupted deletions. This is safe, because the log has already recorded the
        // removal of these replicas.
        let mut deletions = inventory.delete;
        free_at_once(self.node.engine.as_ref(), &mut deletions);
        for deletion in deletions {
            self.node.replicas.note_gone(deletion.group());
            self.delete_in_background(deletion);
        }
        for (group, why) in inventory.failed {
            tracing::error!(
                group = group.0,
                why,
                "a replica is damaged and was not started; the other replicas serve"
            );
            self.node.replicas.failed(group, why);
        }
        for found in inventory.start {
            let group = found.spec.group;
            if let Err(why) = self.start_replica(found.spec, found.recovered, found.fresh) {
                tracing::error!(
                    group = group.0,
                    why,
                    "cannot start a replica; the other replicas serve"
                );
                self.node.replicas.failed(group, why);
            }
        }
    }

    /// Starts a replica that is in the engine. While the engine is being rebuilt, the replica
    /// serves no reads until it has applied all entries that its log knows to be committed.
    ///
    /// # Errors
    /// The engine fails, the replica is being deleted, or its stored record is missing, damaged or
    /// of another generation.
    pub fn start_replica(
        &self,
        spec: PartitionSpec,
        recovered: Recovered,
        fresh: bool,
    ) -> Result<(), String> {
        let group = spec.group;
        let group_spec = group_spec(&spec);
        let spec = Arc::new(spec);
        let mut applier = PartitionApplier::open(self.node.engine.clone(), spec.clone())
            .map_err(|error| error.to_string())?;
        let split_parents = self.split_parents.clone();
        // The recovery of a lost quorum applies the log while the replica is stopped.
        // A sealed replica may not have deleted all its items.
        let data = applier.data_generation();
        let is_sealed = || data.splits().last().is_none_or(|it| it.order.parent != group);
        if data.is_released() && (fresh || is_sealed()) {
            split_parents.add(group);
        }
        applier.set_on_split(move || split_parents.add(group));
        if self.is_rebuilding() {
            let last = recovered.mark.0 + recovered.terms.len() as u64;
            let held = applier.hold_reads_until(recovered.commit.min(last));
            held.map_err(|error| error.to_string())?;
        }
        let view = Arc::new(ReplicaView::default());
        if let Some(configuration) = &recovered.configuration {
            view.set_configuration(configuration.clone());
        }
        let [clock, for_expiry] = [(); 2].map(|()| self.node.runtime.clock.clone());
        let evaluator = PartitionEvaluator::new(
            self.node.engine.clone(),
            spec.clone(),
            self.known_items.clone(),
        )
        .with_image_bytes_max(self.image_bytes_max)
        .with_unconfirmed_ms(move || for_expiry.unconfirmed_ms())
        .with_agreed_ms(move || clock.agreed_ms())
        // An older program must be able to read the catalog, to learn that it is too old.
        .with_item_sizes(group != CATALOG_GROUP);
        self.node.replicas.insert(Arc::new(Replica {
            spec,
            view: view.clone(),
            data: applier.data_generation(),
            host: self.host.clone(),
            compared: Compared::default(),
            deferred: Default::default(),
            calls: Default::default(),
            feeds: Default::default(),
            locks: evaluator.lock_table(),
        }));
        let applied = recovered.applied.0;
        let add = ApplyEvent::Add { group, applier, applied, view: view.clone() };
        self.applier.0.push(add);
        self.start_group(StartGroup { spec: group_spec, recovered, fresh, evaluator, view });
        Ok(())
    }

    /// Starts a replica's group. If its log starts after a snapshot that the engine does not
    /// contain, the snapshot is installed first (R18). If the snapshot is lost, the replica starts
    /// without data and requests another one, or fails if no other node has the partition.
    fn start_group(&self, mut start: StartGroup<PartitionEvaluator>) {
        let (host, group, mark) = (self.host.clone(), start.spec.group, start.recovered.mark);
        if planted(Mutation::InstallNotRedone) {
            start.recovered.applied = start.recovered.applied.max(mark);
        }
        if start.recovered.applied.0 >= mark.0 {
            host.push(Event::Start(Box::new(start)));
            return;
        }
        let replicas = self.node.replicas.clone();
        let done = move |restored: Option<AppliedMark>| {
            let has_never_grown =
                start.spec.members.len() == 1 && start.recovered.configuration.is_none();
            if restored.is_none() && has_never_grown {
                let (held, needed) = (start.recovered.applied.0, mark.0);
                let why = format!(
                    "the engine lost data to a damaged file, and no other node has this partition: the engine contains \
                     entries up to {held}, and the log starts after {needed}"
                );
                tracing::error!(group = group.0, why, "cannot start a replica");
                return replicas.failed(group, why);
            }
            if let Some(restored) = restored {
                start.recovered.applied = (restored.index, restored.term);
                start.recovered.configuration = restored.configuration;
            }
            host.push(Event::Start(Box::new(start)));
        };
        self.applier.0.push(ApplyEvent::Restore { group, mark, done: Box::new(done) });
    }
}

/// Converts the description of a replica to the one that consensus uses.
#[must_use]
pub fn group_spec(spec: &PartitionSpec) -> GroupSpec {
    let members = spec.first_configuration().all().collect();
    GroupSpec { group: spec.group, replica: ReplicaId(spec.replica), members }
}
