//! Serves requests from the replicas on this node: writes through the host, reads from the engine.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, ready};
use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::{Answer as HostAnswer, Event, Refusal};
use stator_model::error::{Applied, Retry};
use stator_model::key::Key;
use stator_model::{Error, ErrorKind, Result};
use stator_replicas::load::LoadMeter;
use stator_replicas::mailbox::Refused;
use stator_replicas::reads::{Freshness, NotRead, ReadRequest};
use stator_replicas::{Claim, HostEvent, HostMailbox, Replica, Token};
use stator_server_base::runtime::may_block;
use stator_storage::engine::KeyRange;
use stator_storage::key::{hash_range, item_key};
use stator_storage::partition::evaluator::too_large_for_stream;
use stator_storage::partition::read::ReadError;
use stator_storage::partition::transactions::Step;
use stator_storage::partition::{PartitionOutcome, PartitionRequest, WriteError, WriteOutcome};
use tokio::sync::oneshot;

use crate::context::CallContext;
use crate::routing::{Attempt, may_lag, not_here};
use crate::serve::stages::TracedStages;
use crate::serve::{Service, one_turn};
use crate::throttling::{Limit, RETRY_AFTER, overloaded};

/// How long a read waits before it checks whether a full disk keeps the engine from applying
/// entries. If so, the read fails.
pub const APPLY_TIMEOUT: Duration = Duration::from_millis(200);

/// How long the finish of a committed transaction waits for another write of its partition.
pub const FINISH_LINGER: Duration = Duration::from_millis(25);

impl Service {
    /// Submits a write to a replica on this node, which evaluates and replicates it, and waits for
    /// the outcome. The write first waits for merges (R89), for locks (R51), and for a split (R63).
    pub fn write_here<'a>(
        &'a self,
        replica: &'a Replica,
        request: PartitionRequest,
        cx: &'a CallContext,
    ) -> impl Future<Output = Attempt<PartitionOutcome>> {
        let time_left = || cx.left(self.clock.monotonic_ns());
        let submitted = match self.admission.pace_write(replica, &request, time_left) {
            Ok(None) => Either::Left(self.submit_here(replica, request, cx)),
            Ok(Some(pause)) => {
                let submit = move |()| self.submit_here(replica, request, cx);
                Either::Right(tokio::time::sleep(pause).then(submit).boxed())
            }
            Err(error) => Either::Right(ready(Attempt::Done(Err(error))).boxed()),
        };
        submitted.then(move |attempt| match attempt {
            Attempt::Done(Ok(
                locked @ (PartitionOutcome::Locked { .. } | PartitionOutcome::Held(_)),
            )) => {
                let wait = async move {
                    self.transactions()?.write_after_locks(replica, locked, cx.deadline_ns).await
                };
                Either::Left(wait.map(Attempt::from).boxed())
            }
            attempt => Either::Right(ready(attempt)),
        })
    }

    /// Submits a request to a replica on this node, once.
    pub async fn submit_here(
        &self,
        replica: &Replica,
        request: PartitionRequest,
        cx: &CallContext,
    ) -> Attempt<PartitionOutcome> {
        let group = replica.spec.group;
        if replica.compared.is_suspect() {
            return Attempt::NotHere(None);
        }
        if let Err(error) = self.admission.admit_write(replica, &request) {
            return Attempt::Done(Err(error));
        }
        if LoadMeter::selects(cx.arrived_ns) {
            self.replicas.load.sample(group, request.keys().into_iter().map(Key::hash));
        }
        self.fetch(replica, || request.keys(), cx).await;
        let deadline_ns = cx.deadline_ns;
        let may_linger = !self.is_in_memory
            && matches!(&request, PartitionRequest::Transaction(step)
                if matches!(**step, Step::Finish(_, Some(_))));
        let event = |token| Event::Submit { group, request, deadline_ns, token };
        let written = match self.ask_host(replica, cx, may_linger, event).await {
            HostReply::Answer(HostAnswer::Outcome(PartitionOutcome::Gone)) => Attempt::StaleRoute,
            HostReply::Answer(HostAnswer::Outcome(outcome)) => {
                if group == CATALOG_GROUP {
                    // Wake the catalog's controller. It runs on the catalog's leader, which is this
                    // node.
                    self.catalog.changed.notify_waiters();
                }
                Attempt::Done(Ok(outcome))
            }
            HostReply::Answer(HostAnswer::Refused(refusal)) => refused(&refusal),
            // The host should answer only reads with `MayRead`, so treat the write's outcome as
            // unknown.
            HostReply::Answer(HostAnswer::MayRead) => Attempt::Done(Err(Error::uncertain(
                "The result of the write is unknown: read the item before you write it again",
            ))),
            HostReply::Dropped { has_begun: false } => Attempt::NotHere(None),
            HostReply::Dropped { has_begun: true } => {
                Attempt::Done(Err(Error::uncertain("the node is stopping")))
            }
            HostReply::TimedOut { has_begun: false } => refused(&Refusal::Expired),
            HostReply::TimedOut { has_begun: true } => Attempt::Done(Err(Error::new(
                ErrorKind::DeadlineExceeded,
                "The request timed out; it may have been applied",
            )
            .with_applied(Applied::Unknown))),
            HostReply::NotSent(error) => Attempt::Done(Err(error)),
        };
        if matches!(&written, Attempt::Done(Err(error)) if error.applied() == Applied::Unknown) {
            self.metrics.uncertain();
        }
        written
    }

    /// Reads from the engine of this node, without regard to locks.
    pub fn read_here<'a, T, F: Future<Output = Result<T, ReadError>> + Send>(
        &'a self,
        replica: &'a Replica,
        freshness: Freshness,
        cx: &'a CallContext,
        read: impl Fn() -> F + Send + Sync,
    ) -> impl Future<Output = Attempt<T>> {
        self.read_items_here(replica, freshness, Items::Keys(&[]), cx, read)
    }

    /// Reads from the engine of this node, after the transactions that have locked `items` (R50).
    pub(super) fn read_items_here<'a, T, F: Future<Output = Result<T, ReadError>> + Send>(
        &'a self,
        replica: &'a Replica,
        freshness: Freshness,
        items: Items<'a>,
        cx: &'a CallContext,
        read: impl Fn() -> F + Send + Sync,
    ) -> impl Future<Output = Attempt<T>> {
        let freshness = if cx.needs_leader() { Freshness::Strong } else { freshness };
        if LoadMeter::selects(cx.arrived_ns) {
            items.sample(&self.replicas.load, replica);
        }
        // A leader that has slept may have been replaced, so it asks a majority first (R90).
        let is_unproven =
            freshness == Freshness::Eventual && may_lag(replica, cx) && !cx.allows_stale;
        let checks = if is_unproven { Freshness::Strong } else { freshness };
        let request = LocalRead { service: self, items, freshness, cx };
        replica.read_checked(checks, request, read).map(move |read| match read {
            Ok(result) => self.check_read(replica, result),
            Err(NotRead::Elsewhere(leader)) => Attempt::NotHere(leader),
            Err(NotRead::Unconfirmed(refusal)) => refusal.then(|never| match never {}),
        })
    }

    fn check_read<T>(&self, replica: &Replica, result: Result<T, ReadError>) -> Attempt<T> {
        match result {
            Ok(value) => Attempt::Done(Ok(value)),
            Err(ReadError::Moved { .. }) => Attempt::StaleRoute,
            Err(ReadError::Refused(error)) => Attempt::Done(Err(error)),
            Err(ReadError::Fault(error)) => {
                if matches!(error, stator_storage::Error::Corruption { .. }) {
                    // Stop the damaged replica, and let another replica serve the read.
                    self.lifecycle.stop_replica(replica.spec.group, &error.to_string());
                    self.damage_found.notify_one();
                    return Attempt::NotHere(None);
                }
                Attempt::Done(Err(Error::internal(error.to_string())))
            }
        }
    }

    /// Confirms with a majority that this node still leads the partition.
    async fn confirm_leadership(
        &self,
        replica: &Replica,
        cx: &CallContext,
    ) -> Result<(), Attempt<Infallible>> {
        self.metrics.read_index();
        let (group, deadline_ns) = (replica.spec.group, cx.deadline_ns);
        let reply =
            self.ask_host(replica, cx, false, |token| Event::Read { group, deadline_ns, token });
        let reply = tokio::select! {
            biased;
            reply = reply => reply,
            why = self.engine_full() => HostReply::NotSent(
                Error::new(ErrorKind::Unavailable, why).with_retry(Retry::After(RETRY_AFTER)),
            ),
        };
        Err(match reply {
            HostReply::Answer(HostAnswer::MayRead) => return Ok(()),
            HostReply::Answer(HostAnswer::Refused(refusal)) => refused(&refusal),
            HostReply::Answer(HostAnswer::Outcome(_)) | HostReply::Dropped { .. } => {
                Attempt::NotHere(None)
            }
            HostReply::TimedOut { .. } => {
                Attempt::Done(Err(Error::new(ErrorKind::DeadlineExceeded, "The request timed out")))
            }
            HostReply::NotSent(error) => Attempt::Done(Err(error)),
        })
    }

    /// Resolves with an error message when a full disk keeps the engine from applying entries.
    /// Checks every `APPLY_TIMEOUT`, so that waiting reads fail before their deadline.
    async fn engine_full(&self) -> &'static str {
        loop {
            tokio::time::sleep(APPLY_TIMEOUT).await;
            if let Some(why) = self.disk_space.reads_refusal() {
                return why;
            }
        }
    }

    /// Runs a sleeping host on this thread. The thread also writes the log, if it may block or the
    /// log is in memory.
    async fn run_host(&self, replica: &Replica, is_busy: bool) {
        let writes_log = self.is_in_memory || may_block();
        // Requests that have arrived together share a turn. A thread that writes the log delays
        // the next request, so it always yields. The writes of the catalog follow each other, and
        // in memory they have no sync to share.
        if (is_busy || writes_log) && !(self.is_in_memory && replica.spec.group == CATALOG_GROUP) {
            let if_cancelled = RingOnDrop(&replica.host);
            tokio::task::yield_now().await;
            std::mem::forget(if_cancelled);
        }
        if writes_log {
            self.log.write_on_this_thread(|| replica.host.run());
        } else {
            replica.host.run();
        }
    }

    /// Sends an event to the host of a replica, and waits for the answer. With `may_linger`, the
    /// event waits briefly for the replica's next one, unless a request waits for a lock.
    pub async fn ask_host(
        &self,
        replica: &Replica,
        cx: &CallContext,
        may_linger: bool,
        event: impl FnOnce(Token) -> HostEvent,
    ) -> HostReply {
        let (token, mut answer) = oneshot::channel();
        let claim = if cx.trace.is_some() { Claim::timed() } else { Claim::default() };
        let _stages = cx.trace.as_deref().map(|trace| {
            let (clock, claim) = (&*self.clock, claim.clone());
            Box::new(TracedStages { trace, clock, asked_ns: clock.monotonic_ns(), claim })
        });
        let event = event(Token { answer: token, claim: claim.clone() });
        if may_linger {
            replica.defer(event);
            let mut release = ReleaseOnDrop(Some(replica));
            if !replica.locks.is_awaited()
                && let Ok(answer) = tokio::time::timeout(FINISH_LINGER, &mut answer).await
            {
                release.0 = None;
                let dropped = |_| HostReply::Dropped { has_begun: !claim.take() };
                return answer.map_or_else(dropped, HostReply::Answer);
            }
        } else if one_turn::is_collecting() && replica.host.accepts_requests() {
            replica.release_deferred();
            one_turn::collect(&replica.host, event);
        } else {
            replica.release_deferred();
            let is_busy = self.arrivals.record(self.clock.monotonic_ns());
            match replica.host.try_leave(event) {
                Ok(true) => self.run_host(replica, is_busy).await,
                Ok(false) => {}
                Err(Refused::Full(_)) => {
                    replica.host.ring();
                    return HostReply::NotSent(Limit::HostQueue.refuse(&self.metrics));
                }
                Err(Refused::Closed(_)) => return HostReply::NotSent(not_here(None)),
            }
        }
        let left = cx.left(self.clock.monotonic_ns());
        match tokio::time::timeout(left, answer).await {
            Ok(Ok(answer)) => HostReply::Answer(answer),
            // Taking the claim prevents the host from starting the request later.
            Ok(Err(_)) => HostReply::Dropped { has_begun: !claim.take() },
            Err(_) => HostReply::TimedOut { has_begun: !claim.take() },
        }
    }
}

/// Wakes a host when it is dropped.
pub(super) struct RingOnDrop<'a>(pub(super) &'a HostMailbox);

impl Drop for RingOnDrop<'_> {
    fn drop(&mut self) {
        self.0.ring();
    }
}

/// Gives the deferred events of a replica to its host when it is dropped.
struct ReleaseOnDrop<'a>(Option<&'a Replica>);

impl Drop for ReleaseOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(replica) = self.0.filter(|replica| replica.release_deferred()) {
            replica.host.ring();
        }
    }
}

/// The items that a read may return.
#[derive(Clone, Copy)]
pub(super) enum Items<'a> {
    Keys(&'a [Key]),
    /// All items from the first hash to the last one.
    Hashes(u64, u64),
    /// No items, but the change log, which a split parent still serves.
    Changes,
    /// The end of the change log. It is behind all answered transactions only once their locks are
    /// released.
    EndOfChanges,
}

impl Items<'_> {
    fn sample(self, load: &LoadMeter, replica: &Replica) {
        match self {
            Self::Keys(keys) => load.sample(replica.spec.group, keys.iter().map(Key::hash)),
            Self::Hashes(first, last) if first == last => load.sample(replica.spec.group, [first]),
            _ => {}
        }
    }

    fn ranges(self, table_id: u32) -> Vec<KeyRange> {
        let only = |key| {
            let start = item_key(table_id, key);
            KeyRange { end: Some([&start[..], &[0]].concat().into()), start }
        };
        match self {
            Self::Keys(keys) => keys.iter().map(only).collect(),
            Self::Hashes(first, last) => vec![hash_range(table_id, first, last)],
            Self::Changes => Vec::new(),
            Self::EndOfChanges => vec![hash_range(table_id, 0, u64::MAX)],
        }
    }
}

/// A request that reads from a replica on this node.
struct LocalRead<'a> {
    service: &'a Service,
    items: Items<'a>,
    /// Decides how the read waits for locks, even if it confirms the leadership like a strong one.
    freshness: Freshness,
    cx: &'a CallContext,
}

impl ReadRequest for LocalRead<'_> {
    type Error = Attempt<Infallible>;

    fn arrived_ns(&self) -> u64 {
        self.cx.arrived_ns
    }

    fn now_ns(&self) -> u64 {
        self.service.clock.monotonic_ns()
    }

    fn confirm_leadership<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> BoxFuture<'a, Result<(), Self::Error>> {
        self.service.confirm_leadership(replica, self.cx).boxed()
    }

    fn confirm_term<'a>(&'a self, replica: &'a Replica) -> BoxFuture<'a, Option<u64>> {
        self.service.confirm_term(replica, self.cx).boxed()
    }

    fn reads_only_changes(&self) -> bool {
        matches!(self.items, Items::Changes | Items::EndOfChanges)
    }

    fn await_locks<'a>(
        &'a self,
        replica: &'a Replica,
        _: Freshness,
    ) -> Option<BoxFuture<'a, Result<(), Self::Error>>> {
        let freshness = self.freshness;
        let (ranges, deadline_ns) = (self.items.ranges(replica.spec.table_id), self.cx.deadline_ns);
        if ranges.is_empty() {
            return None;
        }
        let wait = move |freshness| async move {
            self.service.transactions()?.before_read(replica, &ranges, freshness, deadline_ns).await
        };
        Some(Box::pin(async move {
            if freshness == Freshness::Eventual
                && let Some(time) = self.time_for_own_writes(replica)
            {
                drop(tokio::time::timeout(time, wait(Freshness::Strong)).await);
                return Ok(());
            }
            wait(freshness).await.map_err(|failure| Err(failure).into())
        }))
    }
}

impl LocalRead<'_> {
    /// How long to wait for locks that may belong to a transaction which this node has answered.
    fn time_for_own_writes(&self, replica: &Replica) -> Option<Duration> {
        let (router, group) = (&self.service.router, replica.spec.group);
        let hash = match self.items {
            Items::Keys(keys) => router.last_written(group, keys.iter().map(Key::hash)),
            Items::Hashes(first, last) => (first == last).then_some(first),
            Items::Changes | Items::EndOfChanges => None,
        };
        let deadline_ns = router.own_write_deadline(group, hash, Some(replica), self.cx)?;
        deadline_ns.checked_sub(self.now_ns()).map(Duration::from_nanos)
    }
}

/// The result of a request to a host.
#[derive(Debug)]
pub enum HostReply {
    Answer(HostAnswer<PartitionOutcome>),
    /// The host has stopped. `has_begun` tells whether it had started the request, which may then
    /// be applied.
    Dropped {
        has_begun: bool,
    },
    TimedOut {
        has_begun: bool,
    },
    /// The host has not received the request.
    NotSent(Error),
}

fn refused<T>(refusal: &Refusal) -> Attempt<T> {
    match refusal {
        Refusal::NotLeader(leader) => Attempt::NotHere(*leader),
        Refusal::NoGroup | Refusal::Stopped(_) => Attempt::NotHere(None),
        Refusal::Throttled => Attempt::Done(Err(overloaded())),
        Refusal::Expired => Attempt::Done(Err(Error::new(
            ErrorKind::DeadlineExceeded,
            "The request timed out; it was not applied",
        ))),
        _ => Attempt::Done(Err(Error::uncertain(
            "The partition's leader changed during the request: it may have been applied",
        ))),
    }
}

/// Converts the outcome of one write.
pub(crate) fn write_outcome(
    outcome: WriteOutcome,
) -> Attempt<stator_storage::partition::WriteAnswer> {
    match outcome {
        Ok(answer) => Attempt::Done(Ok(answer)),
        Err(WriteError::Moved { .. }) => Attempt::StaleRoute,
        Err(WriteError::NoRoom) => Attempt::Done(Err(too_large_for_stream())),
        Err(WriteError::Refused(error)) => Attempt::Done(Err(error)),
    }
}
