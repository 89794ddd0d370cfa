use std::collections::BTreeSet;
use std::fs::File;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;

use tempfile::TempDir;

use super::*;
use crate::engine::fjall::merge_pace::SCANS_DUE;
use crate::engine::fjall::staging::is_useful;
use crate::engine::fjall::{FjallEngine, OpenDatabase};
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
    let waits = (0..6000).take_while(|_| !is_done());
    assert!(waits.map(|_| thread::sleep(Duration::from_millis(5))).count() < 6000, "{what}");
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
        *shared.written() = Some(now());
        shared.may_wait()
    };
    assert_eq!([may_wait(0), may_wait(u64::MAX)], [true, false]);
}

#[test]
fn files_are_merged_after_the_writes_have_ended() {
    let fixture = Fixture::new();
    fixture.fill();
    let open = fixture.engine.slot.get().unwrap();
    *open.merger.shared.written() = (now() + 2 * INTERVAL).checked_sub(QUIET);
    until("the merge", || fixture.files() == 0);
}

#[test]
fn frequent_writes_have_not_ended_although_no_memtable_fills() {
    let fixture = Fixture::new();
    let merger = &fixture.engine.slot.get().unwrap().merger;
    *merger.shared.written() = None;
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
    *open.merger.shared.written() = None;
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
        fixture.engine.slot.get().unwrap().sealed.count() == 0
    });
}

/// Merges step by step, in a tree whose second level has the size of twelve flushed files.
struct SmallTree<'a> {
    engine: &'a FjallEngine,
    open: &'a OpenDatabase,
    merger: Shared,
    threads: usize,
    keys: Vec<Vec<u8>>,
    /// Each file deletes one of the oldest keys.
    deleted: usize,
}

impl<'a> SmallTree<'a> {
    const FILE_ITEMS: u32 = 64;
    const VALUE: [u8; 400] = [7; 400];

    /// The caller pauses the engine's own threads.
    fn new(engine: &'a FjallEngine, open: &'a OpenDatabase, threads: usize) -> Self {
        let mut merger = Shared::new((&open.db, &open.keyspace), &open.failed, 0);
        merger.level_bytes = u64::from(12 * Self::FILE_ITEMS) * Self::VALUE.len() as u64;
        Self { engine, open, merger, threads, keys: Vec::new(), deleted: 0 }
    }

    /// Flushes files with an applied mark, and merges. Returns whether the tree was ever staged.
    fn load(&mut self, files: u32, mut keys: impl Iterator<Item = Vec<u8>>) -> bool {
        let mut was_staged = false;
        for _ in 0..files {
            let mut batch = Batch::default();
            batch.put(&b"applied"[..], self.keys.len().to_string());
            if let Some(oldest) = self.keys.get(self.deleted) {
                batch.delete(oldest.clone());
                self.deleted += 1;
            }
            for key in keys.by_ref().take(Self::FILE_ITEMS as usize) {
                batch.put(key.clone(), &Self::VALUE[..]);
                self.keys.push(key);
            }
            self.engine.write(&batch).unwrap();
            self.open.rotate(&self.open.commits.lock().unwrap()).unwrap();
            until("the flush", || self.open.keyspace.tree.sealed_memtable_count() == 0);
            // A slow machine must not make the writes look ended.
            self.merge(Some(now() + 100 * QUIET));
            was_staged |= self.merger.shape().is_staged;
        }
        was_staged
    }

    /// Loads keys that do not append, until a staging level would be useful.
    fn fill_second_level(&mut self, mut keys: impl Iterator<Item = Vec<u8>>) {
        let is_filled = (0..8).any(|_| {
            assert!(!self.load(FILES_DUE as u32, &mut keys));
            self.merge(None);
            is_useful(&self.merger.shape().levels, self.merger.level_bytes)
        });
        assert!(is_filled);
    }

    fn merge(&self, written: Option<Instant>) {
        *self.merger.written() = written;
        let merge = || while matches!(self.merger.check().unwrap(), Next::Now) {};
        thread::scope(|scope| (0..self.threads).for_each(|_| drop(scope.spawn(merge))));
    }

    fn assert_complete(&self) {
        for (at, key) in self.keys.iter().enumerate() {
            assert_eq!(self.engine.get(key).unwrap().is_some(), at >= self.deleted, "{key:?}");
        }
        let applied = self.keys.len() - Self::FILE_ITEMS as usize;
        assert_eq!(self.engine.get(b"applied").unwrap().unwrap(), applied.to_string());
    }

    /// The merged files that contain only items of this table.
    fn files_of(&self, table: u8) -> BTreeSet<u64> {
        let version = self.open.keyspace.tree.current_version();
        let is_own =
            |range: &lsm_tree::KeyRange| range.min()[0] == table && range.max()[0] == table;
        let own = version.iter_tables().filter(|file| is_own(&file.metadata.key_range));
        own.map(lsm_tree::Table::id).collect()
    }
}

fn key(table: u8, number: u32) -> Vec<u8> {
    [&[table][..], &number.to_be_bytes()].concat()
}

fn scattered(number: u32) -> Vec<u8> {
    key(b'm', number.wrapping_mul(0x9e37_79b9))
}

#[test]
fn a_sorted_load_rewrites_no_other_table_and_leaves_no_level_behind() {
    let fixture = Fixture::new();
    let (engine, open) = (&fixture.engine, &fixture.engine.slot.get().unwrap());
    let _paused = open.merger.pause();
    let mut tree = SmallTree::new(engine, open, 1);
    let due = FILES_DUE as u32;

    // Half of these keys ascend, like those of a change log.
    let mut with_changes = (0..).flat_map(|number| [scattered(number), key(b'n', number)]);
    tree.load(2 * due, &mut with_changes);
    tree.fill_second_level(&mut with_changes);
    assert!(!tree.load(due, (0..).map(|number| key(b'l', number))), "higher keys exist");
    tree.fill_second_level(&mut with_changes);
    let mut sorted = (0..).map(|number| key(b'~', number));
    let top = tree.merger.shape().top;
    assert!(tree.load(2 * due, &mut sorted));
    let (old_files, new_files) = (tree.files_of(b'm'), tree.files_of(b'~'));
    assert!(tree.load(2 * due, &mut sorted));
    assert!(!old_files.is_empty() && old_files == tree.files_of(b'm'));
    assert!(new_files.len() > 10 && new_files.is_subset(&tree.files_of(b'~')));

    tree.merge(None);
    assert!(tree.merger.shape().top >= top);
    tree.assert_complete();
}

#[test]
fn several_threads_add_and_remove_a_staging_level_without_losing_keys() {
    let fixture = Fixture::new();
    let (engine, open) = (&fixture.engine, &fixture.engine.slot.get().unwrap());
    let _paused = open.merger.pause();
    let (mut tree, due) = (SmallTree::new(engine, open, 3), FILES_DUE as u32);
    let (mut unsorted, mut sorted) = ((0..).map(scattered), (0..).map(|number| key(b'~', number)));
    tree.load(2 * due, &mut unsorted);
    // A level ends with the writes, or when they stop appending.
    for do_writes_end in [true, false] {
        tree.fill_second_level(&mut unsorted);
        assert!(tree.load(3 * due, &mut sorted));
        if do_writes_end {
            tree.merge(None);
        } else {
            tree.load(2 * due, &mut unsorted);
        }
        assert!(!tree.merger.shape().is_staged);
        tree.assert_complete();
    }
}
