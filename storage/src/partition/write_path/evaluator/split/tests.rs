mod ownership;

use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::engine::Engine as _;
use crate::engine::memory::MemoryEngine;
use crate::key::hex;
use crate::machine::{Applier as _, Committed, Evaluator as _, GroupId};
use crate::partition::testing::*;
use crate::partition::transactions::records::Record as _;
use crate::partition::{TableSettings, checksum, lineage};

/// A leader with 20 items.
fn filled(engine: Arc<MemoryEngine>) -> Leader {
    let mut leader = Leader::new(engine, &spec());
    leader.propose_each((0..20).map(|it| put(&it.to_string(), 0, it)));
    leader.apply_all();
    leader
}

fn holds_writes(leader: &mut Leader) -> bool {
    let evaluated =
        leader.evaluator.evaluate(PartitionRequest::Write(delete("absent", 0)), &mut leader.draft);
    matches!(evaluated.unwrap().outcome, PartitionOutcome::Held(_))
}

/// The number of a replica's items, which must match its counters.
fn item_count(replica: &Leader) -> u64 {
    let sum = checksum(replica.engine.as_ref(), &replica.applier.spec).unwrap().unwrap();
    assert_eq!(sum.counted, sum.recorded);
    let mut summing = replica.applier.view().unwrap().unwrap().sum(&(0..=u64::MAX));
    while summing.step(1000).unwrap().is_some() {}
    assert_eq!(summing.finish(&replica.applier).unwrap(), Some(sum));
    sum.counted.item_count
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_counters_of_children_equal_their_items(
        steps in prop::collection::vec((0..20u8, 0..30u8, any::<i32>()), 0..60),
    ) {
        let mut leader = filled(Arc::default());
        let table = leader.evaluator.lock_table();
        let mut run = table.begin_split().unwrap();
        for (kind, key, value) in steps {
            match kind {
                0..6 => drop(leader.evaluate(put(&key.to_string(), 0, value.into()))),
                6..10 => drop(leader.evaluate(delete(&key.to_string(), 0))),
                10..15 => drop(leader.split_step(SplitStep::Count(run.id(), 2))),
                15..17 => leader.propose(),
                17..19 => leader.apply_all(),
                _ => {
                    leader.evaluator.refused(leader.draft.index);
                    leader.draft = Draft::new(leader.draft.index, TERM, 1);
                    run = table.begin_split().unwrap_or(run);
                }
            }
        }
        let total = leader.evaluator.counters().item_count;
        leader.finish_split(run.id());
        prop_assert_eq!(leader.children().iter().map(item_count).sum::<u64>(), total);
        prop_assert_eq!(item_count(&leader), 0);
    }

    #[test]
    fn a_changed_lineage_is_refused_or_round_trips(at in any::<usize>(), byte in any::<u8>()) {
        let mut leader = Leader::on_memory();
        leader.split();
        let lineage = Lineage::of(leader.engine.as_ref(), ORDER.parent).unwrap();
        let mut bytes = vec![1];
        lineage.put(&mut bytes);
        prop_assert_eq!(lineage::fuzz_decode(&bytes), Some(lineage));
        let at = at % bytes.len();
        bytes[at] = byte;
        lineage::fuzz_decode(&bytes);
        lineage::fuzz_decode(&bytes[..at]);
    }
}

#[test]
fn the_bytes_of_a_split_never_change() {
    let SplitAnswer::Split(split) = Leader::on_memory().split() else { panic!("no split") };
    let numbers = [1, 1 << 63, 4, 5, 0, u64::MAX, 3, TERM, 0].map(|it| format!("{it:016x}"));
    let members = [1, 2, 3].map(|it| format!("{it:016x}{:016x}01", 10 + it));
    let expected = format!("{}0000{:016x}03{}", numbers.concat(), FIRST + 2, members.concat());
    assert_eq!(split.encode().chunks(64).map(hex).collect::<String>(), expected);
}

#[test]
fn children_inherit_the_stamp_and_rank_the_leader_first() {
    let mut leader =
        Leader::new(Arc::default(), &crate::partition::PartitionSpec { replica: 3, ..spec() });
    leader.propose_each([put("a", 1, 1)]);
    leader.split();
    for child in leader.children() {
        assert_eq!(child.applier.spec.replicas(), [3, 1, 2]);
        assert_eq!(child.applier.spec.generation, spec().generation + 1);
        assert_eq!(child.evaluator.highest_stamp, leader.evaluator.highest_stamp);
    }
}

#[test]
fn an_ended_run_thaws_only_before_the_proposal() {
    let losses: [fn(&mut Leader); 2] =
        [Leader::lead_next_term, |it| it.evaluator.refused(it.draft.index)];
    for lose_entry in losses {
        let mut leader = filled(Arc::default());
        let table = leader.evaluator.lock_table();
        let run = table.begin_split().unwrap();
        let late = SplitStep::Freeze(run.id());
        leader.freeze(run.id());
        assert!(holds_writes(&mut leader));
        drop(run);
        assert_eq!(leader.split_step(late), INTERRUPTED);
        assert!(!holds_writes(&mut leader));

        let run = table.begin_split().unwrap();
        leader.freeze(run.id());
        leader.split_step(SplitStep::Propose(run.id()));
        run.thaw();
        drop(run);
        assert!(holds_writes(&mut leader));
        lose_entry(&mut leader);
        leader.draft = Draft::new(leader.draft.index, leader.draft.term, 1);
        assert!(!holds_writes(&mut leader));
        leader.split();
        assert_eq!(leader.children().iter().map(item_count).sum::<u64>(), 20);
    }
}

#[test]
fn an_order_is_cancelled_or_carried_out_but_never_both() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let run = table.begin_split().unwrap();
    leader.freeze(run.id());
    let later = SplitOrder { children: [6, 7].map(GroupId), ..ORDER };
    leader.serve(PartitionRequest::Split(later, SplitStep::Cancel));
    assert_eq!(leader.finish_split(run.id()), SplitAnswer::Cancelled);
    leader.lead_next_term();
    assert_eq!(leader.split(), SplitAnswer::Cancelled);

    let mut leader = Leader::on_memory();
    let earlier = SplitOrder { children: [2, 3].map(GroupId), ..ORDER };
    leader.serve(PartitionRequest::Split(earlier, SplitStep::Cancel));
    let split = leader.split();
    assert!(matches!(split, SplitAnswer::Split(_)));
    assert_eq!(leader.split_step(SplitStep::Cancel), SplitOutcome::End(split));
}

#[test]
fn a_change_of_members_prevents_the_split_even_before_it_is_applied() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let run = table.begin_split().unwrap();
    leader.freeze(run.id());
    let index = leader.draft.index;
    leader.log.push(Committed { index, term: TERM, data: grown_configuration(index).encode() });
    leader.draft.index += 1;
    assert_eq!(leader.split_step(SplitStep::Propose(run.id())), INTERRUPTED);
    assert_eq!(leader.finish_split(run.id()), SplitAnswer::Refused(SplitRefusal::MembersChanging));
}

#[test]
fn a_refusal_that_arises_after_the_count_prevents_the_split() {
    let (name, table) =
        (Some("name".to_owned()), TableSettings { version: 1, ..TableSettings::default() });
    for (request, refusal) in [
        (PartitionRequest::Transaction(Box::new(Step::Close)), SplitRefusal::Closed),
        (
            PartitionRequest::Configure(TableSettings { restore: name.clone(), ..table.clone() }),
            SplitRefusal::Restoring,
        ),
        (
            PartitionRequest::Configure(TableSettings { archive: name, ..table }),
            SplitRefusal::FirstBase,
        ),
    ] {
        let mut leader = Leader::on_memory();
        let table = leader.evaluator.lock_table();
        let run = table.begin_split().unwrap();
        leader.split_step(SplitStep::Count(run.id(), 1));
        leader.serve(request);
        assert_eq!(leader.finish_split(run.id()), SplitAnswer::Refused(refusal));
    }
}

#[test]
fn invalid_orders_and_oversized_entries_are_refused() {
    let mut leader = Leader::on_memory();
    let ids =
        [[1, 2], [3, 3], [3, 1 << 32]].map(|it| SplitOrder { children: it.map(GroupId), ..ORDER });
    for order in ids.into_iter().chain([SplitOrder { at: 0, ..ORDER }]) {
        let outcome = leader.serve(PartitionRequest::Split(order, SplitStep::Count(1, 1)));
        assert_eq!(outcome, PartitionOutcome::Split(refused(SplitRefusal::InvalidOrder)));
    }
    leader.evaluator.image_budget_max = 100;
    assert_eq!(leader.split(), SplitAnswer::Refused(SplitRefusal::TooLarge));
}

#[test]
fn a_split_parent_confirms_no_settings() {
    let mut leader = Leader::on_memory();
    leader.split();
    let outcome = leader.serve(PartitionRequest::Configure(TableSettings::default()));
    assert!(matches!(outcome, PartitionOutcome::Held(_)));
}

#[test]
fn an_engine_that_loses_the_split_replays_it() {
    for lost in 0..3 {
        for engine in engines() {
            let mut leader = filled(engine.clone());
            engine.flush().unwrap();
            leader.propose_each([put("a", 1, 1)]);
            leader.split();
            let expected = everything(engine.as_ref());
            leader.applier.suspend_reads();
            engine.crash(lost);
            leader.apply_all();
            assert_eq!(everything(engine.as_ref()), expected);
        }
    }
}
