//! Stores the result of the last comparison of a group's replicas.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

/// The result of comparing the checksums of a group's replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The index of the entry at which the replicas were compared.
    pub index: u64,
    /// Whether any replicas differ.
    pub differs: bool,
    /// A bit mask of the replicas whose data differs from the majority or from their own records. Bit 0 is the first
    /// member.
    pub suspects: u64,
}

impl Comparison {
    /// Whether the member with this rank is a suspect.
    pub const fn suspects(&self, rank: usize) -> bool {
        rank < 64 && self.suspects >> rank & 1 == 1
    }
}

/// The last comparison that is known for a replica's group.
#[derive(Debug, Default)]
pub struct Compared {
    last: Mutex<Comparison>,
    /// Whether the local replica failed the last comparison. Cached outside the mutex, because every request checks it.
    is_suspect: AtomicBool,
}

impl Compared {
    pub fn last(&self) -> Comparison {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the local replica failed the last comparison. If so, it serves no requests, so that bad data does not
    /// spread.
    pub fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Relaxed)
    }

    /// Records a comparison, unless a later one is known. `rank` is the rank of the local replica. Returns the previous
    /// comparison if the result has changed.
    pub fn note(&self, new: Comparison, rank: Option<usize>) -> Option<Comparison> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if new.index < last.index || *last == new {
            return None;
        }
        self.is_suspect.store(rank.is_some_and(|rank| new.suspects(rank)), Ordering::Relaxed);
        Some(std::mem::replace(&mut last, new))
    }
}
