//! Remembers where the transactions that this node has just answered have written.
//!
//! A transaction is answered before its locked items are written, and only a leader knows its
//! locks. So for a moment, eventually consistent reads of these items go to the leader.
//!
//! The table is lossy in one direction: items that share a slot send more reads to the leader.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use stator_consensus::GroupId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// After this time, healthy followers have the writes of a transaction.
const RECENT_NS: u64 = 250_000_000;

const SLOTS: usize = 1 << 14;

/// Each slot has the time until which its items are recent. The first transaction allocates them.
#[derive(Default)]
pub(super) struct RecentTransactions(OnceLock<Box<[AtomicU64]>>);

impl RecentTransactions {
    /// Records a write to an item whose partition key has this hash.
    pub(super) fn record(&self, group: GroupId, hash: u64, now_ns: u64) {
        let slots = self.0.get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        for hash in [Some(hash), None] {
            slots[slot(group, hash)].fetch_max(now_ns.saturating_add(RECENT_NS), Ordering::Relaxed);
        }
    }

    /// Whether an item with this hash was just written. Without a hash, any item of the partition
    /// counts.
    pub(super) fn contains(
        &self,
        group: GroupId,
        hash: Option<u64>,
        now_ns: impl Fn() -> u64,
    ) -> bool {
        self.0
            .get()
            .is_some_and(|slots| now_ns() < slots[slot(group, hash)].load(Ordering::Relaxed))
    }
}

fn slot(group: GroupId, hash: Option<u64>) -> usize {
    xxh3_64_with_seed(&hash.unwrap_or_default().to_le_bytes(), group.0) as usize % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_recent_for_its_item_and_its_partition() {
        let (recent, group) = (RecentTransactions::default(), GroupId(7));
        recent.record(group, 42, 1000);
        assert!(recent.contains(group, Some(42), || 1000 + RECENT_NS - 1));
        assert!(recent.contains(group, None, || 1000));
        assert!(!recent.contains(group, Some(42), || 1000 + RECENT_NS));
        assert!(!recent.contains(group, Some(43), || 1000));
        assert!(!recent.contains(GroupId(8), None, || 1000));
    }
}
