//! Tests which records may skip the log's queue, and the state after a crash if they do.

use super::*;
use crate::disk::{Crash, CrashDisk};
use crate::error::Error;
use crate::log::tests::node::Node;
use crate::log::tests::{entry, hard, reset, small, tombstone, truncate};
use crate::log::{HardState, LogOptions};

fn queue(turns: impl IntoIterator<Item = Vec<Record>>) -> LogQueue {
    let mut queue = LogQueue::default();
    (1..).zip(turns).for_each(|(turn, records)| queue.push(turn, records, u64::MAX));
    queue
}

fn left(queue: &LogQueue) -> Vec<Record> {
    queue.pieces.iter().flat_map(|piece| piece.records.clone()).collect()
}

const fn any(record: &Record) -> bool {
    !matches!(record, Record::Entry { .. } | Record::HardState { .. })
}

#[test]
fn a_turn_ends_with_its_last_piece() {
    let mut queue = LogQueue::default();
    let records: Vec<Record> = (1..=5).map(|index| entry(1, index, 1, vec![0; 100])).collect();
    queue.push(7, records.clone(), LogCore::weight(&records[..2]));
    assert_eq!(queue.bytes(), LogCore::weight(&records));
    let mut seen = Vec::new();
    while let Some((turn, piece)) = queue.front() {
        seen.push((turn, piece.len()));
        queue.pop();
    }
    assert_eq!(seen, [(None, 2), (None, 2), (Some(7), 1)]);
}

#[test]
fn a_reset_discards_the_entries_before_it_and_no_hard_state() {
    let (before, behind) = (hard(1, 2, 3, 10), hard(1, 4, 0, 100));
    let mut queue = queue([
        vec![entry(1, 11, 2, "a"), before.clone(), entry(2, 1, 1, "b")],
        vec![truncate(1, 9, 1), entry(1, 12, 2, "c")],
        vec![reset(1, 100, 4), entry(1, 101, 4, "d"), behind.clone()],
    ]);
    let releasing = queue.releasing(u64::MAX, any);
    assert_eq!(releasing, [truncate(1, 9, 1), reset(1, 100, 4)]);
    queue.overtake(&releasing);
    assert_eq!(left(&queue), [before, entry(2, 1, 1, "b"), entry(1, 101, 4, "d"), behind]);
}

#[test]
fn a_tombstone_discards_all_of_its_group() {
    let mut queue = queue([
        vec![entry(1, 11, 2, "a"), hard(1, 2, 3, 10), hard(2, 1, 1, 1)],
        vec![reset(1, 20, 2), truncate(2, 1, 1), tombstone(1)],
    ]);
    let releasing = queue.releasing(u64::MAX, |record| any(record) && *record != reset(1, 20, 2));
    assert_eq!(releasing, [truncate(2, 1, 1), tombstone(1)]);
    queue.overtake(&releasing);
    assert_eq!(left(&queue), [hard(2, 1, 1, 1)]);
}

#[test]
fn the_records_that_overtake_fit_into_one_batch() {
    let marks: Vec<Record> = (1..=9).map(|group| truncate(group, 5, 1)).collect();
    let mut queue = queue([marks.clone()]);
    let releasing = queue.releasing(LogCore::weight(&marks[..4]), any);
    assert_eq!(releasing, marks[..4]);
    queue.overtake(&releasing);
    assert_eq!(left(&queue), marks[4..]);
}

/// Writes the waiting turns, like a host. Returns the last complete turn, and whether the log is
/// full.
fn write(node: &mut Node, queue: &mut LogQueue) -> (u64, bool) {
    let mut complete = 0;
    while let Some((turn, records)) = queue.front() {
        match node.core.stage(records) {
            Ok(()) => {
                queue.pop();
                node.flush().unwrap();
                complete = turn.unwrap_or(complete);
            }
            Err(Error::LogBusy(_)) => node.flush().unwrap(),
            Err(Error::LogFull(_)) => {
                let releasing = queue.releasing(4 << 10, |record| node.core.releases(record));
                if releasing.is_empty() {
                    return (complete, true);
                }
                node.core.stage(&releasing).expect("records that release segments should fit");
                queue.overtake(&releasing);
                node.flush().unwrap();
            }
            Err(error) => panic!("{error}"),
        }
    }
    (complete, false)
}

/// A replica without data fills the log before its snapshot arrives, and the log must record the
/// snapshot first. This works whatever is waiting, and also if the node was restarted with the full
/// log. The replica's votes survive.
#[test]
fn a_snapshot_frees_a_log_that_its_own_group_has_filled() {
    let options = LogOptions { budget_bytes: 4 * small().segment_bytes, ..small() };
    for restarts in 0..3 {
        let (mut node, _) = Node::open(&CrashDisk::new(), &options).unwrap();
        node.core.stage(&[reset(1, 10, 5), reset(2, 10, 5), hard(1, 6, 3, 10)]).unwrap();
        node.flush().unwrap();
        let (mut waiting, mut last) = (LogQueue::default(), 10);
        while !write(&mut node, &mut waiting).1 {
            last += 1;
            waiting.push(last, vec![entry(1, last, 6, vec![1; 1000])], 4 << 10);
            assert!(last < 100, "the log never became full");
        }
        for _ in 0..restarts {
            (node, _) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
            last = node.core.last_index(GroupId(1)).unwrap();
            waiting = LogQueue::default();
            for _ in 0..40 {
                last += 1;
                waiting.push(last, vec![entry(1, last, 6, vec![1; 1000])], 4 << 10);
            }
            assert!(write(&mut node, &mut waiting).1, "the log should be full again");
        }
        // Queue a vote, an entry of another group, and then the reset to the snapshot.
        waiting.push(1000, vec![hard(1, 7, 2, 12), entry(2, 11, 5, vec![2; 1000])], 4 << 10);
        waiting.push(1001, vec![reset(1, 500, 7), hard(1, 8, 0, 500)], 4 << 10);
        let releasing = waiting.releasing(4 << 10, |record| node.core.releases(record));
        assert_eq!(releasing, [reset(1, 500, 7)]);
        node.core.stage(&releasing).expect("a reset needs no more room than a truncation");
        waiting.overtake(&releasing);
        node.flush().unwrap();
        let (_, found) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
        let recovered = &found.groups[&GroupId(1)];
        assert_eq!((recovered.mark.index, recovered.terms.len()), (500, 0));
        assert_eq!(recovered.hard_state, HardState { term: 6, vote: 3, commit: 10 });

        assert_eq!(write(&mut node, &mut waiting), (1001, false));
        let (node, found) = Node::open(&node.crash(Crash::LoseAll), &options).unwrap();
        let state = HardState { term: 8, vote: 0, commit: 500 };
        assert_eq!(found.groups[&GroupId(1)].hard_state, state);
        assert_eq!(node.core.last_index(GroupId(2)), Some(11));
    }
}
