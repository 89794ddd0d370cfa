//! Tests of the steps of transactions in one partition, and of their records.

mod claims;
mod retries;
mod splits;
mod token_records;

use bytes::Bytes;
use proptest::prelude::*;
use stator_model::api::PutItem;
use stator_model::write::PreparedWrite;
use stator_model::{EncodedItem, ErrorKind};

use super::records::{Record, StoredToken, Summary, TokenRecord, fuzz_decode};
use super::*;
use crate::engine::memory::MemoryEngine;
use crate::engine::{Batch, Engine as _};
use crate::item::WALL_SHIFT;
use crate::key::item_key;
use crate::machine::{Draft, Evaluator};
use crate::partition::testing::*;
use crate::partition::{
    AppliedRecord, PartitionOutcome, PartitionRequest, TableSettings, checksum,
};

fn owner(serial: u64) -> Owner {
    let attempt = AttemptId { table_id: 99, hash: 5, term: 1, serial };
    Owner { attempt, table_name: "other".into(), begun_ms: 100 + serial }
}

fn part(writes: impl IntoIterator<Item = PreparedWrite>) -> Part {
    let actions = writes.into_iter().map(|write| Action { write, is_check: false }).collect();
    Part { actions, ..Part::default() }
}

fn commit(attempt: AttemptId, part: Part) -> Commit {
    Commit::new(attempt, part)
}

fn large(s: i64) -> PreparedWrite {
    let put = PutItem { item: item("a", s, "x".repeat(400_000)), ..PutItem::default() };
    put.prepare(&schema()).unwrap()
}

impl Leader {
    /// Evaluates, proposes and applies a request.
    pub(in crate::partition) fn serve(&mut self, request: PartitionRequest) -> PartitionOutcome {
        let outcome = self.evaluator.evaluate(request, &mut self.draft).unwrap().outcome;
        self.propose();
        self.apply_all();
        outcome
    }

    fn step(&mut self, step: Step) -> StepOutcome {
        match self.serve(PartitionRequest::Transaction(Box::new(step))) {
            PartitionOutcome::Transaction(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn evaluated(&mut self, step: Step) -> Part {
        match self.step(step) {
            StepOutcome::Evaluated(part) => part,
            other => panic!("{other:?}"),
        }
    }

    fn is_locked(&mut self, write: PreparedWrite) -> bool {
        matches!(self.serve(PartitionRequest::Write(write)), PartitionOutcome::Locked { .. })
    }

    fn value(&self, s: i64) -> Option<i64> {
        self.get("a", s).map(|item| item["v"].as_n().unwrap().to_i64().unwrap())
    }

    pub(in crate::partition) fn lead_next_term(&mut self) {
        self.evaluator.stop_leading();
        self.evaluator.begin_leading(self.draft.term + 1).unwrap();
        self.draft = Draft::new(self.draft.index, self.draft.term + 1, self.draft.wall_ms);
    }
}

#[test]
fn a_lock_hides_its_image_and_outlives_its_leader() {
    for (time, value) in [(Some(1 << 40), Some(3)), (None, Some(1))] {
        let mut leader = Leader::on_memory();
        leader.serve(PartitionRequest::Write(put("a", 1, 1)));
        leader.evaluated(Step::Prepare(Some(owner(1)), part([add("a", 1, 2)])));
        assert_eq!(leader.value(1), Some(1));
        assert!(leader.is_locked(blind(put("a", 1, 9))), "although it needs no old item");
        assert!(!leader.is_locked(put("a", 2, 9)));
        leader.lead_next_term();
        assert!(leader.is_locked(put("a", 1, 9)));

        leader.step(Step::Finish(owner(2).attempt, time));
        assert!(leader.is_locked(put("a", 1, 9)), "another attempt cannot release it");
        for _ in 0..2 {
            assert_eq!(leader.step(Step::Finish(owner(1).attempt, time)), StepOutcome::Done(true));
            assert_eq!(leader.value(1), value);
        }
        assert_eq!(leader.evaluator.lock_table().state(), LockState::Free);
        let next = leader.evaluated(Step::Prepare(Some(owner(3)), part([put("a", 1, 1)])));
        assert!(Some(next.time) > time, "finishing advances the commit time");
    }
}

#[test]
fn writes_without_conditions_are_the_same_whether_or_not_their_items_are_cached() {
    let run = |write: &PreparedWrite, is_cached: bool, is_home: bool| {
        let mut leader = Leader::on_memory();
        leader.serve(PartitionRequest::Write(put("a", 1, 1)));
        if !is_cached {
            leader.lead_next_term();
        }
        let writes = Part { is_metered: true, ..part([blind(write.clone())]) };
        let table = leader.evaluator.lock_table();
        let running = table.begin(7, 0, None).unwrap();
        let step = match is_home {
            true => Step::Commit(commit(running.attempt(), writes)),
            false => Step::Prepare(Some(owner(1)), writes),
        };
        let usage = leader.evaluated(step).results.remove(0).unwrap().usage;
        leader.step(Step::Finish(owner(1).attempt, Some(1)));
        let applied = AppliedRecord::read(leader.engine.as_ref(), spec().group).unwrap().unwrap();
        (leader.value(1), usage, applied.counters)
    };
    for (write, value) in
        [(put("a", 1, 222), Some(222)), (put("a", 1, 1), Some(1)), (delete("a", 1), None)]
    {
        for is_home in [false, true] {
            let cached = run(&write, true, is_home);
            assert_eq!(cached.0, value);
            assert_eq!(cached, run(&write, false, is_home));
        }
    }
}

#[test]
fn every_false_condition_is_reported_and_nothing_is_written() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let running = table.begin(7, 0, None).unwrap();
    let fails = |s| put_if("a", s, 1, "attribute_exists(v)", None);
    let actions = part([put("a", 1, 1), fails(2), put("a", 3, 1), fails(4)]);
    let prepare = Step::Prepare(Some(owner(1)), actions.clone());
    for step in [prepare, Step::Commit(commit(running.attempt(), actions))] {
        let before = everything(leader.engine.as_ref());
        let results = leader.evaluated(step).results;
        let failed: Vec<_> = results.iter().map(Result::is_err).collect();
        assert_eq!(failed, [false, true, false, true]);
        assert_eq!(everything(leader.engine.as_ref()), before);
    }
}

#[test]
fn only_a_running_attempt_of_this_term_commits() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let write = |attempt| {
        let places = vec![owner(1).home()];
        Step::Commit(Commit { places, ..commit(attempt, part([add("a", 1, 1)])) })
    };
    let mut running = table.begin(7, 0, None).unwrap();
    let first = running.attempt();
    assert_eq!(leader.step(Step::Ask(first)), StepOutcome::Fate(Fate::Running));
    assert!(running.renew());
    assert_eq!(leader.step(Step::Ask(first)), StepOutcome::Fate(Fate::Aborted));
    assert_eq!(leader.step(write(first)), StepOutcome::NotCommitted);

    let (second, mut third) = (running.attempt(), table.begin(7, 0, None).unwrap());
    let time = leader.evaluated(write(second)).time;
    leader.lead_next_term();
    assert_eq!(leader.step(write(third.attempt())), StepOutcome::NotCommitted);
    assert!(!third.renew());
    assert_eq!(leader.step(Step::Ask(second)), StepOutcome::Fate(Fate::Committed(time)));
    assert_eq!(leader.value(1), Some(1));

    assert_eq!(leader.step(Step::Close), StepOutcome::Done(false), "a commit is unfinished");
    table.note_finished(second);
    leader.step(Step::Forget(Vec::new(), 0));
    leader.lead_next_term();
    let last = table.begin(7, 0, None).unwrap();
    assert_eq!(leader.step(write(last.attempt())), StepOutcome::Moved, "it stays closed");
    assert_eq!(leader.step(Step::Close), StepOutcome::Done(true));
}

#[test]
fn four_megabytes_take_several_entries_that_each_fit_into_the_log() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let running = table.begin(7, 0, None).unwrap();
    let mut all = part((0..10).map(large));
    let at_once = Step::Commit(commit(running.attempt(), all.clone()));
    assert_eq!(leader.step(at_once), StepOutcome::TooLarge);
    while !all.remaining().is_empty() {
        all = leader.evaluated(Step::Prepare(Some(owner(1)), all));
    }
    while leader.step(Step::Finish(owner(1).attempt, Some(all.time))) != StepOutcome::Done(true) {}
    assert_eq!(leader.evaluator.counters().item_count, 10);
    assert!(leader.log.iter().all(|entry| entry.data.len() < 1700 << 10));

    leader.serve(PartitionRequest::Write(large(10)));
    let actions = (0..11).map(|s| Action::read(key("a", s))).collect();
    let read = Part { actions, returns_items: true, ..Part::default() };
    let results = leader.evaluated(Step::Prepare(None, read)).results;
    assert_eq!(results.iter().position(Result::is_err), Some(10), "a read is limited, too");
}

#[test]
fn an_item_that_came_and_went_has_another_version() {
    let mut leader = Leader::on_memory();
    let version = |leader: &mut Leader| {
        let read = Part { actions: [Action::read(key("a", 1))].into(), ..Part::default() };
        leader.evaluated(Step::Prepare(None, read)).results.remove(0).unwrap().version
    };
    let absent = version(&mut leader);
    assert_eq!(version(&mut leader), absent);
    leader.propose_each([put("a", 1, 1), delete("a", 1)]);
    assert_ne!(version(&mut leader), absent);
}

#[test]
fn readers_wait_for_writes_until_they_are_applied() {
    let mut leader = Leader::new(MemoryEngine::without_snapshots().into(), &spec());
    let (table, items) = (leader.evaluator.lock_table(), [spec().items()]);
    let check = Part { actions: [Action::read(key("a", 9))].into(), ..Part::default() };
    leader.evaluated(Step::Prepare(Some(owner(1)), check));
    assert!(table.obstacles(&items).unwrap().is_empty(), "a check changes nothing");

    leader.evaluated(Step::Prepare(Some(owner(2)), part([put("a", 1, 1)])));
    let running = table.begin(7, 0, None).unwrap();
    let own = commit(running.attempt(), part([put("a", 2, 1), put("a", 3, 1)]));
    for step in [Step::Finish(owner(2).attempt, Some(9)), Step::Commit(own)] {
        let request = PartitionRequest::Transaction(Box::new(step));
        leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
        leader.propose();
        let mut obstacles = table.obstacles(&items).unwrap();
        assert!(table.update(&mut obstacles) && !obstacles.is_empty());
        leader.apply_all();
        assert!(table.update(&mut obstacles) && obstacles.is_empty());
    }
    leader.evaluator.stop_leading();
    assert_eq!(table.state(), LockState::Unknown);
}

#[test]
fn readers_do_not_wait_for_a_commit_if_the_engine_shows_whole_batches() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let running = table.begin(7, 0, None).unwrap();
    let own = commit(running.attempt(), part([put("a", 2, 1), put("a", 3, 1)]));
    let request = PartitionRequest::Transaction(Box::new(Step::Commit(own)));
    leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
    assert_eq!((table.state(), leader.draft.writes), (LockState::Free, 1));
}

/// R46.
#[test]
fn a_commit_stores_its_time_only_if_others_need_it_or_the_clock_lags() {
    let stores_time = |archive: Option<&str>, (prepared, now_ms), places| {
        let mut leader = Leader::on_memory();
        let archive = archive.map(str::to_owned);
        let settings = TableSettings { version: 1, archive, ..TableSettings::default() };
        leader.serve(PartitionRequest::Configure(settings));
        let table = leader.evaluator.lock_table();
        let running = table.begin(7, 0, None).unwrap();
        // Without a write, only the token is stored.
        let token = Some(Token { text: "t".into(), fingerprint: 1 });
        let part = Part { time: prepared, agreed_ms: Some(now_ms), ..part([]) };
        let step = Commit { token, places, ..commit(running.attempt(), part) };
        let time = leader.evaluated(Step::Commit(step)).time;
        let summary = Summary::read(leader.engine.as_ref(), &Summary::key(spec().group)).unwrap();
        summary.is_some_and(|summary| summary.commit_time == time)
    };
    assert!(!stores_time(None, (0, 999), Vec::new()));
    assert!(stores_time(None, (0, 1000), Vec::new()));
    assert!(stores_time(Some("folder"), (0, 0), Vec::new()));
    assert!(stores_time(None, (5, 0), Vec::new()));
    assert!(stores_time(None, (0, 0), vec![owner(1).home()]));
}

#[test]
fn a_wrong_wall_clock_moves_no_commit_time() {
    let mut leader = Leader::on_memory();
    leader.draft.wall_ms = 8 * 3_600_000;
    leader.serve(PartitionRequest::Write(put("a", 1, 1)));
    let prepare = Part { agreed_ms: Some(1000), ..part([put("a", 1, 2)]) };
    let time = leader.evaluated(Step::Prepare(Some(owner(1)), prepare)).time;
    assert_eq!(time >> WALL_SHIFT, 1000);
}

#[test]
fn snapshots_and_checksums_cover_all_records() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let running = table.begin(7, 0, None).unwrap();
    leader.evaluated(Step::Prepare(Some(owner(1)), part([put("a", 1, 1)])));
    let token = Some(Token { text: "t".into(), fingerprint: 1 });
    let places = vec![owner(1).home()];
    let records = Commit { token, places, ..commit(running.attempt(), Part::default()) };
    leader.evaluated(Step::Commit(records));

    let [copy, _] = engines();
    install(&mut join(&copy, &spec()), &frames(&leader.applier, 1, 100)).unwrap();
    let ranges = spec().ranges();
    for range in [ranges.transactions, ranges.locks, ranges.commits, ranges.tokens] {
        assert_eq!(pairs(copy.as_ref(), &range).len(), 1);
        assert_eq!(pairs(copy.as_ref(), &range), pairs(leader.engine.as_ref(), &range));
        let (before, mut batch) = (checksum(copy.as_ref(), &spec()).unwrap(), Batch::default());
        batch.delete(pairs(copy.as_ref(), &range).remove(0).0);
        copy.write(&batch).unwrap();
        assert_ne!(checksum(copy.as_ref(), &spec()).unwrap(), before);
    }
}

fn survives<R: Record + PartialEq>(record: &R) -> bool {
    let value = record.seal(b"key");
    R::open(b"key", &value).is_ok_and(|it| it == *record) && R::open(b"other", &value).is_err()
}

proptest! {
    #[test]
    fn records_survive_their_encoding(
        numbers in any::<[u64; 5]>(),
        name in "[a-z]{0,255}",
        image in proptest::option::of(proptest::option::of(any::<Vec<u8>>())),
        places in 0..4usize,
    ) {
        let [hash, term, serial, time, wall_ms] = numbers;
        let attempt = AttemptId { table_id: 3, hash, term, serial };
        prop_assert_eq!(AttemptId::of_key(&attempt.key()), Some(attempt));
        let owner = Owner { attempt, table_name: name.into(), begun_ms: wall_ms };
        let item = |bytes: Vec<u8>| EncodedItem::from_bytes(Bytes::from(bytes));
        let intent = image.map_or(Intent::Check, |image| Intent::Write(image.map(item)));
        let token = serial.is_multiple_of(2).then(|| Token { text: "t".into(), fingerprint: term.into() });
        let all = survives(&CommitRecord { time, places: vec![owner.home(); places] })
            && survives(&Lock { owner, prepared: time, intent, token })
            && survives(&StoredToken { record: TokenRecord { fingerprint: hash.into(), wall_ms }, read_units: vec![3; places].into() })
            && survives(&Summary { commit_time: time, tokens_until_ms: term, is_closed: places == 0, call_gap: crate::partition::calls::CallGap { losses: places as u64, until_ms: 0 } });
        prop_assert!(all);
    }

    #[test]
    fn any_bytes_are_decoded_or_refused(bytes in proptest::collection::vec(0..4u8, 0..60)) {
        prop_assert!(fuzz_decode(&[&[1], &bytes[..]].concat()) <= 4);
    }
}
