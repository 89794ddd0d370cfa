use std::ops::ControlFlow;

use stator_model::write::{Action, PreparedWrite};

use super::*;
use crate::engine::{Batch, Engine as _};
use crate::item::WALL_SHIFT;
use crate::key::item_key;
use crate::machine::{Applier, Evaluator};
use crate::partition::testing::*;
use crate::partition::transactions::{self, AttemptId, Owner, Part, Step};
use crate::partition::{
    AppliedRecord, PartitionRequest, Settings, TableSettings, change_log, checksum,
};

const GROUP: GroupId = GroupId(1);

/// The wall clock of the turns in this file, in seconds.
const NOW: u64 = 1_800_000_000;

/// A leader whose items expire by the attribute `v`.
fn expiring() -> Leader {
    let mut leader = Leader::on_memory();
    set_clock(&mut leader, NOW);
    configure(&mut leader, 1, Some("v"));
    leader
}

fn set_clock(leader: &mut Leader, seconds: u64) {
    leader.draft.wall_ms = seconds * 1000;
}

fn configure(leader: &mut Leader, version: u64, attribute: Option<&str>) {
    let expires_by = attribute.map(ToOwned::to_owned);
    let settings = TableSettings { version, expires_by, ..TableSettings::default() };
    run_request(leader, PartitionRequest::Configure(settings));
}

fn run_request(leader: &mut Leader, request: PartitionRequest) {
    leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
    leader.propose();
    leader.apply_all();
}

fn queued(leader: &Leader, until: u64) -> Vec<Due> {
    due(leader.engine.as_ref(), GROUP, 0, until, 1000).unwrap()
}

/// Deletes expired items, like the background task of a node.
fn sweep(leader: &mut Leader, now: u64) {
    set_clock(leader, now);
    let due = queued(leader, now + 1);
    run_request(leader, PartitionRequest::Expire(due));
}

/// The expected expiry queue, calculated from the items.
fn expected_queue(leader: &Leader) -> Vec<u64> {
    let mut times = Vec::new();
    let visit = &mut |key: Bytes, value: Bytes| {
        let item = crate::item::StoredItem::open(&value, &key)?.item;
        times.extend(expires_at(&item, "v")?);
        Ok(ControlFlow::Continue(()))
    };
    leader.engine.scan(&spec().items(), Direction::Forward, visit).unwrap();
    times.sort_unstable();
    times
}

fn at(seconds: u64) -> i64 {
    seconds.try_into().unwrap()
}

#[test]
fn a_locked_item_expires_after_its_transaction() {
    let mut leader = expiring();
    run_request(&mut leader, PartitionRequest::Write(put("a", 1, at(NOW + 5))));
    let attempt = AttemptId { table_id: 99, hash: 5, term: 1, serial: 1 };
    let owner = Owner { attempt, table_name: "other".into(), begun_ms: 0 };
    let actions = [transactions::Action::read(put("a", 1, 0).key)].into();
    let prepare = Step::Prepare(Some(owner), Part { actions, ..Part::default() });
    run_request(&mut leader, PartitionRequest::Transaction(Box::new(prepare)));

    sweep(&mut leader, NOW + 60);
    assert!(leader.get("a", 1).is_some());
    let record = AppliedRecord::expect(leader.engine.as_ref(), GROUP).unwrap();
    assert_eq!(record.highest_stamp >> WALL_SHIFT, (NOW + 60) * 1000);

    run_request(&mut leader, PartitionRequest::Transaction(Box::new(Step::Finish(attempt, None))));
    sweep(&mut leader, NOW + 62);
    assert!(leader.get("a", 1).is_none());
}

#[test]
fn items_are_deleted_when_they_expire_and_not_before() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW + 10)), put("b", 1, at(NOW + 20)), put("c", 1, 5)]);
    leader.apply_all();
    sweep(&mut leader, NOW + 9);
    assert!(leader.get("a", 1).is_some());
    sweep(&mut leader, NOW + 10);
    assert_eq!(leader.get("a", 1), None);
    assert!(leader.get("b", 1).is_some());
    assert!(leader.get("c", 1).is_some(), "a time over five years ago is ignored");
    sweep(&mut leader, NOW + 1000);
    assert_eq!(leader.get("b", 1), None);
    assert_eq!(queued(&leader, u64::MAX), []);
    let sum = checksum(leader.engine.as_ref(), &spec()).unwrap().unwrap();
    assert_eq!((sum.counted, sum.counted.item_count), (sum.recorded, 1));
}

#[test]
fn an_item_with_a_later_time_is_queued_again_when_the_old_time_comes() {
    let mut leader = expiring();
    let times =
        |leader: &Leader| queued(leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>();
    leader.propose_each([put("a", 1, at(NOW + 10))]);
    leader.propose_each([put("a", 1, at(NOW + 20)), add("a", 1, 10)]);
    leader.apply_all();
    assert_eq!(times(&leader), [NOW + 10], "a later expiry time keeps the queue entry");
    sweep(&mut leader, NOW + 10);
    assert!(leader.get("a", 1).is_some());
    assert_eq!(times(&leader), [NOW + 30]);
    // Extending the expiry time again keeps the queue entry, whose position the leader has cached.
    leader.propose_each([put("a", 1, at(NOW + 35))]);
    leader.apply_all();
    assert_eq!(times(&leader), [NOW + 30]);
    // If the new time is earlier, the item is queued again at once.
    leader.propose_each([put("a", 1, at(NOW + 15))]);
    leader.apply_all();
    assert_eq!(times(&leader), [NOW + 15]);
    // The queue entry is due and may already be removed, so a write queues the item again.
    set_clock(&mut leader, NOW + 15);
    leader.propose_each([put("a", 1, at(NOW + 40))]);
    leader.apply_all();
    assert_eq!(times(&leader), [NOW + 40]);
    sweep(&mut leader, NOW + 40);
    assert_eq!((leader.get("a", 1), queued(&leader, u64::MAX)), (None, vec![]));
    // Deleting an item removes its queue entry, even if the item would have expired later.
    leader.propose_each([put("a", 1, at(NOW + 50))]);
    leader.propose_each([put("a", 1, at(NOW + 60))]);
    leader.apply_all();
    leader.propose_each([blind(delete("a", 1))]);
    leader.apply_all();
    assert_eq!(queued(&leader, u64::MAX), []);
}

#[test]
fn fractions_of_seconds_are_ignored() {
    let mut leader = expiring();
    let put_at = |time: String| PreparedWrite {
        action: Action::Put(item("a", 1, time.parse::<stator_model::Number>().unwrap())),
        ..put("a", 1, 0)
    };
    leader.propose_each([put_at(format!("{}.5", NOW + 10))]);
    leader.apply_all();
    assert_eq!(queued(&leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>(), [NOW + 10]);
    // Simulate an item that Stator 0.1.0 wrote: it is neither queued nor cached.
    let mut batch = Batch::default();
    batch.delete(queued(&leader, u64::MAX)[0].queue_key(GROUP));
    leader.engine.write(&batch).unwrap();
    configure(&mut leader, 2, Some("v"));
    leader.propose_each([put_at(format!("{}.75", NOW + 10))]);
    leader.apply_all();
    sweep(&mut leader, NOW + 9);
    assert!(leader.get("a", 1).is_some());
    sweep(&mut leader, NOW + 10);
    assert_eq!((leader.get("a", 1), queued(&leader, u64::MAX)), (None, vec![]));
}

#[test]
fn a_clock_that_ran_ahead_leaves_no_item_that_never_expires() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW + 10))]);
    leader.apply_all();
    let years = 6 * 365 * 86_400;
    sweep(&mut leader, NOW + years);
    assert!(leader.get("a", 1).is_some(), "a time over five years ago is ignored");
    set_clock(&mut leader, NOW);
    leader.propose_each([put("a", 1, at(NOW + 20))]);
    leader.apply_all();
    sweep(&mut leader, NOW + 20);
    assert_eq!(leader.get("a", 1), None);
}

#[test]
fn the_queue_matches_the_items() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW + 10)), put("b", 1, at(NOW + 20))]);
    leader.propose_each([
        blind(put("a", 1, at(NOW + 3))),
        add("b", 1, -5),
        put("c", 1, at(NOW + 7)),
    ]);
    leader.propose_each([delete("c", 1), put("d", 1, at(NOW + 3)), put("d", 1, at(NOW + 2))]);
    leader.apply_all();
    let times: Vec<u64> = queued(&leader, u64::MAX).iter().map(|due| due.at).collect();
    assert_eq!(times, expected_queue(&leader));
    assert_eq!(times, [NOW + 2, NOW + 3, NOW + 15]);
}

#[test]
fn a_cached_item_is_queued_again_without_reading_it() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW + 10))]);
    leader.apply_all();
    let mut damage = Batch::default();
    damage.put(item_key(spec().table_id, &key("a", 1)), Bytes::from_static(b"no item"));
    leader.engine.write(&damage).unwrap();
    leader.propose_each([blind(put("a", 1, at(NOW + 5)))]);
    leader.apply_all();
    assert_eq!(queued(&leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>(), [NOW + 5]);
    // Changing the expiry attribute invalidates the cache, so the write reads the damaged item and
    // fails.
    configure(&mut leader, 2, Some("other"));
    leader.engine.write(&damage).unwrap();
    let request = PartitionRequest::Write(blind(put("a", 1, at(NOW + 7))));
    assert!(leader.evaluator.evaluate(request, &mut leader.draft).is_err());
}

#[test]
fn an_item_from_the_queue_is_checked_again() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW + 10))]);
    leader.apply_all();
    let found = queued(&leader, u64::MAX);
    // The item was written again, but this is not applied yet when the request to expire it
    // arrives.
    set_clock(&mut leader, NOW + 10);
    leader.propose_each([put("a", 1, at(NOW + 100))]);
    run_request(&mut leader, PartitionRequest::Expire(found));
    assert!(leader.get("a", 1).is_some());
    assert_eq!(queued(&leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>(), [NOW + 100]);
}

#[test]
fn an_item_that_has_already_expired_is_queued_under_the_current_time() {
    let mut leader = expiring();
    leader.propose_each([put("a", 1, at(NOW - 3600))]);
    leader.apply_all();
    let now = leader.draft.wall_ms / 1000;
    assert_eq!(queued(&leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>(), [now]);
    sweep(&mut leader, NOW + 1);
    assert_eq!((leader.get("a", 1), queued(&leader, u64::MAX)), (None, vec![]));
}

#[test]
fn existing_items_are_queued_after_expiry_is_enabled() {
    let mut leader = Leader::on_memory();
    set_clock(&mut leader, NOW);
    leader.propose_each([put("a", 1, at(NOW + 10)), put("b", 1, 7)]);
    leader.apply_all();
    configure(&mut leader, 1, Some("v"));
    let is_queued = |leader: &Leader| {
        Settings::read(leader.engine.as_ref(), GROUP).unwrap().expiry.unwrap().is_queued
    };
    assert!(!is_queued(&leader));
    let items: Vec<Bytes> =
        pairs(leader.engine.as_ref(), &spec().items()).into_iter().map(|it| it.0).collect();
    let queue = |version| PartitionRequest::Queue { version, items: items.clone(), are_last: true };
    run_request(&mut leader, queue(7));
    assert!(!is_queued(&leader), "a request for another settings version is ignored");
    run_request(&mut leader, queue(1));
    assert!(is_queued(&leader));
    assert_eq!(queued(&leader, u64::MAX).iter().map(|it| it.at).collect::<Vec<_>>(), [NOW + 10]);
    // After expiry is disabled, a sweep removes due queue entries but keeps their items.
    configure(&mut leader, 2, None);
    sweep(&mut leader, NOW + 10);
    assert!(leader.get("a", 1).is_some());
    assert_eq!(queued(&leader, u64::MAX), []);
}

#[test]
fn a_stream_marks_expired_items_as_deleted_by_the_database() {
    let mut leader = Leader::on_memory();
    set_clock(&mut leader, NOW);
    let stream = crate::partition::TableStream {
        label: 1,
        view: stator_model::schema::StreamView::OldImage,
        is_on: true,
    };
    let expires_by = Some("v".to_owned());
    let settings =
        TableSettings { version: 1, streams: vec![stream], expires_by, ..Default::default() };
    run_request(&mut leader, PartitionRequest::Configure(settings));
    leader.propose_each([put("a", 1, at(NOW + 1)), put("b", 1, at(NOW + 9)), delete("b", 1)]);
    leader.apply_all();
    sweep(&mut leader, NOW + 2);
    let through = leader.applier.mark().unwrap().index;
    let from = crate::partition::ChangePosition::default();
    let engine = leader.engine.as_ref();
    let logged = change_log::read(engine, GROUP, from, through, 1000, usize::MAX).unwrap();
    let logged: Vec<_> = logged.changes.iter().map(|it| (it.1.exists, it.1.by_itself)).collect();
    assert_eq!(logged, [(true, false), (true, false), (false, false), (false, true)]);
}

#[test]
fn a_locked_item_expires_only_after_its_lock() {
    use crate::partition::transactions::{self, AttemptId, Owner, Part, Step};
    let mut leader = expiring();
    run_request(&mut leader, PartitionRequest::Write(put("a", 1, NOW as i64 + 5)));
    let attempt = AttemptId { table_id: 1, hash: 1, term: 1, serial: 1 };
    let owner = Owner { attempt, table_name: "other".into(), begun_ms: 1 };
    let part =
        Part { actions: [transactions::Action::read(key("a", 1))].into(), ..Part::default() };
    let step = |step| PartitionRequest::Transaction(Box::new(step));
    run_request(&mut leader, step(Step::Prepare(Some(owner), part)));
    for now in NOW + 10..NOW + 13 {
        sweep(&mut leader, now);
        assert!(leader.get("a", 1).is_some());
    }
    run_request(&mut leader, step(Step::Finish(attempt, None)));
    sweep(&mut leader, NOW + 13);
    assert_eq!(leader.get("a", 1), None);
}
