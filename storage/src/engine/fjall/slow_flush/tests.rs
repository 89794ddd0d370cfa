use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::engine::conformance::puts;
use crate::engine::fjall::merger::tests::until;
use crate::engine::fjall::tests::copy_dir;
use crate::engine::fjall::{FjallEngine, OpenDatabase};
use crate::engine::{Batch, Engine as _, EngineOptions, Reader as _};

fn open() -> (OpenDatabase, TempDir) {
    let dir = TempDir::new().unwrap();
    (OpenDatabase::new(dir.path(), &EngineOptions::default()).unwrap().0, dir)
}

/// Seals the active memtable, without a flush by fjall's threads.
fn seal(open: &OpenDatabase) -> Request {
    let (memtable, (sender, successor)) =
        (open.keyspace.tree.rotate_memtable().unwrap(), sync_channel(1));
    sender.send(open.keyspace.tree.active_memtable().id()).unwrap();
    Request { memtable, successor }
}

fn stored(open: &OpenDatabase) -> Vec<String> {
    let version = open.keyspace.tree.current_version();
    let items = version.iter_tables().flat_map(|file| file.range(..));
    items.map(|item| format!("{:?}", item.unwrap())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_slow_flush_writes_the_same_versions_as_fjall(
        writes in vec((0..6_u8, any::<Option<u8>>()), 1..40),
        oldest in 0..45_u64,
    ) {
        let [(slow, _slow_dir), (usual, _usual_dir)] = [open(), open()];
        for (seqno, (key, value)) in (0..).zip(writes) {
            for tree in [&slow.keyspace.tree, &usual.keyspace.tree] {
                match value {
                    Some(value) => tree.insert([key], [value], seqno),
                    None => tree.remove([key], seqno),
                };
            }
        }
        flush(&slow.keyspace, &seal(&slow), || oldest, slow.merger.pace()).unwrap();
        seal(&usual);
        usual.keyspace.tree.flush(&usual.keyspace.tree.get_flush_lock(), oldest).unwrap();
        prop_assert_eq!(slow.keyspace.tree.sealed_memtable_count(), 0);
        prop_assert_eq!(stored(&slow), stored(&usual));
    }
}

#[test]
fn no_memtable_overtakes_an_older_one_or_is_written_twice() {
    let (open, _dir) = open();
    let tree = &open.keyspace.tree;
    let sealed = |key: u8| {
        tree.insert([key], [key], key.into());
        seal(&open)
    };
    let files_after = |request: Request| {
        flush(&open.keyspace, &request, || 0, open.merger.pace()).unwrap();
        std::fs::read_dir(open.tables_dir()).unwrap().count()
    };
    let (older, newer) = (sealed(1), sealed(2));
    assert_eq!(files_after(newer), 0);
    tree.flush(&tree.get_flush_lock(), 0).unwrap();
    let third = sealed(3);
    assert_eq!([older, third].map(files_after), [1, 2]);
}

#[test]
fn a_crash_during_or_after_a_slow_flush_loses_no_write() {
    let options = EngineOptions { buffer_bytes: 4 * BYTES_MIN, ..EngineOptions::default() };
    let dir = TempDir::new().unwrap();
    let (engine, _) = FjallEngine::new(dir.path(), &options).unwrap();
    let open = engine.slot.get().unwrap();
    let (tree, _no_merges) = (&open.keyspace.tree, open.merger.pause());
    let assert_survives = |round: u8| {
        let (copy, still) = (TempDir::new().unwrap(), tree.get_version_history_lock());
        copy_dir(dir.path(), copy.path());
        drop(still);
        let (restarted, _) = FjallEngine::new(copy.path(), &options).unwrap();
        for (key, engine) in (0..=64).flat_map(|key| [(key, &engine), (key, &restarted)]) {
            let value = engine.get(&[key]).unwrap();
            assert_eq!(value.map(|value| value[0]), (key != 7).then_some(round));
        }
    };
    // fjall's thread may get the lock first.
    let was_slow = (0..12).any(|round| {
        open.merger.pace().pretend_writes(1 << 20);
        engine.write(&puts((0..=64).map(|key| (vec![key], vec![round; 64 << 10])))).unwrap();
        let mut later = Batch::default();
        later.delete(vec![7]);
        engine.write(&later).unwrap();
        // The flush takes a quarter of a second.
        thread::sleep(Duration::from_millis(100));
        assert_survives(round);
        until("the flush", || tree.sealed_memtable_count() == 0);
        assert_survives(round);
        // fjall subtracts a memtable from its count only if it has flushed it itself.
        open.db.write_buffer_size() >= BYTES_MIN
    });
    assert!(was_slow && engine.size().buffer_bytes < BYTES_MIN);
}
