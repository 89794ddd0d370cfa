//! Requests: how many, how they ended, and how long they took.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use stator_model::api::OperationKind;
use stator_model::{Error, ErrorKind, Request};

/// Adds the list of variants and their label values to an enum without fields.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$variant_doc:meta])* $variant:ident = $name:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type { $($(#[$variant_doc])* $variant,)+ }

        impl $type {
            /// All variants, ordered by discriminant.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The label's value.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }
    };
}

named! {
    /// The operations whose series exist from the start. The series of any other operation appear
    /// with its first request.
    RequestKind {
        /// Creates a table.
        CreateTable = "CreateTable",
        /// Describes a table.
        DescribeTable = "DescribeTable",
        /// Lists tables.
        ListTables = "ListTables",
        /// Changes a table's settings.
        UpdateTable = "UpdateTable",
        /// Removes a table.
        DeleteTable = "DeleteTable",
        /// Writes an item.
        PutItem = "PutItem",
        /// Reads an item.
        GetItem = "GetItem",
        /// Changes an item.
        UpdateItem = "UpdateItem",
        /// Deletes an item.
        DeleteItem = "DeleteItem",
        /// Reads the items of a partition key.
        Query = "Query",
        /// Reads the items of a table.
        Scan = "Scan",
        /// Reads items by key.
        BatchGetItem = "BatchGetItem",
        /// Puts and deletes items.
        BatchWriteItem = "BatchWriteItem",
        /// Lists streams.
        ListStreams = "ListStreams",
        /// Describes a stream.
        DescribeStream = "DescribeStream",
        /// Returns a shard iterator.
        GetShardIterator = "GetShardIterator",
        /// Reads changes.
        GetRecords = "GetRecords",
        /// Returns items and their changes.
        Watch = "Watch",
        /// Enables or disables expiry.
        UpdateTimeToLive = "UpdateTimeToLive",
        /// Describes the expiry settings.
        DescribeTimeToLive = "DescribeTimeToLive",
        /// Merges the writes of another region.
        MergeItems = "MergeItems",
        /// An operation without its own label.
        Other = "Other",
    }
}

impl RequestKind {
    /// The operation of a request.
    #[must_use]
    pub const fn of(request: &Request) -> Self {
        match request {
            Request::CreateTable(_) => Self::CreateTable,
            Request::DescribeTable(_) => Self::DescribeTable,
            Request::ListTables(_) => Self::ListTables,
            Request::UpdateTable(_) => Self::UpdateTable,
            Request::DeleteTable(_) => Self::DeleteTable,
            Request::PutItem(_) => Self::PutItem,
            Request::GetItem(_) => Self::GetItem,
            Request::UpdateItem(_) => Self::UpdateItem,
            Request::DeleteItem(_) => Self::DeleteItem,
            Request::Query(_) => Self::Query,
            Request::Scan(_) => Self::Scan,
            Request::BatchGetItem(_) => Self::BatchGetItem,
            Request::BatchWriteItem(_) => Self::BatchWriteItem,
            Request::ListStreams(_) => Self::ListStreams,
            Request::DescribeStream(_) => Self::DescribeStream,
            Request::GetShardIterator(_) => Self::GetShardIterator,
            Request::GetRecords(_) => Self::GetRecords,
            Request::Watch(_) => Self::Watch,
            Request::UpdateTimeToLive(_) => Self::UpdateTimeToLive,
            Request::DescribeTimeToLive(_) => Self::DescribeTimeToLive,
            Request::MergeItems(_) => Self::MergeItems,
            _ => Self::Other,
        }
    }
}

named! {
    /// The outcome of a request, by cause.
    Outcome {
        /// The request succeeded.
        Ok = "ok",
        /// The request's condition expression was false, or its transaction was cancelled.
        ConditionFailed = "condition_failed",
        /// The request was refused because of a client error.
        Refused = "refused",
        /// The request was throttled.
        Throttled = "throttled",
        /// No node could serve the request.
        Unavailable = "unavailable",
        /// The request's deadline passed.
        DeadlineExceeded = "deadline_exceeded",
        /// The request may or may not have been applied.
        Uncertain = "uncertain",
        /// The database failed.
        Fault = "fault",
        /// The caller cancelled the request.
        Cancelled = "cancelled",
    }
}

impl Outcome {
    /// How a request ended, by its result.
    #[must_use]
    pub fn of<T>(result: &Result<T, Error>) -> Self {
        result.as_ref().map_or_else(|error| Self::of_kind(error.kind()), |_| Self::Ok)
    }

    /// The outcome for this kind of error.
    #[must_use]
    pub const fn of_kind(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::ConditionalCheckFailed | ErrorKind::TransactionCanceled => {
                Self::ConditionFailed
            }
            ErrorKind::ProvisionedThroughputExceeded | ErrorKind::Throttling => Self::Throttled,
            ErrorKind::Unavailable => Self::Unavailable,
            ErrorKind::DeadlineExceeded => Self::DeadlineExceeded,
            ErrorKind::Uncertain | ErrorKind::AnswerLost => Self::Uncertain,
            ErrorKind::Validation
            | ErrorKind::DuplicateItem
            | ErrorKind::TransactionConflict
            | ErrorKind::TransactionInProgress
            | ErrorKind::IdempotentParameterMismatch
            | ErrorKind::ResourceNotFound
            | ErrorKind::ResourceInUse
            | ErrorKind::LimitExceeded
            | ErrorKind::ItemCollectionSizeLimitExceeded
            | ErrorKind::ExpiredIterator
            | ErrorKind::TrimmedDataAccess
            | ErrorKind::UnrecognizedClient
            | ErrorKind::AccessDenied
            | ErrorKind::UnknownOperation => Self::Refused,
            // Unknown errors count as failures of the database, so that operators notice them.
            _ => Self::Fault,
        }
    }
}

/// The outcome counters and the latency histogram of one operation.
struct Handles {
    ended: [Counter; Outcome::ALL.len()],
    seconds: Histogram,
}

pub(super) struct Requests {
    in_flight: Gauge<u64, AtomicU64>,
    ended: Family<[(&'static str, &'static str); 2], Counter>,
    seconds: Family<super::registration::Label, Histogram>,
    /// By the discriminant of the operation. The last one is for [`RequestKind::Other`].
    handles: [OnceLock<Handles>; OperationKind::ALL.len() + 1],
}

impl Requests {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let ended = Family::default();
        // 17 doubling buckets, from 50 us to 3.3 s. Timeouts have their own outcome.
        let buckets: fn() -> Histogram = || Histogram::new(exponential_buckets(0.000_05, 2.0, 17));
        let seconds = Family::new_with_constructor(buckets);
        let in_flight = Gauge::default();
        registry.register("requests", "Completed requests, by result", ended.clone());
        let help = "Time from a request to its answer";
        registry.register_with_unit("request", help, Unit::Seconds, seconds.clone());
        registry.register("requests_in_flight", "Requests being worked on", in_flight.clone());
        let handles = std::array::from_fn(|_| OnceLock::new());
        let requests = Self { in_flight, ended, seconds, handles };
        for kind in RequestKind::ALL {
            requests.handles(OperationKind::from_name(kind.name()));
        }
        requests
    }

    fn handles(&self, kind: Option<OperationKind>) -> &Handles {
        self.handles[kind.map_or(OperationKind::ALL.len(), |kind| kind as usize)].get_or_init(
            || {
                let operation =
                    ("operation", kind.map_or(RequestKind::Other.name(), OperationKind::name));
                Handles {
                    ended: std::array::from_fn(|i| {
                        self.ended
                            .get_or_create_owned(&[operation, ("result", Outcome::ALL[i].name())])
                    }),
                    seconds: self.seconds.get_or_create_owned(&[operation]),
                }
            },
        )
    }

    pub(super) fn begin(&self, kind: Option<OperationKind>) -> RequestGuard<'_> {
        self.in_flight.inc();
        RequestGuard { handles: self.handles(kind), in_flight: &self.in_flight, ended: None }
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.in_flight.get()
    }
}

/// A request in flight. It counts as cancelled if this is dropped without [`RequestGuard::end`].
pub struct RequestGuard<'a> {
    handles: &'a Handles,
    in_flight: &'a Gauge<u64, AtomicU64>,
    /// The outcome and duration of the request, once it has ended.
    ended: Option<(Outcome, Duration)>,
}

impl RequestGuard<'_> {
    /// Records the outcome and duration of the request.
    #[inline]
    pub fn end(mut self, outcome: Outcome, took: Duration) {
        self.ended = Some((outcome, took));
    }
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.in_flight.dec();
        let outcome = self.ended.map_or(Outcome::Cancelled, |(outcome, _)| outcome);
        self.handles.ended[outcome as usize].inc();
        if let Some((_, took)) = self.ended {
            self.handles.seconds.observe(took.as_secs_f64());
        }
    }
}

impl std::fmt::Debug for RequestGuard<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RequestGuard").field("ended", &self.ended).finish_non_exhaustive()
    }
}
