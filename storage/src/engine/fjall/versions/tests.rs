use std::thread::sleep;
use std::time::Duration;

use tempfile::TempDir;

use super::*;
use crate::engine::fjall::*;

/// Overwrites 50 items of 2 KB.
fn write(open: &OpenDatabase, n: u32) -> bool {
    let mut batch = Batch::default();
    for item in 0..50u8 {
        batch.put(vec![1, item], n.to_be_bytes().repeat(500));
    }
    open.commit(batch.changes).unwrap()
}

fn read(open: &OpenDatabase, view: &fjall::Snapshot) -> Vec<u32> {
    let range = KeyRange { start: Bytes::from_static(&[1]), end: None };
    let mut found = Vec::new();
    let mut visit = |_, value: Bytes| {
        found.push(u32::from_be_bytes(value[..4].try_into().unwrap()));
        Ok(std::ops::ControlFlow::Continue(()))
    };
    walk(open, view, bounds(&range).unwrap(), Direction::Forward, &mut visit).unwrap();
    found
}

#[test]
fn a_long_read_keeps_only_the_memtables_of_its_snapshot() {
    let dir = TempDir::new().unwrap();
    let options = EngineOptions { buffer_bytes: 4 << 20, ..EngineOptions::default() };
    let (open, _) = OpenDatabase::new(dir.path(), &options).unwrap();
    write(&open, 7);
    let early = open.view();
    let mut highest = 0;
    let mut middle = None;
    for n in 100..500 {
        if write(&open, n) {
            while open.keyspace.tree.sealed_memtable_count() > 0 {
                sleep(Duration::from_millis(1));
            }
        }
        if n == 300 {
            middle = Some(open.view());
        }
        highest = highest.max(open.keyspace.tree.version_memtable_size_sum());
    }
    // Of the 40 MB written, only a few memtables may remain: two per snapshot, the current ones,
    // and those held by a recent compaction.
    assert!(highest < 16 << 20, "{highest} bytes of memtables");
    assert_eq!(read(&open, &early), [7; 50]);
    assert_eq!(read(&open, &middle.unwrap()), [300; 50]);
    assert_eq!(read(&open, &open.view()), [499; 50]);
}

#[test]
fn a_snapshot_of_the_latest_version_does_not_delete_the_manifest() {
    let dir = TempDir::new().unwrap();
    let options = EngineOptions { buffer_bytes: 4 << 20, ..EngineOptions::default() };
    let (open, _) = OpenDatabase::new(dir.path(), &options).unwrap();
    write(&open, 1);
    open.rotate(&open.commits.lock()).unwrap();
    while open.keyspace.tree.sealed_memtable_count() > 0 {
        sleep(Duration::from_millis(1));
    }
    write(&open, 2);
    // Keep snapshots of the latest tree version open while `release` drops old versions.
    let readers = [open.view(), open.view()];
    for _ in 0..3 {
        open.release().unwrap();
    }
    assert_eq!(read(&open, &readers[0]), [2; 50]);
    drop((readers, open));
    let (open, _) = OpenDatabase::new(dir.path(), &options).unwrap();
    assert_eq!(read(&open, &open.view()), [2; 50]);
}
