//! Runs transactions across partitions. `docs/decisions/020-transactions.md` says why it is safe.
//!
//! ```text
//!  any node ── Run ──▶ home ── Prepare ──▶ others   round 1: check, and lock with the new images
//!                      home                         round 2: own items, commit record and token
//!  any node ◀── answer ─┤
//!                      home ── Finish ───▶ others   in the background: write and unlock
//!                      home ◀──── Ask ──── others   about a lock that stays
//! ```
//!
//! - `calls`: what nodes send to each other.
//! - `coordinator`: the part of the home. `participant`: the part of the other partitions.
//! - `one_step`: the short way for a transaction within one partition.
//! - `waiting`: what a request does when it meets a lock. `held`: the same for a split.
//! - `sweeping`: completes the transactions whose coordinator has failed, and deletes old tokens.

mod calls;
mod coordinator;
mod held;
mod one_step;
mod participant;
mod sweeping;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_model::Error;
use stator_model::limits::TRANSACTION_TOKEN_MS;
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::transactions::{AttemptId, Commit, Part, Place, Step, StepOutcome};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

pub use self::calls::{Call, Failure, Identity, Reply, Results, Share, Transaction, Verdict, Work};
use crate::Replica;
use crate::runtime::Runtime;

/// How long a home remembers a token at least.
pub const TOKEN_LIFE: Duration = Duration::from_millis(TRANSACTION_TOKEN_MS);

/// The services of a node that transactions need. Deadlines are by the node's monotonic clock.
pub trait TransactionService: Send + Sync + 'static {
    /// Submits a request to a replica on this node, once.
    fn submit<'a>(
        &'a self,
        replica: &'a Replica,
        request: PartitionRequest,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<PartitionOutcome, Failure>>;

    /// Makes the leader of a partition [`serve`](Transactions::serve) a call. A call that may have
    /// arrived is not sent again (R49). The result is [`Failure::Gone`] only if the table is
    /// deleted, or the call's own result is that.
    fn call<'a>(
        &'a self,
        to: &'a Place,
        call: Call,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<Reply, Failure>>;

    /// The wall time that the nodes agree on, in milliseconds. `None` while their clocks differ.
    fn agreed_ms(&self) -> Option<u64>;

    /// Returns a wall time that is at least `age` ago. `None` while the nodes' clocks disagree.
    fn older_than(&self, age: Duration) -> Option<u64>;

    /// Reports an event, for metrics and tests.
    fn record(&self, event: TransactionEvent);
}

/// What happens to transactions on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionEvent {
    /// A transaction that this node coordinates has committed, or has read its items.
    Committed,
    /// A transaction was cancelled because an action has failed.
    Cancelled,
    /// A transaction was cancelled, or a write refused, because of a lock.
    Conflict,
    /// A token or the record of a call has shown that the transaction had committed before.
    Replayed,
    /// An attempt was aborted, and another one follows.
    Retried,
    /// A request waits for a lock.
    Waited,
    /// Locks were released after their home was asked.
    Resolved,
    /// So many locks on this node are older than about two seconds.
    OldLocks(usize),
}

/// Coordinates transactions and takes part in them, on the replicas that a node leads.
#[derive(Clone)]
pub struct Transactions {
    pub runtime: Runtime,
    pub service: Arc<dyn TransactionService>,
}

impl Transactions {
    /// Serves a call for a partition that this node leads.
    ///
    /// # Errors
    /// A [`Failure`], which says whether the call may have had an effect.
    pub async fn serve(
        &self,
        replica: &Arc<Replica>,
        call: Call,
        deadline_ns: u64,
    ) -> Result<Reply, Failure> {
        match call {
            Call::Run(transaction) => {
                self.run(replica, &transaction, None, deadline_ns).await.map(Reply::Verdict)
            }
            Call::Prepare(owner, work, token) => {
                let part = Part { token: token.map(Box::new), ..self.part(replica, &work)? };
                Ok(match self.prepare_part(replica, owner, part, deadline_ns).await? {
                    Some(part) => Reply::Prepared(part.results, part.time),
                    None => Reply::Verdict(Verdict::Replayed),
                })
            }
            Call::Finish(attempt, time) => {
                self.finish(replica, attempt, time, deadline_ns).await.map(|()| Reply::Finished)
            }
            Call::Close if planted(Mutation::NotClosed) => Ok(Reply::Closed(true)),
            Call::Close => self.close(replica, deadline_ns).await.map(Reply::Closed),
            Call::ReadCalls(_) | Call::InheritCalls(_) => Err(Failure::unexpected()),
            Call::Ask(attempt) => {
                match self.step(replica, Step::Ask(attempt), deadline_ns).await? {
                    StepOutcome::Fate(fate) => Ok(Reply::Fate(fate)),
                    _ => Err(Failure::unexpected()),
                }
            }
        }
    }

    /// Closes a partition whose table is being deleted. Returns whether all transactions that it
    /// has committed are finished, so that its replicas may be removed (R54).
    async fn close(&self, replica: &Replica, deadline_ns: u64) -> Result<bool, Failure> {
        let is_done = async || {
            let closed = self.step(replica, Step::Close, deadline_ns).await?;
            Ok(closed == StepOutcome::Done(true))
        };
        if is_done().await? {
            return Ok(true);
        }
        // Leave time to answer. What is not finished by then, the sweep finishes.
        let limit = self.well_before(deadline_ns, Duration::MAX).saturating_sub(self.now_ns());
        let finish = self.finish_commits(replica, replica.locks.commits());
        self.runtime.timeout(Duration::from_nanos(limit), finish).await;
        is_done().await
    }

    /// Submits a step that evaluates no actions, and so meets no lock.
    pub(crate) async fn step(
        &self,
        replica: &Replica,
        step: Step,
        deadline_ns: u64,
    ) -> Result<StepOutcome, Failure> {
        let request = PartitionRequest::Transaction(Box::new(step));
        match self.submit(replica, request, deadline_ns).await? {
            PartitionOutcome::Transaction(outcome) => Ok(outcome),
            _ => Err(Failure::unexpected()),
        }
    }

    /// The commit of the home's actions, without locks in other partitions.
    pub(crate) fn commit_of(
        &self,
        attempt: AttemptId,
        identity: Identity<'_>,
        part: Part,
    ) -> Commit {
        Commit {
            token: identity.token.cloned(),
            is_token_shared: identity.is_token_shared,
            tokens_from_ms: self.tokens_from_ms(),
            ticket: identity.ticket,
            ..Commit::new(attempt, part)
        }
    }

    /// Tokens from before this wall time have expired.
    pub(crate) fn tokens_from_ms(&self) -> u64 {
        self.service.older_than(TOKEN_LIFE).unwrap_or_default()
    }

    fn now_ns(&self) -> u64 {
        self.runtime.clock.monotonic_ns()
    }

    /// The time after `duration`, by the node's monotonic clock.
    pub(crate) fn after(&self, duration: Duration) -> u64 {
        self.now_ns().saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
    }

    /// The time after `duration`, or after half of the time until the deadline if that is earlier.
    fn well_before(&self, deadline_ns: u64, duration: Duration) -> u64 {
        self.after(
            duration.min(Duration::from_nanos(deadline_ns.saturating_sub(self.now_ns()) / 2)),
        )
    }
}

fn is_conflict(error: &Error) -> bool {
    error.kind() == stator_model::ErrorKind::TransactionConflict
}
