//! Connects the real coordinator of transactions to a simulated node, and closes the partitions of
//! deleted tables.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_consensus::Refusal;
use stator_model::{Error, ErrorKind};
use stator_replicas::Replica;
use stator_replicas::runtime::{Executor as _, until};
use stator_replicas::transactions::{
    Call, Failure, Reply, TransactionEvent, TransactionService, Transactions,
};
use stator_storage::partition::transactions::{Place, Step, StepOutcome};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

use crate::node::endpoint::Endpoint;
use crate::node::routing::ArrivedCall;
use crate::world::World;
use crate::world::tasks::WorldHandle;
use crate::world::time::{Ns, SECOND};

/// Tokens age so many times faster than on a real node, so that they expire during a run.
const TOKEN_AGING: u32 = 20;

impl Endpoint {
    pub(crate) fn transactions(&self) -> Transactions {
        let service: Arc<Self> = self.this.upgrade().expect("an endpoint is in an `Arc`");
        Transactions { runtime: self.resources.runtime.clone(), service }
    }
}

impl ArrivedCall {
    /// Submits a single write, which waits for the lock on its item (R51).
    pub(crate) async fn write(
        self,
        request: PartitionRequest,
    ) -> Result<PartitionOutcome, Failure> {
        let (node, Self { replica, deadline_ns, .. }) = (self.endpoint.transactions(), self);
        match node.service.submit(&replica, request, deadline_ns).await? {
            locked @ (PartitionOutcome::Locked { .. } | PartitionOutcome::Held(_)) => {
                node.write_after_locks(&replica, locked, deadline_ns).await
            }
            outcome => Ok(outcome),
        }
    }

    /// The time until the deadline.
    pub(crate) fn left(&self) -> Ns {
        self.deadline_ns.saturating_sub(self.endpoint.now_ns())
    }
}

impl WorldHandle {
    /// Makes the leader of a partition serve a call.
    pub(crate) async fn call_partition(
        &self,
        to: &Place,
        call: Call,
        timeout: Ns,
    ) -> Result<Reply, Failure> {
        let serve = |ArrivedCall { endpoint, replica, deadline_ns }| async move {
            endpoint.transactions().serve(&replica, call, deadline_ns).await
        };
        self.route(to, timeout, serve).await
    }

    /// Asks the open partitions of a table to close. Returns whether all are closed (R54).
    ///
    /// A real controller gives up on partitions that do not answer, which can leave half a
    /// transaction. This one never does. Instead, the world remembers the closed partitions, whose
    /// replicas an earlier controller may have removed.
    pub(crate) async fn close_table(&self, table: &TableRecord) -> bool {
        let record = table.clone();
        self.update(move |world| world.routes.add(&record));
        let close = async |partition: &PartitionRecord| {
            let (group, hash) = (partition.group, partition.first_hash);
            if self.with(move |world| world.closed.contains(&group)).await {
                return true;
            }
            let place = Place { table_id: table.id, table_name: table.name.as_str().into(), hash };
            let serve = move |ArrivedCall { endpoint, replica, deadline_ns }| async move {
                // A child is closed once its parent's split is recorded.
                if replica.spec.group != group {
                    return Ok(Reply::Closed(false));
                }
                endpoint.transactions().serve(&replica, Call::Close, deadline_ns).await
            };
            let reply = self.route(&place, SECOND, serve).await;
            if reply == Ok(Reply::Closed(true)) {
                self.update(move |world| _ = world.closed.insert(group));
                self.count("partitions closed");
            }
            reply == Ok(Reply::Closed(true))
        };
        let closing: Vec<_> = table.partitions.iter().map(close).collect();
        join_all(closing).await.into_iter().all(|is_closed| is_closed)
    }
}

impl TransactionService for Endpoint {
    fn submit<'a>(
        &'a self,
        replica: &'a Replica,
        request: PartitionRequest,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<PartitionOutcome, Failure>> {
        Box::pin(async move {
            if let PartitionRequest::Transaction(step) = &request
                && matches!(&**step, Step::Forget(tokens, _) if !tokens.is_empty())
            {
                self.world.count("tokens deleted");
            }
            let left = deadline_ns.saturating_sub(self.now_ns());
            let timeout = self.world.sleep(Duration::from_nanos(left));
            let result = until(timeout, self.submit(replica.spec.group, request, left)).await;
            let outcome = result.unwrap_or(Err(Refusal::Uncertain)).map_err(failure_of)?;
            match &outcome {
                PartitionOutcome::Transaction(StepOutcome::TooLarge) => {
                    self.world.count("homes that prepare their own items");
                }
                PartitionOutcome::Transaction(StepOutcome::Done(false)) => {
                    self.world.count("steps that leave work for another entry");
                }
                _ => {}
            }
            Ok(outcome)
        })
    }

    fn call<'a>(
        &'a self,
        to: &'a Place,
        call: Call,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<Reply, Failure>> {
        Box::pin(async move {
            let (node, mut prepared) = (self.node, None);
            match call {
                Call::Prepare(Some(ref owner), ..) => prepared = Some(owner.home()),
                Call::Finish(attempt, Some(_))
                    if self.world.with(move |world| world.disturb_finish(node, attempt)).await =>
                {
                    return Err(Error::uncertain("the call is lost").into());
                }
                _ => {}
            }
            let is_unlocked_read = matches!(call, Call::Prepare(None, ..));
            if is_unlocked_read {
                self.world.delay(World::draw_read_delay).await;
            }
            let left = deadline_ns.saturating_sub(self.now_ns());
            let reply = self.world.call_partition(to, call, left).await;
            if is_unlocked_read {
                self.world.delay(World::draw_read_delay).await;
            }
            if let Some(home) = prepared.filter(|_| reply.is_ok()) {
                self.world.delay(move |world| world.disturb_commit(node, &home)).await;
            }
            reply
        })
    }

    fn agreed_ms(&self) -> Option<u64> {
        self.resources.runtime.clock.agreed_ms()
    }

    fn older_than(&self, age: Duration) -> Option<u64> {
        Some(self.agreed_ms()? - (age / TOKEN_AGING).as_millis() as u64)
    }

    fn record(&self, event: TransactionEvent) {
        self.world.count(match event {
            TransactionEvent::Committed => "transactions committed",
            TransactionEvent::Cancelled => "transactions cancelled",
            TransactionEvent::Conflict => "conflicts with transactions",
            TransactionEvent::Replayed => "transactions recognized by their token",
            TransactionEvent::Retried => "attempts aborted and repeated",
            TransactionEvent::Waited => "waits for locks",
            TransactionEvent::Resolved => "locks resolved by asking their home",
            TransactionEvent::OldLocks(0) => return,
            TransactionEvent::OldLocks(_) => "sweeps that find old locks",
        });
    }
}

/// Converts a host's refusal, as a real node does.
#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(crate) fn failure_of(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::NotLeader(leader) => Failure::NotHere(leader),
        Refusal::NoGroup | Refusal::Stopped(_) => Failure::NotHere(None),
        Refusal::Throttled => Error::new(ErrorKind::Throttling, "overloaded").into(),
        Refusal::Expired => Error::new(ErrorKind::DeadlineExceeded, "not applied").into(),
        _ => Error::uncertain("the request may have been applied").into(),
    }
}
