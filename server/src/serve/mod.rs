//! Answers requests: any operation, from any listener.
//!
//! [`Inner::answer`] admits, serves, counts and logs a request. The operations on items and streams are methods of [`Service`]. It looks up the
//! table, and has the request served by a replica on this node ([`local`]) or by another node ([`routing`](crate::routing)). The operations on tables
//! are in [`catalog::operations`](crate::catalog::operations).

mod batch;
mod index_reads;
mod index_waits;
mod item;
pub(crate) mod local;
mod merge;
mod pages;
mod recent_writes;
pub(crate) mod streams;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use stator_consensus::NodeId;
use stator_model::{Answer, Error, ErrorKind, Request, Result};
use stator_replicas::Replicas;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::feeds::FeedProgress;
use stator_replicas::lifecycle::Lifecycle;
use stator_storage::engine::Engine;
use tokio::sync::Notify;

use self::recent_writes::RecentWrites;
use crate::admission::Admission;
use crate::catalog::records::CATALOG_GROUP;
use crate::catalog::state::Catalog;
use crate::clock::Clock;
use crate::clock::cluster::ClusterClock;
use crate::config::NodeConfig;
use crate::context::CallContext;
use crate::feeds::OtherRegions;
use crate::metrics::{Metrics, Outcome, RequestGuard, RequestKind};
use crate::node::Inner;
use crate::routing::Router;

/// Reads and writes items, streams and the catalog's records, on whichever node they are.
pub(crate) struct Service {
    pub(crate) own: NodeId,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<ClusterClock>,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) log: Arc<stator_storage::log::Log>,
    /// Whether the engine and the log are in memory, so that no thread waits for a disk.
    pub(crate) is_in_memory: bool,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) regions: Arc<OtherRegions>,
    pub(crate) feeds: Arc<FeedProgress>,
    pub(crate) recent_writes: RecentWrites,
    pub(crate) router: Arc<Router>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) metrics: Arc<Metrics>,
    /// Notified when a read finds damaged data.
    pub(crate) damage_found: Arc<Notify>,
    /// How many requests this node has made itself.
    pub(crate) background_requests: AtomicU64,
    /// Must be the last field, so that it is dropped after the engine: it keeps the data directory locked.
    pub(crate) lifecycle: Arc<Lifecycle>,
}

impl Service {
    /// The context of a request that this node makes itself.
    pub(crate) fn background_context(&self, timeout: Duration) -> CallContext {
        let number = self.background_requests.fetch_add(1, Ordering::Relaxed);
        self.context(format!("node-{}-{number}", self.own).into(), timeout)
    }

    /// The context of a request that starts at this moment.
    pub(crate) fn context(&self, request_id: Arc<str>, timeout: Duration) -> CallContext {
        let timeout_ns = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX);
        let now_ns = self.clock.monotonic_ns();
        CallContext::new(request_id, now_ns, now_ns.saturating_add(timeout_ns))
    }

    /// Whether this node leads the catalog, as far as is known.
    pub(crate) fn leads_catalog(&self) -> bool {
        self.replicas.get(CATALOG_GROUP).is_some_and(|replica| replica.is_led_by(self.own))
    }

    /// How long changes are kept for streams, in milliseconds.
    pub(crate) fn stream_retention_ms(&self) -> u64 {
        u64::try_from(self.config.stream_retention.as_millis()).unwrap_or(u64::MAX)
    }

    /// How long disabled streams are kept, in milliseconds. Forever while the nodes' clocks do not agree.
    pub(crate) fn ended_streams_kept_ms(&self) -> u64 {
        self.time.agreed_ms().map_or(u64::MAX, |_| self.stream_retention_ms())
    }
}

impl Inner {
    /// Admits and serves a request, and records its metrics. `bytes` is the size of its message.
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has its arguments twice"
    )]
    pub(crate) fn answer(
        &self,
        request: &Request,
        bytes: usize,
        cx: &CallContext,
    ) -> impl Future<Output = Result<Answer>> {
        async move {
            let counted = self.metrics.request(RequestKind::of(request));
            let answer = match self.admission.admit(request, bytes) {
                Ok(_permit) => {
                    self.call(request, cx).await.map_err(|error| request.first_error(error))
                }
                Err(error) => Err(error),
            };
            self.record_end(counted, request, &answer, cx);
            answer
        }
    }

    /// Admits a request and records its metrics like [`Inner::answer`], but runs `work` to produce the result.
    pub(crate) async fn answer_by<T>(
        &self,
        request: &Request,
        bytes: usize,
        cx: &CallContext,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let counted = self.metrics.request(RequestKind::of(request));
        let answer = match self.admission.admit(request, bytes) {
            Ok(_permit) => work.await,
            Err(error) => Err(error),
        };
        self.record_end(counted, request, &answer, cx);
        answer
    }

    /// Counts a request, and logs it if it was slow.
    fn record_end<T>(
        &self,
        counted: RequestGuard<'_>,
        request: &Request,
        answer: &Result<T>,
        cx: &CallContext,
    ) {
        let outcome = Outcome::of(answer);
        let took_ns = self.service.clock.monotonic_ns().saturating_sub(cx.came_ns);
        let took = Duration::from_nanos(took_ns);
        counted.end(outcome, took);
        self.slow_log.ended(&cx.request_id, request, outcome, took);
    }

    /// Serves a request that was admitted. Requests of other nodes are validated, too.
    pub(crate) async fn call(&self, request: &Request, cx: &CallContext) -> Result<Answer> {
        request.validate()?;
        let service = &*self.service;
        Ok(match request {
            Request::GetItem(request) => Answer::GetItem(service.get_item(request, cx).await?),
            // Boxed, so that reads of single items, the most frequent requests, take less memory.
            Request::PutItem(request) => {
                Answer::PutItem(Box::pin(service.write(request, cx)).await?)
            }
            Request::UpdateItem(request) => {
                Answer::UpdateItem(Box::pin(service.write(request, cx)).await?)
            }
            Request::DeleteItem(request) => {
                Answer::DeleteItem(Box::pin(service.write(request, cx)).await?)
            }
            other => return self.call_other_boxed(other, cx).await,
        })
    }

    /// Hides the future's type, so that crates which embed a node do not compile it again, and keeps
    /// the large future off the caller's stack.
    #[inline(never)]
    fn call_other_boxed<'a>(
        &'a self,
        request: &'a Request,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(self.call_other(request, cx))
    }

    /// Serves a request that does not concern a single item.
    async fn call_other(&self, request: &Request, cx: &CallContext) -> Result<Answer> {
        let service = &*self.service;
        Ok(match request {
            Request::Query(request) => Answer::Query(service.query(request, cx).await?),
            Request::Scan(request) => Answer::Scan(service.scan(request, cx).await?),
            Request::BatchGetItem(request) => {
                Answer::BatchGetItem(service.batch_get_item(request, cx).await?)
            }
            Request::BatchWriteItem(request) => {
                Answer::BatchWriteItem(service.batch_write_item(request, cx).await?)
            }
            Request::CreateTable(request) => {
                Answer::CreateTable(self.tables.create_table(request, cx).await?)
            }
            Request::CreateTableWithCopies(request) => Answer::CreateTableWithCopies(
                self.tables.create_table_with_copies(request, cx).await?,
            ),
            Request::DescribeTable(request) => {
                Answer::DescribeTable(self.tables.describe_table(request, cx).await?)
            }
            Request::ListTables(request) => {
                Answer::ListTables(self.tables.list_tables(request, cx).await?)
            }
            Request::UpdateTable(request) => {
                Answer::UpdateTable(self.tables.update_table(request, cx).await?)
            }
            Request::DeleteTable(request) => {
                Answer::DeleteTable(self.tables.delete_table(request, cx).await?)
            }
            Request::ListStreams(request) => {
                Answer::ListStreams(service.list_streams(request, cx).await?)
            }
            Request::DescribeStream(request) => {
                Answer::DescribeStream(service.describe_stream(request, cx).await?)
            }
            Request::GetShardIterator(request) => {
                Answer::GetShardIterator(service.get_shard_iterator(request, cx).await?)
            }
            Request::GetRecords(request) => {
                Answer::GetRecords(service.get_records(request, cx).await?)
            }
            Request::Watch(request) => Answer::Watch(service.watch(request, cx).await?),
            Request::UpdateTimeToLive(request) => {
                Answer::UpdateTimeToLive(self.tables.update_time_to_live(request, cx).await?)
            }
            Request::DescribeTimeToLive(request) => {
                Answer::DescribeTimeToLive(self.tables.describe_time_to_live(request, cx).await?)
            }
            Request::MergeItems(request) => {
                Answer::MergeItems(service.merge_items(request, cx).await?)
            }
            other => {
                let what = format!("The operation {} is not supported here", other.operation());
                return Err(Error::new(ErrorKind::UnknownOperation, what));
            }
        })
    }
}
