//! Converts between [`Error`] and its protobuf form, [`ErrorDetail`].
//!
//! Nodes send this message to each other. Clients receive it inside a gRPC status, see
//! [`crate::status`].

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use stator_model::EncodedItem;
use stator_model::error::{
    Applied, CancellationCode, CancellationReason, Error, ErrorCode, ErrorKind, Retry,
};

use crate::v1::{self, ErrorDetail, RouteHint};

const KINDS: [ErrorKind; 23] = [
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
    ErrorKind::TransactionCanceled,
    ErrorKind::TransactionConflict,
    ErrorKind::TransactionInProgress,
    ErrorKind::IdempotentParameterMismatch,
    ErrorKind::UnrecognizedClient,
    ErrorKind::AccessDenied,
    ErrorKind::AnswerLost,
];

macro_rules! cancellation_codes {
    ($($code:ident)*) => {
        const fn code_to_wire(code: CancellationCode) -> v1::CancellationCode {
            match code {
                $(CancellationCode::$code => v1::CancellationCode::$code,)*
                _ => v1::CancellationCode::InternalServerError,
            }
        }

        /// An unknown code must not become `None`, which says that the action has not failed.
        fn code_from_wire(code: i32) -> CancellationCode {
            match v1::CancellationCode::try_from(code) {
                $(Ok(v1::CancellationCode::$code) => CancellationCode::$code,)*
                Ok(v1::CancellationCode::InternalServerError) | Err(_) => {
                    CancellationCode::InternalServerError
                }
            }
        }
    };
}

cancellation_codes! {
    None ConditionalCheckFailed TransactionConflict ValidationError ItemCollectionSizeLimitExceeded
    ThrottlingError ProvisionedThroughputExceeded ResourceNotFound DuplicateItem
}

fn reason_to_wire(reason: &CancellationReason) -> v1::CancellationReason {
    v1::CancellationReason {
        code: code_to_wire(reason.code).into(),
        message: reason.message.clone(),
        item: reason.item.as_ref().map(|item| item.as_bytes().clone()),
    }
}

fn reason_from_wire(reason: &v1::CancellationReason) -> CancellationReason {
    CancellationReason::new(code_from_wire(reason.code), reason.message.clone())
        .with_item(reason.item.clone().map(EncodedItem::from_bytes))
}

/// Makes a detail fit into `bytes_max`, if possible. It omits items first, the largest first, and
/// then the texts of cancellation reasons, from the last one. The codes always stay.
pub(crate) fn fit(detail: &mut ErrorDetail, bytes_max: usize) {
    while detail.encoded_len() > bytes_max {
        let of_reasons = detail.cancellation_reasons.iter_mut().map(|reason| &mut reason.item);
        let items = of_reasons.chain([&mut detail.item]).filter(|item| item.is_some());
        if let Some(largest) = items.max_by_key(|item| item.as_ref().map(Bytes::len)) {
            *largest = None;
            detail.item_omitted = true;
            continue;
        }
        match detail.cancellation_reasons.iter_mut().rfind(|reason| !reason.message.is_empty()) {
            Some(reason) => reason.message.clear(),
            None => return,
        }
    }
}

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
        cancellation_reasons: error.cancellation_reasons().iter().map(reason_to_wire).collect(),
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
        .with_cancellation_reasons(
            detail.cancellation_reasons.iter().map(reason_from_wire).collect(),
        )
        .with_item(detail.item.clone().map(EncodedItem::from_bytes))
}
