//! Connects [`Transactions`] to this node: to its hosts, to the leaders on other nodes, and to its
//! metrics. `wire` encodes the calls between nodes, and `memory` admits the items that are read.
//! [`Coordinator`] lets other parts wait for transactions.

mod coordinator;
mod memory;
mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use stator_model::api::Memory;
use stator_model::error::Retry;
use stator_model::{Error, ErrorKind, Result};
use stator_proto::operation::Effect;
use stator_proto::peer::v1::Operation;
use stator_replicas::Replica;
use stator_replicas::reads::Freshness;
use stator_replicas::transactions::{
    Call, Failure, Reply, TransactionEvent, TransactionService, Transactions, Verdict,
};
use stator_server_base::clock::Clock as _;
use stator_server_base::errors::unavailable;
use stator_storage::partition::transactions::{Place, Step, StepOutcome, tokens};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};

pub(super) use self::coordinator::Coordinator;
use crate::catalog::table::Table;
use crate::context::{CallContext, Caller};
use crate::routing::{Attempt, Forwarded, Located, PartitionCall, not_here};
use crate::serve::Service;
use crate::throttling::RETRY_AFTER;

/// A reply, and for a replay the read units of its actions, in the order of the shares.
type ReplyWithUnits = (Option<Reply>, Bytes);

impl Service {
    /// The coordinator of this node.
    ///
    /// # Errors
    /// The node is being dropped.
    pub(crate) fn transactions(&self) -> Result<Transactions> {
        self.coordinator.transactions()
    }

    /// Makes the leader of a partition serve a call. `None` if a table has changed or is deleted.
    pub async fn call_leader(
        &self,
        to: &Place,
        call: &Call,
        cx: &CallContext,
    ) -> Result<Option<Reply>> {
        Ok(self.call_with_units(to, call, cx).await?.0)
    }

    /// Like [`Service::call_leader`], and also returns the read units of a replay.
    pub(super) async fn call_with_units(
        &self,
        to: &Place,
        call: &Call,
        cx: &CallContext,
    ) -> Result<ReplyWithUnits> {
        let is_deleted = &AtomicBool::new(false);
        let locate = || async move {
            let table = self.table_of(to, cx).await?;
            is_deleted.store(table.is_none(), Ordering::Relaxed);
            let deleted = || Error::new(ErrorKind::ResourceNotFound, "The table is deleted");
            Ok(Located::by_hash(table.ok_or_else(deleted)?, to.hash, ()))
        };
        match self.route_call(locate, call, cx).await {
            Err(_) if is_deleted.load(Ordering::Relaxed) => Ok((None, Bytes::new())),
            result => result,
        }
    }

    /// Calls the partition at `index` of a table that is being deleted or created.
    pub fn call_partition<'a>(
        &'a self,
        table: &'a Arc<Table>,
        index: usize,
        call: Call,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            let locate = || std::future::ready(Ok(Located::at(table.clone(), index, ())));
            let (reply, _) = self.route_call(locate, &call, cx).await?;
            reply.ok_or_else(|| unavailable("the partition has split, or is sealed"))
        })
    }

    async fn route_call<L: Future<Output = Result<Located<()>>>>(
        &self,
        locate: impl Fn() -> L,
        call: &Call,
        cx: &CallContext,
    ) -> Result<ReplyWithUnits> {
        let call = PartitionCall {
            freshness: Freshness::Strong,
            prefers_leader: false,
            serve: |replica: Arc<Replica>, ()| async move {
                self.serve_call(&replica, call.clone(), cx).await
            },
            request: || call,
            answer: |(reply, units): ReplyWithUnits| self.admit_reply(reply).map(|it| (it, units)),
            if_outdated: || None,
        };
        self.router.route(cx, locate, call).await
    }

    /// The table of a place, even while it is being deleted. `None` once it is gone.
    async fn table_of(&self, place: &Place, cx: &CallContext) -> Result<Option<Arc<Table>>> {
        match self.records.table(&place.table_name, cx).await {
            Ok(table) if table.record.id == place.table_id => Ok(Some(table)),
            Err(error) if error.kind() != ErrorKind::ResourceNotFound => Err(error),
            _ => {
                self.catalog.tables.remove(&place.table_name);
                let record = Box::pin(self.records.table_record(&place.table_name, cx)).await?;
                let record = record.filter(|record| record.id == place.table_id);
                Ok(record.map(|record| self.records.with_splits(Arc::new(Table::new(record)), cx)))
            }
        }
    }

    /// Serves a call that another node has sent, and returns the encoded reply. After a pause of
    /// this node, `if_late` gives the error for a call that would start work.
    pub async fn serve_forwarded_call(
        &self,
        replica: &Arc<Replica>,
        message: Bytes,
        if_late: Option<BoxFuture<'_, Error>>,
        cx: &CallContext,
    ) -> Result<Bytes> {
        let (bytes, call) = (message.len(), wire::decode_call(message)?);
        // Finishing and asking are not refused, because they end waits (R52).
        let _permit = match call {
            Call::Run(_) | Call::Prepare(..) => match if_late {
                Some(refusal) => return Err(refusal.await),
                None => Some(self.admission.admit(Memory::MessageTwice, bytes)?),
            },
            Call::Finish(..) | Call::Ask(_) | Call::Close => None,
            Call::ReadCalls(_) | Call::InheritCalls(_) => None,
        };
        match self.serve_call(replica, call, cx).await {
            Attempt::Done(reply) => wire::encode_reply(reply?),
            _ => Err(not_here(None)),
        }
    }

    /// The future is boxed, because a call can cause further calls.
    fn serve_call<'a>(
        &'a self,
        replica: &'a Arc<Replica>,
        call: Call,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Attempt<ReplyWithUnits>> {
        Box::pin(async move {
            let traced = cx.trace.as_ref().map(|trace| (trace, self.clock.monotonic_ns()));
            let token = match &call {
                Call::Run(it) => it.token.clone().map(|token| (it.home.place.hash, token)),
                _ => None,
            };
            let served = async {
                let time_left = || cx.left(self.clock.monotonic_ns());
                if let Call::Run(run) = &call
                    && let Some(pause) = self.admission.pace_transaction(replica, run, time_left)?
                {
                    tokio::time::sleep(pause).await;
                }
                self.calls()?.serve(replica, (call, cx.call), cx.deadline_ns).await
            };
            let served = served.await;
            if let Some((trace, begun_ns)) = traced {
                trace.stage("transaction", begun_ns, self.clock.monotonic_ns());
            }
            let units = match (&served, token) {
                (Ok(Reply::Verdict(Verdict::Replayed)), Some((hash, token))) => {
                    tokens::read_units(self.engine.as_ref(), replica.spec.table_id, hash, &token)
                }
                _ => Bytes::new(),
            };
            match served {
                Err(Failure::Gone) => Attempt::Done(Ok((None, units))),
                served => served.map(|reply| (Some(reply), units)).into(),
            }
        })
    }

    fn context_until(&self, deadline_ns: u64) -> CallContext {
        let now_ns = self.clock.monotonic_ns();
        CallContext::new(Caller::Background, "transaction".into(), now_ns, deadline_ns)
    }
}

impl TransactionService for Service {
    fn submit<'a>(
        &'a self,
        replica: &'a Replica,
        request: PartitionRequest,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<PartitionOutcome, Failure>> {
        Box::pin(async move {
            let commits_locks = matches!(&request, PartitionRequest::Transaction(step)
                if matches!(&**step, Step::Commit(commit) if !commit.places.is_empty()));
            if commits_locks {
                self.faults.before_commit();
            }
            match self.submit_here(replica, request, &self.context_until(deadline_ns)).await {
                Attempt::Done(result) => {
                    let mut outcome = result?;
                    if let PartitionOutcome::Transaction(StepOutcome::Evaluated(part)) =
                        &mut outcome
                    {
                        if commits_locks && !part.has_failed() {
                            self.faults.after_commit();
                        }
                        self.admit_items(std::slice::from_mut(&mut part.results))?;
                    }
                    Ok(outcome)
                }
                Attempt::NotHere(leader) => Err(Failure::NotHere(leader)),
                Attempt::NoAnswer(_) | Attempt::StaleRoute => Err(Failure::NotHere(None)),
            }
        })
    }

    fn call<'a>(
        &'a self,
        to: &'a Place,
        call: Call,
        deadline_ns: u64,
    ) -> BoxFuture<'a, Result<Reply, Failure>> {
        Box::pin(async move {
            let finishes_commit = matches!(call, Call::Finish(_, Some(_)));
            if finishes_commit && let Some(delay) = self.faults.finish_delay(to.hash) {
                tokio::time::sleep(delay).await;
            }
            match self.call_leader(to, &call, &self.context_until(deadline_ns)).await {
                Ok(reply) => {
                    if finishes_commit {
                        self.faults.after_finish();
                    }
                    reply.ok_or(Failure::Gone)
                }
                // Another partition has no leader. The caller must not take this for a fault of
                // the partition that it has called.
                Err(error) if error.retry() == Retry::Elsewhere => {
                    Err(error.with_retry(Retry::After(RETRY_AFTER)).into())
                }
                Err(error) => Err(error.into()),
            }
        })
    }

    fn agreed_ms(&self) -> Option<u64> {
        self.time.agreed_ms()
    }

    fn older_than(&self, age: Duration) -> Option<u64> {
        self.time.older_than(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
    }

    fn record(&self, event: TransactionEvent) {
        self.metrics.transactions.record(event);
    }
}

impl<T> From<Result<T, Failure>> for Attempt<T> {
    fn from(result: Result<T, Failure>) -> Self {
        match result {
            Ok(value) => Self::Done(Ok(value)),
            Err(Failure::Error(error)) => Self::Done(Err(error)),
            Err(Failure::NotHere(leader)) => Self::NotHere(leader),
            Err(Failure::Gone) => Self::StaleRoute,
        }
    }
}

/// Every call counts as a write, so that routing never sends it twice (R49).
impl Forwarded for &Call {
    type Answer = ReplyWithUnits;

    fn effect(&self) -> Effect {
        Effect::Write
    }

    fn encode(self) -> Result<(Operation, Bytes)> {
        Ok((Operation::Transaction, wire::encode_call(self)))
    }

    fn decode(_: Operation, bytes: Bytes) -> Result<Self::Answer> {
        wire::decode_reply(bytes)
    }
}
