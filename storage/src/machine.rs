//! The state machine as consensus sees it. It has two halves, which share nothing but the engine.
//!
//! The [`Evaluator`] runs in the host, and only while its replica leads. It turns requests into
//! write sets and outcomes. For this, it reads the engine and an *overlay* with the images of all
//! entries that are proposed but not applied yet. The [`Applier`] runs in the apply loop of every
//! replica. It writes committed entries to the engine, without looking at their values.
//!
//! Consensus drives both, and knows nothing of items:
//!
//! ```text
//!            begin_leading(term)                       apply(entries)
//!   host ──▶ evaluate(request, draft)* ──▶ entry ──▶ Raft ──▶ applier ──▶ engine batch + applied mark
//!            applied(index) | refused(index) | stop_leading()
//! ```
//!
//! # Invariants
//! - An image leaves the overlay only after the engine batch with it is visible, and only if no
//!   later entry has replaced it (R7).
//! - Entries contain absolute values only, so applying one never reads and modifies data (R10).
//! - A replica skips an entry if its Raft term differs from the term in which it was evaluated, or
//!   if its range generation is not the replica's (R1).

use std::sync::Arc;

use bytes::Bytes;

use crate::configuration::Configuration;
use crate::error::Result;
use crate::log::LogEntry;

/// A replica group. There is one per partition, and its id is never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The name of this partition of a table for people, such as `music/0`.
    #[must_use]
    pub fn name_in(self, table_name: &str) -> String {
        // The upper half of the id is the table's.
        format!("{table_name}/{}", self.0 as u32)
    }
}

/// The entry that the leader fills in a turn. Its Raft index is known before it is proposed: one
/// after the last entry.
#[derive(Debug)]
pub struct Draft {
    /// The index the entry will have.
    pub index: u64,
    /// The Raft term in which the leader evaluates the entry's requests.
    pub term: u64,
    /// The wall clock for this turn of the host, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The data of the evaluator, opaque to consensus.
    pub payload: Vec<u8>,
    /// About the bytes that sealing will add to the payload.
    pub pending_bytes: usize,
    /// The number of requests that have added to the payload.
    pub writes: u32,
}

impl Draft {
    /// An empty draft.
    #[must_use]
    pub const fn new(index: u64, term: u64, wall_ms: u64) -> Self {
        Self { index, term, wall_ms, payload: Vec::new(), pending_bytes: 0, writes: 0 }
    }

    /// Whether there is nothing to propose.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.writes == 0
    }
}

/// An evaluated request.
#[derive(Debug)]
pub struct Evaluated<O> {
    /// The answer for the client, sent once everything that it depends on is applied.
    pub outcome: O,
    /// The highest index of an entry that the outcome depends on (R4): the draft's own index if the
    /// request wrote something, the index of an overlay image if it read one, or zero if it read
    /// applied data only.
    pub rests_on: u64,
}

/// Evaluates requests on the leader.
pub trait Evaluator: Send + 'static {
    /// A client's request.
    type Request: Send + 'static;
    /// The answer to a client's request.
    type Outcome: Send + 'static;

    /// Estimated number of bytes that the request adds to an entry. They are reserved before it is
    /// evaluated (R7).
    fn weight(&self, request: &Self::Request) -> usize;

    /// Estimated bytes of an outcome that are not part of its entry, such as the item before a
    /// change. They count as in flight until the entry is applied.
    fn outcome_bytes(&self, _outcome: &Self::Outcome) -> usize {
        0
    }

    /// This replica starts to lead the term, and has applied the term's first entry. Loads the
    /// counters from the applied state, and starts with an empty overlay.
    ///
    /// # Errors
    /// An error of the engine. Damaged data stops the replica. After any other error, the call is
    /// repeated.
    fn begin_leading(&mut self, term: u64) -> Result<()>;

    /// Evaluates a request against the engine and the overlay. Its changes go into the draft and
    /// the overlay.
    ///
    /// # Errors
    /// An error of the engine. Damaged data stops the replica. After any other error, the draft is
    /// withdrawn. An invalid request is an outcome, not an error.
    fn evaluate(
        &mut self,
        request: Self::Request,
        draft: &mut Draft,
    ) -> Result<Evaluated<Self::Outcome>>;

    /// Adds the header of an entry to the draft's payload, and returns the bytes of the entry.
    fn seal(&mut self, draft: Draft) -> Bytes;

    /// Call this when the entries up to `index` are visible in the engine. Removes their writes
    /// from the overlay of in-flight writes.
    fn applied(&mut self, index: u64);

    /// Call this when the entry at `index` was refused and will never be applied. Undoes its
    /// changes to the overlay and the counters (R7).
    fn refused(&mut self, index: u64);

    /// This replica stops leading, so the overlay is dropped.
    fn stop_leading(&mut self);

    /// Whether these are the bytes of a split entry. Even busy hosts send its commit and apply it
    /// at once, because writes wait until a majority has started the children.
    #[doc(hidden)]
    fn is_split_entry(&self, _data: &[u8]) -> bool {
        false
    }

    /// Whether these are the bytes of an entry that changes nothing that a reader can see. Reads and
    /// leases do not wait until it is applied (R5).
    #[doc(hidden)]
    fn is_inert_entry(&self, _data: &[u8]) -> bool {
        false
    }

    /// Whether a split entry is evaluated, and neither applied nor lost. Meanwhile the leader
    /// evaluates no request and changes no members (R63).
    #[doc(hidden)]
    fn is_splitting(&self) -> bool {
        false
    }
}

/// A committed entry for the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The entry's index in the Raft log.
    pub index: u64,
    /// The term it was proposed in, according to Raft's log.
    pub term: u64,
    /// The result of [`Evaluator::seal`], or a [`Configuration`]; empty for an entry that Raft
    /// created itself.
    pub data: Bytes,
}

impl From<LogEntry> for Committed {
    fn from(LogEntry { index, term, data, .. }: LogEntry) -> Self {
        Self { index, term, data }
    }
}

/// The position of the last applied entry. The engine stores it in the same batches as the
/// replica's data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedMark {
    /// The index of the last entry applied.
    pub index: u64,
    /// The Raft term of the last applied entry (R12).
    pub term: u64,
    /// The founding voters of the group, by replica id. The first format of records and snapshots
    /// contains them.
    pub voters: Vec<u64>,
    /// The last configuration entry up to `index` (R26). `None` while the group has its founding
    /// members.
    pub configuration: Option<Arc<Configuration>>,
}

impl AppliedMark {
    /// A position in a group that has its founding members.
    #[must_use]
    pub const fn new(index: u64, term: u64, voters: Vec<u64>) -> Self {
        Self { index, term, voters, configuration: None }
    }
}

/// Applies entries on every replica.
pub trait Applier: Send + 'static {
    /// Applies consecutive entries in one engine batch, together with the applied mark.
    ///
    /// # Errors
    /// `Error::Engine` or `Error::Full`: nothing was applied. The caller must reopen the engine,
    /// and apply the entries after the mark that it then contains. Any other error stops the
    /// replica.
    fn apply(&mut self, entries: &[Committed]) -> Result<()>;

    /// Reads the position of the last applied entry from the engine.
    ///
    /// # Errors
    /// An error of the engine, or a corrupt mark.
    fn mark(&self) -> Result<AppliedMark>;
}
