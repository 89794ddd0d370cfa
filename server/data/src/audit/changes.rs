//! The copy of the lines about changes, which no flood can rotate away.
//!
//! A file is deleted only when its last line is 30 days old. So a flood must not fill the copy
//! either: once half of it is full, each kind of line gets only a share of the room that is left.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::file::RotatedFile;

const KEPT_MS: u64 = 30 * 86_400_000;
/// A kind of line gets one part in so many of the room that is left.
const SHARE: u64 = 16;
const WARNING_PAUSE_MS: u64 = 60_000;
/// The bytes of changes that each of the two files gets while the disk is nearly full. Other lines
/// stop at least 8 MiB above the space of the tables.
const SHORTAGE_BYTES: u64 = 2 << 20;

/// Marks a line about a change.
pub(super) struct Change {
    /// Its caller, operation and result.
    pub(super) kind: String,
    pub(super) at_ms: u64,
    pub(super) is_disk_short: bool,
}

/// Divides the room that is left among the kinds of lines.
#[derive(Default)]
struct Shares {
    /// The bytes of each kind.
    used: BTreeMap<String, u64>,
    warned_ms: u64,
}

impl Shares {
    /// Counts a line. If its kind has used its share of the `room`, returns false instead, and logs
    /// the `warning` at most once a minute.
    fn take(&mut self, change: &Change, bytes: u64, room: u64, warning: &str) -> bool {
        let fits =
            bytes <= room && self.used.get(&change.kind).is_none_or(|used| *used < room / SHARE);
        if fits {
            *self.used.entry(change.kind.clone()).or_default() += bytes;
        } else if change.at_ms.abs_diff(self.warned_ms) >= WARNING_PAUSE_MS {
            self.warned_ms = change.at_ms;
            tracing::warn!(kind = change.kind, "{warning}");
        }
        fits
    }
}

/// The bytes of changes since the disk became nearly full, in all and of each kind.
#[derive(Default)]
pub(super) struct Shortage {
    total: u64,
    shares: Shares,
}

impl Shortage {
    /// Counts a line, or returns false if it must not be written.
    pub(super) fn admit(&mut self, change: &Change, bytes: u64) -> bool {
        if !change.is_disk_short {
            *self = Self::default();
            return true;
        }
        let warning = "the audit log omits changes: free disk space";
        let is_admitted = self.shares.take(change, bytes, SHORTAGE_BYTES - self.total, warning);
        if is_admitted {
            self.total += bytes;
        }
        is_admitted
    }
}

pub(super) struct Changes {
    file: RotatedFile,
    budget: u64,
    /// The bytes of each kind, since half of the copy is full.
    shares: Shares,
}

impl Changes {
    pub(super) fn open(path: &Path, budget: u64) -> io::Result<Self> {
        Ok(Self { file: RotatedFile::open(path, budget)?, budget, shares: Shares::default() })
    }

    /// Returns false if the copy has no room for the line.
    pub(super) fn append(&mut self, change: &Change, line: &[u8]) -> io::Result<bool> {
        let warning = "the audit log's copy of changes has no room for more lines of this kind: \
                       stop their caller, or raise --audit-budget";
        let room = self.file.room(change.at_ms.saturating_sub(KEPT_MS));
        if room >= self.budget / 2 {
            self.shares.used.clear();
        } else if !self.shares.take(change, line.len() as u64, room, warning) {
            return Ok(false);
        }
        self.file.append(line).map(|()| true)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_share_a_fixed_amount_of_a_nearly_full_disk() {
        let mut shortage = Shortage::default();
        let mut admit = |kind: u32, is_disk_short: bool| {
            shortage.admit(&Change { kind: kind.to_string(), at_ms: 0, is_disk_short }, 1024)
        };
        let flood = (0..5000).filter(|_| admit(0, true)).count();
        let others = (1..5000).filter(|kind| admit(*kind, true)).count();
        assert_eq!((flood, flood + others), (121, 2048));
        assert!(admit(0, false));
        assert!(admit(0, true));
    }

    #[test]
    fn no_flood_removes_a_change_before_its_time() {
        const BUDGET: u64 = 20_000;
        let dir = tempfile::tempdir().expect("a folder");
        let open = || Changes::open(&dir.path().join("changes"), BUDGET).expect("opened");
        let all = || -> String {
            let files = std::fs::read_dir(dir.path()).expect("listed").flatten();
            files.map(|it| std::fs::read_to_string(it.path()).expect("read")).collect()
        };
        let append = |copy: &mut Changes, kind: &str, later_ms| {
            let at_ms = stator_machine::wall_ms() + later_ms;
            let change = Change { kind: kind.into(), at_ms, is_disk_short: false };
            copy.append(&change, format!("{kind:90}\n").as_bytes()).expect("written")
        };
        let mut copy = open();
        assert!(append(&mut copy, "before", 0));
        assert!((100..130).contains(&(0..1000).filter(|_| append(&mut copy, "flood", 0)).count()));
        assert!(append(&mut copy, "after", 0));

        // Neither do a restart and many callers.
        let mut copy = open();
        assert!(!(0..1000).all(|caller| append(&mut copy, &caller.to_string(), KEPT_MS / 2)));
        assert!(all().contains("before") && all().contains("after"));

        assert!((0..300).all(|_| append(&mut copy, "flood", KEPT_MS * 2)));
        assert!(!all().contains("before") && all().len() as u64 <= BUDGET);
    }
}
