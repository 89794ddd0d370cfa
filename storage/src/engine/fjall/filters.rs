//! Reads a key from a sorted file, without a Bloom filter that the cache cannot keep.
//!
//! The cache has four shards for each core, and never keeps a block that is too large for its
//! shard. Each get would then read the whole filter of a file: 2 MB for 1.6 million keys. So merges
//! write filters in parts of 4 KiB (`stored_options.rs`). Two kinds of files still have a whole
//! filter until their next merge: those of older versions, and flushed ones that have moved down.
//! If it is large, a get reads the key's block instead.

use std::sync::LazyLock;

use fjall::SeqNo;
use lsm_tree::{InternalValue, Table, UserKey};

/// The cache has no more shards than this, which it reaches with 33 cores.
const SHARDS_MAX: u64 = 256;

static SHARDS: LazyLock<u64> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (4 * cores as u64).next_power_of_two().min(SHARDS_MAX)
});

/// Returns the newest version of a key below `seqno`. `hash` is the key's hash for filters.
pub(super) fn get(
    file: &Table,
    key: &[u8],
    seqno: SeqNo,
    hash: u64,
) -> lsm_tree::Result<Option<InternalValue>> {
    if !has_oversized_filter(file) {
        return file.get(key, seqno, hash);
    }
    let key = UserKey::from(key);
    let mut versions = file.range(key.clone()..=key);
    versions.find(|it| !it.as_ref().is_ok_and(|it| it.key.seqno >= seqno)).transpose()
}

/// A filter that takes over half of a shard is refused, or evicted by a second one.
fn has_oversized_filter(file: &Table) -> bool {
    file.pinned_filter_block.is_none()
        && file.regions.filter_tli.is_none()
        && 2 * u64::from(file.filter_size()) * *SHARDS > file.cache.capacity()
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
