use std::path::Path;

use fjall::AbstractTree as _;
use fjall::config::PartitioningPolicy;
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use tempfile::TempDir;

use super::super::FjallEngine;
use super::super::stored_options::{compressed, plain};
use super::*;
use crate::engine::conformance::{put, puts};
use crate::engine::{Change, Engine as _, EngineOptions, Reader as _};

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

/// An engine with one merged file, and a cache that can keep all of it.
fn merged(dir: &Path) -> (FjallEngine, Table) {
    let engine = FjallEngine::new(dir, &EngineOptions::default()).unwrap().0;
    engine.write(&puts((0..KEYS).map(|it| (key(2 * it), b"v".to_vec())))).unwrap();
    let file = merge(&engine).remove(0);
    (engine, file)
}

#[test]
fn a_series_of_hits_skips_the_filter() {
    let dir = TempDir::new().unwrap();
    let (engine, file) = merged(dir.path());
    // This caches all blocks except those of the filter.
    assert!(file.iter().all(|it| it.is_ok()));
    let before = file.cache.size();
    for number in (0..2 * KEYS).step_by(100) {
        assert_eq!(engine.get(&key(number)).unwrap().as_deref(), Some(&b"v"[..]), "{number}");
    }
    let loaded = file.cache.size() - before;
    assert!(loaded < u64::from(file.filter_size()) / 4, "{loaded} bytes were loaded");
}

#[test]
fn misses_use_the_filter_after_a_series_of_hits() {
    let dir = TempDir::new().unwrap();
    let (engine, file) = merged(dir.path());
    for _ in 0..=HITS_MIN {
        assert!(engine.get(&key(0)).unwrap().is_some());
    }
    let before = file.cache.size();
    for number in (1..2 * KEYS).step_by(1000) {
        assert_eq!(engine.get(&key(number)).unwrap(), None, "{number}");
    }
    // The blocks of items have over five times the bytes of the filter.
    let loaded = file.cache.size() - before;
    assert!(loaded < 3 * u64::from(file.filter_size()), "{loaded} bytes were loaded");
}

#[test]
fn the_index_alone_finds_each_version() {
    let dir = TempDir::new().unwrap();
    let engine = FjallEngine::new(dir.path(), &EngineOptions::default()).unwrap().0;
    let open = engine.slot.get().unwrap();
    put(&engine, &key(0), b"v");
    // This keeps all versions of the next key. They fill several blocks and parts of the index.
    let _snapshot = open.db.snapshot();
    (0..=u8::MAX).for_each(|version| put(&engine, &key(2), &[version; 3000]));
    open.commit(vec![Change::Delete(key(2).into())]).unwrap();
    let (file, blocks) = (merge(&engine).remove(0), BlockReader::of(&open.keyspace).unwrap());
    assert!(has_cacheable_index(&file) && file.metadata.data_block_count > 64);
    let parts = |it: InternalValue| (it.key.seqno, it.is_tombstone(), it.value);
    for wanted in (0..4).map(key) {
        for seqno in 0..file.get_highest_seqno() + 2 {
            let expected = file.get(&wanted, seqno, Bloom::get_hash(&wanted)).unwrap().map(parts);
            let found = blocks.get(&file, &wanted, seqno).unwrap().map(parts);
            assert_eq!(found, expected, "{wanted:?} below {seqno}");
        }
    }
}
