//! Gives writes in the order of their keys a level of their own, for as long as they last.
//!
//! A restore appends to the keyspace. But each of its flushed files begins with the applied marks,
//! so a merge of the first level also rewrites all older tables in the second one. An empty level
//! between the two has none of them. Its files then move down without a rewrite, except for the one
//! with the marks. Afterwards the level is merged into the one below.
//!
//! This helps only while the engine's upper levels have no higher keys, such as those of a change
//! log. A file with one would span the appended keys, and each level would rewrite them. The last level
//! usually has such a file. So the deep levels above it get some [`SLACK`], and pass their excess on
//! after the restore.
//!
//! Only the cost of merges depends on this. After a restart, such a level is an ordinary one.

use fjall::compaction::Leveled;
use lsm_tree::Table;

use super::merge_plan::{FILES_DUE, FILES_MIN, PARTS};

/// Beside a staging level, the deep levels may have this many times their usual size. A first level
/// that is due is still fuller, so later writes do not wait for their merges.
pub(super) const SLACK: u64 = FILES_DUE / FILES_MIN as u64;
/// A file appends if at most one in this many of its keys is within the keys of the previous one.
const KEYS_PER_OLD_KEY: u64 = 8;
/// A ratio between two levels that leaves the lower one without a limit.
const UNLIMITED: f32 = 1e9;

/// Whether each of these flushed files appends to the one before it, and the last one to the level
/// below, whose highest key is `end_below`.
pub(super) fn are_appended(files: &[&Table], end_below: &[u8]) -> bool {
    let end = |file: &Table| file.metadata.key_range.max().clone();
    let appends = |before: &Table, file: &Table| {
        let allowed = usize::try_from(file.metadata.item_count / KEYS_PER_OLD_KEY);
        let mut old = file.range(..=end(before)).map_while(Result::ok);
        old.nth(allowed.unwrap_or(usize::MAX)).is_none()
    };
    // Only the last check reads files. The others also pass for a change log, which grows at its end.
    files.last().is_some_and(|last| *end(last) > *end_below)
        && files.windows(2).all(|pair| end(pair[0]) < end(pair[1]))
        && files.windows(2).all(|pair| appends(pair[0], pair[1]))
}

/// Whether a staging level is worth its merge, and is cheap to remove. `levels` has the bytes from
/// the second level to the last one, and `level_bytes` is the usual size of the second.
pub(super) fn is_useful(levels: &[u64], level_bytes: u64) -> bool {
    // Otherwise `creating_strategy` would merge a deeper level.
    let is_balanced = levels.windows(2).all(|pair| pair[0] <= pair[1].saturating_mul(10));
    matches!(levels, [second, _, ..] if (level_bytes / 4..2 * level_bytes).contains(second))
        && is_balanced
}

/// The strategy that merges the first level into a new one. fjall adds a level only if all others
/// exceed their sizes.
pub(super) fn creating_strategy(levels: &[u64], level_bytes: u64) -> Leveled {
    let exceeded = levels.iter().skip(1).map(|bytes| bytes / 10 * 9);
    with_sizes(1, level_bytes / u64::from(PARTS), exceeded)
}

/// The size of the staging level. It is small, so that its files move on before the next merge.
pub(super) const fn size_limit(level_bytes: u64) -> u64 {
    level_bytes / PARTS as u64 * FILES_MIN as u64
}

/// The strategy with these sizes for the levels between the staging one and the last one.
pub(super) fn staged_strategy(sizes: impl Iterator<Item = u64>, level_bytes: u64) -> Leveled {
    with_sizes(FILES_MIN, size_limit(level_bytes), sizes)
}

/// A strategy whose second level has `files` files and `bytes`. The next levels have the sizes
/// `below`, and the others no limit.
fn with_sizes(files: u8, bytes: u64, below: impl Iterator<Item = u64>) -> Leveled {
    let mut above = bytes;
    let ratios = below.map(|size| size as f32 / std::mem::replace(&mut above, size) as f32);
    Leveled::default()
        .with_l0_threshold(files)
        .with_table_target_size(bytes / u64::from(files))
        .with_level_ratio_policy(ratios.chain([UNLIMITED]).collect())
}
