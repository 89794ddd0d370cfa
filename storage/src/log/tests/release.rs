//! Tests of when the log releases its segments.

use crate::disk::{Crash, CrashDisk, Disk, Fault, FaultOp};
use crate::error::Error;
use crate::log::tests::node::Node;
use crate::log::tests::{entry, hard, small, truncate};
use crate::log::{LogOptions, Record};
use crate::machine::GroupId;

/// A truncation that makes the oldest segment obsolete is staged during an earlier write.
/// Completing that write must not release the segment, because a crash could still lose the
/// truncation.
#[test]
fn a_segment_is_kept_until_the_records_that_replace_it_are_synced() {
    let disk = CrashDisk::new();
    let (mut node, _) = Node::open(&disk, &small()).unwrap();
    for index in 1..=6 {
        node.core.stage(&[entry(1, index, 1, vec![1; 2900])]).unwrap();
        node.flush().unwrap();
    }
    node.core.stage(&[entry(2, 1, 1, vec![2; 10])]).unwrap();
    let write = node.core.flush().unwrap();
    node.core.stage(&[entry(2, 2, 1, vec![2; 2000]), truncate(1, 6, 1)]).unwrap();
    node.files.perform_all(&write).unwrap();
    node.core.completed(write);
    assert_eq!(node.core.stats().segments, 2);
    assert_eq!(node.flush_part(1).unwrap(), 1);
    let (mut with, mut without) = (0, 0);
    for seed in 0..40 {
        let (node, found) = Node::open(&node.crash(Crash::Prefix(seed)), &small()).unwrap();
        match found.groups[&GroupId(1)].terms.len() {
            6 => with += 1,
            0 => without += 1,
            other => panic!("{other} entries"),
        }
        node.read_all(&found).unwrap();
    }
    assert!(with > 0 && without > 0, "expected both outcomes: {with}, {without}");
}

/// Stages and writes until the log is full. Returns how many batches it has accepted.
fn fill(node: &mut Node, mut batch: impl FnMut(u64) -> Record) -> u64 {
    for n in 0.. {
        match node.core.stage(&[batch(n)]) {
            Ok(()) => node.flush().unwrap(),
            Err(Error::LogFull(_)) => return n,
            Err(error) => panic!("{error}"),
        }
    }
    0
}

/// A group that never truncates, like one whose replica has stopped, keeps its entries in a log
/// that others fill again and again. A power cut at any time leaves all of them.
#[test]
fn a_group_that_cannot_truncate_does_not_fill_the_log() {
    let disk = CrashDisk::new();
    let (mut node, _) = Node::open(&disk, &small()).unwrap();
    // Interleave the entries of groups 1 and 2, so that those of group 1 are copied in several
    // steps and end up out of order.
    let (mut last, mut rewritten) = (0, 0);
    for index in 1..=12 {
        node.core.stage(&[entry(1, index, 1, vec![index as u8; 400])]).unwrap();
        last += 1;
        node.core.stage(&[entry(2, last, 1, vec![0; 2500])]).unwrap();
        node.flush().unwrap();
        node.core.stage(&[truncate(2, last, 1)]).unwrap();
    }
    for round in 0..400_u64 {
        last += 1;
        node.core.stage(&[entry(2, last, 1, vec![0; 2500])]).expect("the entry should fit");
        if round % 7 == 0 {
            rewritten += node.core.stats().rewritten;
            node.flush_part(round as usize % 5).unwrap();
            let crash = if round % 2 == 0 { Crash::Prefix(round) } else { Crash::Pages(round) };
            (node, _) = Node::open(&node.crash(crash), &small()).unwrap();
            last = node.core.last_index(GroupId(2)).unwrap();
        }
        let write = node.next_write().unwrap();
        let held = node.core.mark(GroupId(1)).unwrap_or_default().index + 1
            ..node.core.last_index(GroupId(1)).unwrap() + 1;
        // The entries of group 1 must be readable even while they are being copied.
        let entries = node.entries(1, held.clone()).unwrap();
        assert!(entries.iter().map(|it| it.index).eq(held.clone()), "{held:?}");
        assert!(entries.iter().all(|it| *it.data == [it.index as u8; 400]));
        let is_cut = round > 300 && held.start == 3;
        assert!(is_cut || held.start == 1 && held.end >= 13, "{round}: {held:?}");
        if let Some(write) = write {
            node.files.perform_all(&write).unwrap();
            node.core.completed(write);
        }
        if round == 200 {
            node.core.stage(&[entry(1, 13, 2, vec![13; 400])]).unwrap();
        }
        if round == 300 {
            node.core.stage(&[entry(1, 9, 3, vec![9; 400]), truncate(1, 2, 1)]).unwrap();
        }
        node.flush().unwrap();
        node.core.stage(&[truncate(2, last, 1)]).unwrap();
    }
    assert!(rewritten > 100, "{rewritten}");
}

/// The smallest log has two segments besides the current one. Entries that nobody can truncate do
/// not keep it full, even if they are found only when it is full.
#[test]
fn the_smallest_log_recovers_although_one_group_cannot_truncate() {
    // Keep up to ten entries, one fewer than fit in a segment.
    for kept in 1..=10 {
        recovers_with(kept);
    }
}

fn recovers_with(kept: u64) {
    let options = LogOptions { budget_bytes: 4 * small().segment_bytes, ..small() };
    let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
    for index in 1..=kept {
        node.core.stage(&[entry(1, index, 1, vec![index as u8; 1000])]).unwrap();
        node.flush().unwrap();
    }
    let mut last = 0;
    for round in 0..40_u64 {
        let taken = fill(&mut node, |n| entry(2, last + n + 1, 1, vec![0; 1000]));
        assert!(taken > 5, "{taken} in round {round} with {kept}");
        assert!(node.core.stats().file_bytes <= options.budget_bytes);
        last += taken;
        if round % 5 == 4 {
            (node, _) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
            last += fill(&mut node, |n| entry(2, last + n + 1, 1, vec![0; 1000]));
        }
        truncate_as_requested(&mut node);
        truncate_as_requested(&mut node);
    }
    let entries = node.entries(1, 1..kept + 1).unwrap();
    assert!(entries.iter().all(|it| *it.data == [it.index as u8; 1000]));
    assert_eq!(entries.len() as u64, kept);
}

/// A few old entries of an idle group must not keep all later segments in use, because a restart
/// would have to read them all.
#[test]
fn an_idle_group_does_not_keep_old_segments() {
    let disk = CrashDisk::new();
    let options = LogOptions { budget_bytes: 100 * small().segment_bytes, ..small() };
    let (mut node, _) = Node::open(&disk, &options).unwrap();
    node.core.stage(&[entry(1, 1, 1, vec![1; 100])]).unwrap();
    let (mut last, mut longest) = (0, 0);
    for round in 0..200 {
        last += 1;
        node.core.stage(&[entry(2, last, 1, vec![0; 2500])]).expect("the entry should fit");
        node.flush().unwrap();
        node.core.stage(&[truncate(2, last, 1)]).unwrap();
        longest = longest.max(node.core.stats().segments);
        if round % 50 == 49 {
            (node, _) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
            last = node.core.last_index(GroupId(2)).unwrap();
            assert_eq!(node.entries(1, 1..2).unwrap()[0].data[..], [1; 100]);
        }
    }
    assert!(longest <= 6, "{longest} segments");
    assert!(node.core.stats().rewritten < 200, "too many rewrites");
}

/// A temporary error, such as too many open files, does not stop the log: its data is complete, and
/// the segment is created later.
#[test]
fn a_segment_that_cannot_be_created_does_not_stop_the_log() {
    for op in [FaultOp::Create, FaultOp::Sync] {
        let disk = CrashDisk::new();
        let (mut node, _) = Node::open(&disk, &small()).unwrap();
        for index in 1..=4 {
            node.core.stage(&[entry(1, index, 1, vec![1; 2900])]).unwrap();
            node.flush().unwrap();
        }
        // The next write starts a segment, and the one after it creates a spare one.
        node.core.stage(&[entry(1, 5, 1, vec![1; 2900])]).unwrap();
        while node.core.stats().spares == 2 {
            let write = node.core.flush().unwrap();
            node.files.perform_all(&write).unwrap();
            node.core.completed(write);
        }
        disk.fail(Fault { op, after: 0, times: 1, kind: std::io::ErrorKind::Other });
        node.flush().expect("the log should keep running");
        disk.heal();
        let kept = fill(&mut node, |n| entry(1, 6 + n, 1, vec![1; 1000]));
        node.flush().unwrap();
        let more = fill(&mut node, |n| entry(1, 6 + kept + n, 1, vec![1; 1000]));
        assert!(kept > 1 && more > 1, "{kept} and {more} entries were accepted");
    }
}

/// A batch that only has to wait for a new segment gets a temporary error.
#[test]
fn a_log_that_can_grow_is_busy_and_not_full() {
    let options = LogOptions { spare_segments: 1, ..small() };
    let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
    let big = |index| entry(1, index, 1, vec![1; 2500]);
    let mut last = 0;
    while node.core.stats().spares == 1 {
        last += 1;
        node.core.stage(&[big(last)]).unwrap();
        if node.core.stats().spares == 1 {
            node.flush().unwrap();
        }
    }
    let mut more = last + 1..;
    let refused = more.find_map(|index| node.core.stage(&[big(index)]).err().map(|it| (index, it)));
    let Some((index, refused)) = refused else { unreachable!("it is bounded") };
    assert!(matches!(&refused, Error::LogBusy(why) if why.contains("created")), "{refused:?}");
    node.flush().unwrap();
    node.core.stage(&[big(index)]).expect("the new segment should exist");
}

/// Writes the next entry of a group.
fn append(node: &mut Node, group: u64, bytes: usize) {
    let index = node.core.last_index(GroupId(group)).unwrap_or(0) + 1;
    node.core.stage(&[entry(group, index, 1, vec![0; bytes])]).expect("the entry should fit");
    node.flush().unwrap();
}

/// Writes entries of group 2 like a host, which checks the log before each turn.
fn append_while_accepted(node: &mut Node, bytes: usize) {
    while node.core.accepts_entries() {
        append(node, 2, bytes);
    }
}

/// Truncates group 2 as far as the log requests. Other groups cannot truncate.
fn truncate_as_requested(node: &mut Node) {
    for pressure in node.core.request_truncation() {
        if pressure.group == GroupId(2) {
            node.core.stage(&[truncate(2, pressure.truncate_to, 1)]).unwrap();
        }
    }
    node.flush().unwrap();
}

/// Two empty logs that can grow to five segments. The budget limits the first, and the disk limits
/// the second.
fn limited_logs() -> [Node; 2] {
    let disk = CrashDisk::new();
    let kind = std::io::ErrorKind::StorageFull;
    disk.fail(Fault { op: FaultOp::Create, after: 5, times: u64::MAX, kind });
    let large = LogOptions { budget_bytes: 100 * small().segment_bytes, ..small() };
    [Node::open(&CrashDisk::new(), &small()).unwrap().0, Node::open(&disk, &large).unwrap().0]
}

/// `accepts_entries` must turn false early, because a refused entry would block later records, such
/// as votes.
#[test]
fn a_log_stops_accepting_entries_before_it_refuses_them() {
    for bytes in [100, 1000, 2500, 3000] {
        for mut node in limited_logs() {
            append_while_accepted(&mut node, bytes);
            assert_eq!(node.core.stats().segments, 5);
            node.core.stage(&[hard(1, 1, 1, 0), entry(1, 1, 1, vec![])]).unwrap();
            assert!(!node.core.accepts_entries());
        }
    }
}

/// A full log keeps its newer half if it can, so that lagging followers do not need snapshots.
#[test]
fn a_full_log_is_truncated_only_to_half_if_that_releases_segments() {
    for (mut node, segments) in limited_logs().into_iter().zip([3, 2]) {
        for _ in 0..3 {
            append_while_accepted(&mut node, 1000);
            truncate_as_requested(&mut node);
            assert!(node.core.accepts_entries());
            assert_eq!(node.core.stats().segments, segments);
            assert_eq!(node.core.request_truncation(), []);
        }
    }
}

#[test]
fn a_log_that_stays_full_is_truncated_as_far_as_possible() {
    for mut node in limited_logs() {
        append_while_accepted(&mut node, 1000);
        let last = node.core.last_index(GroupId(2)).unwrap();
        assert!(node.core.request_truncation()[0].truncate_to < last);
        assert!(!node.core.accepts_entries());
        assert_eq!(node.core.request_truncation()[0].truncate_to, last);
    }
}

/// A host appends nothing but truncations to a full log, so these alone must free it, however full
/// the current segment is.
#[test]
fn a_log_accepts_entries_again_although_one_group_cannot_truncate() {
    for (segments, kept) in [(4, 1), (4, 5), (4, 8), (4, 11), (6, 5), (6, 9), (6, 11), (6, 20)] {
        for truncate_every in (1..60).step_by(2) {
            let options = LogOptions { budget_bytes: segments * small().segment_bytes, ..small() };
            let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
            (0..kept).for_each(|_| append(&mut node, 1, 1000));
            for index in 1..150 {
                for _ in 0..3 {
                    if !node.core.accepts_entries() {
                        truncate_as_requested(&mut node);
                    }
                }
                let stats = node.core.stats();
                assert!(node.core.accepts_entries(), "{kept} {truncate_every} {index}: {stats:?}");
                assert!(stats.file_bytes <= options.budget_bytes);
                append(&mut node, 2, 1000);
                if index % truncate_every == 0 {
                    node.core.stage(&[truncate(2, index, 1)]).unwrap();
                    node.flush().unwrap();
                }
            }
            let (node, _) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
            assert_eq!(node.entries(1, 1..kept + 1).unwrap().len() as u64, kept);
        }
    }
}

/// A full log still accepts hard states and empty entries for a while, and truncations after that,
/// even if it was opened again. Its files stay within the size limit. After a truncation, it
/// accepts entries.
#[test]
fn a_full_log_can_always_be_truncated() {
    for restarts in 0..3 {
        let disk = CrashDisk::new();
        let (mut node, _) = Node::open(&disk, &small()).unwrap();
        let last = fill(&mut node, |n| entry(1, n + 1, 1, vec![0; 1000]));
        assert!(last > 40, "full after {last}");
        let last = last + fill(&mut node, |n| entry(1, last + n + 1, 1, vec![0; 30]));
        node.core.stage(&[entry(2, 1, 1, vec![])]).expect("a new leader's empty entry should fit");
        assert!(fill(&mut node, |n| hard(1, n, 0, 0)) > 10);
        for _ in 0..restarts {
            (node, _) = Node::open(&node.crash(Crash::LoseAll), &small()).unwrap();
            let names = node.disk.list().unwrap();
            let bytes = names.iter().map(|name| node.disk.bytes(name).unwrap().len() as u64);
            assert!(bytes.sum::<u64>() <= small().budget_bytes);
            fill(&mut node, |n| hard(1, n, 0, 0));
        }
        let pressure = node.core.pressure();
        assert_eq!((pressure.len(), pressure[0].group), (1, GroupId(1)));
        assert!(pressure[0].truncate_to < last);
        node.core
            .stage(&[truncate(1, pressure[0].truncate_to, 1)])
            .expect("the truncation should fit");
        node.flush().unwrap();
        assert!(node.core.pressure().is_empty());
        assert!(fill(&mut node, |n| entry(1, last + n + 1, 1, vec![0; 1000])) > 10);
    }
}
