//! Records which calls of clients a partition has applied, so that it applies no retry again.
//! `docs/decisions/036-calls-take-effect-once.md` has the protocol, and `replicas::calls` runs it.
//!
//! - `record`: the [`CallRecord`] that each entry stores for its writes, with their answers.
//! - `index`: the leader's [`CallIndex`], which finds a write in these records, and the old records.
//! - `page`: the [`CallPage`] in which a truncation passes them on.
//! - `evaluator::calls` adds the records to entries, and checks the fences of retries.

mod index;
mod page;
mod record;

use bytes::Bytes;
use stator_model::call::CallAttempt;
use stator_model::key::Key;

pub use index::{CallIndex, OldRecords, Retention};
pub use page::CallPage;
pub use record::{CallRecord, KeptAnswer, KeptAttributes, WriteId};

use super::spec::PartitionSpec;
use crate::engine::KeyRange;
use crate::key::EngineKey;

/// Lets the writes of one attempt run, unless a later attempt has set its fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallTicket {
    /// The id of the call.
    pub id: u128,
    /// The attempt's own fence. A first attempt has none.
    pub fence: Option<Fence>,
}

impl CallTicket {
    /// The ticket of a first attempt.
    #[must_use]
    pub const fn first(call: CallAttempt) -> Self {
        Self { id: call.id, fence: None }
    }
}

/// Keeps all attempts before a retry from writing an item (R93). No two fences are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fence(pub(super) u128);

impl Fence {
    /// A fence of the attempt with this number, at an offset in the entry with this index.
    pub(super) fn new(number: u8, index: u64, offset: usize) -> Self {
        Self(u128::from(number) << 96 | u128::from(index) << 32 | u128::from(offset as u32))
    }

    pub(super) const fn number(self) -> u8 {
        (self.0 >> 96) as u8
    }

    /// The index of the entry that has set the fence.
    #[must_use]
    pub const fn index(self) -> u64 {
        (self.0 >> 32) as u64
    }
}

/// The calls that a partition may have applied without knowing it any more (R94).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallGap {
    /// The highest number of a loss of entries that `until_ms` covers.
    pub losses: u64,
    /// Calls before this wall time may be missing.
    pub until_ms: u64,
}

/// A request about calls to a partition's leader.
#[derive(Clone, Debug, PartialEq)]
pub enum CallStep {
    /// Keep all earlier attempts of a call from writing these items.
    Fence(CallAttempt, Vec<Key>),
    /// Delete these records, and extend the gap to this one.
    Forget(Vec<Bytes>, CallGap),
    /// Remember these calls of the table that this one has replaced.
    Inherit(Box<CallPage>),
}

/// The engine key of an entry's record, for the partition whose hashes start at `first_hash`.
pub(super) fn key_of(table_id: u32, first_hash: u64, index: u64) -> Bytes {
    EngineKey::Calls { table_id, hash: first_hash, index }.encode()
}

/// The index in the engine key of a record.
pub(super) fn index_in(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |index| u64::from_be_bytes(*index))
}

/// The keys of a partition's own records for these entries.
pub(super) fn range_of(spec: &PartitionSpec, entries: std::ops::Range<u64>) -> KeyRange {
    let key = |index| key_of(spec.table_id, spec.hash_start, index);
    KeyRange { start: key(entries.start), end: Some(key(entries.end.max(entries.start))) }
}

#[cfg(test)]
mod tests;
