use std::path::Path;

use fjall::AbstractTree as _;
use fjall::config::PartitioningPolicy;
use tempfile::TempDir;

use super::super::FjallEngine;
use super::super::stored_options::{compressed, plain};
use super::*;
use crate::engine::conformance::puts;
use crate::engine::{Engine as _, EngineOptions, Reader as _};

/// Their whole filter has 125 KB.
const KEYS: u32 = 100_000;
/// The size of a shard with 64 cores and `--memory 128MiB`.
const SHARD_BYTES: u64 = (20 << 20) / 5 * 3 / SHARDS_MAX;
/// A get may miss a part of the filter, a part of the index, and a block of items.
const GET_BYTES_MAX: u64 = 20 << 10;

fn start(dir: &Path) -> FjallEngine {
    let cache_bytes = SHARD_BYTES * *SHARDS / 3 * 5;
    let options = EngineOptions { cache_bytes, ..EngineOptions::default() };
    FjallEngine::new(dir, &options).unwrap().0
}

/// Only even numbers are stored.
fn key(number: u32) -> Vec<u8> {
    [&b"k"[..], &number.to_be_bytes()].concat()
}

fn merge(engine: &FjallEngine) -> Vec<Table> {
    let open = engine.slot.get().unwrap();
    open.keyspace.rotate_memtable_and_wait().unwrap();
    open.keyspace.tree.major_compact(u64::MAX, 0).unwrap();
    open.free_unused();
    open.view().sources.files().cloned().collect()
}

fn are_partitioned(files: &[Table]) -> bool {
    !files.is_empty() && files.iter().all(|it| it.regions.filter_tli.is_some())
}

fn bytes_read_by_thread() -> u64 {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.lines().find_map(|it| it.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[track_caller]
fn assert_gets_read_little(engine: &FjallEngine) {
    let (numbers, before) = ((0..2 * KEYS).step_by(997), bytes_read_by_thread());
    for number in numbers.clone() {
        let found = engine.get(&key(number)).unwrap();
        assert_eq!(found.as_deref(), (number % 2 == 0).then_some(&b"v"[..]), "{number}");
    }
    let bytes = (bytes_read_by_thread() - before) / numbers.len() as u64;
    assert!((1..GET_BYTES_MAX).contains(&bytes), "a get reads {bytes} bytes");
}

#[test]
fn merged_files_have_partitioned_filters() {
    let dir = TempDir::new().unwrap();
    let engine = start(dir.path());
    engine.write(&puts((0..KEYS).map(|it| (key(2 * it), b"v".to_vec())))).unwrap();
    assert!(are_partitioned(&merge(&engine)));
    let open = engine.slot.get().unwrap();
    assert!(open.keyspace.config.filter_block_partitioning_policy[1], "from the second level");
    assert_gets_read_little(&engine);
}

#[test]
fn gets_skip_a_whole_filter_that_exceeds_a_shard() {
    for options in [plain(), compressed()] {
        let dir = TempDir::new().unwrap();
        // Old versions wrote whole filters in the upper levels. This merge writes the last one.
        let old = PartitioningPolicy::new([false]);
        let db = fjall::Database::builder(dir.path().join("data")).open().unwrap();
        let keyspace =
            db.keyspace("node", || options.filter_block_partitioning_policy(old)).unwrap();
        let mut batch = db.batch();
        (0..KEYS).for_each(|it| batch.insert(&keyspace, key(2 * it), "v"));
        batch.commit().unwrap();
        // This keeps the older versions of the next keys in the file.
        let snapshot = db.snapshot();
        keyspace.insert(key(1), "deleted").unwrap();
        keyspace.remove(key(1)).unwrap();
        keyspace.insert(key(2), "newer").unwrap();
        keyspace.rotate_memtable_and_wait().unwrap();
        keyspace.tree.major_compact(u64::MAX, 0).unwrap();
        drop((snapshot, keyspace, db));

        let engine = start(dir.path());
        let view = engine.slot.get().unwrap().view();
        let file = view.sources.files().find(|it| has_oversized_filter(it)).unwrap();
        let read = |number, seqno| get(file, &key(number), seqno, 0).unwrap();
        let newest = read(2, SeqNo::MAX).unwrap();
        assert_eq!(&*newest.value, b"newer");
        assert_eq!(&*read(2, newest.key.seqno).unwrap().value, b"v");
        assert!(read(1, SeqNo::MAX).unwrap().is_tombstone());
        drop(view);
        assert_gets_read_little(&engine);

        assert!(are_partitioned(&merge(&engine)), "the directory has the new options");
        assert_gets_read_little(&engine);
    }
}
