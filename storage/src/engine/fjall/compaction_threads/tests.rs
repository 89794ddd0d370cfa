use std::fs::File;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;

use tempfile::TempDir;

use super::*;
use crate::engine::fjall::FjallEngine;
use crate::engine::fjall::compaction_plan::FILES_DUE;
use crate::engine::fjall::write_rate::QUIET;
use crate::engine::{Batch, Direction, Engine as _, KeyRange, Reader as _};

/// An engine whose files all overlap.
struct Fixture {
    engine: FjallEngine,
    _dir: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let options = EngineOptions { buffer_bytes: 1 << 20, ..EngineOptions::default() };
        let (engine, _) = FjallEngine::new(dir.path(), &options).unwrap();
        let fixture = Self { engine, _dir: dir };
        // The first file moves to the last level.
        fixture.add_files(1);
        until("the move", || fixture.files() == 0);
        fixture
    }

    fn add_files(&self, count: usize) {
        let open = self.engine.slot.get().unwrap();
        for _ in 0..count {
            let mut batch = Batch::default();
            batch.put(&b"a"[..], &b"1"[..]);
            batch.put(&b"z"[..], &b"1"[..]);
            self.engine.write(&batch).unwrap();
            open.rotate(&open.commits.lock()).unwrap();
            until("the flush", || open.keyspace.tree.sealed_memtable_count() == 0);
        }
    }

    fn files(&self) -> u64 {
        let open = self.engine.slot.get().unwrap();
        open.keyspace.tree.current_version().l0().table_count() as u64
    }

    /// Fills the first level to one file less than is due, and checks that they stay.
    fn fill(&self) {
        // A merge that was planned for three files can find a fourth, and then takes them all.
        for _ in 0..4 * FILES_DUE {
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

pub(in super::super) fn until(what: &str, is_done: impl Fn() -> bool) {
    assert!(stator_test_support::wait::eventually(is_done), "{what}");
}

#[test]
fn many_memtables_are_merged_at_once() {
    let fixture = Fixture::new();
    fixture.fill();
    fixture.add_files(1);
    fixture.merges_during_writes();
}

#[test]
fn a_merge_does_not_wait_while_scans_need_it() {
    let fixture = Fixture::new();
    fixture.fill();
    let all = KeyRange { start: b"a"[..].into(), end: None };
    for _ in 0..SCANS_DUE {
        let mut visit = |_, _| Ok(ControlFlow::Continue(()));
        fixture.engine.scan(&all, Direction::Forward, &mut visit).unwrap();
    }
    fixture.merges_during_writes();
}

#[test]
fn a_merge_does_not_wait_on_a_short_disk() {
    let fixture = Fixture::new();
    let open = fixture.engine.slot.get().unwrap();
    let may_wait = |free_bytes_min| {
        let shared = Shared::new((&open.db, &open.keyspace), &open.failed, free_bytes_min);
        shared.pace.writes().busy_at = Some(now());
        shared.may_wait()
    };
    assert_eq!([may_wait(0), may_wait(u64::MAX)], [true, false]);
}

#[test]
fn files_are_merged_after_the_writes_have_ended() {
    let fixture = Fixture::new();
    fixture.fill();
    let open = fixture.engine.slot.get().unwrap();
    open.merger.shared.pace.writes().busy_at = (now() + 2 * INTERVAL).checked_sub(QUIET);
    until("the merge", || fixture.files() == 0);
}

#[test]
fn frequent_writes_have_not_ended_although_no_memtable_fills() {
    let fixture = Fixture::new();
    let merger = &fixture.engine.slot.get().unwrap().merger;
    merger.shared.pace.writes().busy_at = None;
    until("the next second", || {
        merger.record_write(1 << 20);
        merger.shared.may_wait()
    });
}

#[test]
fn files_that_waited_are_merged_after_a_restart() {
    let fixture = Fixture::new();
    fixture.fill();
    fixture.engine.reopen().unwrap();
    until("the merge", || fixture.files() == 0);
}

#[test]
fn a_failed_merge_stops_writes_until_the_engine_is_reopened() {
    let fixture = Fixture::new();
    fixture.fill();
    let open = fixture.engine.slot.get().unwrap();
    let id = open.keyspace.tree.current_version().l0().iter().next().unwrap()[0].id();
    let path = open.tables_dir().join(id.to_string());
    let (file, intact) = (File::options().write(true).open(&path), std::fs::read(&path).unwrap());
    let file = file.unwrap();
    file.write_all_at(&[0; 32], 0).unwrap();
    open.merger.shared.pace.writes().busy_at = None;
    drop(open);
    let write = || fixture.engine.write(&Batch::default());
    until("the failure", || write().is_err());
    assert!(write().unwrap_err().to_string().contains("compacting"));
    assert!(fixture.engine.flush().is_err());

    file.write_all_at(&intact, 0).unwrap();
    fixture.engine.reopen().unwrap();
    until("the merge", || fixture.files() == 0);
    write().unwrap();
}

#[test]
fn a_flushed_memtable_is_freed_before_the_next_rotation() {
    let fixture = Fixture::new();
    fixture.add_files(1);
    until("the memtable is freed", || {
        fixture.engine.flush().unwrap();
        fixture.engine.flush_ahead();
        fixture.engine.slot.get().unwrap().views.sealed.lock().is_empty()
    });
}

#[test]
fn only_frequent_scans_add_up() {
    let fixture = Fixture::new();
    let merger = &fixture.engine.slot.get().unwrap().merger;
    let _no_merges = merger.pause();
    let has_many_after = |scans_per_second| {
        for _ in 0..10 {
            (0..scans_per_second).for_each(|_| merger.record_scan());
            merger.shared.record_second_of_writes();
        }
        merger.shared.has_many_scans()
    };
    assert_eq!([SCANS_FREE, 2 * SCANS_FREE, 0].map(has_many_after), [false, true, true]);
}
