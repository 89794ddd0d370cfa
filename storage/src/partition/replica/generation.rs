//! The data generation of a replica (R5): whether the data in its range may be read, and whether it has been replaced.
//!
//! A strong read gets the current generation, checks its lease, and reads the engine without any lock. The result is
//! valid only if both the generation and the lease are still valid afterwards. An eventually consistent read does the
//! same without the lease. Before data in the range is replaced or deleted, the range is closed. Consensus has a
//! similar check for these readers, for events that it knows of before the applier; this one is for events that only
//! the applier knows of.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::mutation::{Mutation, planted};

/// Counts how often a replica's range was closed and opened. Shared by the replica's applier and its readers.
#[derive(Debug, Default)]
pub struct DataGeneration {
    /// Even while the range is closed, odd while it is open.
    changes: AtomicU64,
}

/// A generation in which the range was open, for checking it again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GenerationTicket(u64);

impl DataGeneration {
    /// The current generation; `None` while the range may not be read.
    #[must_use]
    pub fn note(&self) -> Option<GenerationTicket> {
        let now = self.changes.load(Ordering::SeqCst);
        (now % 2 == 1).then_some(GenerationTicket(now))
    }

    /// Whether the range has been open all the time since `ticket`, so that the data read since then is valid.
    #[must_use]
    pub fn holds(&self, ticket: GenerationTicket) -> bool {
        self.changes.load(Ordering::SeqCst) == ticket.0 || planted(Mutation::GenerationKept)
    }

    /// Closes the range, which makes reads in progress invalid. Only the range's applier calls this.
    pub(in crate::partition) fn close(&self) {
        if self.note().is_some() {
            self.changes.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Opens the range. Only the range's applier calls this.
    pub(in crate::partition) fn open(&self) {
        if self.note().is_none() {
            self.changes.fetch_add(1, Ordering::SeqCst);
        }
    }
}
