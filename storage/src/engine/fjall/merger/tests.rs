use std::ops::ControlFlow;

use tempfile::TempDir;

use super::*;
use crate::engine::fjall::FjallEngine;
use crate::engine::{Batch, Direction, Engine as _, EngineOptions, KeyRange, Reader as _};

/// An engine whose files all overlap.
struct Fixture {
    engine: FjallEngine,
    dir: TempDir,
}

impl Fixture {
    /// `None` if the disk is so full that no merge would wait.
    fn new() -> Option<Self> {
        let dir = TempDir::new().unwrap();
        let (engine, _) = FjallEngine::new(dir.path(), &EngineOptions::default()).unwrap();
        let fixture = Self { engine, dir };
        // The first file may move to the last level.
        fixture.add_files(1);
        (free_bytes(fixture.dir.path()) >= FREE_BYTES_MIN).then_some(fixture)
    }

    fn add_files(&self, count: usize) {
        let open = self.engine.slot.get().unwrap();
        for _ in 0..count {
            let mut batch = Batch::default();
            batch.put(&b"a"[..], &b"1"[..]);
            batch.put(&b"z"[..], &b"1"[..]);
            self.engine.write(&batch).unwrap();
            open.rotate(&open.commits.lock().unwrap()).unwrap();
            until("the flush", || open.keyspace.tree.sealed_memtable_count() == 0);
        }
    }

    fn files(&self) -> u64 {
        let open = self.engine.slot.get().unwrap();
        open.keyspace.tree.current_version().l0().table_count() as u64
    }

    /// Fills the first level to one file less than is due, and checks that they stay.
    fn fill(&self) {
        for _ in 0..FILES_DUE {
            self.add_files(usize::from(self.files() < FILES_DUE - 1));
        }
        thread::sleep(3 * INTERVAL);
        assert_eq!(self.files(), FILES_DUE - 1);
    }

    /// Waits for a merge that is not caused by a lack of writes.
    fn merges_during_writes(&self) {
        let open = self.engine.slot.get().unwrap();
        until("the merge", || {
            open.merger.note_rotation();
            self.files() == 0
        });
    }
}

fn until(what: &str, is_done: impl Fn() -> bool) {
    let waits = (0..6000).take_while(|_| !is_done());
    assert!(waits.map(|_| thread::sleep(Duration::from_millis(5))).count() < 6000, "{what}");
}

#[test]
fn many_memtables_are_merged_at_once() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.fill();
    fixture.add_files(1);
    fixture.merges_during_writes();
}

#[test]
fn a_merge_does_not_wait_while_scans_need_it() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.fill();
    let all = KeyRange { start: b"a"[..].into(), end: None };
    for _ in 0..SCANS_DUE {
        let mut visit = |_, _| Ok(ControlFlow::Continue(()));
        fixture.engine.scan(&all, Direction::Forward, &mut visit).unwrap();
    }
    fixture.merges_during_writes();
}

#[test]
fn files_are_merged_after_the_writes_have_ended() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.fill();
    let open = fixture.engine.slot.get().unwrap();
    *open.merger.shared.rotated() = (now() + 2 * INTERVAL).checked_sub(QUIET);
    until("the merge", || fixture.files() == 0);
}

#[test]
fn files_that_waited_are_merged_after_a_restart() {
    let Some(fixture) = Fixture::new() else { return };
    fixture.fill();
    fixture.engine.reopen().unwrap();
    until("the merge", || fixture.files() == 0);
}
