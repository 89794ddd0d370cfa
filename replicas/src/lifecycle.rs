//! Creates, starts and removes the replicas of a node.

use std::sync::Arc;

use stator_consensus::group::FIRST_MARK;
use stator_consensus::{
    Event, GroupSpec, Member, NodeId, Recovered, ReplicaId, ReplicaView, StartGroup,
};
use stator_storage::engine::Engine;
use stator_storage::log::Log;
use stator_storage::machine::{AppliedMark, GroupId};
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::spec::list_specs;
use stator_storage::partition::{
    Deletion, KnownItems, PartitionApplier, PartitionEvaluator, PartitionSpec, discard,
    initialise_all,
};
use tokio::sync::oneshot;

use crate::applier::{ApplyEvent, ApplyMailbox};
use crate::comparison::Compared;
use crate::host::HostMailbox;
use crate::registry::{Replica, Replicas};

/// How many keys are deleted in one step.
const DELETE_STEP: usize = 2000;

/// The parts of a node that are needed to start and remove replicas.
pub struct Lifecycle {
    pub engine: Arc<dyn Engine>,
    pub log: Arc<Log>,
    pub known_items: Arc<KnownItems>,
    pub replicas: Arc<Replicas>,
    pub host: HostMailbox,
    pub applier: ApplyMailbox,
}

/// A removal in progress.
pub struct Removal {
    /// Resolves when the applier has stopped working on the replica.
    pub stopped: oneshot::Receiver<()>,
    /// Resolves when the log has synced the replica's tombstone. Do not delete the data before that: a replica that is in the log but not in the engine looks like
    /// lost data, and the log would keep its entries forever.
    pub logged: oneshot::Receiver<()>,
}

impl Lifecycle {
    /// Whether this node must create a replica. Returns false if the replica runs already. `is_rebuilt` says that the node rebuilds its engine, so the replica
    /// continues with its log.
    ///
    /// # Errors
    /// The reason why the replica must not be created.
    pub fn is_missing(&self, group: GroupId, is_rebuilt: bool) -> Result<bool, String> {
        if self.replicas.get(group).is_some() {
            return Ok(false);
        }
        if planted(Mutation::RemovedMadeAgain) {
            return Ok(true);
        }
        if self.replicas.was_removed(group) {
            return Err(format!("the replica of group {} was removed from this node", group.0));
        }
        // A replica that has voted or acknowledged anything must not begin again under its id (R8).
        let is_known = self.log.mark(group).is_some() && !is_rebuilt;
        if self.replicas.has_failed(group) || is_known {
            return Err(format!(
                "the replica of group {} existed here before, and its data is damaged or lost",
                group.0
            ));
        }
        Ok(true)
    }

    /// Starts a replica that is in the engine. While the engine is being rebuilt, the replica serves no reads until it has applied all
    /// entries that its log knows to be committed.
    ///
    /// # Errors
    /// Why it cannot start.
    pub fn start(
        &self,
        spec: PartitionSpec,
        recovered: Recovered,
        fresh: bool,
        is_rebuilding: bool,
    ) -> Result<(), String> {
        let group = spec.group;
        let group_spec = group_spec(&spec);
        let spec = Arc::new(spec);
        let mut applier = PartitionApplier::open(self.engine.clone(), spec.clone())
            .map_err(|error| error.to_string())?;
        if is_rebuilding {
            let last = recovered.mark.0 + recovered.terms.len() as u64;
            let held = applier.hold_reads_until(recovered.commit.min(last));
            held.map_err(|error| error.to_string())?;
        }
        let view = Arc::new(ReplicaView::default());
        self.replicas.insert(Arc::new(Replica {
            spec: spec.clone(),
            view: view.clone(),
            data: applier.data_generation(),
            host: self.host.clone(),
            compared: Compared::default(),
        }));
        let applied = recovered.applied.0;
        let add = ApplyEvent::Add { group, applier, applied, view: view.clone() };
        self.applier.0.push(add);
        let evaluator =
            PartitionEvaluator::new(self.engine.clone(), spec, self.known_items.clone());
        self.start_group(StartGroup { spec: group_spec, recovered, fresh, evaluator, view });
        Ok(())
    }

    /// Starts a replica's group. If its log starts after a snapshot that the engine does not contain, the snapshot is installed first (R18). If the snapshot is
    /// lost, the replica starts without data and requests another one, or fails if no other node has the partition.
    fn start_group(&self, mut start: StartGroup<PartitionEvaluator>) {
        let (host, group, mark) = (self.host.clone(), start.spec.group, start.recovered.mark);
        if planted(Mutation::InstallNotRedone) {
            start.recovered.applied = start.recovered.applied.max(mark);
        }
        if start.recovered.applied.0 >= mark.0 {
            host.push(Event::Start(Box::new(start)));
            return;
        }
        let replicas = self.replicas.clone();
        let done = move |restored: Option<(u64, u64)>| {
            if restored.is_none() && start.spec.members.len() == 1 {
                let (held, needed) = (start.recovered.applied.0, mark.0);
                let why = format!(
                    "the engine lost data to a damaged file, and no other node has this partition: the engine contains \
                     entries up to {held}, and the log starts after {needed}"
                );
                tracing::error!(group = group.0, why, "cannot start a replica");
                return replicas.failed(group, why);
            }
            start.recovered.applied = restored.unwrap_or(start.recovered.applied);
            host.push(Event::Start(Box::new(start)));
        };
        self.applier.0.push(ApplyEvent::Restore { group, mark, done: Box::new(done) });
    }

    /// Removes a replica permanently. Its group is never created here again.
    #[must_use]
    pub fn remove(&self, group: GroupId) -> Removal {
        self.replicas.note_removed(group);
        self.replicas.remove(group);
        let mut logged = self.replicas.tombstone(group);
        if planted(Mutation::DeletedBeforeTombstone) {
            let (send, early) = oneshot::channel();
            let _ = send.send(());
            logged = early;
        }
        self.host.push(Event::Remove { group });
        let (done, stopped) = oneshot::channel();
        let done = Box::new(move || {
            let _ = done.send(());
        });
        self.applier.0.push(ApplyEvent::Remove { group, done });
        Removal { stopped, logged }
    }
}

/// Creates replicas in the engine, with one flush for all. Start them only after that: a replica that is in the log but not in the engine looks like lost data.
///
/// # Errors
/// The engine failed.
pub fn create(
    engine: &dyn Engine,
    replicas: &[(PartitionSpec, Option<AppliedMark>)],
) -> stator_storage::Result<()> {
    initialise_all(engine, replicas)?;
    engine.flush()
}

/// The last applied entry of a new partition's replicas: the artificial first one (R14).
#[must_use]
pub fn first_mark(spec: &PartitionSpec) -> AppliedMark {
    let (index, term) = FIRST_MARK;
    AppliedMark { index, term, voters: spec.replicas() }
}

/// Converts the description of a replica to the one that consensus uses.
#[must_use]
pub fn group_spec(spec: &PartitionSpec) -> GroupSpec {
    let members = spec
        .members
        .iter()
        .map(|member| Member { replica: ReplicaId(member.replica), node: NodeId(member.node) });
    GroupSpec { group: spec.group, replica: ReplicaId(spec.replica), members: members.collect() }
}

/// Deletes whole files of the removed replicas where possible. If that fails, all keys are deleted one by one.
pub fn free_at_once(engine: &dyn Engine, deletions: &mut [Deletion]) {
    if let Err(error) = discard(engine, deletions) {
        tracing::warn!(%error, "cannot delete the files of removed replicas at once: deleting their keys one by one");
    }
}

/// Marks replicas as being deleted, and starts to delete them. Returns the unfinished deletions. The marks are flushed, so that a restart continues the deletions.
///
/// # Errors
/// The engine failed.
pub fn begin_deletions(
    engine: &dyn Engine,
    removed: &[GroupId],
) -> stator_storage::Result<Vec<Deletion>> {
    let is_removed = |spec: &PartitionSpec| removed.contains(&spec.group);
    let (removed, held): (Vec<_>, Vec<_>) = list_specs(engine)?.into_iter().partition(is_removed);
    let mut left: Vec<_> = removed.into_iter().map(|spec| Deletion::new(&held, spec)).collect();
    left.iter().try_for_each(|deletion| deletion.mark(engine))?;
    engine.flush()?;
    free_at_once(engine, &mut left);
    let mut deleted = Vec::new();
    for deletion in &mut left {
        deleted.push(deletion.step(engine, DELETE_STEP)?);
    }
    let mut deleted = deleted.into_iter();
    left.retain(|_| deleted.next() == Some(false));
    Ok(left)
}
