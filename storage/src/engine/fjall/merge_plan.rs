//! Decides which strategy runs the next merge, or that it waits.
//!
//! A merge of the first level rewrites the whole second level, about 256 MiB, however little it
//! adds. fjall's default strategy starts one after every four flushed files. Collecting [`FILES_DUE`]
//! of them halves the bytes that these merges write.
//!
//! Such a large merge writes small files. A restore fills a range of keys in order, so most files
//! move down without a rewrite. The file that spans the gap before that range does not, and it has
//! fewer bytes if it is small.

use std::sync::Arc;

use fjall::compaction::Leveled;
use lsm_tree::compaction::{CompactionStrategy, PullDown};

use super::staging;

/// With fewer files in the first level, fjall's default strategy does not merge it.
pub(super) const FILES_MIN: u8 = 4;
/// With this many files, it is merged in any case.
pub(super) const FILES_DUE: u64 = 14;
/// A large merge splits the second level into this many files.
pub(super) const PARTS: u8 = 10;
/// With this many files in the first level, fjall's own threads merge it, and commits slow down.
pub(super) const FILES_MAX: u8 = 20;

/// The strategy of fjall's own threads. They only merge when the first level is far behind. Its
/// levels are five times as large, because fjall derives their sizes from the number of files.
pub(super) fn last_resort() -> Leveled {
    Leveled::default().with_l0_threshold(FILES_MAX)
}

/// The next merge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// The first level is the fullest, but can take more files.
    Wait,
    /// Merge the fullest level, if it exceeds its size.
    Usual,
    /// Merge the many files of the first level.
    Large,
    /// Merge the first level into a new staging level.
    Stage,
    /// Merge the staging level into the one below it.
    Unstage,
}

/// The sizes of a tree's levels.
pub(super) struct Shape {
    pub(super) first_files: u64,
    /// The bytes of the other levels, from the highest one with files to the last one.
    pub(super) levels: Vec<u64>,
    /// fjall's number for the first of `levels`.
    pub(super) top: u8,
    /// Whether that one is a staging level.
    pub(super) is_staged: bool,
    /// The usual size of the second level.
    pub(super) level_bytes: u64,
}

impl Shape {
    /// `are_appended` tells whether the files of the first level have keys in ascending order.
    pub(super) fn plan(&self, may_wait: bool, are_appended: impl FnOnce() -> bool) -> Plan {
        let is_due = self.first_files >= FILES_DUE;
        if self.is_staged {
            // The files that can still move down do so first.
            let is_drained = self.levels.first() <= Some(&staging::size_limit(self.level_bytes));
            if (!may_wait && is_drained) || (is_due && !are_appended()) {
                return Plan::Unstage;
            }
        } else if is_due {
            let is_useful = self.top > 1 && staging::is_useful(&self.levels, self.level_bytes);
            if may_wait && is_useful && are_appended() {
                return Plan::Stage;
            }
            return if self.is_first_fullest(PARTS) { Plan::Large } else { Plan::Usual };
        }
        let waits = may_wait && !is_due && self.is_first_fullest(FILES_MIN);
        if waits { Plan::Wait } else { Plan::Usual }
    }

    /// Whether a strategy that allows the first level this many files would merge it next.
    fn is_first_fullest(&self, files: u8) -> bool {
        let (files, middle) = (u64::from(files), self.levels.len().saturating_sub(1));
        let mut levels = self.levels.iter().take(middle).zip(self.sizes());
        self.first_files >= files
            && levels.all(|(bytes, size)| *bytes <= size / files * self.first_files)
    }

    /// The sizes of `levels`. Usually each may have ten times the bytes of the one above it.
    fn sizes(&self) -> impl Iterator<Item = u64> {
        let staged = self.is_staged.then(|| staging::size_limit(self.level_bytes));
        let slack = if self.is_staged { staging::SLACK } else { 1 };
        let third = self.level_bytes.checked_mul(10 * slack);
        let deeper = std::iter::successors(third, |it| it.checked_mul(10));
        staged.into_iter().chain([self.level_bytes]).chain(deeper)
    }

    pub(super) fn strategy(&self, plan: Plan) -> Option<Arc<dyn CompactionStrategy>> {
        // Both numbers of files give the levels the same sizes.
        let with_files = |files: u8| {
            let strategy = Leveled::default().with_l0_threshold(files);
            strategy.with_table_target_size(self.level_bytes / u64::from(files))
        };
        Some(Arc::new(match plan {
            Plan::Wait => return None,
            // lsm-tree does not document this strategy. It merges two whole levels.
            Plan::Unstage => return Some(Arc::new(PullDown(self.top, self.top + 1))),
            Plan::Stage => staging::creating_strategy(&self.levels, self.level_bytes),
            Plan::Usual if self.is_staged => {
                let middle = self.sizes().take(self.levels.len().saturating_sub(1)).skip(1);
                staging::staged_strategy(middle, self.level_bytes)
            }
            Plan::Usual => with_files(FILES_MIN),
            Plan::Large => with_files(PARTS),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::fjall::merge_space::LEVEL_BYTES;

    /// `mib` has the levels above the last one.
    fn shape(first_files: u64, mib: [u64; 3], is_staged: bool) -> Shape {
        let mib = mib.into_iter().skip_while(|mib| *mib == 0).chain([100_000]);
        let levels: Vec<_> = mib.map(|mib| mib << 20).collect();
        let top = 7 - levels.len() as u8;
        Shape { first_files, levels, top, is_staged, level_bytes: LEVEL_BYTES }
    }

    #[test]
    fn a_staging_level_lasts_as_long_as_the_writes_append() {
        for (files, mib, is_staged, expected) in [
            (13, [0, 250, 2_500], false, [Plan::Wait, Plan::Wait]),
            (14, [0, 250, 2_500], false, [Plan::Stage, Plan::Large]),
            (14, [0, 30, 2_500], false, [Plan::Large, Plan::Large]),
            (14, [0, 0, 0], false, [Plan::Large, Plan::Large]),
            (14, [250, 0, 2_500], false, [Plan::Large, Plan::Large]),
            (6, [30, 250, 2_500], true, [Plan::Wait, Plan::Wait]),
            (6, [30, 250, 7_500], true, [Plan::Wait, Plan::Wait]),
            (4, [30, 250, 8_000], true, [Plan::Usual, Plan::Usual]),
            (4, [0, 250, 7_500], false, [Plan::Usual, Plan::Usual]),
            (6, [350, 250, 2_500], true, [Plan::Usual, Plan::Usual]),
            (14, [30, 250, 2_500], true, [Plan::Usual, Plan::Unstage]),
        ] {
            let shape = shape(files, mib, is_staged);
            assert_eq!(
                [true, false].map(|it| shape.plan(true, || it)),
                expected,
                "{files} {mib:?}"
            );
            assert_ne!(shape.plan(false, || true), Plan::Stage);
            assert_eq!(shape.plan(false, || true) == Plan::Unstage, is_staged && mib[0] < 100);
        }
    }

    #[test]
    fn the_first_level_waits_only_while_it_is_the_fullest() {
        for (files, mib, expected) in [
            (3, [0, 0, 0], Plan::Usual),
            (4, [0, 0, 256], Plan::Wait),
            (4, [0, 0, 300], Plan::Usual),
            (8, [0, 500, 5_000], Plan::Wait),
            (8, [0, 600, 5_000], Plan::Usual),
            (8, [0, 500, 6_000], Plan::Usual),
            (13, [0, 0, 0], Plan::Wait),
            (14, [0, 350, 3_500], Plan::Large),
            (14, [0, 400, 3_500], Plan::Usual),
            (14, [250, 2_500, 40_000], Plan::Usual),
        ] {
            let shape = shape(files, mib, false);
            assert_eq!(shape.plan(true, || false), expected, "{files} files, {mib:?}");
            assert_ne!(shape.plan(false, || false), Plan::Wait);
        }
    }
}
