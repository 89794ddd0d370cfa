//! Reads a key from a sorted file, and skips its Bloom filter where that costs more than it saves.
//!
//! The cache has four shards for each core, and never keeps a block that is too large for its
//! shard. Each get would then read the whole filter of a file: 2 MB for 1.6 million keys. So merges
//! write filters in parts of 4 KiB (`stored_options.rs`). Two kinds of files still have a whole
//! filter until their next merge: those of older versions, and flushed ones that have moved down.
//! If it is large, a get reads the key's block instead.
//!
//! A part of a filter takes a search of its own. That is wasted in the last file that can have a
//! key, if the key exists. So a thread skips that filter while its gets keep finding their keys,
//! like RocksDB's `optimize_filters_for_hits`. Its first miss ends this, so new items still use it.

use std::cell::Cell;
use std::sync::LazyLock;

use fjall::SeqNo;
use lsm_tree::{InternalValue, Table, UserKey};

use super::blocks::BlockReader;

/// A thread skips filters after this many hits in a row. So it reads at most one needless block for
/// this many hits.
const HITS_MIN: u32 = 32;

/// The cache has no more shards than this, which it reaches with 33 cores.
const SHARDS_MAX: u64 = 256;

static SHARDS: LazyLock<u64> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (4 * cores as u64).next_power_of_two().min(SHARDS_MAX)
});

thread_local! {
    /// How many gets in a row have found their key in their last file.
    static HITS: Cell<u32> = const { Cell::new(0) };
}

/// Like [`get`], for the last file that can have the key.
pub(super) fn get_from_last(
    file: &Table,
    key: &[u8],
    seqno: SeqNo,
    hash: u64,
    blocks: Option<&BlockReader>,
) -> lsm_tree::Result<Option<InternalValue>> {
    let hits = HITS.get();
    if hits >= HITS_MIN
        && has_cacheable_index(file)
        && let Some(blocks) = blocks
        && let Some(found) = blocks.get(file, key, seqno)?
    {
        return Ok(Some(found));
    }
    let found = get(file, key, seqno, hash)?;
    HITS.set(if found.is_some() { hits.saturating_add(1) } else { 0 });
    Ok(found)
}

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

fn has_oversized_filter(file: &Table) -> bool {
    file.pinned_filter_block.is_none()
        && file.regions.filter_tli.is_none()
        && !fits_cache(file, file.filter_size())
}

/// Whether the index is partitioned, and the cache can keep its top.
fn has_cacheable_index(file: &Table) -> bool {
    file.regions.index.is_some() && fits_cache(file, file.regions.tli.size())
}

/// A block that takes over half of a shard is refused, or evicted by a second one.
fn fits_cache(file: &Table, block_bytes: u32) -> bool {
    2 * u64::from(block_bytes) * *SHARDS <= file.cache.capacity()
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
