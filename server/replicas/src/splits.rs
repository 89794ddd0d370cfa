//! Splits a partition that this node leads: counts its items, drains its locks, freezes it and
//! proposes the entry. `docs/decisions/025-splitting-partitions.md` describes the whole protocol.
//!
//! The task may end at any point. Before the proposal, that lets requests continue and leaves no
//! trace. After it, the partition's log decides. The controller repeats its order in both cases.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::Shared;
use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::{GroupId, Role};
use stator_model::sync::Mutex;
use stator_storage::partition::evaluator::{SplitOutcome, SplitStep};
use stator_storage::partition::split::SplitAnswer::Refused;
use stator_storage::partition::split::{SplitAnswer, SplitOrder, SplitRefusal};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use crate::Replica;
use crate::feeds::Handover;
use crate::upkeep::Upkeep;

/// How long an order waits for its result. The task continues afterwards.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// How long new attempts wait for the last locks to be released.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest pause between two checks for locks.
const DRAIN_POLL: Duration = Duration::from_millis(10);
/// How often a run tries to freeze, or to count the same piece, before it gives up its count.
const TRIES_MAX: u32 = 4;
/// The average pause between two such tries.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

type PendingAnswer = Shared<oneshot::Receiver<SplitAnswer>>;

/// Carries out the controller's orders on one node, one split at a time.
pub struct Splitter {
    upkeep: Upkeep,
    /// The last order, until a caller has its answer.
    current: Mutex<Option<(SplitOrder, PendingAnswer)>>,
}

impl Splitter {
    #[must_use]
    pub fn new(upkeep: Upkeep) -> Self {
        Self { upkeep, current: Mutex::default() }
    }

    /// Starts a split unless it runs, and waits a moment for its result.
    pub async fn split(&self, order: SplitOrder) -> SplitAnswer {
        let pending = match self.task(order).and_then(|task| self.start(task)) {
            Ok(pending) => pending,
            Err(answer) => return answer,
        };
        let Some(answer) = self.upkeep.node.runtime.timeout(ANSWER_WITHIN, pending).await else {
            return SplitAnswer::InProgress;
        };
        self.current.lock().take_if(|(it, pending)| *it == order && pending.peek().is_some());
        answer.unwrap_or(Refused(SplitRefusal::Interrupted))
    }

    /// Makes the partition refuse an order for good, unless it has split (R66).
    pub async fn cancel(&self, order: SplitOrder) -> SplitAnswer {
        match self.task(order) {
            Ok(task) => task.last_step(SplitStep::Cancel).await,
            Err(answer) => answer,
        }
    }

    /// Prepares the work for an order, or returns the answer if none is needed.
    fn task(&self, order: SplitOrder) -> Result<SplitTask, SplitAnswer> {
        if order.parent == CATALOG_GROUP {
            return Err(Refused(SplitRefusal::InvalidOrder));
        }
        let replica = self.upkeep.node.replicas.get(order.parent);
        if let Some(split) = replica.as_ref().and_then(|replica| replica.split()) {
            return Err(SplitAnswer::Split(Box::new(split)));
        }
        let replica =
            replica.filter(|it| it.view.serves()).ok_or(Refused(SplitRefusal::NotLeader))?;
        Ok(SplitTask { upkeep: self.upkeep.clone(), replica, order })
    }

    fn start(&self, task: SplitTask) -> Result<PendingAnswer, SplitAnswer> {
        let mut current = self.current.lock();
        match &*current {
            Some((order, pending)) if *order == task.order => return Ok(pending.clone()),
            Some((_, pending)) if pending.clone().now_or_never().is_none() => {
                return Err(Refused(SplitRefusal::Busy));
            }
            _ => {}
        }
        let (sender, pending) = oneshot::channel();
        let (_, pending) = current.insert((task.order, pending.shared()));
        self.upkeep.node.runtime.executor.spawn(Box::pin(async move {
            let (Ok(answer) | Err(answer)) = task.run().await;
            task.wake_requests();
            drop(sender.send(answer));
        }));
        Ok(pending.clone())
    }
}

/// The work for one order. An `Err` of its methods ends it with that answer.
struct SplitTask {
    upkeep: Upkeep,
    replica: Arc<Replica>,
    order: SplitOrder,
}

impl SplitTask {
    async fn run(&self) -> Result<SplitAnswer, SplitAnswer> {
        self.check()?;
        let run = self.replica.locks.begin_split().ok_or(Refused(SplitRefusal::Interrupted))?;
        self.count(run.id()).await?;
        let mut tries = 1;
        while let Some(obstacle) = self.hand_over(run.id()).await? {
            if tries == TRIES_MAX {
                return Err(Refused(obstacle));
            }
            tries += 1;
            run.thaw();
            self.wake_requests();
            self.upkeep.node.runtime.sleep(pause_before_freeze(self.order.parent, tries)).await;
        }
        self.check()?;
        Ok(self.last_step(SplitStep::Propose(run.id())).await)
    }

    /// Checks the refusals that the evaluator does not know, or learns only after the freeze.
    fn check(&self) -> Result<(), SplitAnswer> {
        // The children would forget which replicas are suspect (R76).
        if self.replica.compared.last().differs {
            return Err(Refused(SplitRefusal::ReplicasDiffer));
        }
        if self.replica.configuration().members.iter().any(|(_, role)| *role != Role::Voter) {
            return Err(Refused(SplitRefusal::MembersChanging));
        }
        Handover::new(&self.upkeep, &self.replica).check().map_err(Refused)
    }

    async fn count(&self, run: u64) -> Result<(), SplitAnswer> {
        let step = SplitStep::Count(run, self.upkeep.node.batches.expired_items);
        let mut tries = 1;
        loop {
            match self.step(step).await {
                Some(SplitOutcome::Again) => tries = 1,
                Some(SplitOutcome::Next) => return Ok(()),
                // A busy partition throttles some requests, and needs its split the most.
                None if tries < TRIES_MAX && self.replica.view.serves() => {
                    tries += 1;
                    self.upkeep.node.runtime.sleep(RETRY_PAUSE).await;
                }
                end => return Err(answer_of(end)),
            }
        }
    }

    /// Freezes the partition, and lets its feeds catch up. Returns the obstacle if the split must
    /// be postponed.
    async fn hand_over(&self, run: u64) -> Result<Option<SplitRefusal>, SplitAnswer> {
        let mut handover = Handover::new(&self.upkeep, &self.replica);
        if let Err(obstacle) = handover.prepare().await {
            // Only a leader has feeds.
            let serves = self.replica.view.serves();
            return if serves { Ok(Some(obstacle)) } else { Err(Refused(SplitRefusal::NotLeader)) };
        }
        match self.freeze(run).await? {
            None => Ok(handover.finish().await.err()),
            obstacle => Ok(obstacle),
        }
    }

    /// Stops all writes, and waits until the earlier ones are applied. Returns the obstacle if the
    /// split must be postponed.
    async fn freeze(&self, run: u64) -> Result<Option<SplitRefusal>, SplitAnswer> {
        let (runtime, replica) = (&self.upkeep.node.runtime, &self.replica);
        // While a request waits, finishes do not linger.
        let (begun, _waiting) = (runtime.now(), replica.locks.wait());
        // A transaction holds its locks for four round trips.
        let limit = DRAIN_TIMEOUT + 4 * replica.view.round_trip_allowance();
        while runtime.since(begun) < limit {
            let applied = replica.feeds.applied.notified();
            match self.step(SplitStep::Freeze(run)).await {
                Some(SplitOutcome::Again) => _ = runtime.timeout(DRAIN_POLL, applied).await,
                Some(SplitOutcome::Next) => return Ok(None),
                None if replica.view.serves() => return Ok(Some(SplitRefusal::Interrupted)),
                end => return Err(answer_of(end)),
            }
        }
        Ok(Some(SplitRefusal::Locked))
    }

    async fn step(&self, step: SplitStep) -> Option<SplitOutcome> {
        let request = PartitionRequest::Split(self.order, step);
        match self.upkeep.service.outcome_of(&self.replica, request).await? {
            PartitionOutcome::Split(outcome) => Some(outcome),
            _ => None,
        }
    }

    async fn last_step(&self, step: SplitStep) -> SplitAnswer {
        loop {
            match self.step(step).await {
                Some(SplitOutcome::Again) => {}
                end => return answer_of(end),
            }
        }
    }

    fn wake_requests(&self) {
        self.replica.feeds.applied.notify_waiters();
        self.replica.feeds.advanced.notify_waiters();
    }
}

fn answer_of(outcome: Option<SplitOutcome>) -> SplitAnswer {
    match outcome {
        Some(SplitOutcome::End(answer)) => answer,
        _ => Refused(SplitRefusal::Interrupted),
    }
}

/// Two partitions that drain at once can block each other's transactions. So each pauses for a
/// different time, which a hash decides.
fn pause_before_freeze(parent: GroupId, tries: u32) -> Duration {
    let mix = |it: u64| (it ^ (it >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let hash = mix(mix(mix(parent.0) ^ u64::from(tries)));
    RETRY_PAUSE / 2 + RETRY_PAUSE / 256 * u32::from(hash.to_be_bytes()[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_partitions_do_not_retry_in_step() {
        let groups = || (0..8_u64).map(|it| GroupId(((1 + it / 4) << 32) + it % 4));
        let waited = |group, tries: u32| -> Duration {
            (2..=tries).map(|it| pause_before_freeze(group, it)).sum()
        };
        for one in groups() {
            for other in groups().filter(|it| *it != one) {
                let gaps = (2..=TRIES_MAX).map(|it| waited(one, it).abs_diff(waited(other, it)));
                assert!(gaps.max() > Some(5 * DRAIN_POLL), "{one:?} and {other:?}");
            }
        }
    }
}
