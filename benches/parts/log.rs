//! Measures writing a turn's batch to the log, compared with a bare checksummed write and
//! `fdatasync` of the same size. The batches have 6 KiB and 26 KiB in four groups. The log should
//! take at most 1.3 times as long. `TMPDIR` selects the disk.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use bytes::Bytes;
use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, Criterion};
use stator_storage::disk::{Disk, RealDisk};
use stator_storage::log::{HardState, Log, LogEntry, LogOptions, Mark, Record};
use stator_storage::machine::GroupId;

use crate::Measure as _;

const GROUPS: u64 = 4;

/// Opens a disk in a temporary directory.
fn disk() -> (RealDisk, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a directory");
    (RealDisk::open(dir.path()).expect("a disk"), dir)
}

fn bare(group: &mut BenchmarkGroup<'_, WallTime>, data: &Bytes) {
    const LEN: u64 = 8 << 20;
    let (disk, _dir) = disk();
    let file = disk.create("bare", LEN).expect("a file");
    // Write the file once, so that the measured writes allocate nothing.
    for at in 0..LEN >> 20 {
        file.write_at(&vec![0; 1 << 20], at << 20).expect("written");
    }
    file.sync_data().expect("synced");
    let mut offset = 0;
    group.measure("bare", |b| {
        b.iter(|| {
            let mut buffer = Vec::with_capacity(GROUPS as usize * (data.len() + 4));
            for _ in 0..GROUPS {
                buffer.extend_from_slice(&crc32fast::hash(data).to_le_bytes());
                buffer.extend_from_slice(data);
            }
            if offset + buffer.len() as u64 > LEN {
                offset = 0;
            }
            file.write_at(&buffer, offset).expect("written");
            file.sync_data().expect("synced");
            offset += buffer.len() as u64;
        });
    });
}

/// Creates an entry and a hard state for every group, and sometimes a record that truncates the
/// log.
fn batch(index: u64, data: &Bytes) -> Vec<Record> {
    let groups = || (1..=GROUPS).map(GroupId);
    let entry = || LogEntry { index, term: 1, kind: 0, data: data.clone() };
    let state = HardState { term: 1, vote: 1, commit: index - 1 };
    let mut records: Vec<_> =
        groups().map(|group| Record::Entry { group, entry: entry() }).collect();
    records.extend(groups().map(|group| Record::HardState { group, state }));
    if index.is_multiple_of(50) {
        let mark = Mark { index: index - 10, term: 1 };
        records.extend(groups().map(|group| Record::Truncate { group, mark }));
    }
    records
}

fn through_log(
    group: &mut BenchmarkGroup<'_, WallTime>,
    name: &str,
    data: &Bytes,
    segment_bytes: u64,
) {
    let (disk, _dir) = disk();
    let options = LogOptions {
        segment_bytes,
        budget_bytes: 8 * segment_bytes,
        pending_bytes: segment_bytes / 2,
        ..LogOptions::default()
    };
    let (log, _) = Log::open(Arc::new(disk), &options).expect("a log");
    let mut index = 0;
    group.measure(name, |b| {
        b.iter(|| {
            index += 1;
            let (done, wait) = sync_channel(1);
            let on_synced = move |result| done.send(result).expect("the receiver exists");
            log.append(&batch(index, data), on_synced).expect("appended");
            wait.recv().expect("a result").expect("synced");
        });
    });
    log.close().expect("closed");
}

pub(crate) fn run(criterion: &mut Criterion) {
    for bytes in [6 << 10, 26 << 10] {
        let data = Bytes::from(vec![7; bytes / GROUPS as usize]);
        let mut group = criterion.benchmark_group(format!("log/{bytes}"));
        bare(&mut group, &data);
        // Large segments as on nodes, which are mostly new, and small ones, which are reused often.
        through_log(&mut group, "segments_of_64_mib", &data, 64 << 20);
        through_log(&mut group, "segments_of_2_mib", &data, 2 << 20);
        group.finish();
    }
}
