//! [`IndexConfirmations`] confirms that a global index has every answered write, before a strong
//! read of it (R83).
//!
//! A round asks the leader of each partition of the table. The leader reads its applied index in a
//! strong read that waits for its locks, and answers when the global index has all entries up to
//! there. Unlike in `index_waits`, any doubt fails the round.

use std::future::ready;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message;
use stator_catalog::indexes::IndexRecord;
use stator_model::{Error, Result};
use stator_proto::operation::Effect;
use stator_proto::peer::v1::{ConfirmIndexRequest, ConfirmIndexResponse, Operation};
use stator_replicas::feeds::FeedProgress;
use stator_replicas::reads::Freshness;
use stator_replicas::runtime::{Executor, until};
use stator_replicas::{Replica, Resources};
use stator_server_base::clock::Clock;
use stator_server_base::errors::unavailable;
use stator_server_base::metrics::Metrics;
use stator_storage::engine::Engine;
use stator_storage::partition::read::ReadError;
use stator_storage::partition::{AppliedRecord, Settings, TableIndex};
use tokio::time::{sleep, timeout};

use super::contexts::Contexts;
use super::index_rounds::IndexRounds;
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::routing::{Attempt, Forwarded, Located, PartitionCall, Router, not_here};
use crate::serve::ServiceContext;

const PARTITIONS_AT_ONCE: usize = 64;
/// A round has a deadline of its own, so that an impatient read does not fail the others.
const ROUND_TIMEOUT: Duration = Duration::from_secs(6);
/// How often a waiting leader checks that it still leads, and that the index still exists.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Reads from the replicas on this node.
pub(super) trait FeedTargetSource: Send + Sync {
    /// Calls [`read_feed_target`] in a strong read that waits for all locks of the partition.
    fn read_feed_target<'a>(
        &'a self,
        replica: &'a Replica,
        request: &'a ConfirmIndexRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Attempt<(TableIndex, u64)>>;

    /// The confirmations that use this source. The task that runs rounds holds only the source.
    fn confirmations(&self) -> &IndexConfirmations;
}

/// Runs this node's rounds of confirmations, and answers those of other nodes.
pub struct IndexConfirmations {
    clock: Arc<dyn Clock>,
    executor: Arc<dyn Executor>,
    feeds: Arc<FeedProgress>,
    router: Arc<Router>,
    metrics: Arc<Metrics>,
    contexts: Arc<Contexts>,
    rounds: IndexRounds,
    source: Weak<dyn FeedTargetSource>,
}

impl IndexConfirmations {
    pub(super) fn new(
        resources: &Resources,
        context: &ServiceContext,
        contexts: Arc<Contexts>,
        source: Weak<dyn FeedTargetSource>,
    ) -> Self {
        Self {
            clock: resources.runtime.clock.clone(),
            executor: resources.runtime.executor.clone(),
            feeds: context.feeds.clone(),
            router: context.router.clone(),
            metrics: context.metrics.clone(),
            contexts,
            rounds: IndexRounds::default(),
            source,
        }
    }

    /// Returns true once the index has all writes that were answered before this call. Returns
    /// false if a partition does not confirm that in time.
    ///
    /// # Errors
    /// This node is stopping.
    pub(super) async fn confirm(
        &self,
        table: &Arc<Table>,
        index: &IndexRecord,
        cx: &CallContext,
    ) -> Result<bool> {
        let stopping = || unavailable("the node is stopping");
        let splits = table.record.lineage.parents.len();
        let id = (table.record.id, index.index.name().to_owned(), index.begun_ms, splits);
        let (ticket, runner) = self.rounds.join(&id);
        if let Some(runner) = runner {
            let (source, table) = (self.source.upgrade().ok_or_else(stopping)?, table.clone());
            let request = ConfirmIndexRequest { index_name: id.1, epoch: id.2 };
            self.executor.spawn(Box::pin(async move {
                let confirmations = source.confirmations();
                runner.run(|| confirmations.run_round(&table, &request)).await;
            }));
        }
        let result = timeout(cx.left(self.clock.monotonic_ns()), ticket.result()).await;
        result.unwrap_or(Some(false)).ok_or_else(stopping)
    }

    /// Asks all partitions of a table. Returns whether they have confirmed every hash.
    fn run_round<'a>(
        &'a self,
        table: &'a Arc<Table>,
        request: &'a ConfirmIndexRequest,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            self.metrics.strong_index_round();
            let cx = &self.contexts.background(ROUND_TIMEOUT);
            let calls = futures::stream::iter(0..table.partitions().len())
                .map(|at| self.confirm_partition(table, at, request, cx));
            let answers: Result<Vec<_>> =
                calls.buffer_unordered(PARTITIONS_AT_ONCE).try_collect().await;
            if let Err(error) = &answers {
                let (table, index) = (table.record.name.as_str(), request.index_name.as_str());
                tracing::debug!(table, index, %error, "cannot confirm that an index is current");
            }
            answers.is_ok_and(covers_all_hashes)
        })
    }

    fn confirm_partition<'a>(
        &'a self,
        table: &'a Arc<Table>,
        at: usize,
        request: &'a ConfirmIndexRequest,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<ConfirmIndexResponse>> {
        Box::pin(async move {
            let locate = || ready(Ok(Located::at(table.clone(), at, ())));
            let call = PartitionCall {
                freshness: Freshness::Strong,
                prefers_leader: false,
                serve: |replica: Arc<Replica>, ()| async move {
                    self.confirm_here(&replica, request, cx).await.then(|it| Ok(Some(it)))
                },
                request: || request.clone(),
                answer: |hashes: ConfirmIndexResponse| Ok(Some(hashes)),
                if_outdated: || Some(None),
            };
            let hashes = self.router.route(cx, locate, call).await?;
            hashes.ok_or_else(|| unavailable("the table has changed"))
        })
    }

    /// Waits until an index has the answered writes of a partition that this node leads.
    pub async fn confirm_here(
        &self,
        replica: &Replica,
        request: &ConfirmIndexRequest,
        cx: &CallContext,
    ) -> Attempt<ConfirmIndexResponse> {
        let Some(source) = self.source.upgrade() else { return Attempt::NotHere(None) };
        let (first_hash, last_hash) = (replica.spec.hash_start, replica.spec.hash_end);
        let confirmed = ConfirmIndexResponse { first_hash, last_hash };
        let read_target = || source.read_feed_target(replica, request, cx);
        let (mut read, mut first_applied) = (read_target().await, None);
        loop {
            let (index, applied) = match read {
                Attempt::Done(Ok(read)) => read,
                failed => return failed.and_then(|_| Attempt::NotHere(None)),
            };
            // Later writes must not prolong the wait.
            let applied = *first_applied.get_or_insert(applied);
            let left = cx.left(self.clock.monotonic_ns());
            // The check can take a round trip, which must not delay the answer.
            let check = async {
                sleep(CHECK_INTERVAL.min(left)).await;
                if left <= CHECK_INTERVAL {
                    return Attempt::Done(Err(unavailable("the index lags")));
                }
                read_target().await
            };
            match until(self.feeds.wait_for_delivery(replica, &index, applied), check).await {
                Some(again) => read = again,
                None => return Attempt::Done(Ok(confirmed)),
            }
        }
    }

    /// Serves a call that another node has sent, and returns the encoded reply.
    pub fn serve_forwarded<'a>(
        &'a self,
        replica: &'a Replica,
        message: Bytes,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let request: ConfirmIndexRequest = decode(message)?;
            match self.confirm_here(replica, &request, cx).await {
                Attempt::Done(hashes) => Ok(hashes?.encode_to_vec().into()),
                _ => Err(not_here(None)),
            }
        })
    }
}

/// Reads a global index from a partition's settings, and the partition's last applied entry.
pub(super) fn read_feed_target(
    engine: &dyn Engine,
    replica: &Replica,
    request: &ConfirmIndexRequest,
) -> Result<(TableIndex, u64), ReadError> {
    let group = replica.spec.group;
    let settings = Settings::read(engine, group)?;
    let is_meant =
        |it: &&TableIndex| it.epoch == request.epoch && it.index.name() == request.index_name;
    let index = settings.indexes.iter().find(is_meant).cloned();
    let index = index.ok_or_else(|| ReadError::Refused(unavailable("the index has changed")))?;
    Ok((index, AppliedRecord::expect(engine, group)?.mark.index))
}

fn covers_all_hashes(mut ranges: Vec<ConfirmIndexResponse>) -> bool {
    ranges.sort_unstable_by_key(|range| range.first_hash);
    let end = ranges.iter().try_fold(0_u128, |next, range| {
        (u128::from(range.first_hash) == next).then_some(u128::from(range.last_hash) + 1)
    });
    end == Some(1 << 64)
}

fn decode<T: Message + Default>(message: Bytes) -> Result<T> {
    T::decode(message).map_err(|error| Error::internal(format!("invalid confirmation: {error}")))
}

impl Forwarded for ConfirmIndexRequest {
    type Answer = ConfirmIndexResponse;

    fn effect(&self) -> Effect {
        Effect::Read
    }

    fn encode(self) -> Result<(Operation, Bytes)> {
        Ok((Operation::ConfirmIndex, self.encode_to_vec().into()))
    }

    fn decode(_: Operation, bytes: Bytes) -> Result<ConfirmIndexResponse> {
        decode(bytes)
    }
}

#[cfg(all(test, feature = "server"))]
mod tests;
