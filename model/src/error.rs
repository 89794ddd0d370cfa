//! The error type of all operations, within a process and over the network.
//!
//! An error has a [kind](ErrorKind), which is DynamoDB's exception, often a more precise
//! [code](ErrorCode), and a text. It also says whether a write may have been [applied](Applied),
//! and whether to [retry](Retry). The text is DynamoDB's where DynamoDB has one.

use std::fmt;
use std::time::Duration;

use crate::codec::EncodedItem;

mod cancellation;
mod cause;
mod code;

pub use cancellation::{CancellationCode, CancellationReason};
#[doc(hidden)]
pub use cause::Cause;
pub use code::ErrorCode;

/// A result whose error is [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The kind of an error, as DynamoDB classifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request is invalid.
    Validation,
    /// The condition of a write is false.
    ConditionalCheckFailed,
    /// The table, index or stream does not exist, or is not ready.
    ResourceNotFound,
    /// The table already exists, or is being changed.
    ResourceInUse,
    /// A limit is reached. Clients retry only if it can end by itself.
    LimitExceeded,
    /// The shard iterator has expired: request a new one.
    ExpiredIterator,
    /// The requested records of a stream were deleted.
    TrimmedDataAccess,
    /// The item collection would exceed its size limit.
    ItemCollectionSizeLimitExceeded,
    /// The table or index is over its provisioned throughput, which the cluster enforces.
    ProvisionedThroughputExceeded,
    /// A queue, the memory or the disk of the node is full, or the caller is over its rate.
    Throttling,
    /// No node can serve the request: the partition has no leader, or the leader is unreachable.
    Unavailable,
    /// The request's deadline has passed.
    DeadlineExceeded,
    /// The outcome of the request is unknown: it may have been applied, or may be applied later.
    Uncertain,
    /// The operation does not exist.
    UnknownOperation,
    /// An internal error of the database.
    InternalServerError,
    /// The item that a PartiQL `INSERT` creates exists already.
    DuplicateItem,
    /// A transaction was cancelled, and has changed nothing.
    TransactionCanceled,
    /// A running transaction has locked the item.
    TransactionConflict,
    /// A transaction with the same token is still running.
    TransactionInProgress,
    /// The token of a transaction was used for another request.
    IdempotentParameterMismatch,
    /// The caller has no valid access key or certificate.
    UnrecognizedClient,
    /// The caller's policy does not allow the request.
    AccessDenied,
    /// An earlier attempt of the call was or may have been applied, and its answer is not known.
    AnswerLost,
    // Add new kinds at the end: programs can cast the variants to numbers, which must not change.
}

impl ErrorKind {
    /// Returns the exception's name. Most names are DynamoDB's; five are Stator's own.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Validation => "ValidationException",
            Self::ConditionalCheckFailed => "ConditionalCheckFailedException",
            Self::DuplicateItem => "DuplicateItemException",
            Self::TransactionCanceled => "TransactionCanceledException",
            Self::TransactionConflict => "TransactionConflictException",
            Self::TransactionInProgress => "TransactionInProgressException",
            Self::IdempotentParameterMismatch => "IdempotentParameterMismatchException",
            Self::ResourceNotFound => "ResourceNotFoundException",
            Self::ResourceInUse => "ResourceInUseException",
            Self::LimitExceeded => "LimitExceededException",
            Self::ExpiredIterator => "ExpiredIteratorException",
            Self::TrimmedDataAccess => "TrimmedDataAccessException",
            Self::ItemCollectionSizeLimitExceeded => "ItemCollectionSizeLimitExceededException",
            Self::ProvisionedThroughputExceeded => "ProvisionedThroughputExceededException",
            Self::Throttling => "ThrottlingException",
            Self::Unavailable => "UnavailableException",
            Self::DeadlineExceeded => "DeadlineExceededException",
            Self::Uncertain => "UncertainException",
            Self::UnknownOperation => "UnknownOperationException",
            Self::InternalServerError => "InternalServerError",
            Self::UnrecognizedClient => "UnrecognizedClientException",
            Self::AccessDenied => "AccessDeniedException",
            Self::AnswerLost => "AnswerLostException",
        }
    }
}

/// Whether a failed request may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Applied {
    /// The request was not applied, and never will be.
    No,
    /// The request may have been applied, or may be applied later.
    Unknown,
}

/// Whether to send the same request again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Retry {
    /// Do not retry: the request would fail again.
    Never,
    /// Retry immediately.
    Now,
    /// Retry after a pause of about this length.
    After(Duration),
    /// Retry on another node.
    Elsewhere,
}

/// The error of an operation.
///
/// ```
/// use stator_model::{Error, ErrorKind};
/// use stator_model::error::Applied;
///
/// let error = Error::validation("Item size has exceeded the maximum allowed size");
/// assert_eq!(error.kind(), ErrorKind::Validation);
/// assert_eq!(error.applied(), Applied::No);
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Error(Box<Inner>);

#[derive(Clone, Eq)]
struct Inner {
    kind: ErrorKind,
    code: Option<ErrorCode>,
    cause: Option<Cause>,
    message: String,
    applied: Applied,
    retry: Retry,
    item: Option<EncodedItem>,
    reasons: Vec<CancellationReason>,
}

/// Ignores the cause, so that an error equals its copy in another process.
impl PartialEq for Inner {
    fn eq(&self, other: &Self) -> bool {
        let Self { kind, code, cause: _, message, applied, retry, item, reasons } = self;
        (kind, code, message) == (&other.kind, &other.code, &other.message)
            && (applied, retry, item) == (&other.applied, &other.retry, &other.item)
            && *reasons == other.reasons
    }
}

/// A `ValidationException` with DynamoDB's usual text for an invalid parameter.
#[doc(hidden)]
pub fn invalid_parameter(problem: impl std::fmt::Display) -> Error {
    Error::validation(format!("One or more parameter values were invalid: {problem}"))
}

/// A `ValidationException` with DynamoDB's text for an invalid restore, export or import.
#[doc(hidden)]
pub fn invalid_request(problem: impl std::fmt::Display) -> Error {
    Error::validation(format!("Invalid Request: {problem}"))
}

/// A `LimitExceededException` that lasts until someone deletes or changes something, so a client
/// need not retry.
#[doc(hidden)]
pub fn limit_reached(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::LimitExceeded, message).with_retry(Retry::Never)
}

impl Error {
    /// Creates an error. [`Applied`] and [`Retry`] have the defaults of its kind.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let applied = match kind {
            ErrorKind::Uncertain | ErrorKind::AnswerLost => Applied::Unknown,
            _ => Applied::No,
        };
        let retry = match kind {
            ErrorKind::ProvisionedThroughputExceeded
            | ErrorKind::Throttling
            | ErrorKind::TransactionConflict
            | ErrorKind::TransactionInProgress => Retry::After(Duration::from_millis(20)),
            ErrorKind::LimitExceeded => Retry::After(Duration::from_millis(500)),
            ErrorKind::Unavailable => Retry::Elsewhere,
            _ => Retry::Never,
        };
        Self(Box::new(Inner {
            kind,
            code: None,
            cause: None,
            message: message.into(),
            applied,
            retry,
            item: None,
            reasons: Vec::new(),
        }))
    }

    /// Creates a `ValidationException`.
    #[must_use]
    pub fn validation(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Validation, message)
    }

    /// Creates the error for a write whose condition is false. `item` is the existing item, if the
    /// request asked to have it returned.
    #[must_use]
    pub fn conditional_check_failed(item: Option<EncodedItem>) -> Self {
        let mut error =
            Self::new(ErrorKind::ConditionalCheckFailed, "The conditional request failed");
        error.0.item = item;
        error
    }

    /// Creates the error for an item that a running transaction has locked.
    #[must_use]
    pub fn transaction_conflict() -> Self {
        Self::new(ErrorKind::TransactionConflict, "Transaction is ongoing for the item")
    }

    /// Creates the error for a token whose first request is still running.
    #[must_use]
    pub fn transaction_in_progress() -> Self {
        let what = "The transaction with the given request token is already in progress";
        Self::new(ErrorKind::TransactionInProgress, what)
    }

    /// Creates the error for a token that was used for another request.
    #[must_use]
    pub fn token_mismatch() -> Self {
        let what = "Specified idempotent token was used with different request parameters within \
                    the idempotency window";
        Self::new(ErrorKind::IdempotentParameterMismatch, what)
    }

    /// Creates the error of a write whose outcome is unknown.
    #[must_use]
    pub fn uncertain(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Uncertain, message)
    }

    /// An internal error of the database.
    #[must_use]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InternalServerError, message)
    }

    /// Replaces the error message.
    #[must_use]
    pub fn with_message(mut self, message: impl Into<String>) -> Self {
        self.0.message = message.into();
        self
    }

    /// Sets the error code, which identifies the cause more precisely than the error kind.
    #[must_use]
    pub fn with_code(mut self, code: ErrorCode) -> Self {
        self.0.code = Some(code);
        self
    }

    /// Sets the cause.
    #[doc(hidden)]
    #[must_use]
    pub fn with_cause(mut self, cause: Cause) -> Self {
        self.0.cause = Some(cause);
        self
    }

    /// The cause, if this process has raised the error and some code depends on its cause.
    #[doc(hidden)]
    #[must_use]
    pub fn reason(&self) -> Option<&Cause> {
        self.0.cause.as_ref()
    }

    /// Creates a `ValidationException` with [`Cause::Parameter`].
    pub(crate) fn parameter(message: impl Into<String>) -> Self {
        Self::validation(message).with_cause(Cause::Parameter)
    }

    /// Sets whether the request may have been applied.
    #[must_use]
    pub fn with_applied(mut self, applied: Applied) -> Self {
        self.0.applied = applied;
        self
    }

    /// Sets whether to send the request again.
    #[must_use]
    pub fn with_retry(mut self, retry: Retry) -> Self {
        self.0.retry = retry;
        self
    }

    /// Sets the item for which a condition was false.
    #[must_use]
    pub fn with_item(mut self, item: Option<EncodedItem>) -> Self {
        self.0.item = item;
        self
    }

    /// The kind of error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the error code, which is more specific than the [`kind`](Self::kind). `None` if the
    /// cause has no code, or if the node is too old to send one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        self.0.code
    }

    /// Returns the human-readable error message.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Whether the request may have been applied.
    #[must_use]
    pub fn applied(&self) -> Applied {
        self.0.applied
    }

    /// Whether to send the request again.
    #[must_use]
    pub fn retry(&self) -> Retry {
        self.0.retry
    }

    /// The item for which a condition was false, if the request asked for it.
    #[must_use]
    pub fn item(&self) -> Option<&EncodedItem> {
        self.0.item.as_ref()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.kind.name(), self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Error")
            .field("kind", &self.0.kind)
            .field("code", &self.0.code)
            .field("message", &self.0.message)
            .field("applied", &self.0.applied)
            .field("retry", &self.0.retry)
            .finish_non_exhaustive()
    }
}

impl std::error::Error for Error {}
