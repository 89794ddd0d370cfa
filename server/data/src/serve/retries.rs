//! Applies the writes of a call once, however many of its attempts arrive.
//!
//! A first attempt only passes its id to the partition. A retry asks [`Calls`] which of its items are
//! written already, answers for those as the earlier attempt did, and writes the others.

use std::fmt::Display;

use futures::future::BoxFuture;
use stator_model::api::ItemCollectionMetrics;
use stator_model::call::CallAttempt;
use stator_model::error::{Applied, ErrorCode};
use stator_model::write::PreparedWrite;
use stator_model::{EncodedItem, Error, ErrorKind, Result};
use stator_replicas::Replica;
use stator_replicas::calls::{Calls, RetryLookup};
use stator_replicas::reads::Freshness;
use stator_replicas::transactions::Failure;
use stator_server_base::formats::WITH_CALL_IDS;
use stator_storage::partition::calls::{CallTicket, KeptAnswer, KeptAttributes};
use stator_storage::partition::{PartitionOutcome, PartitionRequest, WriteAnswer, WriteOutcome};

use super::local::Items;
use crate::context::CallContext;
use crate::routing::{Attempt, other_answer};
use crate::serve::Service;

/// How a client names an attempt of a write.
#[derive(Clone, Copy, Debug)]
pub struct NamedAttempt<'a> {
    /// The client's id of the call.
    pub id: &'a [u8],
    pub number: Option<u32>,
    pub operation: &'a str,
    /// The request, which has the same bytes in each attempt.
    pub request: &'a [u8],
}

impl NamedAttempt<'_> {
    fn of_caller(&self, caller: &impl Display) -> Option<CallAttempt> {
        let caller = caller.to_string();
        let context = [caller.as_bytes(), self.operation.as_bytes(), self.request];
        CallAttempt::new(self.id, self.number, &context)
    }
}

impl Service {
    /// Whether the cluster's format lets it remember calls.
    pub fn remembers_calls(&self) -> bool {
        self.catalog.written_format() >= WITH_CALL_IDS
    }

    /// Returns the value for [`CallContext::call`]. `None` if the id is malformed, or the cluster
    /// remembers no calls.
    ///
    /// # Errors
    /// `Unavailable` if this node does not learn the cluster's format in time.
    pub async fn identify(
        &self,
        attempt: NamedAttempt<'_>,
        cx: &CallContext,
    ) -> Result<Option<CallAttempt>> {
        if !self.catalog.has_started() {
            Box::pin(self.await_start(cx)).await?;
        }
        Ok(attempt.of_caller(&cx.caller).filter(|_| self.remembers_calls()))
    }

    /// The recent calls of the partitions that this node leads.
    ///
    /// # Errors
    /// The node is being dropped.
    pub fn calls(&self) -> Result<Calls> {
        Ok(Calls { transactions: self.transactions()?, engine: self.engine.clone() })
    }

    /// Submits a client's `Write` or `Writes` to a replica on this node, and meters it.
    pub(super) async fn write_items_here(
        &self,
        replica: &Replica,
        table_name: &str,
        request: PartitionRequest,
        cx: &CallContext,
    ) -> Attempt<PartitionOutcome> {
        let outcome = match cx.call {
            Some(call) if call.is_retry() => self.retry_here(replica, call, request, cx).await,
            call => {
                let request = cx.metered(request.in_call(call.map(CallTicket::first)));
                self.write_here(replica, request, cx).await
            }
        };
        outcome.then(|outcome| Ok(cx.read_meter(table_name, outcome)))
    }

    /// The future is boxed, so that first attempts do not pay for it.
    #[inline(never)]
    fn retry_here<'a>(
        &'a self,
        replica: &'a Replica,
        call: CallAttempt,
        request: PartitionRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Attempt<PartitionOutcome>> {
        Box::pin(async move {
            match request {
                PartitionRequest::Write(write) => {
                    self.retry_writes(replica, call, vec![write], cx).await.then(|mut outcomes| {
                        outcomes.pop().map(PartitionOutcome::Write).ok_or_else(other_answer)
                    })
                }
                PartitionRequest::Writes(writes) => {
                    let outcomes = self.retry_writes(replica, call, writes, cx).await;
                    outcomes.then(|outcomes| Ok(PartitionOutcome::Writes(outcomes)))
                }
                _ => Attempt::Done(Err(other_answer())),
            }
        })
    }

    async fn retry_writes(
        &self,
        replica: &Replica,
        call: CallAttempt,
        writes: Vec<PreparedWrite>,
        cx: &CallContext,
    ) -> Attempt<Vec<WriteOutcome>> {
        let keys: Vec<_> = writes.iter().map(|write| write.key.clone()).collect();
        let recalled = async { self.calls()?.recall(replica, call, &keys, cx.deadline_ns).await };
        let recalled: Result<_, Failure> = recalled.await;
        let RetryLookup { answers, ticket } = match recalled {
            Ok(recalled) => recalled,
            Err(failure) => return Err(failure).into(),
        };
        let (mut known, mut left) = (Vec::new(), Vec::new());
        for (write, kept) in writes.into_iter().zip(answers) {
            let Some(kept) = kept else {
                known.push(None);
                left.push(write);
                continue;
            };
            match self.first_answer(replica, &write, &kept, cx).await {
                Attempt::Done(Ok(answer)) => known.push(Some((answer, kept.usage))),
                failed => return failed.then(|_| Ok(Vec::new())),
            }
        }
        let written = match ticket {
            Some(_) => {
                let request = cx.metered(PartitionRequest::Writes(left).in_call(ticket));
                self.write_here(replica, request, cx).await
            }
            None => Attempt::Done(Ok(PartitionOutcome::Writes(Vec::new()))),
        };
        written.then(|outcome| {
            let table_name = replica.spec.table_name.as_str();
            let PartitionOutcome::Writes(written) = cx.read_meter(table_name, outcome) else {
                return Err(other_answer());
            };
            if known.iter().any(Option::is_some) {
                self.metrics.recognized_retry();
            }
            let mut written = written.into_iter();
            let outcome = |known| match known {
                Some((answer, usage)) => {
                    cx.add_usage(table_name, || usage);
                    Ok(Ok(answer))
                }
                None => written.next().ok_or_else(other_answer),
            };
            known.into_iter().map(outcome).collect()
        })
    }

    /// The answer of the attempt that has applied a write.
    async fn first_answer(
        &self,
        replica: &Replica,
        write: &PreparedWrite,
        kept: &KeptAnswer,
        cx: &CallContext,
    ) -> Attempt<WriteAnswer> {
        let attributes = match &kept.attributes {
            KeptAttributes::None => Attempt::Done(Ok(None)),
            KeptAttributes::Whole(item) => Attempt::Done(Ok(Some(item.clone()))),
            hashed @ KeptAttributes::Hashed(_) => {
                let read = || self.read_item(replica, &write.key, cx);
                let items = Items::Keys(std::slice::from_ref(&write.key));
                let item = self.read_items_here(replica, Freshness::Strong, items, cx, read).await;
                item.then(|item| rebuilt(write, item.as_ref(), hashed))
            }
        };
        let schema = &replica.spec.key_schema;
        let item_collection_metrics =
            kept.collection_bytes.map(|bytes| ItemCollectionMetrics::of(&write.key, schema, bytes));
        attributes.then(|attributes| Ok(WriteAnswer { attributes, item_collection_metrics }))
    }
}

/// The error of a retried batch that is partly done: see [`CallContext::is_clients_retry`].
pub(crate) fn retry_again() -> Error {
    let what = "Some writes of the batch cannot be served now: retry the call";
    Error::new(ErrorKind::Throttling, what).with_applied(Applied::Unknown)
}

/// The attributes that a write has returned, if its item still has them.
fn rebuilt(
    write: &PreparedWrite,
    item: Option<&EncodedItem>,
    kept: &KeptAttributes,
) -> Result<Option<EncodedItem>> {
    let attributes = item.map(|item| write.returned_of_new(item)).transpose()?.flatten();
    if KeptAttributes::of(attributes.as_ref()) == *kept {
        return Ok(attributes);
    }
    let what = "An earlier attempt of this call was applied. The attributes that it returned \
                exceeded 1 KiB, and are not kept. Do not repeat the write";
    Err(Error::new(ErrorKind::AnswerLost, what).with_code(ErrorCode::AlreadyApplied))
}
