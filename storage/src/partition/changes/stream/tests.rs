use stator_model::schema::StreamView;

use super::*;
use crate::machine::{Applier, Evaluator};
use crate::partition::testing::*;
use crate::partition::{PartitionRequest, TableSettings, TableStream};

/// Configures the partition's streams: their labels, and whether they are enabled.
fn configure(leader: &mut Leader, version: u64, streams: &[(u64, bool)]) {
    let view = StreamView::NewImage;
    let streams = streams.iter().map(|&(label, is_on)| TableStream { label, view, is_on });
    let settings = TableSettings { version, streams: streams.collect(), ..Default::default() };
    let request = PartitionRequest::Configure(settings);
    leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
    leader.propose();
}

fn shard(leader: &Leader, label: u64) -> Option<StreamShard<'_>> {
    let through = leader.applier.mark().unwrap().index;
    StreamShard::open(leader.engine.as_ref(), spec().group, label, through).unwrap()
}

fn indexes(changes: &Changes) -> Vec<u64> {
    changes.changes.iter().map(|(position, _)| position.index).collect()
}

#[test]
fn each_stream_has_the_changes_made_while_it_was_enabled() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    configure(&mut leader, 1, &[(5, true)]);
    leader.propose_each([put("a", 1, 2), put("a", 1, 3)]);
    configure(&mut leader, 2, &[(5, false)]);
    leader.propose_each([put("a", 1, 4)]);
    configure(&mut leader, 3, &[(5, false), (6, true)]);
    leader.propose_each([put("a", 1, 5)]);
    leader.apply_all();

    let first = shard(&leader, 5).unwrap();
    let read = first.read(ChangePosition::default(), 1000, usize::MAX).unwrap().unwrap();
    assert_eq!(indexes(&read), [FIRST + 4, FIRST + 5]);
    assert!(first.is_over(read.next));
    let half = first.read(ChangePosition::default(), 1, usize::MAX).unwrap().unwrap();
    assert!(!first.is_over(half.next));

    let second = shard(&leader, 6).unwrap();
    let read = second.read(ChangePosition::default(), 1000, usize::MAX).unwrap().unwrap();
    assert_eq!(indexes(&read), [FIRST + 9]);
    assert!(!second.is_over(read.next));
    assert_eq!(read.next, second.end());
    assert_eq!(second.read(second.end(), 1000, usize::MAX).unwrap().unwrap().changes, []);
    assert!(shard(&leader, 7).is_none());
}

#[test]
fn trimmed_changes_are_reported_as_lost_except_at_the_beginning() {
    let mut leader = Leader::on_memory();
    configure(&mut leader, 1, &[(5, true)]);
    leader.propose_each([put("a", 1, 1), put("a", 1, 2), put("a", 1, 3)]);
    leader.apply_all();
    let log = leader.evaluator.change_log();
    let engine = leader.engine.as_ref();
    let oldest = change_log::oldest(engine, spec().group, &log, u64::MAX - 1, 2, |_, _| true);
    let oldest = oldest.unwrap();
    assert_eq!(oldest.entries.len(), 2);
    leader.evaluator.evaluate(PartitionRequest::Trim(oldest), &mut leader.draft).unwrap();
    leader.propose();
    leader.apply_all();

    let shard = shard(&leader, 5).unwrap();
    let at = |index| ChangePosition::of(FIRST + index);
    assert!(!shard.has_lost(ChangePosition::default()));
    assert!(shard.has_lost(at(3)) && shard.has_lost(at(4).next()));
    assert!(!shard.has_lost(at(5)));
    assert_eq!(shard.read(at(3), 1000, usize::MAX).unwrap(), None);
    let read = shard.read(ChangePosition::default(), 1000, usize::MAX).unwrap().unwrap();
    assert_eq!(indexes(&read), [FIRST + 5]);
}

#[test]
fn a_time_before_all_changes_returns_the_very_beginning() {
    let mut leader = Leader::on_memory();
    configure(&mut leader, 1, &[(5, true)]);
    leader.draft.wall_ms = 100;
    leader.propose_each([put("a", 1, 1), put("a", 1, 2)]);
    leader.apply_all();
    let shard = shard(&leader, 5).unwrap();
    assert_eq!(shard.since(0, 10).unwrap(), ChangePosition::default());
    let second = shard.since(101, 10).unwrap();
    let read = shard.read(second, 1000, usize::MAX).unwrap().unwrap();
    assert_eq!(indexes(&read), [FIRST + 4]);
    assert_eq!(shard.since(102, 10).unwrap(), shard.end());
}

#[test]
fn a_parent_reaches_its_split_only_after_its_last_change() {
    let mut leader = Leader::on_memory();
    configure(&mut leader, 1, &[(5, true)]);
    leader.propose_each([put("a", 1, 1), put("a", 1, 2)]);
    leader.apply_all();
    leader.split();
    let entry = leader.applier.mark().unwrap().index;
    let open = |group, through| {
        StreamShard::open(leader.engine.as_ref(), group, 5, through).unwrap().unwrap()
    };
    for (through, limit, is_last) in
        [(entry - 1, 2, false), (entry, 1, false), (entry + 9, 2, true)]
    {
        let parent = open(ORDER.parent, through);
        let read = parent.read(ChangePosition::default(), limit, usize::MAX).unwrap().unwrap();
        assert_eq!((read.changes.len(), parent.has_reached_split(read.next)), (limit, is_last));
        assert!(!parent.is_over(read.next) && read.next.index <= entry + 1);
    }
    for child in ORDER.children.map(|group| open(group, entry)) {
        assert_eq!(child.end(), ChangePosition::of(entry + 1));
        assert!(!child.has_reached_split(child.end()) && !child.has_lost(child.end()));
    }
}
