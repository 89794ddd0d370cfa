use stator_model::key::Key;
use stator_model::schema::StreamView;

use super::*;
use crate::key::ITEM_PREFIX_BYTES;
use crate::machine::{Applier, Evaluator};
use crate::partition::testing::*;
use crate::partition::{PartitionRequest, TableSettings, TableStream};

const GROUP: GroupId = GroupId(1);

/// A leader whose partition has a stream.
fn streaming(view: StreamView) -> Leader {
    let mut leader = Leader::on_memory();
    let streams = vec![TableStream { label: 1, view, is_on: true }];
    run_request(
        &mut leader,
        PartitionRequest::Configure(TableSettings {
            version: 1,
            streams,
            ..TableSettings::default()
        }),
    );
    leader
}

fn run_request(leader: &mut Leader, request: PartitionRequest) {
    leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
    leader.propose();
    leader.apply_all();
}

fn applied(leader: &Leader) -> u64 {
    leader.applier.mark().unwrap().index
}

fn read_all(leader: &Leader) -> Changes {
    let from = ChangePosition::default();
    read(leader.engine.as_ref(), GROUP, from, applied(leader), 1000, usize::MAX).unwrap()
}

type ChangeSummary = (String, bool, bool, Option<i64>, Option<i64>);

/// The changes of items: key, whether the item existed before and after, and the values of `v`
/// before and after, if they are stored.
fn summarize(changes: &Changes) -> Vec<ChangeSummary> {
    let value = |item: &stator_model::EncodedItem| {
        item.decode().unwrap()["v"].as_n().unwrap().to_string().parse().unwrap()
    };
    let summaries = changes.changes.iter().map(|(_, change)| {
        let key = Key::from_encoded(&schema(), change.key.slice(ITEM_PREFIX_BYTES..)).unwrap();
        let name = key.to_attributes(&schema())["p"].as_s().unwrap().to_owned();
        let (old, new) = (change.old.as_ref().map(value), change.new.as_ref().map(value));
        (name, change.existed, change.exists, old, new)
    });
    summaries.collect()
}

fn counted(leader: &Leader) -> ChangeLog {
    let all = read_all(leader);
    let size_bytes = all.changes.iter().map(|(_, change)| change.stored_bytes()).sum();
    ChangeLog {
        trimmed: leader.evaluator.change_log().trimmed,
        changes: all.changes.len() as u64,
        size_bytes,
    }
}

#[test]
fn each_real_change_is_logged_once_and_in_order() {
    let mut leader = streaming(StreamView::NewAndOldImages);
    leader.propose_each([put("a", 1, 1), put("a", 1, 1), put("a", 1, 2), add("b", 1, 5)]);
    // Several changes in one entry.
    for write in [delete("a", 1), blind(put("b", 1, 6)), put("a", 1, 3), delete("x", 1)] {
        leader.evaluate(write).0.unwrap();
    }
    leader.propose();
    leader.apply_all();
    let expected = [
        ("a", false, true, None, Some(1)),
        ("a", true, true, Some(1), Some(2)),
        ("b", false, true, None, Some(5)),
        ("a", true, false, Some(2), None),
        ("b", true, true, Some(5), Some(6)),
        ("a", false, true, None, Some(3)),
    ];
    let expected = expected.map(|(name, a, b, old, new)| (name.to_owned(), a, b, old, new));
    assert_eq!(summarize(&read_all(&leader)), expected);
    assert_eq!(leader.evaluator.change_log(), counted(&leader));
}

#[test]
fn only_the_requested_images_are_stored() {
    for view in StreamView::ALL {
        let mut leader = streaming(view);
        leader.propose_each([blind(put("a", 1, 1)), blind(put("a", 1, 2)), blind(delete("a", 1))]);
        leader.apply_all();
        let old = |value| Some(value).filter(|_| view.has_old());
        let new = |value| Some(value).filter(|_| view.has_new());
        let images: Vec<_> =
            summarize(&read_all(&leader)).into_iter().map(|(.., old, new)| (old, new)).collect();
        assert_eq!(images, [(None, new(1)), (old(1), new(2)), (old(2), None)], "{view:?}");
        assert_eq!(leader.evaluator.change_log(), counted(&leader), "{view:?}");
    }
}

#[test]
fn a_partition_without_consumers_logs_no_changes() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1), delete("a", 1)]);
    leader.apply_all();
    assert_eq!(read_all(&leader).changes, []);
    assert!(
        leader.log.iter().skip(1).all(|entry| entry.data[0] == crate::partition::entry::FORMAT)
    );
    let size = leader.engine.get(&key_of(GROUP)).unwrap();
    assert_eq!(size, None);
}

#[test]
fn a_page_continues_where_the_last_one_ended() {
    let mut leader = streaming(StreamView::NewImage);
    for entry in 0..7 {
        for item in 0..5 {
            leader.evaluate(put("a", item, entry)).0.unwrap();
        }
        leader.propose();
    }
    leader.apply_all();
    let all = read_all(&leader);
    assert_eq!(all.changes.len(), 35);
    assert_eq!(all.next, ChangePosition::of(applied(&leader) + 1));
    for (changes_max, bytes_max) in [(1, usize::MAX), (4, usize::MAX), (1000, 300), (1000, 0)] {
        let (mut from, mut found) = (ChangePosition::default(), Vec::new());
        while from <= ChangePosition::of(applied(&leader)) || found.len() < 35 {
            let engine = leader.engine.as_ref();
            let page = read(engine, GROUP, from, applied(&leader), changes_max, bytes_max).unwrap();
            assert!((1..=changes_max).contains(&page.changes.len()));
            found.extend(page.changes);
            from = page.next;
        }
        assert_eq!(found, all.changes);
    }
    let half =
        read(leader.engine.as_ref(), GROUP, ChangePosition::default(), FIRST + 4, 1000, 1 << 20);
    let half = half.unwrap();
    assert!(half.changes.iter().all(|(position, _)| position.index <= FIRST + 4));
    assert_eq!(half.next, ChangePosition::of(FIRST + 5));
}

#[test]
fn the_oldest_changes_are_trimmed_by_whole_entries() {
    let mut leader = streaming(StreamView::NewImage);
    for entry in 0..6 {
        for item in 0..3 {
            leader.evaluate(put("a", item, entry)).0.unwrap();
        }
        leader.propose();
    }
    leader.apply_all();
    let log = leader.evaluator.change_log();
    let oldest = |leader: &Leader, through, changes_max, bytes: u64| {
        let log = leader.evaluator.change_log();
        let engine = leader.engine.as_ref();
        oldest(engine, GROUP, &log, through, changes_max, |_, left| left > bytes).unwrap()
    };
    let first = FIRST + 3;
    assert_eq!(oldest(&leader, u64::MAX, 1000, u64::MAX).entries, []);
    let three = (first..first + 3).map(|index| (index, 3)).collect::<Vec<_>>();
    assert_eq!(oldest(&leader, u64::MAX, 1000, log.size_bytes / 2).entries, three);
    assert_eq!(
        oldest(&leader, first + 2, 1000, 0).entries,
        three,
        "only applied entries are trimmed"
    );
    assert_eq!(
        oldest(&leader, u64::MAX, 7, 0).entries,
        three,
        "the limit is rounded up to whole entries"
    );
    let trim = oldest(&leader, u64::MAX, 1000, log.size_bytes / 2);
    run_request(&mut leader, PartitionRequest::Trim(trim.clone()));
    assert_eq!(leader.evaluator.change_log(), counted(&leader));
    assert_eq!(leader.evaluator.change_log().changes, 9);
    let before = leader.log.len();
    run_request(&mut leader, PartitionRequest::Trim(trim));
    assert_eq!(leader.log.len(), before, "a repeated trim creates no entry");
    let all = oldest(&leader, u64::MAX, 1000, 0);
    run_request(&mut leader, PartitionRequest::Trim(all));
    assert_eq!(leader.evaluator.change_log().changes, 0);
    assert_eq!(read_all(&leader).changes, []);
}

#[test]
fn a_new_leader_knows_the_size_of_the_change_log() {
    let mut leader = streaming(StreamView::NewAndOldImages);
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let log = leader.evaluator.change_log();
    leader.evaluate(put("a", 1, 2)).0.unwrap();
    assert_ne!(leader.evaluator.change_log(), log);
    leader.evaluator.refused(leader.draft.index);
    assert_eq!(leader.evaluator.change_log(), log);
    leader.evaluator.stop_leading();
    leader.evaluator.begin_leading(TERM + 1).unwrap();
    assert_eq!(leader.evaluator.change_log(), log);
    assert_eq!(log, counted(&leader));
}

#[test]
fn the_first_change_since_a_time_is_found_at_any_position() {
    let mut leader = streaming(StreamView::KeysOnly);
    // Entries with one to three changes, with gaps between their times, and some without a change.
    let mut v = 0;
    for entry in 0..40_u64 {
        leader.draft.wall_ms = 1000 + entry / 3 * 10;
        for _ in 0..=entry % 3 {
            v += 1;
            leader.evaluate(put("a", v, v)).0.unwrap();
        }
        leader.propose();
        if entry % 7 == 0 {
            run_request(&mut leader, PartitionRequest::Sums);
        }
    }
    leader.apply_all();
    let (all, through) = (read_all(&leader), applied(&leader));
    for from in [ChangePosition::default(), all.changes[9].0, all.changes[40].0.next()] {
        for wall_ms in (990..1150).chain([0, u64::MAX]) {
            let apart_ms = wall_ms % 50;
            let found =
                first_since(leader.engine.as_ref(), GROUP, from, through, wall_ms, apart_ms);
            let found = found.unwrap();
            let mut expected = all.changes.iter().filter(|(position, _)| *position >= from);
            let expected = expected.find(|(_, change)| change.wall_ms >= wall_ms);
            let next = read(leader.engine.as_ref(), GROUP, found, through, 1, usize::MAX).unwrap();
            let next = next.changes.first().map(|(position, _)| *position);
            assert_eq!(next, expected.map(|(position, _)| *position), "{from:?} {wall_ms}");
        }
    }
}

#[test]
fn no_change_since_a_time_is_skipped_when_a_leader_has_a_slower_clock() {
    let mut leader = streaming(StreamView::KeysOnly);
    for (entry, v) in (0..40).zip(1..) {
        // The second leader's clock is 55 ms behind.
        leader.draft.wall_ms = 1000 + entry * 10 - if entry < 20 { 0 } else { 55 };
        leader.evaluate(put("a", v, v)).0.unwrap();
        leader.propose();
    }
    leader.apply_all();
    let (all, through) = (read_all(&leader).changes, applied(&leader));
    let (engine, from) = (leader.engine.as_ref(), ChangePosition::default());
    let end = ChangePosition::of(through + 1);
    assert_eq!(all.len(), 40);
    for wall_ms in 990..1400 {
        let found = first_since(engine, GROUP, from, through, wall_ms, 60).unwrap();
        let expected = all.iter().find(|(_, change)| change.wall_ms >= wall_ms);
        assert_eq!(found, expected.map_or(end, |(position, _)| *position), "{wall_ms}");
    }
    // With a byte limit of one change, the search stops early at the second change.
    assert_eq!(
        step(engine, GROUP, from, end, 1100, all[0].1.stored_bytes() as usize).unwrap(),
        all[1].0
    );
}
