//! Converts between [`Error`] and the gRPC [`Status`]. All other code is independent of gRPC's
//! codes.
//!
//! | code | exceptions |
//! |---|---|
//! | `INVALID_ARGUMENT` | Validation, IdempotentParameterMismatch |
//! | `FAILED_PRECONDITION` | ConditionalCheckFailed, TransactionCanceled |
//! | `ABORTED` | TransactionConflict, TransactionInProgress |
//! | `NOT_FOUND` | ResourceNotFound |
//! | `ALREADY_EXISTS` | ResourceInUse, DuplicateItem |
//! | `RESOURCE_EXHAUSTED` | Throttling, ProvisionedThroughputExceeded, LimitExceeded, ItemCollectionSizeLimitExceeded |
//! | `OUT_OF_RANGE` | ExpiredIterator, TrimmedDataAccess |
//! | `UNAVAILABLE` | Unavailable |
//! | `DEADLINE_EXCEEDED` | DeadlineExceeded |
//! | `UNIMPLEMENTED` | UnknownOperation |
//! | `UNAUTHENTICATED` | UnrecognizedClient |
//! | `PERMISSION_DENIED` | AccessDenied |
//! | `INTERNAL` | InternalServerError |
//! | `UNKNOWN` | Uncertain, AnswerLost, and **every** error of a request that may have been applied |
//!
//! If the outcome of a request is unknown, its error never has a code that a proxy or client
//! library would retry by itself. A status also contains an [`ErrorDetail`](v1::ErrorDetail), from
//! which the complete error is restored. A status without one was not created by Stator. Its code,
//! and whether the request can write, then determine the error.

use bytes::Bytes;
use prost::Message as _;
use stator_model::error::{Applied, Cause, Error, ErrorKind, Retry};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::error::{fit, from_detail, to_detail};
use crate::metadata::EXCEPTION;
use crate::operation::Effect;
use crate::v1::{self, RouteHint};

/// The maximum length of an error detail, in bytes, if the client does not send
/// `stator-detail-bytes-max`. Base64 makes it a third longer, and gRPC libraries accept 8 KB of
/// headers.
pub const DETAIL_BYTES_DEFAULT: usize = 4096;

/// The maximum length of an error text in headers, in bytes.
const MESSAGE_BYTES_MAX: usize = 1024;

/// Returns the gRPC code for this error.
#[must_use]
pub fn code(error: &Error) -> Code {
    if error.applied() == Applied::Unknown {
        return Code::Unknown;
    }
    match error.kind() {
        ErrorKind::Validation | ErrorKind::IdempotentParameterMismatch => Code::InvalidArgument,
        ErrorKind::ConditionalCheckFailed | ErrorKind::TransactionCanceled => {
            Code::FailedPrecondition
        }
        ErrorKind::TransactionConflict | ErrorKind::TransactionInProgress => Code::Aborted,
        ErrorKind::ResourceNotFound => Code::NotFound,
        ErrorKind::ResourceInUse | ErrorKind::DuplicateItem => Code::AlreadyExists,
        ErrorKind::LimitExceeded
        | ErrorKind::ItemCollectionSizeLimitExceeded
        | ErrorKind::ProvisionedThroughputExceeded
        | ErrorKind::Throttling => Code::ResourceExhausted,
        ErrorKind::ExpiredIterator | ErrorKind::TrimmedDataAccess => Code::OutOfRange,
        ErrorKind::Unavailable => Code::Unavailable,
        ErrorKind::DeadlineExceeded => Code::DeadlineExceeded,
        ErrorKind::UnknownOperation => Code::Unimplemented,
        ErrorKind::InternalServerError => Code::Internal,
        ErrorKind::UnrecognizedClient => Code::Unauthenticated,
        ErrorKind::AccessDenied => Code::PermissionDenied,
        _ => Code::Unknown,
    }
}

/// Converts an error to a status. The item of a failed condition is omitted, and marked as omitted,
/// if the detail would exceed `detail_bytes_max`. This is the client's `stator-detail-bytes-max`,
/// or [`DETAIL_BYTES_DEFAULT`].
#[must_use]
pub fn to_status(error: &Error, route: Option<RouteHint>, detail_bytes_max: usize) -> Status {
    let mut detail = to_detail(error, route);
    shorten(&mut detail.message);
    fit(&mut detail, detail_bytes_max);
    let code = code(error);
    let message = detail.message.clone();
    let details = RpcStatus {
        code: code.into(),
        message: message.clone(),
        details: vec![RpcAny {
            type_url: DETAIL_TYPE_URL.to_owned(),
            value: detail.encode_to_vec().into(),
        }],
    };
    let mut metadata = MetadataMap::new();
    metadata.insert(EXCEPTION, MetadataValue::from_static(error.kind().name()));
    Status::with_details_and_metadata(code, message, details.encode_to_vec().into(), metadata)
}

/// An error that a client has received, with its origin and an optional route update.
#[derive(Clone, Debug)]
pub struct Received {
    /// Why the request failed.
    pub error: Error,
    /// A newer route than the one that the client used.
    pub route: Option<RouteHint>,
    /// Whether a Stator node sent the error. Otherwise, it comes from a proxy or from the client
    /// library.
    pub from_stator: bool,
}

/// Converts a gRPC status to an error. If the status does not come from a Stator node, its code and
/// `effect` decide whether the request may have been applied.
#[must_use]
pub fn from_status(status: &Status, effect: Effect) -> Received {
    match detail_of(status) {
        Some(detail) => {
            Received { error: from_detail(&detail), route: detail.route, from_stator: true }
        }
        None => Received { error: from_code(status, effect), route: None, from_stator: false },
    }
}

/// Decodes an [`ErrorDetail`](v1::ErrorDetail) that was received without a status, over a lane.
///
/// # Errors
/// `InternalServerError` if the bytes are invalid.
pub fn from_detail_bytes(detail: Bytes) -> stator_model::Result<Received> {
    let detail = v1::ErrorDetail::decode(detail)
        .map_err(|error| Error::internal(format!("Cannot read the error: {error}")))?;
    Ok(Received { error: from_detail(&detail), route: detail.route, from_stator: true })
}

/// tonic's text for an HTTP response that is not gRPC. Its status has no other sign of that.
const NOT_GRPC: &str = "grpc-status header missing";

/// Creates the error for a status that Stator did not create.
fn from_code(status: &Status, effect: Effect) -> Error {
    let mut message = format!("{:?}: {}", status.code(), status.message());
    // tonic's own text for a broken connection is only "transport error".
    let causes = std::iter::successors(std::error::Error::source(status), |&it| it.source());
    if let Some(cause) = causes.last().map(ToString::to_string).filter(|it| !message.contains(it)) {
        message = format!("{message}: {cause}");
    }
    let error = match (status.code(), effect) {
        // With these codes, the request was not executed.
        (Code::Unimplemented, _) => Error::new(ErrorKind::UnknownOperation, message),
        (Code::InvalidArgument, _) => Error::validation(message),
        (Code::Unauthenticated | Code::PermissionDenied, _) => {
            Error::new(ErrorKind::Unavailable, message).with_retry(Retry::Never)
        }
        (_, Effect::Write) => Error::uncertain(message),
        (Code::ResourceExhausted, Effect::Read) => Error::new(ErrorKind::Throttling, message),
        (Code::DeadlineExceeded | Code::Cancelled, Effect::Read) => {
            Error::new(ErrorKind::DeadlineExceeded, message)
        }
        (Code::Internal | Code::OutOfRange | Code::DataLoss, Effect::Read) => {
            Error::internal(message)
        }
        (_, Effect::Read) => Error::new(ErrorKind::Unavailable, message),
    };
    if status.message().contains(NOT_GRPC) { error.with_cause(Cause::NotGrpc) } else { error }
}

/// Whether a status is not a node's answer: the connection has failed, or the request's own timeout
/// has ended the call.
#[doc(hidden)]
#[must_use]
pub fn is_unanswered(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

/// Whether a call was certainly not processed: connecting failed, or the node rejected the call
/// with `REFUSED_STREAM` or a graceful `GOAWAY`.
#[must_use]
pub fn never_served(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        // With TLS, tonic reports its timeout for connecting in this form.
        let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        let has_timed_out = inner.is_some_and(|inner| inner.is::<tokio::time::error::Elapsed>());
        if has_timed_out || error.is::<tonic::ConnectError>() {
            return true;
        }
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            // A GOAWAY without an error only ends streams that the node has not processed (RFC
            // 9113, 6.8).
            let is_graceful_shutdown =
                error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
            let refused = error.is_reset() && error.reason() == Some(h2::Reason::REFUSED_STREAM);
            return error.is_remote() && (is_graceful_shutdown || refused);
        }
        source = error.source();
    }
    false
}

const DETAIL_TYPE_URL: &str = "type.googleapis.com/stator.v1.ErrorDetail";

/// `google.rpc.Status`, which `grpc-status-details-bin` contains by convention.
#[derive(Clone, PartialEq, prost::Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<RpcAny>,
}

/// The protobuf message `google.protobuf.Any`, which wraps the error detail in an `RpcStatus`.
#[derive(Clone, PartialEq, prost::Message)]
struct RpcAny {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

fn detail_of(status: &Status) -> Option<v1::ErrorDetail> {
    let outer = RpcStatus::decode(status.details()).ok()?;
    let any = outer.details.into_iter().find(|any| any.type_url == DETAIL_TYPE_URL)?;
    v1::ErrorDetail::decode(any.value).ok()
}

/// Truncates an error message to `MESSAGE_BYTES_MAX` at a character boundary, so that the status
/// fits in the gRPC headers.
fn shorten(message: &mut String) {
    if message.len() > MESSAGE_BYTES_MAX {
        let end = (0..=MESSAGE_BYTES_MAX).rev().find(|&end| message.is_char_boundary(end));
        message.truncate(end.unwrap_or(0));
        message.push_str("...");
    }
}

#[cfg(test)]
mod tests;
