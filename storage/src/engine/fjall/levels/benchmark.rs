//! Measures a model of 1 TB, in which each file has a KiB for a MiB: once with 16,000 files, and
//! once with files that have grown. `docs/development/performance.md` has the command.

#![allow(clippy::print_stdout)]

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::clock::now;
use crate::engine::fjall::FjallEngine;
use crate::engine::{Engine as _, EngineOptions, Reader as _};

/// A file of 64 KiB has this many items, each in a block of its own.
const FILE_ITEMS: u64 = 16;
const GETS: u64 = 20_000;

#[test]
#[ignore = "a benchmark that writes several gigabytes"]
fn many_files() {
    let files = std::env::var("STATOR_FILES").map_or(16_000, |it| it.parse().expect("a number"));
    let all = tests::tree(&[files * 16, files * 48]);
    for file_bytes in [[FILE_BYTES; 2], [all[5].file_bytes(), all[6].file_bytes()]] {
        measure(files * FILE_ITEMS, file_bytes.map(|bytes| bytes >> 10));
    }
}

fn timed<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let (begun, result) = (now(), work());
    println!("  {what}: {:.1?}", begun.elapsed());
    result
}

/// Puts a quarter of the items into the level above the last one, and the others into the last.
fn fill(engine: &FjallEngine, items: u64, [upper_bytes, last_bytes]: [u64; 2]) {
    let open = engine.slot.get().unwrap();
    let (keyspace, _paused) = (&open.keyspace, open.merger.pause());
    let write = |remainder: u64| {
        for key in (remainder..items).step_by(4) {
            keyspace.insert(key.to_be_bytes(), vec![7; 4 << 10]).unwrap();
        }
        keyspace.rotate_memtable_and_wait().unwrap();
    };
    [0, 2, 3].into_iter().for_each(write);
    keyspace.tree.major_compact(last_bytes, u64::MAX).unwrap();
    // Files that overlap are rewritten, and not only moved.
    [1, 1].into_iter().for_each(write);
    let first = Leveled::default().with_l0_threshold(1).with_table_target_size(upper_bytes);
    open.merger.pace().merge(Arc::new(first), u64::MAX).unwrap();
}

fn measure(items: u64, file_bytes: [u64; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let start = || FjallEngine::new(dir.path(), &EngineOptions::default()).unwrap().0;
    println!("files of {:?} KiB", file_bytes.map(|bytes| bytes >> 10));
    fill(&start(), items, file_bytes);
    let engine = timed("restart", start);
    let open = engine.slot.get().unwrap();
    let files: Vec<_> = levels(&open.keyspace).iter().map(|level| level.files).collect();
    println!("  files by level: {files:?}");
    let get = |number: u64| {
        let (key, begun) = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % items, now());
        assert!(engine.get(&key.to_be_bytes()).unwrap().is_some());
        begun.elapsed()
    };
    println!("  mean get: {:.1?}", (0..GETS).map(get).sum::<Duration>() / GETS as u32);
    if let Ok(descriptors) = std::fs::read_dir("/proc/self/fd") {
        println!("  open files: {}", descriptors.count());
    }
    timed("size for the metrics", || engine.size());
    timed("estimate of the space for merges", || engine.bytes_to_merge());
    let deepest = Leveled::default().with_l0_threshold(0).with_table_target_size(file_bytes[1]);
    let tree = &open.keyspace.tree;
    let before = tree.current_version().id();
    std::thread::scope(|scope| {
        let merge = scope.spawn(|| timed("merge", || tree.compact(Arc::new(deepest), 0).unwrap()));
        let longest = (0..).take_while(|_| !merge.is_finished()).map(get).max();
        println!("  longest get beside it: {:.1?}", longest.unwrap_or_default());
    });
    assert_ne!(tree.current_version().id(), before, "nothing was merged");
}
