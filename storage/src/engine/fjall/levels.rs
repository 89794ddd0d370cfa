//! Gives large levels large files, so that their number stays small (R80).
//!
//! For levels of n files, fjall takes n³/6 steps to choose a merge, and n² steps to install its
//! result. Writes wait for both. Another crate can replace neither, because the trait of
//! strategies has private types. So a level's files grow with its bytes.
//!
//! A strategy of fjall has only one size of files. So each merge into large files gets a strategy
//! of its own, in which no other level is ever full.
//!
//! # Caveats
//! A file that overlaps nothing moves down without a rewrite. So items that arrive in the order of
//! their keys stay in small files until later writes are merged with them.

use fjall::compaction::Leveled;
use fjall::{AbstractTree, Keyspace};

use super::compaction_space::{FILE_BYTES, LEVEL_BYTES};

/// The files of a level double in size when it would need more than this many.
const LEVEL_FILES_MAX: u64 = 512;
/// Files grow by at most this factor, because a node that stops waits for the running merges.
const GROWTH_MAX: u64 = 32;
/// Each level may have this many times the bytes of the one above it.
const RATIO: u64 = 10;
/// A size that no level reaches.
const UNLIMITED: u64 = 1 << 60;

/// The files of one level.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub(super) bytes: u64,
    pub(super) files: u64,
    /// The size of the largest file.
    pub(super) file_bytes_max: u64,
}

impl Level {
    /// The size of the files that a merge into this level should write.
    pub(super) fn file_bytes(&self) -> u64 {
        self.growth(FILE_BYTES) * FILE_BYTES
    }

    /// The same, as a multiple of the smallest size.
    fn growth(&self, file_bytes_min: u64) -> u64 {
        // Files shrink in steps, because a merge reads at most 50 times the size that it writes.
        let bytes = (self.bytes / LEVEL_FILES_MAX).max(self.file_bytes_max / 4);
        bytes.div_ceil(file_bytes_min).min(GROWTH_MAX).next_power_of_two()
    }
}

/// All levels of a keyspace, from the first to the last.
pub(super) fn levels(keyspace: &Keyspace) -> Vec<Level> {
    let version = keyspace.tree.current_version();
    let levels = version.iter_levels().map(|level| {
        let sizes = level.iter().flat_map(|run| run.iter()).map(|table| table.metadata.file_size);
        let file_bytes_max = sizes.max().unwrap_or(0);
        Level { bytes: level.size(), files: level.table_count() as u64, file_bytes_max }
    });
    levels.collect()
}

/// The levels below the first one, from the highest that has files. Its depth is 0.
pub(super) struct LowerLevels<'a> {
    levels: &'a [Level],
    /// Whether fjall has an unused level above them.
    has_spare: bool,
    file_bytes_min: u64,
}

impl<'a> LowerLevels<'a> {
    pub(super) fn new(all: &'a [Level]) -> Self {
        let unused = all.iter().skip(1).take_while(|level| level.files == 0).count();
        let levels = all.get(1 + unused..).unwrap_or_default();
        Self { levels, has_spare: unused > 0, file_bytes_min: FILE_BYTES }
    }

    /// The strategy for a merge into large files, if no other merge is more urgent.
    /// `first_fullness` is the first level's number of files, divided by its limit.
    pub(super) fn deep_merge(&self, first_fullness: f64) -> Option<Leveled> {
        let depth = self.fullest_deep(first_fullness)?;
        let file_bytes = self.levels[depth + 1].growth(self.file_bytes_min) * self.file_bytes_min;
        // This threshold also keeps the level at depth 0 from being full.
        let strategy = Leveled::default().with_l0_threshold(u8::MAX);
        let ratios = self.ratios(file_bytes * u64::from(u8::MAX), |it| it == depth);
        Some(strategy.with_table_target_size(file_bytes).with_level_ratio_policy(ratios))
    }

    /// Keeps a strategy with small files from merging into large ones.
    pub(super) fn without_deep_merges(&self, strategy: Leveled) -> Leveled {
        // With all levels full, fjall starts a new one, and merges nothing below it.
        if self.awaits_new_level(0) || !(0..self.levels.len()).any(|depth| self.is_deep(depth)) {
            return strategy;
        }
        strategy.with_level_ratio_policy(self.ratios(self.limit(0), |depth| !self.is_deep(depth)))
    }

    fn fullest_deep(&self, first_fullness: f64) -> Option<usize> {
        let depths = 0..self.levels.len().saturating_sub(1);
        let depths = depths.filter(|depth| !self.awaits_new_level(*depth));
        let fullest = depths.max_by(|a, b| self.fullness(*a).total_cmp(&self.fullness(*b)))?;
        let is_due = self.fullness(fullest) > first_fullness.max(1.0);
        (is_due && self.is_deep(fullest)).then_some(fullest)
    }

    /// Whether a merge of this level writes large files.
    fn is_deep(&self, depth: usize) -> bool {
        let next = self.levels.get(depth + 1);
        depth > 0 && next.is_some_and(|next| next.growth(self.file_bytes_min) > 1)
    }

    /// Whether this level and all below it are full. They have to stay so, because fjall starts a
    /// new level only when all are full at once.
    fn awaits_new_level(&self, depth: usize) -> bool {
        let mut used = (depth..self.levels.len()).filter(|it| self.levels[*it].files > 0);
        self.has_spare && used.all(|it| self.fullness(it) > 1.0)
    }

    fn limit(&self, depth: usize) -> u64 {
        LEVEL_BYTES / FILE_BYTES * self.file_bytes_min * RATIO.pow(depth as u32)
    }

    fn fullness(&self, depth: usize) -> f64 {
        self.levels[depth].bytes as f64 / self.limit(depth) as f64
    }

    /// The ratios between the sizes of levels, such that only some have their limit. `top_bytes`
    /// is the size that the strategy gives to depth 0.
    fn ratios(&self, top_bytes: u64, has_limit: impl Fn(usize) -> bool) -> Vec<f32> {
        let size = |depth| match depth {
            0 => top_bytes,
            _ if has_limit(depth) => self.limit(depth),
            _ => UNLIMITED,
        };
        (0..self.levels.len()).map(|depth| size(depth + 1) as f32 / size(depth) as f32).collect()
    }
}

#[cfg(test)]
mod benchmark;
#[cfg(test)]
mod tests;
