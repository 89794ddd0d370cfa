//! The gRPC service for clients. It decodes requests, passes them to the node, and encodes the
//! answers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_model::api::OperationKind;
use stator_model::{Error, Request, Result};
use stator_proto::capacity::{CapacityRequest as _, CapacityResponse as _};
use stator_proto::metadata::{
    FORWARDED_TO, REQUEST_ID, answer_bytes_max, detail_bytes_max, lists_shards_once,
    request_id_value,
};
use stator_proto::operation::{Effect, WireOperation};
use stator_proto::status::to_status;
use stator_proto::v1::StatementResponse;
use stator_server_control::entry::{Action, Entry, Scope};
use stator_server_control::parts::NodeParts;
use stator_server_data::context::{CallContext, Caller};
use stator_server_data::routing::answer_of;
use stator_server_data::statements::Statements;
use stator_server_data::throttling::Limit;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Response, Status};

use self::pages::PAGE_READS_PER_THREAD;
use super::answers::{Outgoing, Reservation};
use super::connections::ConnectionState;

mod methods;
mod other_requests;
pub mod pages;

/// Processing ends up to this long before the client's timeout, to leave time for sending an error.
pub const ERROR_TIME: Duration = Duration::from_millis(10);
/// The maximum number of streams of pages on all connections. Each can keep its request and two
/// pages in memory for a slow client.
const PAGE_STREAMS_MAX: usize = 256;
/// The maximum number of concurrent `DescribeCluster` calls. Each asks all nodes for all their
/// replicas, and can list ten thousand partitions.
pub const DESCRIPTIONS_MAX: usize = 8;

/// The message of an operation that has no typed request.
pub(super) trait OtherRequest: prost::Message {
    const KIND: OperationKind;
    /// How long the operation may take, if that is longer than for other requests.
    const TIME_MAX: Option<Duration> = None;

    /// The table that the request is about.
    fn table_name(&self) -> Option<&str> {
        None
    }

    /// The region that the request claims to come from.
    fn sender(&self) -> Option<&str> {
        None
    }

    /// What the request changes, for the audit log.
    fn detail(&self) -> String {
        String::new()
    }
}

pub struct ClientService {
    pub entry: Arc<Entry>,
    /// Permits for streams of pages on all connections.
    page_streams: Arc<Semaphore>,
    /// Permits to read a page, for all streams.
    page_reads: Arc<Semaphore>,
    /// Permits to describe the cluster.
    descriptions: Semaphore,
}

impl ClientService {
    pub fn new(entry: Arc<Entry>) -> Self {
        let page_reads =
            Arc::new(Semaphore::new(PAGE_READS_PER_THREAD * entry.config().query_threads));
        let page_streams = Arc::new(Semaphore::new(PAGE_STREAMS_MAX));
        Self { entry, page_streams, page_reads, descriptions: Semaphore::new(DESCRIPTIONS_MAX) }
    }

    /// Processes a typed request.
    pub async fn answer<O: WireOperation>(
        &self,
        request: tonic::Request<O::RequestMessage>,
    ) -> Result<Response<O::ResponseMessage>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let cx = self.traced(self.context(&extensions, &metadata)?, &metadata);
        let mut cx = match message.capacity_level() {
            Ok(level) => cx.with_capacity(level),
            Err(error) => return Err(refusal(&error, &cx, &metadata)),
        };
        let conn = ConnectionState::of_call(&extensions)?;
        let answer = async {
            let bytes = O::request_bytes(&message);
            let request: Request = O::try_from(message)?.into();
            cx.lists_shards_once = lists_shards_once(&request, &metadata);
            let mut answer: O::ResponseMessage =
                answer_of::<O>(self.entry.answer(&request, bytes, &cx).await?)?.into();
            answer.set_consumed_capacity(cx.consumed_capacity());
            let held =
                reserve_answer(&self.entry, conn, Effect::of(&request), O::answer_bytes(&answer))?;
            Ok::<_, Error>(response(answer, held))
        };
        let mut response = answer.await.map_err(|error| refusal(&error, &cx, &metadata))?;
        add_request_id(response.metadata_mut(), &cx);
        self.add_route(&cx, response.metadata_mut());
        Ok(response)
    }

    /// Processes a request that has no typed form, such as `DescribeCluster`.
    pub(super) async fn answer_other<Q: OtherRequest, A: prost::Message>(
        &self,
        request: tonic::Request<Q>,
        work: impl for<'a> FnOnce(&'a NodeParts, Q, &'a CallContext) -> BoxFuture<'a, Result<A>>,
    ) -> Result<Response<A>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let mut cx = self.context(&extensions, &metadata)?;
        if let Some(max) = Q::TIME_MAX {
            let time = time(&metadata).unwrap_or(max).min(max);
            cx = self.entry.long_context(cx.caller, cx.request_id, time);
        }
        let (cx, conn) = (&self.traced(cx, &metadata), ConnectionState::of_call(&extensions)?);
        let [table, sender] =
            [message.table_name(), message.sender()].map(|it| it.map(str::to_owned));
        let detail = &message.detail();
        let scope = Scope::Other { table: table.as_deref(), sender: sender.as_deref() };
        let action = Action { detail, ..Action::new(Q::KIND, scope, message.encoded_len()) };
        let entered = self.entry.enter(action, cx, |node| async move {
            let _permit = self.description_permit(Q::KIND)?;
            work(node, message, cx).await
        });
        let result = entered.await.and_then(|answer| {
            let (effect, bytes) = (Effect::of_access(Q::KIND.access()), answer.encoded_len());
            Ok(response(answer, reserve_answer(&self.entry, conn, effect, bytes)?))
        });
        result.map_err(|error| refusal(&error, cx, &metadata))
    }

    /// Processes statements of PartiQL.
    pub(super) async fn answer_statements<S: Statements<Answer: Into<StatementResponse>>>(
        &self,
        request: tonic::Request<impl prost::Message + TryInto<S, Error = Error>>,
    ) -> Result<Response<StatementResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let cx = self.traced(self.context(&extensions, &metadata)?, &metadata);
        let conn = ConnectionState::of_call(&extensions)?;
        let result = async {
            let bytes = message.encoded_len();
            let request =
                self.entry.admit_decoding(bytes).and_then(|_permit| message.try_into())?;
            let answer: StatementResponse = self.entry.execute(&request, bytes, &cx).await?.into();
            let effect = if request.is_read() { Effect::Read } else { Effect::Write };
            let bytes = prost::Message::encoded_len(&answer);
            Ok(response(answer, reserve_answer(&self.entry, conn, effect, bytes)?))
        };
        result.await.map_err(|error| refusal(&error, &cx, &metadata))
    }

    fn traced(&self, cx: CallContext, metadata: &MetadataMap) -> CallContext {
        self.entry.traced(cx, |name| metadata.get(name)?.to_str().ok())
    }

    /// Reserves capacity for an operation, if it asks all nodes for their replicas.
    fn description_permit(&self, kind: OperationKind) -> Result<Option<SemaphorePermit<'_>>> {
        use OperationKind::{DescribeCluster, RemoveLostNodes, SetNodeState};
        let asks_all = matches!(kind, DescribeCluster | SetNodeState | RemoveLostNodes);
        let permit = asks_all.then(|| self.descriptions.try_acquire()).transpose();
        permit.map_err(|_| Limit::ClusterDescriptions.refuse(self.entry.metrics()))
    }

    /// Adds the endpoint of the node that served the request, so that the client uses it the next
    /// time.
    fn add_route(&self, cx: &CallContext, metadata: &mut MetadataMap) {
        let endpoint = cx.served_by().and_then(|node| self.entry.endpoint_of(node));
        if let Some(endpoint) = endpoint.and_then(|endpoint| endpoint.parse().ok()) {
            metadata.insert(FORWARDED_TO, endpoint);
        }
    }

    /// Creates the context of a request from its headers, and from the caller that admission
    /// control has recognized.
    pub fn context(
        &self,
        extensions: &Extensions,
        metadata: &MetadataMap,
    ) -> Result<CallContext, Status> {
        let caller = extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller"))?;
        let given = metadata.get(REQUEST_ID).and_then(|id| id.to_str().ok());
        let request_id = self.entry.request_ids().given_or_made(given);
        let cx = self.entry.context(caller, request_id, time(metadata));
        Ok(cx.with_message_bytes_max(answer_bytes_max(metadata)))
    }
}

/// Creates a response that holds the answer's reservation until it is sent.
pub(super) fn response<A>(answer: A, held: Reservation) -> Response<A> {
    let mut response = Response::new(answer);
    response.extensions_mut().insert(Outgoing::answer(held));
    response
}

/// Converts an error to a status that this client can receive, and adds the request id.
fn refusal(error: &Error, cx: &CallContext, metadata: &MetadataMap) -> Status {
    let mut status = to_status(error, None, detail_bytes_max(metadata));
    add_request_id(status.metadata_mut(), cx);
    status
}

/// Adds the request id, by which the request is found in logs.
fn add_request_id(metadata: &mut MetadataMap, cx: &CallContext) {
    if let Some(id) = request_id_value(&cx.request_id) {
        metadata.insert(REQUEST_ID, id);
    }
}

/// Reserves space for an answer until the client has read it.
///
/// # Errors
/// There is no space for the answer of a request that only reads.
pub(super) fn reserve_answer(
    entry: &Entry,
    conn: &ConnectionState,
    effect: Effect,
    bytes: usize,
) -> Result<Reservation> {
    if let Some(held) = conn.answers.take(bytes) {
        return Ok(held);
    }
    let refusal = Limit::UnreadAnswers.refuse(entry.metrics());
    if effect == Effect::Read {
        return Err(refusal);
    }
    let held = conn.answers.take_over_limit(bytes);
    if conn.answers.is_far_over_share() {
        conn.cut_off();
    }
    Ok(held)
}

/// Returns the time allowed for processing. It is a little less than the client's timeout, so that
/// the node can send its own error before gRPC cancels the call.
fn time(metadata: &MetadataMap) -> Option<Duration> {
    timeout(metadata).map(processing_time)
}

/// The part of a caller's timeout that is used for processing the request.
pub(super) fn processing_time(timeout: Duration) -> Duration {
    timeout - (timeout / 10).min(ERROR_TIME)
}

/// Reads the timeout of a call in gRPC's format: digits and a unit.
fn timeout(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count * 3600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
