//! The shared parts of *bulk jobs*: exports, imports and bulk puts. They move items between a table
//! and files in the backup store or in listed buckets.
//!
//! A request stores a [`BulkRecord`] in the catalog. The job records its progress there, so the next
//! leader continues. A job gets its final state only after all its effects.
//!
//! - `operations` stores and cancels jobs. `plan` decides when one gives up or is forgotten.
//!   `turn` is their queue, and `run` begins and ends each attempt.
//! - `buckets` decides where files may be, and `files` reaches them.

mod buckets;
mod files;
mod operations;
mod plan;
mod run;
mod turn;

pub use self::buckets::AllowedBuckets;
pub(crate) use self::files::{JobFiles, OBJECTS_MAX};
pub use self::operations::{JobKind, JobOrigin, JobPage, JobQuery, check_request_size, failure_of};
pub(crate) use self::plan::INVALID_ITEMS;
pub use self::plan::Stop;
pub(crate) use self::run::POLL_INTERVAL;
pub use self::run::{Attempt, BulkJob};
pub use crate::jobs::records::bulk::{BulkRecord, Export, Input, Location, State, Work};
pub(crate) use crate::jobs::records::bulk::{Csv, Progress};
