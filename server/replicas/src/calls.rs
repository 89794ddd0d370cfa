//! Decides what a retry may write, and deletes old records of calls, in the partitions that this
//! node leads. `docs/decisions/036-calls-take-effect-once.md` says why it is safe.
//!
//! ```text
//!  retry ──▶ search ── not found ──▶ fence ──▶ search ── not found ──▶ write, with the fence
//!              └─ found: the first answer ◀───────┘
//! ```
//!
//! Once the fence is applied, each earlier attempt is in the engine or will never write. The first
//! search only saves most retries their fence.

mod transaction;
mod truncation;

use std::sync::Arc;
use std::time::Duration;

use stator_model::call::CallAttempt;
use stator_model::key::Key;
use stator_model::limits::REMEMBERED_WRITES_MAX;
use stator_model::{Error, ErrorKind};
use stator_storage::engine::{Engine, Reader};
use stator_storage::partition::calls::{
    CallGap, CallIndex, CallStep, CallTicket, KeptAnswer, OldRecords, Retention, WriteId,
};
use stator_storage::partition::evaluator::overtaken;
use stator_storage::partition::generation::GenerationTicket;
use stator_storage::partition::transactions::records::{Record as _, Summary};
use stator_storage::partition::{PartitionOutcome, PartitionRequest, PartitionSpec};
use tokio::sync::Mutex;

use crate::lifecycle::lost_quorum::INDEX_STEP;
use crate::supervisor::{REFUSED, Round, Supervisor, Visit};
use crate::transactions::{Call, Failure, Reply, Transactions};
use crate::{Replica, Resources};

/// The pause between two passes that index new records and delete old ones.
const INTERVAL: Duration = Duration::from_secs(5);

/// How long the deletion of one batch of records may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// The index of a replica's calls, with the data that it describes. Empty unless the replica leads.
#[derive(Default)]
pub struct IndexedCalls(Arc<Mutex<(CallIndex, Option<GenerationTicket>)>>);

/// What a partition knows about the earlier attempts of a retry.
pub struct RetryLookup {
    /// For each key, the answer of the attempt that has written its item.
    pub answers: Vec<Option<KeptAnswer>>,
    /// Lets the retry write the other items. `None` if none is left.
    pub ticket: Option<CallTicket>,
}

/// The recent calls of the partitions that a node leads.
#[derive(Clone)]
pub struct Calls {
    pub transactions: Transactions,
    pub engine: Arc<dyn Engine>,
}

impl Calls {
    /// Like [`Transactions::serve`], for the `attempt` of a client's call or for a truncation.
    ///
    /// # Errors
    /// Also those of [`Calls::recall`].
    pub async fn serve(
        &self,
        replica: &Arc<Replica>,
        (call, attempt): (Call, Option<CallAttempt>),
        deadline_ns: u64,
    ) -> Result<Reply, Failure> {
        match (call, attempt) {
            (Call::Run(run), Some(attempt)) => {
                self.run_transaction(replica, &run, attempt, deadline_ns).await.map(Reply::Verdict)
            }
            (Call::ReadCalls(from), _) => {
                Box::pin(self.read_page(replica, from, deadline_ns)).await
            }
            (Call::InheritCalls(page), _) => {
                let request = PartitionRequest::Calls(CallStep::Inherit(page));
                Box::pin(self.transactions.submit(replica, request, deadline_ns)).await?;
                Ok(Reply::Finished)
            }
            (call, _) => self.transactions.serve(replica, call, deadline_ns).await,
        }
    }

    /// Finds the items that earlier attempts of a call have written, and keeps those attempts from
    /// writing the others.
    ///
    /// # Errors
    /// The replica does not lead, a later attempt has arrived, or the partition may have forgotten
    /// the call. This attempt has written nothing.
    pub async fn recall(
        &self,
        replica: &Replica,
        call: CallAttempt,
        keys: &[Key],
        deadline_ns: u64,
    ) -> Result<RetryLookup, Failure> {
        let (answers, _) = self.search(replica, call, keys, 0, deadline_ns).await?;
        let missing = keys.iter().zip(&answers).filter(|(_, answer)| answer.is_none());
        let missing: Vec<_> = missing.map(|(key, _)| key.clone()).collect();
        if missing.is_empty() {
            return Ok(RetryLookup { answers, ticket: None });
        }
        let request = PartitionRequest::Calls(CallStep::Fence(call, missing));
        let fence = match self.transactions.submit(replica, request, deadline_ns).await? {
            PartitionOutcome::Fenced(fence) => fence.ok_or_else(overtaken)?,
            _ => return Err(Failure::unexpected()),
        };
        let (again, gap) = self.search(replica, call, keys, fence.index(), deadline_ns).await?;
        // A record may have expired since the first search.
        let answers: Vec<_> = answers.into_iter().zip(again).map(|(a, b)| a.or(b)).collect();
        if answers.iter().all(Option::is_some) {
            return Ok(RetryLookup { answers, ticket: None });
        }
        if gap.losses < losses_before(fence.index())
            || gap.until_ms > self.transactions.tokens_from_ms()
        {
            return Err(forgotten().into());
        }
        Ok(RetryLookup { answers, ticket: Some(CallTicket { id: call.id, fence: Some(fence) }) })
    }

    /// Searches the applied entries, which include `index`. Also returns the gap after the search.
    async fn search(
        &self,
        replica: &Replica,
        call: CallAttempt,
        keys: &[Key],
        index: u64,
        deadline_ns: u64,
    ) -> Result<(Vec<Option<KeptAnswer>>, CallGap), Failure> {
        let writes: Vec<_> = keys.iter().map(|key| WriteId::new(call.id, key)).collect();
        let found = self.with_index(replica, index, move |calls, reader, spec| {
            Ok((calls.find(reader, spec, &writes)?, gap_of(reader, spec)?))
        });
        // A new leader may need long for its index. That work continues for the next attempt.
        let runtime = &self.transactions.runtime;
        let left = Duration::from_nanos(deadline_ns.saturating_sub(runtime.clock.monotonic_ns()));
        let late =
            || Error::uncertain("The search for earlier attempts of this call has timed out");
        runtime.timeout(left, found).await.ok_or_else(late)?
    }

    /// Like [`Calls::read_data`], with an index of all applied entries. These include `index`.
    async fn with_index<T, R>(&self, replica: &Replica, index: u64, read: R) -> Result<T, Failure>
    where
        T: Send + 'static,
        R: FnOnce(&mut CallIndex, &dyn Reader, &PartitionSpec) -> stator_storage::Result<T>,
        R: Send + 'static,
    {
        let mut indexed = replica.calls.0.clone().lock_owned().await;
        let applied = replica.view.applied().max(index);
        self.read_data(replica, move |reader, spec, ticket| {
            let (calls, described) = &mut *indexed;
            if described.replace(ticket) != Some(ticket) {
                *calls = CallIndex::default();
            }
            calls.catch_up(reader, spec, applied)?;
            read(calls, reader, spec)
        })
        .await
    }

    /// Runs `read` on a thread that may block. It fails if the replica's data is replaced meanwhile.
    async fn read_data<T, R>(&self, replica: &Replica, read: R) -> Result<T, Failure>
    where
        T: Send + 'static,
        R: FnOnce(&dyn Reader, &PartitionSpec, GenerationTicket) -> stator_storage::Result<T>,
        R: Send + 'static,
    {
        let not_here = || Failure::NotHere(replica.view.leader());
        let ticket = replica.data.note();
        let ticket = ticket.filter(|_| replica.view.serves() && !replica.data.is_released());
        let ticket = ticket.ok_or_else(not_here)?;
        let (engine, spec) = (self.engine.clone(), replica.spec.clone());
        let read = move || read(engine.as_ref(), &spec, ticket);
        match self.transactions.runtime.run_blocking(read).await {
            Ok(result) if replica.data.holds(ticket) => {
                result.map_err(|error| Error::internal(error.to_string()).into())
            }
            _ => Err(not_here()),
        }
    }

    /// Which records to keep now, and whether the nodes agree on that time.
    fn retention(&self) -> (Retention, bool) {
        let Transactions { service, runtime, .. } = &self.transactions;
        let (from_ms, agreed_ms) = (self.transactions.tokens_from_ms(), service.agreed_ms());
        let retention = Retention {
            now_ms: agreed_ms.unwrap_or_else(|| runtime.clock.wall_ms()),
            from_ms: agreed_ms.map_or(0, |_| from_ms),
            writes_max: REMEMBERED_WRITES_MAX,
        };
        (retention, agreed_ms.is_some())
    }

    /// Adds the round that deletes old records. It waits until `is_enabled` returns true.
    #[doc(hidden)]
    pub fn add_to(
        self,
        supervisor: Supervisor,
        node: Arc<Resources>,
        is_enabled: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Supervisor {
        supervisor.with_round("the removal of old calls", INTERVAL, |round| {
            self.sweep(node, round, is_enabled)
        })
    }

    async fn sweep(self, node: Arc<Resources>, round: Round, is_enabled: impl Fn() -> bool) {
        loop {
            self.transactions.runtime.sleep(INTERVAL).await;
            for replica in node.replicas.matching(|replica| !replica.view.serves()) {
                if let Ok(mut indexed) = replica.calls.0.try_lock() {
                    *indexed = Default::default();
                }
            }
            for leadership in round.all() {
                let replica = &leadership.replica;
                if is_enabled() && !replica.data.is_released() && !replica.spec.is_index() {
                    round.visit(&leadership, self.forget(replica, node.batches.tombstones)).await;
                }
            }
        }
    }

    /// Deletes a partition's outdated records in batches of `count`, and dates a loss of entries.
    async fn forget(&self, replica: &Replica, count: usize) -> Visit<()> {
        let (transactions, applied) = (&self.transactions, replica.view.applied());
        let losses = losses_before(applied);
        if losses == 0 && replica.calls.0.try_lock().is_ok_and(|it| it.0.is_empty_through(applied))
        {
            return Ok(());
        }
        // Only what has expired by now, so that the visit ends under load.
        let (limits, is_agreed) = self.retention();
        let now_ms = is_agreed.then_some(limits.now_ms);
        loop {
            let found = self.with_index(replica, 0, move |calls, reader, spec| {
                Ok((calls.outdated(reader, spec, limits, count)?, gap_of(reader, spec)?))
            });
            let (OldRecords { keys, gap_until_ms }, stored) = match found.await {
                Ok(found) => found,
                Err(Failure::Error(error)) => return Err(error.to_string()),
                Err(_) => return Ok(()),
            };
            let gap = match now_ms.filter(|_| stored.losses < losses) {
                Some(now_ms) => CallGap { losses, until_ms: gap_until_ms.max(now_ms) },
                None if keys.is_empty() => return Ok(()),
                None => CallGap { until_ms: gap_until_ms, ..stored },
            };
            let request = PartitionRequest::Calls(CallStep::Forget(keys, gap));
            match transactions.submit(replica, request, transactions.after(STEP_TIMEOUT)).await {
                Ok(_) => {}
                Err(Failure::Error(_)) => return Err(REFUSED.to_owned()),
                Err(_) => return Ok(()),
            }
        }
    }
}

/// Grows with each loss of entries, because a group then skips indexes (R33, R35).
const fn losses_before(index: u64) -> u64 {
    index / INDEX_STEP
}

fn gap_of(reader: &dyn Reader, spec: &PartitionSpec) -> stator_storage::Result<CallGap> {
    Ok(Summary::read(reader, &Summary::key(spec.group))?.unwrap_or_default().call_gap)
}

fn forgotten() -> Error {
    Error::new(
        ErrorKind::AnswerLost,
        "An earlier attempt of this call may have been applied: its partition has lost writes, or \
         could not remember all calls. Read the item before you write it again",
    )
}
