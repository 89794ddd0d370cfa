//! Converts between [`Error`] and its protobuf form, [`ErrorDetail`].
//!
//! Nodes send this message to each other. Clients receive it inside a gRPC status, see
//! [`crate::status`].

use std::time::Duration;

use stator_model::EncodedItem;
use stator_model::error::{Applied, Error, ErrorCode, ErrorKind, Retry};

use crate::v1::{self, ErrorDetail, RouteHint};

const KINDS: [ErrorKind; 16] = [
    ErrorKind::Validation,
    ErrorKind::ConditionalCheckFailed,
    ErrorKind::DuplicateItem,
    ErrorKind::ResourceNotFound,
    ErrorKind::ResourceInUse,
    ErrorKind::LimitExceeded,
    ErrorKind::ExpiredIterator,
    ErrorKind::TrimmedDataAccess,
    ErrorKind::ItemCollectionSizeLimitExceeded,
    ErrorKind::ProvisionedThroughputExceeded,
    ErrorKind::Throttling,
    ErrorKind::Unavailable,
    ErrorKind::DeadlineExceeded,
    ErrorKind::Uncertain,
    ErrorKind::UnknownOperation,
    ErrorKind::InternalServerError,
];

/// Returns the kind of error with this exception name.
#[must_use]
pub fn kind_from_name(name: &str) -> Option<ErrorKind> {
    KINDS.into_iter().find(|kind| kind.name() == name)
}

/// Converts an error to a message. `route` is a newer route for the client, if there is one.
#[must_use]
pub fn to_detail(error: &Error, route: Option<RouteHint>) -> ErrorDetail {
    let (retry, retry_after_ms) = match error.retry() {
        Retry::Never => (v1::Retry::Never, 0),
        Retry::Now => (v1::Retry::Now, 0),
        Retry::After(pause) => {
            (v1::Retry::After, u32::try_from(pause.as_millis()).unwrap_or(u32::MAX))
        }
        Retry::Elsewhere => (v1::Retry::Elsewhere, 0),
    };
    let applied = match error.applied() {
        Applied::No => v1::Applied::No,
        Applied::Unknown => v1::Applied::Unknown,
    };
    ErrorDetail {
        exception: error.kind().name().to_owned(),
        message: error.message().to_owned(),
        applied: applied.into(),
        retry: retry.into(),
        retry_after_ms,
        item: error.item().map(|item| item.as_bytes().clone()),
        item_omitted: false,
        route,
        code: error.code().map(ErrorCode::name).unwrap_or_default().to_owned(),
    }
}

/// Converts a message to an error. If this version does not know a value, it assumes the worst
/// case: an unknown exception is an internal error, and the request may have been applied unless
/// the message says that it was not.
#[must_use]
pub fn from_detail(detail: &ErrorDetail) -> Error {
    let applied = match detail.applied() {
        v1::Applied::No => Applied::No,
        v1::Applied::Unknown | v1::Applied::Unspecified => Applied::Unknown,
    };
    let retry = match detail.retry() {
        v1::Retry::Now => Retry::Now,
        v1::Retry::After => Retry::After(Duration::from_millis(detail.retry_after_ms.into())),
        v1::Retry::Elsewhere => Retry::Elsewhere,
        v1::Retry::Never | v1::Retry::Unspecified => Retry::Never,
    };
    let error = match kind_from_name(&detail.exception) {
        Some(kind) => Error::new(kind, detail.message.clone()),
        None => Error::internal(format!("{}: {}", detail.exception, detail.message)),
    };
    let error = match ErrorCode::from_name(&detail.code) {
        Some(code) => error.with_code(code),
        None => error,
    };
    error
        .with_applied(applied)
        .with_retry(retry)
        .with_item(detail.item.clone().map(EncodedItem::from_bytes))
}
