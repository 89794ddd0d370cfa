//! Decides which strategy runs the next merge, or that it waits.
//!
//! A merge of the first level rewrites the whole second level, about 256 MiB, however little it
//! adds. fjall's default strategy starts one after every four flushed files. Collecting [`FILES_DUE`]
//! of them halves the bytes that these merges write.
//!
//! Such a large merge writes small files. A restore fills a range of keys in order, so most files
//! move down without a rewrite. The file that spans the gap before that range does not, and it has
//! fewer bytes if it is small.

use fjall::compaction::Leveled;

use super::compaction_space::LEVEL_BYTES;
use super::levels::{Level, LowerLevels};

/// With fewer files in the first level, fjall's default strategy does not merge it.
const FILES_MIN: u64 = 4;
/// With this many files, it is merged in any case.
pub(super) const FILES_DUE: u64 = 14;
/// A large merge splits [`LEVEL_BYTES`] into this many files.
const PARTS: u8 = 10;
/// With this many files in the first level, fjall's own threads merge it, and commits slow down.
pub(super) const FILES_MAX: u8 = 20;

/// The strategy of fjall's own threads. They only merge when the first level is far behind. Its
/// levels are five times as large, because fjall derives their sizes from the number of files.
pub(super) fn last_resort() -> Leveled {
    Leveled::default().with_l0_threshold(FILES_MAX)
}

/// The strategy for the next merge of these levels. `None` if it should wait.
pub(super) fn next_strategy(levels: &[Level], may_wait: bool) -> Option<Leveled> {
    let [first, middle @ .., _] = levels else { return None };
    let middle: Vec<_> = middle.iter().map(|level| level.bytes).collect();
    let (plan, lower) = (Plan::new(first.files, &middle, may_wait), LowerLevels::new(levels));
    let first_fullness = first.files as f64 / FILES_MIN as f64;
    lower.deep_merge(first_fullness).or_else(|| Some(lower.without_deep_merges(plan.strategy()?)))
}

/// The next merge into small files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// The first level is the fullest, but can take more files.
    Wait,
    /// Merge the fullest level, if it exceeds its size.
    Usual,
    /// Merge the many files of the first level.
    Large,
}

impl Plan {
    /// `middle` has the bytes of the levels between the first and the last one.
    fn new(first_files: u64, middle: &[u64], may_wait: bool) -> Self {
        // Whether a strategy that allows the first level this many files would merge it next. Each
        // level may have ten times the bytes of the one above it.
        let is_fullest = |files: u64| {
            let sizes = std::iter::successors(Some(LEVEL_BYTES), |it| it.checked_mul(10));
            let mut levels = middle.iter().skip_while(|bytes| **bytes == 0).zip(sizes);
            first_files >= files && levels.all(|(bytes, size)| *bytes <= size / files * first_files)
        };
        if first_files >= FILES_DUE {
            if is_fullest(PARTS.into()) { Self::Large } else { Self::Usual }
        } else if may_wait && is_fullest(FILES_MIN) {
            Self::Wait
        } else {
            Self::Usual
        }
    }

    /// Both strategies give the levels the same sizes.
    fn strategy(self) -> Option<Leveled> {
        let large = Leveled::default().with_l0_threshold(PARTS);
        match self {
            Self::Wait => None,
            Self::Usual => Some(Leveled::default()),
            Self::Large => Some(large.with_table_target_size(LEVEL_BYTES / u64::from(PARTS))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let middle = mib.map(|mib: u64| mib << 20);
            assert_eq!(Plan::new(files, &middle, true), expected, "{files} files, {mib:?}");
            assert_ne!(Plan::new(files, &middle, false), Plan::Wait);
        }
    }
}
