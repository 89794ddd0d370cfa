use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use stator_model::api::ReturnValues;
use stator_model::write::{Action, PreparedWrite};

use super::*;
use crate::machine::{Applier as _, Evaluator as _};
use crate::partition::evaluator::{SplitStep, overtaken};
use crate::partition::testing::*;
use crate::partition::transactions::Step;
use crate::partition::transactions::records::{Record as _, Summary};
use crate::partition::{PartitionOutcome, PartitionRequest, WriteOutcome};

fn attempt(call: u32, number: u32) -> CallAttempt {
    CallAttempt::new(call.to_string().as_bytes(), Some(number), &[]).unwrap()
}

impl Leader {
    /// Evaluates a request in an entry of its own, and applies that.
    fn run_alone(&mut self, request: PartitionRequest) -> PartitionOutcome {
        let outcome = self.evaluator.evaluate(request, &mut self.draft).unwrap().outcome;
        self.propose();
        self.apply_all();
        outcome
    }

    fn write_with(&mut self, ticket: CallTicket, write: PreparedWrite) -> WriteOutcome {
        match self.run_alone(PartitionRequest::Write(write).in_call(Some(ticket))) {
            PartitionOutcome::Write(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn first_attempt(&mut self, call: u32, write: PreparedWrite) -> WriteOutcome {
        self.write_with(CallTicket::first(attempt(call, 1)), write)
    }

    fn set_fence(&mut self, call: CallAttempt, key: Key) -> Option<CallTicket> {
        match self.run_alone(PartitionRequest::Calls(CallStep::Fence(call, vec![key]))) {
            PartitionOutcome::Fenced(fence) => {
                Some(CallTicket { id: call.id, fence: Some(fence?) })
            }
            other => panic!("{other:?}"),
        }
    }

    fn call_index(&self) -> CallIndex {
        let (mut index, applied) = (CallIndex::default(), self.applier.mark().unwrap().index);
        index.catch_up(self.engine.as_ref(), &self.applier.spec, applied).unwrap();
        index
    }

    fn kept_in(&self, index: &CallIndex, call: u32, key: &Key) -> Option<KeptAnswer> {
        let id = WriteId::new(attempt(call, 1).id, key);
        index.find(self.engine.as_ref(), &self.applier.spec, &[id]).unwrap().pop().unwrap()
    }

    fn kept(&self, call: u32, key: &Key) -> Option<KeptAnswer> {
        self.kept_in(&self.call_index(), call, key)
    }

    /// Deletes all outdated records, and returns how many.
    fn forget_calls(
        &mut self,
        index: &mut CallIndex,
        (from_ms, writes_max): (u64, usize),
    ) -> usize {
        let limits = Retention { now_ms: from_ms.saturating_add(600_000), from_ms, writes_max };
        let (spec, mut deleted) = (self.applier.spec.clone(), 0);
        loop {
            let OldRecords { keys, gap_until_ms: until_ms } =
                index.outdated(self.engine.as_ref(), &spec, limits, 1000).unwrap();
            if keys.is_empty() {
                return deleted;
            }
            deleted += keys.len();
            let gap = CallGap { losses: 0, until_ms };
            self.run_alone(PartitionRequest::Calls(CallStep::Forget(keys, gap)));
        }
    }

    /// New partitions with these first hashes, which have received this one's calls. Those are read
    /// in pages of `bytes_max`.
    fn successors<const N: usize>(
        &self,
        first_hashes: [u64; N],
        bytes_max: usize,
        from_ms: u64,
    ) -> [Self; N] {
        let retention = Retention { now_ms: from_ms + 600_000, from_ms, writes_max: 0 };
        let (mut successors, mut next) = ([(); N].map(|()| Self::on_memory()), Some(Bytes::new()));
        while let Some(from) = next {
            let (reader, page) = (self.engine.as_ref(), (&from, bytes_max));
            let (page, rest) = CallPage::read(reader, &spec(), page, retention).unwrap();
            assert_eq!(CallPage::decode(page.encode()).as_ref(), Some(&page));
            for (at, part) in page.divide(0..=u64::MAX, &first_hashes) {
                successors[at]
                    .run_alone(PartitionRequest::Calls(CallStep::Inherit(Box::new(part))));
            }
            next = rest;
        }
        successors
    }

    fn successor(&self, from_ms: u64) -> Self {
        let [successor] = self.successors([0], usize::MAX, from_ms);
        successor
    }

    fn gap_until_ms(&self) -> u64 {
        let summary = Summary::read(self.engine.as_ref(), &Summary::key(spec().group)).unwrap();
        summary.unwrap_or_default().call_gap.until_ms
    }
}

#[test]
fn only_a_write_that_changes_its_item_is_recorded() {
    let mut leader = Leader::on_memory();
    leader.first_attempt(1, add("a", 0, 5)).unwrap();
    leader.first_attempt(2, delete("b", 0)).unwrap();
    leader.first_attempt(3, put_if("a", 0, 1, "attribute_not_exists(v)", None)).unwrap_err();
    let attributes = KeptAttributes::Whole(item("a", 0, 5));
    assert_eq!(leader.kept(1, &key("a", 0)), Some(KeptAnswer { attributes, ..Default::default() }));
    assert_eq!(leader.kept(1, &key("a", 1)), None, "another item of the call");
    assert_eq!([leader.kept(2, &key("b", 0)), leader.kept(3, &key("a", 0))], [None, None]);
}

#[test]
fn of_two_first_attempts_the_later_one_is_found() {
    let mut leader = Leader::on_memory();
    (0..2).for_each(|_| drop(leader.first_attempt(1, add("a", 0, 1))));
    for leader in [leader.successor(0), leader] {
        let kept = leader.kept(1, &key("a", 0)).unwrap();
        assert_eq!(kept.attributes, KeptAttributes::Whole(item("a", 0, 2)));
    }
}

#[test]
fn a_large_answer_leaves_only_its_hash() {
    let mut leader = Leader::on_memory();
    let large = item("a", 0, "x".repeat(1024));
    let write = PreparedWrite { action: Action::Put(large.clone()), ..put("a", 0, 0) };
    leader.first_attempt(1, PreparedWrite { return_values: ReturnValues::None, ..write }).unwrap();
    leader.first_attempt(2, delete("a", 0)).unwrap();
    let kept = leader.kept(2, &key("a", 0)).unwrap().attributes;
    assert!(matches!(kept, KeptAttributes::Hashed(_)));
    assert_eq!(kept, KeptAttributes::of(Some(&large)));
}

#[test]
fn each_write_of_a_metered_batch_keeps_its_own_capacity() {
    let mut leader = Leader::on_memory();
    let writes = PartitionRequest::Writes(vec![blind(put("a", 0, 1)), blind(put("a", 1, 1))]);
    let request = writes.in_call(Some(CallTicket::first(attempt(1, 1))));
    let outcome = leader.run_alone(PartitionRequest::Metered(Box::new(request)));
    assert!(matches!(outcome, PartitionOutcome::Metered(_, usage) if usage.table == 4));
    for sort in [0, 1] {
        assert_eq!(leader.kept(1, &key("a", sort)).unwrap().usage.table, 2);
    }
}

#[test]
fn only_the_attempt_with_the_last_fence_writes() {
    let mut leader = Leader::on_memory();
    let second = leader.set_fence(attempt(1, 2), key("a", 0)).unwrap();
    let third = leader.set_fence(attempt(1, 3), key("a", 0)).unwrap();
    let copy_of_third = leader.set_fence(attempt(1, 3), key("a", 0)).unwrap();
    assert_eq!(leader.set_fence(attempt(1, 2), key("a", 0)), None);
    // A new leader has to read the fence.
    leader.evaluator = evaluator(leader.engine.clone(), &spec());
    leader.evaluator.begin_leading(TERM).unwrap();
    for late in [CallTicket::first(attempt(1, 1)), second, third] {
        assert_eq!(leader.write_with(late, add("a", 0, 1)), Err(overtaken().into()));
    }
    leader.write_with(copy_of_third, add("a", 0, 1)).unwrap();
    leader.first_attempt(2, add("a", 0, 10)).unwrap();
    assert_eq!(leader.get("a", 0), Some(item("a", 0, 11).decode().unwrap()));
}

#[test]
fn records_are_deleted_by_age_and_then_by_number() {
    let mut leader = Leader::on_memory();
    // Call N is dated N + 1 ms.
    (0..9000).for_each(|call| drop(leader.first_attempt(call, add("a", 0, 1))));
    let mut index = leader.call_index();
    let is_kept = |leader: &Leader, index: &CallIndex, call| {
        leader.kept_in(index, call, &key("a", 0)).is_some()
    };
    assert!((0..9001).step_by(9).all(|call| is_kept(&leader, &index, call) == (call < 9000)));

    assert_eq!(leader.forget_calls(&mut index, (101, 9000)), 100);
    assert_eq!([99, 100].map(|call| is_kept(&leader, &index, call)), [false, true]);
    assert_eq!(leader.gap_until_ms(), 0);

    let first_kept = 100 + leader.forget_calls(&mut index, (101, 5000)) as u32;
    assert!((4000..9000).contains(&first_kept), "{first_kept}");
    assert!(is_kept(&leader, &index, first_kept));
    assert_eq!(leader.gap_until_ms(), u64::from(first_kept) + 1);

    leader.forget_calls(&mut index, (u64::MAX, 5000));
    assert!(index.is_empty_through(FIRST));
    assert_eq!(pairs(leader.engine.as_ref(), &spec().ranges().calls), []);
}

#[test]
fn a_record_without_a_time_or_with_one_far_ahead_expires_after_it_was_seen() {
    for agreed_ms in [None, Some(1 << 45)] {
        let mut leader = Leader::on_memory();
        leader.evaluator =
            evaluator(leader.engine.clone(), &spec()).with_agreed_ms(move || agreed_ms);
        leader.evaluator.begin_leading(TERM).unwrap();
        leader.first_attempt(1, add("a", 0, 1)).unwrap();
        let mut index = leader.call_index();
        let deleted =
            [0, 5000, 605_000, 605_001].map(|it| leader.forget_calls(&mut index, (it, 100)));
        assert_eq!(deleted, [0, 0, 0, 1]);
    }
}

#[test]
fn the_copies_of_a_split_that_has_not_happened_expire() {
    let mut leader = Leader::on_memory();
    (0..20).for_each(|call| drop(leader.first_attempt(call, add(&call.to_string(), 0, 1))));
    let table = leader.evaluator.lock_table();
    leader.freeze(table.begin_split().unwrap().id());
    assert!(leader.forget_calls(&mut leader.call_index(), (u64::MAX, 100)) > 20);
    assert_eq!(pairs(leader.engine.as_ref(), &spec().ranges().calls), []);
}

#[test]
fn a_closed_partition_evaluates_no_write_of_a_call() {
    let mut leader = Leader::on_memory();
    leader.run_alone(PartitionRequest::Transaction(Box::new(Step::Close)));
    let ticket = Some(CallTicket::first(attempt(1, 1)));
    let request = PartitionRequest::Write(add("a", 0, 1)).in_call(ticket);
    for request in [request.clone(), PartitionRequest::Metered(Box::new(request))] {
        assert_eq!(leader.run_alone(request), PartitionOutcome::Gone);
    }
    assert_eq!(leader.get("a", 0), None);
}

#[test]
fn truncations_do_not_prolong_the_life_of_a_call() {
    let mut leader = Leader::on_memory();
    for (call, wall_ms) in [(1, 1000), (2, 59_000), (3, 61_000)] {
        leader.draft.wall_ms = wall_ms;
        leader.first_attempt(call, add("a", 0, 1)).unwrap();
    }
    let last = (0..3).fold(leader, |leader, _| leader.successor(0));
    let kept = |from_ms| {
        let successor = last.successor(from_ms);
        [1, 2, 3].map(|call| successor.kept(call, &key("a", 0)).is_some())
    };
    assert_eq!([60_000, 60_001, 120_001].map(kept), [[true; 3], [false, false, true], [false; 3]]);
}

#[test]
fn a_gap_reaches_the_partitions_that_share_its_hashes() {
    let parts = CallPage::gap(7).divide(15..=30, &[0, 10, 20, 30, 40]);
    assert_eq!(parts, [1, 2, 3].map(|at| (at, CallPage::gap(7))).into());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_child_of_a_split_finds_the_calls_of_its_items(steps in prop::collection::vec(0..10u8, 0..80)) {
        let mut leader = Leader::on_memory();
        let table = leader.evaluator.lock_table();
        let run = table.begin_split().unwrap();
        let mut calls = 0;
        for step in steps {
            match step {
                0..4 => {
                    let write = PartitionRequest::Write(add(&calls.to_string(), 0, 1));
                    let request = write.in_call(Some(CallTicket::first(attempt(calls, 1))));
                    leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
                    calls += 1;
                }
                4..7 => drop(leader.split_step(SplitStep::Count(run.id(), 100))),
                7..9 => leader.propose(),
                _ => leader.apply_all(),
            }
        }
        leader.finish_split(run.id());
        let children = leader.children();
        for call in 0..calls {
            let key = key(&call.to_string(), 0);
            let child = &children[usize::from(key.hash() >= ORDER.at)];
            prop_assert!(child.kept(call, &key).is_some(), "call {call}");
        }
    }

    #[test]
    fn a_successor_has_all_records_and_fences(
        is_retry in prop::collection::vec(any::<bool>(), 0..40),
        bytes_max in 0..2000usize,
    ) {
        let mut leader = Leader::on_memory();
        let calls = || (0..).zip(&is_retry).map(|(call, it): (u32, _)| (call, call.to_string(), *it));
        for (call, name, is_retry) in calls() {
            let fenced = is_retry.then(|| leader.set_fence(attempt(call, 2), key(&name, 0)).unwrap());
            let ticket = fenced.unwrap_or(CallTicket::first(attempt(call, 1)));
            leader.write_with(ticket, add(&name, 0, 1)).unwrap();
        }
        let mut successors = leader.successors([0, 1 << 63], bytes_max, 0);
        for (call, name, is_retry) in calls() {
            let half = (key(&name, 0).hash() >> 63) as usize;
            prop_assert_eq!(successors[1 - half].kept(call, &key(&name, 0)), None);
            let successor = &mut successors[half];
            let kept = KeptAttributes::Whole(item(&name, 0, 1));
            prop_assert_eq!(successor.kept(call, &key(&name, 0)).unwrap().attributes, kept);
            prop_assert_eq!(successor.first_attempt(call, add(&name, 0, 1)).is_err(), is_retry);
        }
    }

    #[test]
    fn a_page_decodes_only_from_its_own_bytes(bytes in prop::collection::vec(0..3u8, 0..80)) {
        prop_assert!(CallPage::decode(bytes.clone().into()).is_none_or(|page| page.encode() == bytes));
    }

    #[test]
    fn an_answer_survives_its_record(
        text in prop::option::of(".{0,400}"),
        collection_bytes in any::<Option<u64>>(),
        table in any::<u64>(),
        indexes in prop::array::uniform2(prop::collection::btree_map(".{0,9}", any::<u64>(), 0..3)),
    ) {
        let attributes = KeptAttributes::of(text.map(|text| item("a", 0, text)).as_ref());
        let mut answer = KeptAnswer { attributes, collection_bytes, ..Default::default() };
        answer.usage.table = table;
        [answer.usage.local_indexes, answer.usage.global_indexes] = indexes;
        let (mut writes, id) = (Vec::new(), WriteId::new(7, &key("a", 0)));
        CallRecord::push(&mut writes, WriteId::new(8, &key("a", 0)), &KeptAnswer::default());
        CallRecord::push(&mut writes, id, &answer);
        let stored = CallRecord { wall_ms: 1, writes: writes.into() }.seal(b"key");
        prop_assert_eq!(CallRecord::open(b"key", &stored).unwrap().answer_of(id), Some(answer));
    }
}
