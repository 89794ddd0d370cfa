use std::sync::Arc;

use lsm_tree::compaction::MoveDown;
use tempfile::TempDir;

use super::super::reclaim::tests::reclaim_all;
use super::super::tests::{batch, copy_dir, prefix};
use super::super::{FjallEngine, journal};
use super::*;
use crate::engine::conformance::{all, puts, scan};
use crate::engine::{Batch, Direction, Engine, EngineOptions};

const HOUR: Duration = Duration::from_secs(3600);

struct Live {
    engine: FjallEngine,
    dir: TempDir,
}

impl Live {
    fn open(dir: TempDir) -> Self {
        let options =
            EngineOptions { buffer_bytes: 4 * MEMTABLE_BYTES_MIN, ..EngineOptions::default() };
        Self { engine: FjallEngine::new(dir.path(), &options).unwrap().0, dir }
    }

    fn new() -> Self {
        Self::open(TempDir::new().unwrap())
    }

    fn write(&self, batches: impl IntoIterator<Item = u8>) {
        batches.into_iter().for_each(|n| self.engine.write(&batch(n)).unwrap());
    }

    /// Opens a gap whose memtable is not due while the test runs.
    fn open_gap(&self) {
        let open = self.engine.slot.get().unwrap();
        let commits = open.commits.lock().unwrap();
        open.gap.record_flush(false);
        (0..2).for_each(|_| open.record_full_memtable(now() + HOUR, &commits));
    }

    fn has_gap(&self) -> bool {
        self.engine.slot.get().unwrap().gap.is_open()
    }

    fn flush_memtable(&self) {
        self.engine.slot.get().unwrap().keyspace.rotate_memtable_and_wait().unwrap();
    }

    fn journal_bytes(&self) -> u64 {
        journal::written(&self.dir.path().join("data/0.jnl")).unwrap()
    }

    /// What is left if the process is killed now.
    fn killed(&self) -> Self {
        let (open, copy) = (self.engine.slot.get().unwrap(), TempDir::new().unwrap());
        let tree = &open.keyspace.tree;
        let _still = (open.merger.pause(), tree.get_flush_lock(), tree.get_version_history_lock());
        copy_dir(self.dir.path(), copy.path());
        Self::open(copy)
    }
}

#[test]
fn only_a_memtable_that_fills_quickly_opens_a_gap() {
    let (gap, start) = (JournalGap::default(), now());
    let opened =
        [0, 3, 5, 6, 20].map(|second| gap.record_full(start + Duration::from_secs(second)));
    assert_eq!(opened, [false, false, true, false, false]);
    assert_eq!(gap.state().due, Some(start + Duration::from_secs(6) + FILL_TIME_MAX));

    let gap = JournalGap::default();
    gap.record_flush(true);
    assert!(!gap.record_full(start) && !gap.record_full(start), "flushes cannot wait");
}

#[test]
fn a_commit_that_fills_a_memtable_quickly_makes_the_next_ones_skip_the_journal() {
    let live = Live::new();
    live.engine.slot.get().unwrap().gap.state().last_full = Some(now() + HOUR);
    live.engine.write(&puts([(vec![9], vec![1; MEMTABLE_BYTES_MIN as usize])])).unwrap();
    let before = live.journal_bytes();
    live.write(1..=2);
    assert_eq!(live.journal_bytes(), before);
}

#[test]
fn a_kill_leaves_a_prefix_before_within_and_after_a_gap() {
    let live = Live::new();
    live.write(1..=2);
    live.open_gap();
    live.write(3..=4);
    assert_eq!((prefix(&live.engine), prefix(&live.killed().engine)), (4, 2));
    live.flush_memtable();
    live.write(5..=6);
    assert_eq!(prefix(&live.killed().engine), 4);
    live.engine.flush().unwrap();
    assert_eq!((prefix(&live.engine), prefix(&live.killed().engine)), (6, 6));
    live.write(7..=7);
    assert_eq!(prefix(&live.killed().engine), 7);
}

#[test]
fn closing_a_gap_keeps_its_deletes() {
    let live = Live::new();
    live.engine.write(&puts([(vec![9], vec![1])])).unwrap();
    live.open_gap();
    live.engine.write(&Batch { changes: vec![Change::Delete(vec![9].into())] }).unwrap();
    live.write(1..=1);
    live.engine.flush().unwrap();
    assert_eq!(prefix(&live.killed().engine), 1);
}

#[test]
fn a_large_memtable_is_not_copied_to_the_journal() {
    let live = Live::new();
    live.open_gap();
    live.write(1..=100);
    live.engine.slot.get().unwrap().gap.state().due = Some(now());
    live.engine.flush().unwrap();
    assert_eq!((prefix(&live.killed().engine), live.journal_bytes()), (100, 0));
    assert!(!live.has_gap());
}

#[test]
fn a_gap_stays_open_until_its_sealed_memtables_are_flushed() {
    let live = Live::new();
    live.open_gap();
    live.write(1..=1);
    let open = live.engine.slot.get().unwrap();
    let no_flush = open.keyspace.tree.get_flush_lock();
    open.rotate(&open.commits.lock().unwrap()).unwrap();
    live.write(2..=2);
    assert!(live.engine.size().buffer_bytes > 50_000, "both memtables count");
    assert!(!open.close_gap(true).unwrap() && live.has_gap());
    drop(no_flush);
    live.engine.flush().unwrap();
    assert_eq!(prefix(&live.killed().engine), 2);
}

#[test]
fn a_lazy_flush_waits_for_the_memtable_unless_it_is_urgent_or_overdue() {
    let live = Live::new();
    live.open_gap();
    live.write(1..=2);
    let fills_meanwhile = || {
        live.flush_memtable();
        false
    };
    live.engine.flush_lazily(&fills_meanwhile).unwrap();
    assert_eq!((prefix(&live.killed().engine), live.journal_bytes()), (2, 0));

    live.write(3..=3);
    live.engine.flush_lazily(&|| true).unwrap();
    assert_eq!((prefix(&live.killed().engine), live.has_gap()), (3, false));

    live.open_gap();
    live.write(4..=4);
    live.engine.slot.get().unwrap().gap.state().due = Some(now());
    live.engine.flush_lazily(&|| false).unwrap();
    assert_eq!((prefix(&live.killed().engine), live.has_gap()), (4, false));
}

#[test]
fn a_key_that_is_deleted_in_a_gap_does_not_come_back_from_the_journal() {
    let live = Live::new();
    live.engine.write(&puts([(vec![9], vec![1])])).unwrap();
    live.open_gap();
    live.engine.write(&Batch { changes: vec![Change::Delete(vec![9].into())] }).unwrap();
    live.flush_memtable();
    // This merge drops the key and its tombstone.
    let open = live.engine.slot.get().unwrap();
    open.keyspace.tree.major_compact(u64::MAX, u64::MAX).unwrap();
    assert_eq!(scan(&live.killed().engine, &all(), Direction::Forward), []);
}

#[test]
fn the_anchor_does_not_keep_deleted_data_on_the_disk() {
    let live = Live::new();
    let tree = live.engine.slot.get().unwrap().keyspace.tree.clone();
    let keys = || (0..200).map(|n| vec![7, n]);
    live.engine.write(&puts([(vec![1], vec![1])])).unwrap();
    live.engine.write(&puts(keys().map(|key| (key, vec![1; 20_000])))).unwrap();
    live.flush_memtable();
    tree.major_compact(u64::MAX, 0).unwrap();
    live.open_gap();
    let changes = keys().map(|key| Change::Delete(key.into())).collect();
    live.engine.write(&Batch { changes }).unwrap();
    live.flush_memtable();
    tree.compact(Arc::new(MoveDown(0, 5)), 0).unwrap();
    reclaim_all(&live.engine, true);
    assert!(tree.disk_space() < 20_000, "{} bytes are left", tree.disk_space());
}
