//! Raises the default rate of background verification with the node's data, so that a pass takes
//! less than a week (R80).

use std::time::Duration;

use stator_replicas::Resources;
use stator_storage::partition::{AppliedRecord, Counters};

/// How long reading all replicas takes at the full rate. The rest of the week is for the log, for
/// slower replicas, for waits during fast writes, and for the day between two comparisons.
const READING_TIME: Duration = Duration::from_secs(2 * 24 * 60 * 60);
/// An estimate of what a comparison reads for an item beside its attributes: its key and header.
const ITEM_OVERHEAD_BYTES: u64 = 64;

/// The bytes per second for a node on which a pass reads `bytes`.
pub(super) fn rate_for(bytes: u64, rate_min: u64) -> u64 {
    bytes.div_ceil(READING_TIME.as_secs()).max(rate_min)
}

/// Estimates how many bytes a pass reads on this node. Followers count, because they share the
/// rate. The size of the engine's files would be too low, because they are compressed.
pub(super) fn bytes_of_node(resources: &Resources) -> u64 {
    let mut bytes = 0_u64;
    for replica in resources.replicas.all() {
        let spec = &replica.spec;
        if let Ok(Some(record)) = AppliedRecord::read(resources.engine.as_ref(), spec.group) {
            let local_indexes = spec.key_schema.local_indexes.len() as u64;
            bytes = bytes.saturating_add(bytes_of_replica(record.counters, local_indexes));
        }
    }
    bytes
}

/// The counters leave out local indexes, each of which can be as large as the items.
const fn bytes_of_replica(counters: Counters, local_indexes: u64) -> u64 {
    let overhead = counters.item_count.saturating_mul(ITEM_OVERHEAD_BYTES);
    counters.size_bytes.saturating_add(overhead).saturating_mul(1 + local_indexes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1_000_000_000;
    const MIB: u64 = 1 << 20;

    #[test]
    fn reading_takes_at_most_two_days_at_any_size() {
        let hours = |bytes: u64| (bytes / rate_for(bytes, MIB)).div_ceil(3600);
        assert_eq!([GB, 1_000 * GB, 10_000 * GB, u64::MAX].map(hours), [1, 48, 48, 48]);
    }

    #[test]
    fn a_small_node_keeps_the_lowest_rate() {
        assert_eq!([0, GB, 180 * GB].map(|bytes| rate_for(bytes, MIB)), [MIB; 3]);
    }

    #[test]
    fn small_items_and_local_indexes_count_with_what_is_read() {
        let counters = Counters { item_count: GB, size_bytes: 16 * GB };
        assert_eq!(bytes_of_replica(counters, 0), 80 * GB);
        assert_eq!(bytes_of_replica(counters, 2), 240 * GB);
    }
}
