//! The gRPC service for clients. It decodes requests, passes them to the node, and encodes the
//! answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use prost::Message;
use stator_model::api::{ConsumedCapacity, OperationKind, ReturnConsumedCapacity};
use stator_model::{Answer, Error, Request, Result};
use stator_proto::capacity::{CapacityRequest as _, CapacityResponse as _};
use stator_proto::metadata::{
    FORWARDED_TO, REQUEST_ID, answer_bytes_max, detail_bytes_max, lists_shards_once,
    request_id_value,
};
use stator_proto::operation::{Effect, WireOperation};
use stator_proto::rpc::Outbound;
use stator_proto::status::to_status;
use stator_proto::v1::StatementResponse;
use stator_server_control::parts::NodeParts;
use stator_server_control::requests::ServerRequest;
use stator_server_data::context::{CallContext, Caller};
use stator_server_data::routing::answer_of;
use stator_server_data::throttling::Limit;
use stator_server_entry::{Action, Entry, ServerOperation};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Response, Status};

pub use self::methods::METHODS;
use self::pages::PAGE_READS_PER_THREAD;
use super::answers::{Outgoing, Reservation};
use super::connections::ConnectionState;
use super::grpc::{Answering, decode};

mod attempts;
mod methods;
pub mod pages;

/// Processing ends up to this long before the client's timeout, to leave time for sending an error.
pub const ERROR_TIME: Duration = Duration::from_millis(10);
/// The maximum number of streams of pages on all connections. Each can keep its request and two
/// pages in memory for a slow client.
const PAGE_STREAMS_MAX: usize = 256;
/// The maximum number of concurrent `DescribeCluster` calls. Each asks all nodes for all their
/// replicas, and can list ten thousand partitions.
pub const DESCRIPTIONS_MAX: usize = 8;

/// A typed request of any operation. Its errors are reported once the call has a context.
struct TypedCall {
    level: Result<ReturnConsumedCapacity>,
    request: Result<Request>,
    /// The size of the request's message.
    bytes: usize,
    to_message: ToMessage,
}

type ToMessage = fn(Answer, Vec<ConsumedCapacity>) -> Result<Outbound>;

impl TypedCall {
    fn new<O: WireOperation>(message: O::RequestMessage) -> Self {
        Self {
            level: message.capacity_level(),
            bytes: O::request_bytes(&message),
            request: O::try_from(message).map(Into::into),
            to_message: |answer, consumed| {
                let mut message: O::ResponseMessage = answer_of::<O>(answer)?.into();
                message.set_consumed_capacity(consumed);
                Ok(Outbound::new(message))
            },
        }
    }
}

/// A message that is the request of its row. It hides its type, so that all such operations share
/// their code.
trait MessageCall: ServerRequest {
    fn operation(&self) -> OperationKind;

    /// The size of the message.
    fn bytes(&self) -> usize;

    /// Calls the handler, and wraps its answer.
    fn run<'a>(
        &'a self,
        node: &'a NodeParts,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Outbound>>;
}

impl<O: ServerOperation<Answer: Message> + Message> MessageCall for O {
    fn operation(&self) -> OperationKind {
        self.kind()
    }

    fn bytes(&self) -> usize {
        self.encoded_len()
    }

    fn run<'a>(
        &'a self,
        node: &'a NodeParts,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<Outbound>> {
        self.serve(node, &*node.service, cx).map_ok(Outbound::new).boxed()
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
    pub(super) fn answer<O: WireOperation>(
        self: Arc<Self>,
        request: tonic::Request<O::RequestMessage>,
    ) -> Answering<Outbound> {
        self.answer_typed(request.map(TypedCall::new::<O>)).boxed()
    }

    /// This function is not generic, so all operations share its code.
    async fn answer_typed(
        self: Arc<Self>,
        request: tonic::Request<TypedCall>,
    ) -> Result<Response<Outbound>, Status> {
        let (metadata, extensions, call) = request.into_parts();
        let TypedCall { level, request, bytes, to_message } = call;
        let cx = self.traced(self.context(&extensions, &metadata)?, &metadata);
        let mut cx = match level {
            Ok(level) => cx.with_capacity(level),
            Err(error) => return Err(refusal(&error, &cx, &metadata)),
        };
        let conn = ConnectionState::of_call(&extensions)?;
        let answer = async {
            let request = request?;
            cx.lists_shards_once = lists_shards_once(&request, &metadata);
            if Effect::of(&request) == Effect::Write {
                cx.call = self.identify(request.operation(), &extensions, &metadata, &cx).await?;
            }
            let answer = self.entry.answer(&request, bytes, &cx).await?;
            let answer = to_message(answer, cx.consumed_capacity())?;
            let held = reserve_answer(&self.entry, conn, Effect::of(&request), answer.bytes())?;
            Ok::<_, Error>(response(answer, held))
        };
        let mut response = answer.await.map_err(|error| refusal(&error, &cx, &metadata))?;
        add_request_id(response.metadata_mut(), &cx);
        self.add_route(&cx, response.metadata_mut());
        Ok(response)
    }

    /// Processes a message that is the request of its row, such as that of `DescribeCluster`.
    pub(super) fn answer_message<O: ServerOperation<Answer: Message> + Message + Default>(
        self: Arc<Self>,
        request: tonic::Request<Bytes>,
    ) -> Result<Answering<Outbound>, Status> {
        let call = decode::<O>(request)?.map(|message| Box::new(message) as Box<dyn MessageCall>);
        Ok(self.answer_any_message(call).boxed())
    }

    async fn answer_any_message(
        self: Arc<Self>,
        request: tonic::Request<Box<dyn MessageCall>>,
    ) -> Result<Response<Outbound>, Status> {
        let (metadata, extensions, call) = request.into_parts();
        let (kind, call) = (call.operation(), &*call);
        let mut cx = self.context(&extensions, &metadata)?;
        if let Some(max) = call.time_max() {
            let time = time(&metadata).unwrap_or(max).min(max);
            cx = self.entry.long_context(cx.caller, cx.request_id, time);
        }
        let (cx, conn) = (&self.traced(cx, &metadata), ConnectionState::of_call(&extensions)?);
        let detail = &call.detail();
        let action = Action { detail, ..Action::of_server_request(kind, call, call.bytes()) };
        let service = &*self;
        let entered = self.entry.enter(action, cx, |node| async move {
            let _permit = service.description_permit(kind)?;
            call.run(node, cx).await
        });
        let result = entered.await.and_then(|answer| {
            let (effect, bytes) = (Effect::of_access(kind.access()), answer.bytes());
            Ok(response(answer, reserve_answer(&self.entry, conn, effect, bytes)?))
        });
        result.map_err(|error| refusal(&error, cx, &metadata))
    }

    /// Processes statements of PartiQL.
    pub(super) async fn answer_statements<S: ServerOperation<Answer: Into<StatementResponse>>>(
        &self,
        request: tonic::Request<impl Message + TryInto<S, Error = Error>>,
    ) -> Result<Response<StatementResponse>, Status> {
        let (metadata, extensions, message) = request.into_parts();
        let mut cx = self.traced(self.context(&extensions, &metadata)?, &metadata);
        let conn = ConnectionState::of_call(&extensions)?;
        let result = async {
            let bytes = message.encoded_len();
            let request: S =
                self.entry.admit_decoding(bytes).and_then(|_permit| message.try_into())?;
            let kind = request.kind();
            let effect = Effect::of_access(request.access(kind.access()));
            if effect == Effect::Write {
                cx.call = self.identify(kind.name(), &extensions, &metadata, &cx).await?;
            }
            let answer: StatementResponse = self.entry.execute(&request, bytes, &cx).await?.into();
            let bytes = answer.encoded_len();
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
        let mut cx = self.entry.context(caller, request_id, time(metadata));
        cx.allows_stale = stator_proto::metadata::allows_stale(metadata);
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
