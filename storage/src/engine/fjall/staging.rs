//! Gives writes in the order of their keys a level of their own, for as long as they last.
//!
//! A restore appends to the keyspace. But each of its flushed files begins with the applied marks,
//! so a merge of the first level also rewrites all older tables in the second one. An empty level
//! between the two has none of them. Its files then move down without a rewrite, except for the one
//! with the marks. Afterwards the level is merged into the one below.
//!
//! Only the cost of merges depends on this. After a restart, such a level is an ordinary one.

use fjall::compaction::Leveled;
use lsm_tree::Table;

use super::merge_plan::{FILES_MIN, PARTS};

/// A file appends if at most one in this many of its keys is within the keys of the previous one.
const OLD_KEYS_SHARE: u64 = 8;
/// A ratio between two levels that leaves the lower one without a limit.
const UNLIMITED: f32 = 1e9;

/// Whether each of these flushed files appends to the one before it.
pub(super) fn are_appended<'a>(files: impl Iterator<Item = &'a Table>) -> bool {
    let mut files: Vec<_> = files.collect();
    files.sort_by_key(|file| file.id());
    let end = |file: &Table| file.metadata.key_range.max().clone();
    let appends = |before: &Table, file: &Table| {
        let allowed = usize::try_from(file.metadata.item_count / OLD_KEYS_SHARE);
        let mut old = file.range(..=end(before)).map_while(Result::ok);
        old.nth(allowed.unwrap_or(usize::MAX)).is_none()
    };
    // The first check reads no file. It is not enough, because a change log grows at its end.
    files.windows(2).all(|pair| end(pair[0]) < end(pair[1]))
        && files.windows(2).all(|pair| appends(pair[0], pair[1]))
}

/// Whether a staging level is worth its merge, and is cheap to remove. `levels` has the bytes from
/// the second level to the last one, and `level_bytes` is the usual size of the second.
pub(super) fn is_useful(levels: &[u64], level_bytes: u64) -> bool {
    // Otherwise `begin` would merge a deeper level.
    let is_balanced = levels.windows(2).all(|pair| pair[0] <= pair[1].saturating_mul(10));
    matches!(levels, [second, _, ..] if (level_bytes / 4..2 * level_bytes).contains(second))
        && is_balanced
}

/// The strategy that merges the first level into a new one. fjall adds a level only if all others
/// exceed their sizes.
pub(super) fn begin(levels: &[u64], level_bytes: u64) -> Leveled {
    let exceeded = levels.iter().skip(1).map(|bytes| bytes / 10 * 9);
    with_sizes(1, level_bytes / u64::from(PARTS), exceeded)
}

/// The size of the staging level. Each merge of the first level exceeds it, so its files move on.
pub(super) const fn size(level_bytes: u64) -> u64 {
    level_bytes / PARTS as u64 * FILES_MIN as u64
}

/// The strategy that keeps the usual sizes for the levels between the staging one and the last one.
pub(super) fn keep(usual: impl Iterator<Item = u64>, level_bytes: u64) -> Leveled {
    with_sizes(FILES_MIN, size(level_bytes), usual)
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
