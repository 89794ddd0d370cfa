//! Sends a request to a node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use stator_model::api::{
    AnswerDetails, CreateTableWithCopies, CreateTableWithOptions, RequestOptions, ShortForm,
    TransactAction, UpdateVectorIndex, VectorIndexesAnswer, WriteRequest,
};
use stator_model::error::{ErrorCode, Result};
use stator_model::index::IndexKind;
use stator_model::limits::ITEM_BYTES_MAX;
use stator_model::{Answer, EncodedItem, Error, Request};
use stator_proto::capacity::{CapacityRequest as _, CapacityResponse};
use stator_proto::channel::Channel;
use stator_proto::lane::caller::{CallFailure, Lane};
use stator_proto::lane::{self, Kind};
use stator_proto::metadata;
use stator_proto::operation::{Effect, WireOperation, to_message};
use stator_proto::status::{Received, from_detail_bytes, from_status, never_served};
use stator_proto::{rpc, v1};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::nodes::{DETAIL_BYTES_MAX, Node};
use super::plan::Plan;
use super::{Answered, Unreachable, method, undecodable_answer};
use crate::transport::CallOptions;

/// The minimum timeout that is sent to a node.
const SHORTEST: Duration = Duration::from_millis(1);

/// The response of a node.
pub(super) struct NodeResponse {
    /// `Err` is an error from the node or the connection. `Ok(Err(_))` means that the node's
    /// response could not be decoded, or that no message can carry the request.
    pub(super) result: Result<Result<Answered>, Received>,
    /// Whether the node forwarded the request, so that the routes should be updated.
    pub(super) forwarded: bool,
}

/// Sends a request to a node and waits for the response. It uses a lane if `by_lane` is true, the
/// request is suitable, and a lane is open. Lanes carry no [`RequestOptions`].
///
/// `None` if the deadline has passed or the node has become silent, after the request was sent.
pub(super) async fn send(
    node: &Arc<Node>,
    request: &Request,
    options: &CallOptions,
    wanted: &RequestOptions,
    plan: Plan<'_>,
    by_lane: bool,
    allows_stale: bool,
) -> Result<Option<NodeResponse>, Unreachable> {
    let deadline = Instant::from_std(options.deadline);
    if by_lane && !plan.is_retry() && *wanted == RequestOptions::default() && lane::takes(request) {
        match node.lane() {
            Some(lane) => {
                let sent = timeout_at(deadline, send_by_lane(&lane, request, options)).await;
                let Ok(response) = sent else { return Ok(None) };
                if let Some(response) = response? {
                    return Ok(Some(response));
                }
            }
            None if node.is_silent() => return Err(silent_node()),
            None => {}
        }
    }
    let send = |channel: Channel| async move {
        let sent = send_by_grpc(channel.clone(), request, options, wanted, plan, allows_stale);
        let watched = node.watch(channel, plan.patience, sent);
        timeout_at(deadline, watched).await.ok().flatten().transpose()
    };
    // The future of a gRPC call is large, and requests on lanes would have to copy it.
    Box::pin(node.with_channel(Some(deadline), send)).await
}

async fn send_by_grpc(
    channel: Channel,
    request: &Request,
    options: &CallOptions,
    wanted: &RequestOptions,
    plan: Plan<'_>,
    allows_stale: bool,
) -> Result<NodeResponse, Unreachable> {
    let received = |status: Status| from_status(&status, Effect::of(request));
    let unsent = |result| NodeResponse { result, forwarded: false };
    let EncodedRequest { method, message, decode } = match encode(request, wanted) {
        Some(Ok(encoded)) => encoded,
        Some(Err(error)) => return Ok(unsent(Ok(Err(error)))),
        None => return Ok(unsent(Err(received(Status::unimplemented(request.operation()))))),
    };
    // tonic would reset the stream, which looks like a write with an unknown outcome.
    if message.len() > metadata::MESSAGE_BYTES_MAX {
        return Ok(unsent(Ok(Err(too_large(request, message.len())))));
    }
    let mut call = with_metadata(request, message, options);
    plan.add_to(call.metadata_mut());
    if allows_stale {
        call.metadata_mut().insert(metadata::ALLOWS_STALE, MetadataValue::from_static("1"));
    }
    match method::call(channel, method, call).await {
        Ok(response) => {
            let forwarded = response.metadata().contains_key(metadata::FORWARDED_TO);
            Ok(NodeResponse { result: decode(response.into_inner()).map_err(received), forwarded })
        }
        Err(status) if never_served(&status) => Err(Unreachable::because(status.message())),
        Err(status) => {
            let forwarded = status.metadata().contains_key(metadata::FORWARDED_TO);
            Ok(NodeResponse { result: Err(received(status)), forwarded })
        }
    }
}

/// A request as gRPC sends it, and the function that decodes its response.
struct EncodedRequest {
    method: &'static str,
    message: Bytes,
    decode: fn(Bytes) -> Decoded,
}

type Decoded = Result<Result<Answered>, Status>;

/// Returns `None` if the operation has no method for clients, and a validation error if none of its
/// methods has all fields of the request.
fn encode(request: &Request, wanted: &RequestOptions) -> Option<Result<EncodedRequest>> {
    let by_row = encode_by_row(request, wanted)?;
    Some(by_row.or_else(|error| encode_short_form(request).ok_or_else(|| refusal(request, error))))
}

/// The most helpful error for a request that fits no message. `of_row` is the general one.
fn refusal(request: &Request, of_row: Error) -> Error {
    if let Err(invalid) = request.validate() {
        return invalid;
    }
    match request {
        Request::UpdateTable(change) if change.update_of(IndexKind::Vector).is_some() => {
            Error::validation(
                "A change of a vector index cannot be combined with another change: send the changes one at a time",
            )
        }
        _ => of_row,
    }
}

/// Chooses the oldest method that has all fields of a table's definition or change. A node that
/// lacks the method refuses the request, so it never ignores a field.
fn encode_short_form(request: &Request) -> Option<EncodedRequest> {
    fn encoded<O: WireOperation<RequestMessage: From<O>>>(
        form: O,
        method: &'static str,
        decode: fn(Bytes) -> Decoded,
    ) -> EncodedRequest {
        EncodedRequest {
            method,
            message: O::RequestMessage::from(form).encode_to_vec().into(),
            decode,
        }
    }
    let created = |bytes| {
        decode_answer(bytes, |response: v1::CreateTableResponse| {
            Ok(Answer::CreateTable(response.try_into()?))
        })
    };
    let changed = |bytes| {
        decode_answer(bytes, |response: v1::VectorIndexesResponse| {
            Ok(Answer::UpdateTable(VectorIndexesAnswer::try_from(response)?.into()))
        })
    };
    Some(match request {
        Request::CreateTable(table) => match CreateTableWithCopies::of(&**table) {
            Some(form) => encoded(form, "create_table_with_copies", created),
            None => {
                encoded(CreateTableWithOptions::of(&**table)?, "create_table_with_options", created)
            }
        },
        Request::UpdateTable(change) => {
            encoded(UpdateVectorIndex::of(&**change)?, "update_vector_index", changed)
        }
        _ => return None,
    })
}

/// Encodes a request for the method in its row of the table of operations.
fn encode_by_row(request: &Request, wanted: &RequestOptions) -> Option<Result<EncodedRequest>> {
    macro_rules! encode {
        (
            typed { $(
                $(#[$doc:meta])* $operation:ident -> $answer:ident $facts:tt {
                    handler: $part:ident.$handler:ident $(($extra:expr))?,
                    messages: $message:ident -> $response:ident,
                    rpc: [$($method:ident)?], peer_id: $id:tt, $(http: $http:tt,)?
                }
            )* }
        ) => {
            match request.clone() {
                $($(Request::$operation(typed) => Some(to_message(typed).map(|mut message: v1::$message| {
                    message.set_capacity_level(wanted.return_consumed_capacity);
                    EncodedRequest {
                        method: stringify!($method),
                        message: message.encode_to_vec().into(),
                        decode: |bytes| decode_answer(bytes, |response: v1::$response| {
                            Ok(Answer::$operation(response.try_into()?))
                        }),
                    }
                })),)?)*
                _ => None,
            }
        };
    }
    stator_model::with_operations!(encode)
}

fn decode_answer<T: Message + Default + CapacityResponse>(
    bytes: Bytes,
    convert: fn(T) -> Result<Answer>,
) -> Decoded {
    let mut message: T = rpc::decode(bytes)?;
    let details = AnswerDetails::new().with_consumed_capacity(message.take_consumed_capacity());
    Ok(convert(message).map(|answer| (answer, details)).map_err(undecodable_answer))
}

/// The error for a request whose message has too many bytes to be sent. If an item is the cause, it
/// is the error that a node gives for that item.
fn too_large(request: &Request, bytes: usize) -> Error {
    let is_large = |item: &EncodedItem| item.check().is_ok_and(|item| item.size > ITEM_BYTES_MAX);
    let has_large_item = match request {
        Request::PutItem(put) => is_large(&put.item),
        Request::BatchWriteItem(batch) => {
            let mut writes = batch.request_items.values().flatten();
            writes.any(|write| matches!(write, WriteRequest::Put(item) if is_large(item)))
        }
        Request::TransactWriteItems(transaction) => {
            let mut actions = transaction.actions.iter();
            actions.any(|action| matches!(action, TransactAction::Put(put) if is_large(&put.item)))
        }
        _ => false,
    };
    if has_large_item {
        let error = Error::validation("Item size has exceeded the maximum allowed size");
        return error.with_code(ErrorCode::ItemTooLarge);
    }
    Error::validation(format!(
        "Request size has exceeded the maximum allowed size: the request has {bytes} bytes, and a node accepts {}",
        metadata::MESSAGE_BYTES_MAX
    ))
}

fn silent_node() -> Unreachable {
    Unreachable { is_silent: true, ..Unreachable::because("the node does not answer") }
}

/// Sends a request over a lane. Returns `None` if it must be sent over gRPC, because the request or
/// the answer is too large, or the lane was closed before the node processed the request.
async fn send_by_lane(
    lane: &Lane,
    request: &Request,
    options: &CallOptions,
) -> Result<Option<NodeResponse>, Unreachable> {
    let effect = Effect::of(request);
    let left = options.deadline.saturating_duration_since(Instant::now().into_std());
    let reply = match lane.call(request.clone(), left, &options.request_id).await {
        Ok(Some(reply)) => reply,
        Ok(None) | Err(CallFailure::Unsent) => return Ok(None),
        Err(CallFailure::Silent) => return Err(silent_node()),
        Err(CallFailure::Broken) => {
            let status = Status::unavailable("the connection broke");
            let result = Err(from_status(&status, effect));
            return Ok(Some(NodeResponse { result, forwarded: false }));
        }
    };
    let result = match reply.kind {
        Kind::Answer => {
            let answer = lane::answer_to(request, reply.message).map_err(undecodable_answer);
            Ok(answer.map(|answer| (answer, AnswerDetails::new())))
        }
        Kind::TooLarge if effect == Effect::Read => return Ok(None),
        Kind::Error => match from_detail_bytes(reply.message) {
            Ok(received) => Err(received),
            Err(error) => Ok(Err(undecodable_answer(error))),
        },
        _ => Ok(Err(undecodable_answer(Error::internal("The node sent an unexpected frame")))),
    };
    Ok(Some(NodeResponse { result, forwarded: reply.forwarded }))
}

fn with_metadata(typed: &Request, message: Bytes, options: &CallOptions) -> tonic::Request<Bytes> {
    let mut request = tonic::Request::new(message);
    let deadline = Instant::from_std(options.deadline);
    // Round down to milliseconds, so that most calls send the same `grpc-timeout` header and HTTP/2
    // can compress it.
    let left = deadline.saturating_duration_since(Instant::now());
    let left_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
    request.set_timeout(Duration::from_millis(left_ms).max(SHORTEST));
    let metadata = request.metadata_mut();
    metadata.insert(metadata::DETAIL_BYTES_MAX, MetadataValue::from(DETAIL_BYTES_MAX));
    metadata.insert(metadata::ANSWER_BYTES_MAX, MetadataValue::from(metadata::MESSAGE_BYTES_MAX));
    if metadata::is_about_shards(typed) {
        metadata.insert(metadata::FOLLOWS_CHILDREN, MetadataValue::from_static("1"));
    }
    // An id that is not a valid header value is omitted. The client's own ids are valid.
    if let Some(id) = metadata::request_id_value(&options.request_id) {
        metadata.insert(metadata::REQUEST_ID, id);
    }
    request
}

#[cfg(test)]
mod tests {
    use stator_model::ErrorKind;
    use stator_model::api::{GetRecords, ImportTable, IndexUpdate, TableChange, TableDefinition};
    use stator_model::schema::{KeyAttribute, KeySchema, KeyType};

    use super::*;

    fn music() -> TableDefinition {
        let id = KeyAttribute { name: "id".to_owned(), key_type: KeyType::S };
        TableDefinition::new("music", KeySchema::new(id, None))
    }

    /// The method that carries a request, or the text of its validation error.
    fn method(request: impl Into<Request>) -> Result<&'static str, String> {
        let encoded = encode(&request.into(), &RequestOptions::default()).expect("it has a method");
        encoded.map(|encoded| encoded.method).map_err(|error| {
            assert_eq!(error.kind(), ErrorKind::Validation);
            error.message().to_owned()
        })
    }

    #[test]
    fn a_table_is_sent_by_the_oldest_method_that_has_all_its_fields() {
        let mut table = music();
        assert_eq!(method(table.clone()), Ok("create_table"));
        table.copies = Some(5);
        assert_eq!(method(table.clone()), Ok("create_table_with_copies"));
        table.label = Some("eu".to_owned());
        assert_eq!(method(table), Ok("create_table_with_options"));

        let delete = |kind| TableChange::of_index("music", IndexUpdate::Delete(kind, "a".into()));
        assert_eq!(method(delete(IndexKind::Global)), Ok("update_table"));
        assert_eq!(method(delete(IndexKind::Vector)), Ok("update_vector_index"));
    }

    #[test]
    fn a_table_with_an_option_that_grpc_lacks_is_neither_created_nor_imported() {
        let import = |table: &TableDefinition| {
            let mut import = ImportTable::of(table).expect("an import has options");
            import.bucket = "files".to_owned();
            import
        };
        let mut table = music();
        assert_eq!(method(import(&table)), Ok("import_table"));
        table.options.class = Some("STANDARD".to_owned());
        let refused = Err("The request has a parameter that this method lacks".to_owned());
        assert_eq!(method(import(&table)), refused);
        assert_eq!(method(table), refused);
    }

    #[test]
    fn a_change_of_a_vector_index_must_be_sent_alone() {
        let delete = IndexUpdate::Delete(IndexKind::Vector, "near".into());
        let mut change = TableChange::of_index("music", delete);
        change.deletion_protection = Some(true);
        let text = method(change).expect_err("no method has both changes");
        assert!(text.ends_with("send the changes one at a time"), "{text}");
    }

    /// A node recognizes a retry by the hash of these bytes.
    #[test]
    fn a_write_has_the_same_bytes_on_a_lane_and_over_grpc() {
        use stator_model::api::{DeleteItem, PutItem, UpdateItem};
        let key = stator_model::Item::from([("id".to_owned(), 1.into())]);
        let put = PutItem { item: EncodedItem::encode(&key), ..PutItem::default() };
        let update = UpdateItem { key: key.clone(), ..UpdateItem::default() };
        let delete = DeleteItem { key, ..DeleteItem::default() };
        for request in [Request::from(put), update.into(), delete.into()] {
            let by_grpc = encode(&request, &RequestOptions::new()).unwrap().unwrap().message;
            assert_eq!(stator_proto::operation::encode_request(request).unwrap().1, by_grpc);
        }
    }

    #[test]
    fn a_reader_of_shards_announces_that_it_follows_children() {
        let request = GetRecords { shard_iterator: String::new(), limit: None }.into();
        let options = CallOptions { deadline: Instant::now().into_std(), request_id: "id".into() };
        let call = with_metadata(&request, Bytes::new(), &options);
        assert!(!metadata::lists_shards_once(&request, call.metadata()));
        assert!(metadata::lists_shards_once(&request, tonic::Request::new(()).metadata()));
        assert!(!lane::takes(&request));
    }
}
