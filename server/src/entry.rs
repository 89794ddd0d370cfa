//! Admits, serves, counts and logs a request: any operation, from any listener.

use std::time::Duration;

use futures::future::BoxFuture;
use stator_model::{Answer, Error, ErrorKind, Request, Result};

use crate::context::CallContext;
use crate::metrics::{Outcome, RequestGuard, RequestKind};
use crate::parts::NodeParts;

impl NodeParts {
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

    /// Admits a request and records its metrics like [`NodeParts::answer`], but runs `work` to produce the result.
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
        let took_ns = self.clock.monotonic_ns().saturating_sub(cx.came_ns);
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
