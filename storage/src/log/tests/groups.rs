//! Many groups, and repeated restarts.

use crate::disk::{Crash, CrashDisk};
use crate::log::tests::node::Node;
use crate::log::tests::{entry, hard, reset, small, tombstone, truncate};
use crate::log::{DiskOp, LogOptions, Mark, Record};
use crate::machine::GroupId;

fn options() -> LogOptions {
    let segment_bytes = 256 << 10;
    LogOptions {
        segment_bytes,
        budget_bytes: 5 * segment_bytes,
        pending_bytes: segment_bytes / 2,
        ..small()
    }
}

/// A thousand groups, half of them removed, in a log whose segments are reused many times. Small
/// records are rewritten to newer segments.
#[test]
fn small_records_of_many_groups_are_rewritten() {
    let disk = CrashDisk::new();
    let (mut node, _) = Node::open(&disk, &options()).unwrap();
    let mut stage = |batch: Vec<Record>| {
        node.core.stage(&batch).unwrap();
        node.flush().unwrap();
        node.core.stats()
    };
    for id in 1..=1000 {
        stage(vec![reset(id, 10, 1), entry(id, 11, 2, vec![1; 20]), hard(id, 2, id % 3, 11)]);
        stage(vec![if id % 2 == 0 { tombstone(id) } else { truncate(id, 11, 2) }]);
    }
    let data = vec![0; 20_000];
    for n in 0..200 {
        let stats = stage(vec![entry(1, 12 + n, 2, data.clone()), truncate(1, 11 + n, 2)]);
        assert!(stats.segments <= 3 && stats.file_bytes <= options().budget_bytes, "{stats:?}");
    }
    let stats = node.core.stats();
    assert!(stats.rewritten > 10_000, "{stats:?}");
    let (node, found) = Node::open(&node.crash(Crash::LoseAll), &options()).unwrap();
    assert_eq!(found.groups.len(), 1000);
    for (GroupId(id), group) in found.groups {
        let (removed, mark) = (id % 2 == 0, if id == 1 { 210 } else { 11 });
        assert_eq!(group.tombstone, removed);
        assert_eq!(group.hard_state.vote, if removed { 0 } else { id % 3 });
        assert_eq!(
            group.mark,
            if removed { Mark::default() } else { Mark { index: mark, term: 2 } }
        );
    }
    assert_eq!(node.entries(1, 211..300).unwrap().len(), 1);
}

/// The log names the replica of a group for as long as it exists, and accepts only later ones after
/// it (R30).
#[test]
fn added_replicas_and_their_tombstones_outlive_their_segments() {
    let group = GroupId(2);
    let added = |added_at| Record::Added { group, added_at };
    let (mut node, _) = Node::open(&CrashDisk::new(), &options()).unwrap();
    let steps = [
        (tombstone(2), 0, true),
        (added(20), 20, false),
        (Record::Tombstone { group, added_at: 20 }, 20, true),
        (Record::Tombstone { group, added_at: 30 }, 30, true),
        (added(31), 31, false),
    ];
    let mut indexes = 1..;
    for (record, added_at, is_removed) in steps {
        node.core.stage(&[record]).unwrap();
        for index in indexes.by_ref().take(80) {
            node.core.stage(&[entry(1, index, 2, vec![0; 20_000]), truncate(1, index, 2)]).unwrap();
            node.flush().unwrap();
        }
        let found;
        (node, found) = Node::open(&node.crash(Crash::LoseAll), &options()).unwrap();
        let found = &found.groups[&group];
        assert_eq!((found.added_at, found.tombstone), (added_at, is_removed));
        let refused = if is_removed { added_at } else { added_at + 1 };
        node.core.stage(&[added(refused)]).expect_err("another replica is in the way");
    }
}

/// A process that keeps dying soon after its start does not use up the size limit.
#[test]
fn repeated_restarts_take_no_space() {
    let mut disk = CrashDisk::new();
    for n in 1..100 {
        let (mut node, found) = Node::open(&disk, &small()).unwrap();
        let terms = found.groups.get(&GroupId(1)).map_or(0, |group| group.terms.len() as u64);
        assert_eq!(terms, n - 1);
        node.core.stage(&[entry(1, n, n, vec![0; 50]), hard(1, n, 1, 0)]).unwrap();
        node.flush().unwrap();
        // Allow a few segments, because the records accumulate and a restart seals a segment that
        // is half full.
        assert!(node.core.stats().segments <= 4, "{:?}", node.core.stats());
        disk = node.crash(Crash::Pages(n));
    }
}

/// The segment that is being filled may contain records from before the last start, and a crash may
/// leave any page of it.
#[test]
fn a_crash_while_a_segment_is_filled_loses_no_records() {
    // With only four segments, the next segment after a restart reuses a file that still has old
    // records.
    let options = LogOptions { budget_bytes: 4 * (16 << 10), ..small() };
    for seed in 0..64 {
        let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
        let mut last = 0;
        let mut write = |node: &mut Node| {
            last += 1;
            let batch = [entry(1, last, 1, vec![1; 1900]), truncate(1, last - 1, 1)];
            node.core.stage(&batch).unwrap();
            node.flush().unwrap();
        };
        while node.core.stats().synced.segment < 2 {
            write(&mut node);
        }
        // This write records that the first segment is not needed.
        write(&mut node);
        let (mut node, _) = Node::open(&node.crash(Crash::KeepAll), &options).unwrap();
        node.core.stage(&[entry(1, last + 1, 1, vec![2; 1000])]).unwrap();
        node.flush().unwrap();
        let fill = node.core.fill().expect("a segment should need filling");
        let [write, _] = fill.ops();
        let DiskOp::Write { file, offset, .. } = &write else { panic!("{write:?}") };
        let held = node.disk.bytes(&file.to_string()).unwrap();
        assert!(held[*offset as usize..].iter().any(|byte| *byte != 0), "nothing was there");
        node.files.perform(&write).unwrap();
        let (node, found) = Node::open(&node.crash(Crash::Pages(seed)), &options).unwrap();
        assert_eq!(node.read_all(&found).unwrap()[&GroupId(1)].len(), 2, "{seed}");
    }
}

/// The segments are reused several times, with both kinds of writes.
#[test]
fn zeros_are_written_only_ahead_of_small_writes() {
    let (segment_bytes, pending_bytes) = (4 << 20, 1 << 20);
    let budget_bytes = 5 * segment_bytes;
    let options = LogOptions { segment_bytes, budget_bytes, pending_bytes, ..small() };
    let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
    let mut last = 0;
    // Returns the most bytes by which a write was longer than its entry.
    let mut write = |node: &mut Node, count, bytes| {
        let mut excess = 0;
        for _ in 0..count {
            last += 1;
            node.core
                .stage(&[entry(1, last, 1, vec![1; bytes]), truncate(1, last - 1, 1)])
                .unwrap();
            while let Some(write) = node.next_write().unwrap() {
                for op in &write.ops {
                    let DiskOp::Write { data, .. } = op else { continue };
                    excess = excess.max(data.len().saturating_sub(bytes));
                }
                node.files.perform_all(&write).unwrap();
                node.core.completed(write);
            }
        }
        excess
    };
    assert!(write(&mut node, 8, 300_000) > 500_000, "the average rises slowly");
    assert!(node.core.fill().is_none());
    assert!(write(&mut node, 80, 300_000) < 10_000);
    write(&mut node, 100, 50_000);
    for seed in 0..4 {
        let (node, found) = Node::open(&node.crash(Crash::Pages(seed)), &options).unwrap();
        assert_eq!(node.read_all(&found).unwrap()[&GroupId(1)][0].index, last);
    }
}

/// A log that is opened with other options keeps its segments, and replaces them as they are
/// released.
#[test]
fn segments_of_another_length_are_replaced() {
    let disk = CrashDisk::new();
    let (mut node, _) = Node::open(&disk, &small()).unwrap();
    for n in 1..10 {
        node.core.stage(&[entry(1, n, 1, vec![0; 2900])]).unwrap();
        node.flush().unwrap();
    }
    let (mut node, _) = Node::open(&node.crash(Crash::LoseAll), &options()).unwrap();
    assert_eq!(node.entries(1, 1..10).unwrap().len(), 9);
    node.core.stage(&[truncate(1, 9, 1)]).unwrap();
    node.flush().unwrap();
    node.core.stage(&[hard(1, 1, 1, 1)]).unwrap();
    node.flush().unwrap();
    let stats = node.core.stats();
    assert_eq!(stats.file_bytes % options().segment_bytes, 0, "{stats:?}");
    let (node, found) = Node::open(&node.crash(Crash::LoseAll), &small()).unwrap();
    assert_eq!(found.groups[&GroupId(1)].mark, Mark { index: 9, term: 1 });
    assert!(node.core.stats().segments > 0);
}

/// If a group is created and removed between two writes, this is one batch. Its tombstone follows
/// all its other records.
#[test]
fn a_group_can_be_created_and_removed_in_one_batch() {
    let disk = CrashDisk::new();
    let (mut node, _) = Node::open(&disk, &options()).unwrap();
    let both =
        [reset(7, 10, 5), hard(7, 5, 0, 10), reset(8, 10, 5), tombstone(7), hard(8, 5, 0, 10)];
    node.core.stage(&both).unwrap();
    node.flush().unwrap();
    let (_, found) = Node::open(&node.crash(Crash::LoseAll), &options()).unwrap();
    assert!(found.groups[&GroupId(7)].tombstone);
    assert_eq!(found.groups[&GroupId(8)].hard_state.term, 5);
}
