//! Measures writing a turn's batch to Stator's log, compared with a bare write and with
//! `raft-engine`, the log of TiKV. Each writes entries of four groups, 6 KiB or 26 KiB together,
//! and syncs them.
//!
//! Like Stator's log, raft-engine prepares files in advance here. It does not compress, because
//! these entries would nearly disappear.

use bytes::Bytes;
use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion};
use raft::eraftpb::{Entry, HardState};
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};

#[allow(dead_code)]
#[path = "../log.rs"]
mod stators;

use stators::{GROUPS, bare, through_log};

struct Entries;

impl MessageExt for Entries {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

fn through_raft_engine(group: &mut BenchmarkGroup<'_, WallTime>, data: &Bytes) {
    let dir = tempfile::tempdir().expect("a directory");
    let config = Config {
        dir: dir.path().to_str().expect("a path").to_owned(),
        target_file_size: ReadableSize::mb(64),
        purge_threshold: ReadableSize::mb(256),
        prefill_for_recycle: true,
        batch_compression_threshold: ReadableSize::kb(0),
        ..Config::default()
    };
    let engine = Engine::open(config).expect("an engine");
    let mut index = 0;
    group.bench_function("raft-engine", |b| {
        b.iter(|| {
            index += 1;
            let mut batch = LogBatch::with_capacity(2 * GROUPS as usize);
            for region in 1..=GROUPS {
                let entry = Entry { index, term: 1, data: data.clone(), ..Entry::default() };
                batch.add_entries::<Entries>(region, &[entry]).expect("taken");
                let state = HardState { term: 1, vote: 1, commit: index - 1, ..HardState::default() };
                batch.put_message(region, b"state".to_vec(), &state).expect("taken");
            }
            engine.write(&mut batch, true).expect("synced");
            if index % 50 == 0 {
                for region in 1..=GROUPS {
                    engine.compact_to(region, index - 10);
                }
            }
            // Users of raft-engine must call this regularly. Stator's log truncates itself.
            if index % 5_000 == 0 {
                engine.purge_expired_files().expect("purged");
            }
        });
    });
}

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    for bytes in [6 << 10, 26 << 10] {
        let data = Bytes::from(vec![7; bytes / GROUPS as usize]);
        let mut group = criterion.benchmark_group(format!("log/{bytes}"));
        bare(&mut group, &data);
        through_log(&mut group, "segments_of_64_mib", &data, 64 << 20);
        through_raft_engine(&mut group, &data);
        group.finish();
    }
    criterion.final_summary();
}
