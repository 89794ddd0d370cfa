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

/// Marks a line about a change.
pub(super) struct Change {
    /// Its caller, operation and result.
    pub(super) kind: String,
    pub(super) at_ms: u64,
}

pub(super) struct Changes {
    file: RotatedFile,
    budget: u64,
    /// The bytes of each kind, since half of the copy is full.
    used: BTreeMap<String, u64>,
    warned_ms: u64,
}

impl Changes {
    pub(super) fn open(path: &Path, budget: u64) -> io::Result<Self> {
        Ok(Self {
            file: RotatedFile::open(path, budget)?,
            budget,
            used: BTreeMap::new(),
            warned_ms: 0,
        })
    }

    /// Returns false if the copy has no room for the line.
    pub(super) fn append(
        &mut self,
        Change { kind, at_ms }: Change,
        line: &[u8],
    ) -> io::Result<bool> {
        let (room, bytes) = (self.file.room(at_ms.saturating_sub(KEPT_MS)), line.len() as u64);
        if room >= self.budget / 2 {
            self.used.clear();
        } else if bytes <= room && self.used.get(&kind).is_none_or(|used| *used < room / SHARE) {
            *self.used.entry(kind).or_default() += bytes;
        } else {
            if at_ms.abs_diff(self.warned_ms) >= WARNING_PAUSE_MS {
                self.warned_ms = at_ms;
                tracing::warn!(
                    kind,
                    "the audit log's copy of changes has no room for more lines of this kind: stop \
                     their caller, or raise --audit-budget"
                );
            }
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
    fn no_flood_removes_a_change_before_its_time() {
        const BUDGET: u64 = 20_000;
        let dir = tempfile::tempdir().expect("a folder");
        let open = || Changes::open(&dir.path().join("changes"), BUDGET).expect("opened");
        let all = || -> String {
            let files = std::fs::read_dir(dir.path()).expect("listed").flatten();
            files.map(|it| std::fs::read_to_string(it.path()).expect("read")).collect()
        };
        let append = |copy: &mut Changes, kind: &str, later_ms| {
            let change = Change { kind: kind.into(), at_ms: stator_machine::wall_ms() + later_ms };
            copy.append(change, format!("{kind:90}\n").as_bytes()).expect("written")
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
