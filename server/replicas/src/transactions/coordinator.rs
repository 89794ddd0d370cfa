//! Coordinates a transaction on the leader of its home.
//!
//! # Invariants
//! - Each attempt sends each prepare once. After a conflict or an uncertain prepare, a new attempt
//!   begins (R49).
//! - Locks are released as aborted only if the commit was certainly not applied. After an uncertain
//!   commit, their partitions ask (R48).
//! - A transaction is cancelled only after its token and its fence were looked up (R53, R93).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_model::backoff::Backoff;
use stator_model::error::{Applied, Retry};
use stator_model::{Error, ErrorKind};
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::calls::CallTicket;
use stator_storage::partition::evaluator::overtaken;
use stator_storage::partition::transactions::{
    AttemptId, Commit, Effect, NotBegun, Owner, Part, Place, SharedToken, Step, StepOutcome,
};

use super::waiting::Waiter;
use super::{
    Call, Failure, Reply, Results, Share, Transaction, TransactionEvent, Transactions, Verdict,
    Work, is_conflict,
};
use crate::Replica;

/// New attempts begin for at most this long.
const RETRY_FOR: Duration = Duration::from_secs(2);

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(16);

/// How long a partition may take to release its locks. After that it asks the home.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

/// How an attempt has ended.
enum End {
    /// It has committed at this time.
    Committed(Vec<Results>, u64),
    /// It will never commit, and another attempt would not either.
    Aborted(Result<Verdict, Failure>),
    /// It will never commit, but another attempt may.
    Hindered(Result<Verdict, Failure>),
    /// It may have committed.
    Uncertain(Failure),
}

/// An attempt, while it runs.
struct Attempt<'a> {
    node: &'a Transactions,
    replica: &'a Replica,
    transaction: &'a Transaction,
    ticket: Option<CallTicket>,
    owner: Owner,
    deadline_ns: u64,
    /// The shares that were asked to lock their items.
    prepared: Vec<&'a Share>,
    /// The highest commit time of their prepares.
    time: u64,
}

impl Transactions {
    pub(crate) async fn run(
        &self,
        replica: &Arc<Replica>,
        transaction: &Transaction,
        ticket: Option<CallTicket>,
        deadline_ns: u64,
    ) -> Result<Verdict, Failure> {
        if transaction.others.is_empty() {
            let part = transaction.home.work.prepare(&replica.spec.key_schema)?;
            let identity = transaction.identity(ticket);
            if let Some(verdict) =
                self.run_in_one_step(replica, part, identity, deadline_ns).await?
            {
                return Ok(verdict);
            }
        }
        let verdict = match self.read_twice(replica, transaction, deadline_ns).await? {
            Some(results) => Verdict::Evaluated(results),
            None => self.run_attempts(replica, transaction, ticket, deadline_ns).await?,
        };
        self.record(&verdict);
        Ok(verdict)
    }

    pub(crate) fn record(&self, verdict: &Verdict) {
        self.service.record(match verdict {
            Verdict::Replayed => TransactionEvent::Replayed,
            Verdict::Evaluated(all) if errors(all).next().is_none() => TransactionEvent::Committed,
            Verdict::Evaluated(all) if errors(all).all(is_conflict) => TransactionEvent::Conflict,
            Verdict::Evaluated(_) => TransactionEvent::Cancelled,
        });
    }

    /// Reads items of several partitions without locks. If a second round finds the same versions,
    /// the items were like this between the rounds (R44). `None` if the transaction needs an
    /// attempt.
    async fn read_twice(
        &self,
        replica: &Replica,
        Transaction { home, others, .. }: &Transaction,
        deadline_ns: u64,
    ) -> Result<Option<Vec<Results>>, Failure> {
        if others.is_empty() || !matches!(home.work, Work::Reads(_)) {
            return Ok(None);
        }
        let mut rounds = Vec::new();
        for is_second in [false, true] {
            let reads = std::iter::once(home).chain(others).map(|share| async move {
                let work = match &share.work {
                    Work::Reads(keys) if is_second => Work::Versions(keys.clone()),
                    work => work.clone(),
                };
                if std::ptr::eq(share, home) {
                    return Ok(self.prepare(replica, None, &work, deadline_ns).await?.results);
                }
                let read = self.send_prepare(&share.place, None, work, None, deadline_ns).await?;
                Ok(read.ok_or_else(Failure::unexpected)?.0)
            });
            match join_all(reads).await.into_iter().collect::<Result<Vec<_>, Failure>>() {
                Ok(round) if errors(&round).next().is_none() => rounds.push(round),
                Ok(round) if !errors(&round).all(is_conflict) => return Ok(Some(round)),
                Err(failure) if !failure.is_uncertain() => return Err(failure),
                _ => return Ok(None),
            }
        }
        let version = |result: &Result<Effect, Error>| result.as_ref().ok().map(|it| it.version);
        let [first, second] = [0, 1].map(|round| rounds[round].iter().flatten().map(version));
        let is_same = first.eq(second) || planted(Mutation::VersionsUncompared);
        Ok(is_same.then(|| rounds.swap_remove(0)))
    }

    async fn run_attempts(
        &self,
        replica: &Arc<Replica>,
        transaction: &Transaction,
        ticket: Option<CallTicket>,
        deadline_ns: u64,
    ) -> Result<Verdict, Failure> {
        let Place { table_id, table_name, hash } = &transaction.home.place;
        // After its fence, a retry must run: the request that is in progress cannot commit any more.
        let has_fence = ticket.is_some_and(|ticket| ticket.fence.is_some());
        let token = transaction.token.as_ref().filter(|_| !has_fence).map(|it| it.text.clone());
        let mut running =
            replica.locks.begin(*table_id, *hash, token).map_err(|why| match why {
                NotBegun::NotLeading => Failure::NotHere(replica.view.leader()),
                NotBegun::InProgress => Error::transaction_in_progress().into(),
            })?;
        let (begun_ms, until_ns) =
            (self.runtime.clock.wall_ms(), self.well_before(deadline_ns, RETRY_FOR));
        let mut backoff = Backoff::new(Duration::from_millis(1), PAUSE_MAX);
        loop {
            let id = running.attempt();
            let owner = Owner { attempt: id, table_name: table_name.clone(), begun_ms };
            let (node, prepared, time) = (self, Vec::new(), 0);
            let mut attempt =
                Attempt { node, replica, transaction, ticket, owner, deadline_ns, prepared, time };
            let end = attempt.run().await;
            let locked = attempt.prepared.iter().map(|share| share.place.clone()).collect();
            let (result, time) = match end {
                End::Committed(results, time) => (Ok(Verdict::Evaluated(results)), Some(time)),
                End::Uncertain(failure) if planted(Mutation::AbortAfterUncertainCommit) => {
                    (Err(failure), None)
                }
                End::Uncertain(failure) => return Err(failure),
                End::Hindered(_) if self.now_ns() < until_ns => {
                    self.service.record(TransactionEvent::Retried);
                    let leads = running.renew();
                    self.release(locked, id, None, self.after(FINISH_TIMEOUT).min(until_ns)).await;
                    if !leads {
                        return Err(Failure::NotHere(replica.view.leader()));
                    }
                    let pause_max_ms = backoff.next_pause().as_millis() as u64;
                    // The serial is as good as a random number to spread rivals.
                    self.runtime.sleep(Duration::from_millis(1 + id.serial % pause_max_ms)).await;
                    continue;
                }
                End::Aborted(result) | End::Hindered(result) => (result, None),
            };
            if !attempt.prepared.is_empty() {
                let (node, replica) = (self.clone(), replica.clone());
                self.runtime.executor.spawn(Box::pin(async move {
                    node.complete(&replica, locked, id, time).await;
                }));
            }
            return result;
        }
    }

    /// Releases the locks of an attempt that has ended, and then lets its commit record go.
    pub(super) async fn complete(
        &self,
        home: &Replica,
        places: Vec<Place>,
        attempt: AttemptId,
        time: Option<u64>,
    ) {
        let is_released = self.release(places, attempt, time, self.after(FINISH_TIMEOUT)).await;
        if is_released || planted(Mutation::RecordDeletedEarly) {
            home.locks.note_finished(attempt);
        }
    }

    /// Returns whether all partitions have confirmed that they hold no lock of the attempt.
    async fn release(
        &self,
        mut places: Vec<Place>,
        attempt: AttemptId,
        time: Option<u64>,
        deadline_ns: u64,
    ) -> bool {
        // A commit record has a place for each item. A busy partition may refuse some of its calls
        // every time, so those are repeated while any other succeeds.
        loop {
            let finish = |to| self.service.call(to, Call::Finish(attempt, time), deadline_ns);
            let mut replies = join_all(places.iter().map(finish)).await.into_iter();
            let asked = places.len();
            places.retain(|_| {
                !matches!(replies.next(), Some(Ok(Reply::Finished) | Err(Failure::Gone)))
            });
            if places.is_empty() || places.len() == asked || self.now_ns() >= deadline_ns {
                return places.is_empty();
            }
        }
    }

    /// Returns the results and their commit time, or `None` if the token has committed before.
    async fn send_prepare(
        &self,
        to: &Place,
        owner: Option<Owner>,
        work: Work,
        token: Option<SharedToken>,
        deadline_ns: u64,
    ) -> Result<Option<(Results, u64)>, Failure> {
        let count = work.count();
        if planted(Mutation::PrepareSentTwice) {
            let prepare = Call::Prepare(owner.clone(), work.clone(), token.clone());
            let call = self.service.call(to, prepare, deadline_ns);
            if let Some(Ok(Reply::Prepared(results, time))) =
                self.runtime.timeout(Duration::from_millis(10), call).await
            {
                return Ok(Some((results, time)));
            }
        }
        match self.service.call(to, Call::Prepare(owner, work, token), deadline_ns).await? {
            Reply::Prepared(results, time) if results.len() == count => Ok(Some((results, time))),
            Reply::Verdict(Verdict::Replayed) => Ok(None),
            _ => Err(Failure::unexpected()),
        }
    }
}

impl Attempt<'_> {
    async fn run(&mut self) -> End {
        let Self { node, replica, transaction, deadline_ns, .. } = *self;
        let Transaction { home, others, .. } = transaction;
        let own = match node.part(replica, &home.work) {
            Ok(own) => own,
            Err(failure) => return End::Aborted(Err(failure)),
        };

        // A partition without a leader must leave time to look the token up, and to unlock.
        let prepared_ns = node.well_before(deadline_ns, Duration::MAX);
        self.prepared.extend(others);
        let prepares = others.iter().map(|share| {
            let (owner, token) = (Some(self.owner.clone()), self.token_for(share));
            node.send_prepare(&share.place, owner, share.work.clone(), token, prepared_ns)
        });
        let (replies, mut results) = (join_all(prepares).await, vec![Vec::new()]);
        // The token counts, whatever has failed elsewhere.
        if replies.iter().any(|reply| matches!(reply, Ok(None))) {
            return End::Aborted(Ok(Verdict::Replayed));
        }
        for reply in replies {
            match reply {
                Ok(Some((prepared, time))) => {
                    results.push(prepared);
                    self.time = self.time.max(time);
                }
                Ok(None) => {}
                Err(failure) => return self.abort(Err(failure)).await,
            }
        }
        if errors(&results).next().is_some() {
            // DynamoDB reports every condition that is false.
            let are_conflicts = errors(&results).all(is_conflict);
            results[0] = match are_conflicts {
                true => vec![Ok(Effect::default()); home.work.count()],
                false => match node.prepare(replica, None, &home.work, deadline_ns).await {
                    Ok(own) => own.results,
                    Err(failure) => return self.abort(Err(failure)).await,
                },
            };
            return self.abort(Ok(results)).await;
        }

        let mut committed = self.commit(own, Some(&results)).await;
        if committed == Ok(StepOutcome::TooLarge) {
            self.prepared.push(home);
            match node.prepare(replica, Some(self.owner.clone()), &home.work, deadline_ns).await {
                Ok(own) if own.has_failed() => committed = Ok(StepOutcome::Evaluated(own)),
                Ok(own) => committed = self.commit(own, Some(&results)).await,
                Err(failure) => return self.abort(Err(failure)).await,
            }
        }
        match committed {
            Ok(StepOutcome::Evaluated(own)) => {
                let has_failed = own.has_failed();
                results[0] = own.results;
                if has_failed {
                    self.abort(Ok(results)).await
                } else {
                    End::Committed(results, own.time)
                }
            }
            Err(failure) if failure.is_uncertain() => End::Uncertain(failure),
            other => self.refusal(other),
        }
    }

    /// The token that the prepare of a share carries.
    fn token_for(&self, share: &Share) -> Option<SharedToken> {
        let token = self.transaction.token.as_ref().filter(|_| self.transaction.is_token_shared)?;
        let (from_ms, is_kept) = (self.node.tokens_from_ms(), self.transaction.keeps_token(share));
        Some(SharedToken { token: token.clone(), from_ms, is_kept })
    }

    /// Submits the commit with the home's actions. Without the results of the other shares, it
    /// only looks up the token and the fence.
    async fn commit(&self, part: Part, others: Option<&[Results]>) -> Result<StepOutcome, Failure> {
        let is_prepared = others.is_some();
        let Self { node, replica, transaction, deadline_ns, .. } = *self;
        let writing = self
            .prepared
            .iter()
            .filter(|share| is_prepared && (share.work.writes() || transaction.keeps_token(share)));
        let time = if planted(Mutation::OwnCommitTime) { 0 } else { part.time.max(self.time) };
        if let Some(shares) = others.filter(|_| part.is_metered) {
            let effects = shares.iter().flatten().flatten();
            let units = effects.map(|effect| effect.usage.read_units_of_write()).collect();
            replica.locks.set_read_units(self.owner.attempt, units);
        }
        let identity = transaction.identity(self.ticket);
        let commit = Commit {
            is_prepared,
            places: writing.flat_map(|share| share.places()).collect(),
            ..node.commit_of(self.owner.attempt, identity, Part { time, ..part })
        };
        let waiter = match self.prepared.is_empty() {
            true => Waiter::PATIENT,
            false => Waiter::holding_locks(&self.owner),
        };
        node.step_after_locks(replica, Step::Commit(commit), waiter, deadline_ns).await
    }

    /// Ends an attempt that has not committed because of these results. They may only be the
    /// effect of another request with the same token, or of the same call.
    async fn abort(&self, why: Result<Vec<Results>, Failure>) -> End {
        let may_have_copies = self.transaction.token.is_some() || self.ticket.is_some();
        if may_have_copies && !planted(Mutation::CancelledWithoutToken) {
            let own = self.node.part(self.replica, &self.transaction.home.work).unwrap_or_default();
            match self.commit(own, None).await {
                Ok(StepOutcome::NotCommitted) => {}
                other => return self.refusal(other),
            }
        }
        match why {
            Ok(all) if errors(&all).all(is_conflict) => End::Hindered(Ok(Verdict::Evaluated(all))),
            Ok(all) => End::Aborted(Ok(Verdict::Evaluated(all))),
            Err(failure) if failure.is_uncertain() => End::Hindered(Err(not_prepared())),
            Err(failure) => End::Aborted(Err(failure)),
        }
    }

    /// The end of an attempt whose commit has written nothing.
    fn refusal(&self, outcome: Result<StepOutcome, Failure>) -> End {
        End::Aborted(match outcome {
            Ok(StepOutcome::Replayed) => Ok(Verdict::Replayed),
            Ok(StepOutcome::TokenReused) => Err(Error::token_mismatch().into()),
            Ok(StepOutcome::Overtaken) => Err(overtaken().into()),
            Ok(StepOutcome::Moved) => Err(Failure::Gone),
            Ok(StepOutcome::NotCommitted) => Err(Failure::NotHere(self.replica.view.leader())),
            Ok(_) => return End::Uncertain(Failure::unexpected()),
            Err(failure) if failure.is_uncertain() => Err(not_prepared()),
            Err(failure) => Err(failure),
        })
    }
}

fn errors(results: &[Results]) -> impl Iterator<Item = &Error> {
    results.iter().flatten().filter_map(|result| result.as_ref().err())
}

fn not_prepared() -> Failure {
    let what = "A partition of the transaction did not answer in time; nothing was written";
    let error = Error::new(ErrorKind::Unavailable, what).with_applied(Applied::No);
    error.with_retry(Retry::After(PAUSE_MAX)).into()
}
