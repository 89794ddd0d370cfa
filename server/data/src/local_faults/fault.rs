//! A fault as a test orders it, in Rust or as JSON.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use stator_model::api::OperationKind;
use stator_model::shape::{OPERATIONS, Shape};
use stator_model::{Error, Result};

use super::{Subject, is_for_items};

/// The longest delay or lag, in milliseconds.
const MS_MAX: u64 = 600_000;
/// The longest name of a table or an index.
const NAME_BYTES_MAX: usize = 255;

/// What a [`Fault`] does to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FaultKind {
    /// Throttles the request, with the exception for its table's billing mode.
    Throttle,
    /// Answers with status 500, and does not run the request.
    ErrorBefore,
    /// Applies a write, and then answers with status 500.
    ErrorAfter,
    /// Fails a write or a transaction with `TransactionConflict`.
    Conflict,
    /// Returns a part of a batch as unprocessed.
    Unprocessed,
    /// Ends a page of Query or Scan early.
    ShortPage,
    /// Hides recent writes from an eventually consistent read of a table or a local index.
    StaleRead,
    /// Hides recent writes from a read of a global index.
    IndexLag,
    /// Delays the request.
    Latency,
    // Add new kinds at the end: their numbers are part of the seeded sequences.
}

impl FaultKind {
    pub(super) const fn hides_writes(self) -> bool {
        matches!(self, Self::StaleRead | Self::IndexLag)
    }

    /// Whether DynamoDB can have this fault in an operation.
    fn fits(self, operation: OperationKind) -> bool {
        use OperationKind::{
            BatchExecuteStatement, BatchGetItem, BatchWriteItem, ExecuteStatement, GetItem, Query,
            Scan, SearchVectors,
        };
        let has_pages = matches!(operation, Query | Scan | ExecuteStatement);
        let is_batch = matches!(operation, BatchGetItem | BatchWriteItem);
        match self {
            Self::Throttle | Self::ErrorBefore | Self::Latency => true,
            Self::ErrorAfter => operation.access().writes(),
            Self::Conflict => {
                is_for_items(operation)
                    && !is_batch
                    && !matches!(operation, GetItem | Query | Scan | SearchVectors)
            }
            Self::Unprocessed => is_batch,
            Self::ShortPage => has_pages,
            Self::IndexLag => has_pages || operation == SearchVectors,
            Self::StaleRead => {
                has_pages || matches!(operation, GetItem | BatchGetItem | BatchExecuteStatement)
            }
        }
    }
}

/// A fault of a server for tests, and the requests that get it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Fault {
    pub(super) kind: FaultKind,
    #[serde(rename = "operation", default, deserialize_with = "one_or_many")]
    operations: Vec<String>,
    table: Option<String>,
    index: Option<String>,
    pub(super) count: Option<u64>,
    pub(super) rate: Option<f64>,
    pub(super) seed: Option<u64>,
    pub(super) ms: Option<u64>,
    pub(super) items: Option<u32>,
}

fn one_or_many<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "`operation` must be a name or a list of names")]
    enum Names {
        One(String),
        Many(Vec<String>),
    }

    Ok(match Option::<Names>::deserialize(json)? {
        None => Vec::new(),
        Some(Names::One(name)) => vec![name],
        Some(Names::Many(names)) => names,
    })
}

impl Fault {
    /// Creates a fault for every request for items that can have it.
    #[must_use]
    pub const fn new(kind: FaultKind) -> Self {
        Self {
            kind,
            operations: Vec::new(),
            table: None,
            index: None,
            count: None,
            rate: None,
            seed: None,
            ms: None,
            items: None,
        }
    }

    /// Limits the fault to an operation, such as `PutItem`. Each further call adds an operation.
    #[must_use]
    pub fn operation(mut self, name: impl Into<String>) -> Self {
        self.operations.push(name.into());
        self
    }

    /// Limits the fault to a table and its indexes.
    #[must_use]
    pub fn table(self, name: impl Into<String>) -> Self {
        Self { table: Some(name.into()), ..self }
    }

    /// Limits the fault to reads of an index.
    #[must_use]
    pub fn index(self, name: impl Into<String>) -> Self {
        Self { index: Some(name.into()), ..self }
    }

    /// Ends the fault after this many requests have had it.
    #[must_use]
    pub fn count(self, requests: u64) -> Self {
        Self { count: Some(requests), ..self }
    }

    /// Limits the fault to a share of the requests, from 0 to 1. The seed decides which ones.
    #[must_use]
    pub fn rate(self, rate: f64, seed: u64) -> Self {
        Self { rate: Some(rate), seed: Some(seed), ..self }
    }

    /// Sets the delay of [`FaultKind::Latency`], or how long [`FaultKind::StaleRead`] and
    /// [`FaultKind::IndexLag`] hide a write. By default, they hide it until they end.
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        Self { ms: Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)), ..self }
    }

    /// Sets how many items [`FaultKind::Unprocessed`] leaves (half by default), or how many a
    /// [`FaultKind::ShortPage`] reads (one by default).
    #[must_use]
    pub fn items(self, items: u32) -> Self {
        Self { items: Some(items), ..self }
    }

    /// Reads and checks the body of `POST /faults`.
    #[doc(hidden)]
    pub fn from_json(json: &[u8]) -> Result<Self> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let fault: Self = serde_json::from_slice(json).map_err(invalid)?;
        fault.check().map(|()| fault)
    }

    /// Refuses settings without an effect, because a test would pass without meeting its fault.
    pub(super) fn check(&self) -> Result<()> {
        use FaultKind::{Conflict, ErrorAfter, Latency, ShortPage, Unprocessed};
        let kind = self.kind;
        let is_name =
            |name: &String| (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(':');
        let problems = [
            (self.operations.len() > OPERATIONS.len(), "`operation` has too many names"),
            (!self.table.iter().all(is_name), "`table` must be the name of a table"),
            (!self.index.iter().all(is_name), "`index` must be the name of an index"),
            (
                self.index.is_some() && matches!(kind, Conflict | ErrorAfter | Unprocessed),
                "reads of an index cannot have this kind: remove `index`",
            ),
            (self.count == Some(0), "`count` must be at least 1"),
            (self.rate.is_some_and(|it| !(0.0..=1.0).contains(&it)), "`rate` must be from 0 to 1"),
            (self.seed.is_some() && self.rate.is_none(), "`seed` needs a `rate`"),
            (self.ms.is_none() && kind == Latency, "latency needs a delay in `ms`"),
            (self.ms.is_some_and(|ms| ms > MS_MAX), "`ms` must be at most ten minutes"),
            (
                self.ms.is_some() && kind != Latency && !kind.hides_writes(),
                "only latency, stale_read and index_lag have `ms`",
            ),
            (self.items == Some(0), "`items` must be at least 1"),
            (
                self.items.is_some() && !matches!(kind, ShortPage | Unprocessed),
                "only short_page and unprocessed have `items`",
            ),
        ];
        if let Some((_, problem)) = problems.iter().find(|(applies, _)| *applies) {
            return Err(invalid(problem));
        }
        self.operations.iter().try_for_each(|name| {
            match Shape::of_request(name).and(OperationKind::from_name(name)) {
                Some(operation) if kind.fits(operation) => Ok(()),
                Some(_) => Err(invalid(format!("{name} cannot have this kind of fault"))),
                None => Err(invalid(format!(
                    "unknown operation {name:?}: expected a name such as PutItem"
                ))),
            }
        })
    }

    pub(super) fn covers_table(&self, name: &str) -> bool {
        self.table.as_deref().is_none_or(|own| own == name)
    }

    /// The positions of the request's targets that the fault covers. `None` if the request does not
    /// match.
    pub(super) fn targets_in(&self, subject: &Subject<'_>) -> Option<Vec<usize>> {
        let is_named = self.operations.iter().any(|name| name == subject.operation.name());
        let is_default = self.operations.is_empty() && is_for_items(subject.operation);
        let covered = subject.targets.iter().enumerate().filter(|(_, (table, index))| {
            self.covers_table(table) && (self.index.is_none() || self.index.as_deref() == *index)
        });
        let covered: Vec<usize> = covered.map(|(position, _)| position).collect();
        let is_covered = !covered.is_empty() || (self.table.is_none() && self.index.is_none());
        ((is_named || is_default) && is_covered).then_some(covered)
    }

    /// The mix of `--realistic`.
    pub(super) fn realistic(seed: u64) -> [Self; 9] {
        let at = |kind, rate| Self::new(kind).rate(rate, seed);
        // A program without transactions never meets a conflict.
        let transactions = ["TransactWriteItems", "TransactGetItems", "ExecuteTransaction"];
        [
            at(FaultKind::Throttle, 0.01),
            at(FaultKind::ErrorBefore, 0.005),
            at(FaultKind::ErrorAfter, 0.005),
            transactions.into_iter().fold(at(FaultKind::Conflict, 0.02), Self::operation),
            at(FaultKind::Unprocessed, 0.1),
            at(FaultKind::ShortPage, 0.1),
            at(FaultKind::StaleRead, 0.05).delay(Duration::from_secs(1)),
            at(FaultKind::IndexLag, 0.2).delay(Duration::from_secs(1)),
            at(FaultKind::Latency, 0.02).delay(Duration::from_millis(50)),
        ]
    }
}

fn invalid(problem: impl std::fmt::Display) -> Error {
    Error::validation(format!("invalid fault: {problem}"))
}
