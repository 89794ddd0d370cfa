//! Tests of requests that arrive twice: with their token in any order, or with the id of a call.

use stator_model::call::CallAttempt;

use super::*;
use crate::machine::Applier as _;
use crate::partition::calls::{CallIndex, CallStep, CallTicket, WriteId};

fn token(fingerprint: u128) -> Token {
    Token { text: "t".into(), fingerprint }
}

fn adds(names: &[&str]) -> Part {
    part(names.iter().map(|name| add(name, 1, 1)))
}

fn check(name: &str) -> Part {
    Part { actions: [Action::read(key(name, 1))].into(), ..Part::default() }
}

fn in_one_step(part: Part) -> Commit {
    Commit::new(AttemptId::one_step(7, part.actions[0].write.key.hash()), part)
}

fn commit_with(fingerprint: u128, part: Part) -> Commit {
    Commit { token: Some(token(fingerprint)), is_token_shared: true, ..in_one_step(part) }
}

fn prepare_with(fingerprint: u128, is_kept: bool, part: Part) -> Step {
    let shared = SharedToken { token: token(fingerprint), from_ms: 0, is_kept };
    Step::Prepare(Some(owner(1)), Part { token: Some(Box::new(shared)), ..part })
}

#[test]
fn a_token_is_found_under_any_item_of_a_request() {
    let mut leader = Leader::on_memory();
    leader.evaluated(Step::Commit(commit_with(1, adds(&["a", "b"]))));
    let reordered = commit_with(2, adds(&["b", "a"]));
    let cancelled = Commit { is_prepared: false, ..reordered.clone() };
    let prepare = prepare_with(2, false, adds(&["b", "a"]));
    for step in [Step::Commit(reordered), Step::Commit(cancelled), prepare.clone()] {
        assert_eq!(leader.step(step), StepOutcome::TokenReused);
    }

    leader.evaluated(Step::Prepare(Some(owner(2)), adds(&["b"])));
    assert_eq!(leader.step(prepare), StepOutcome::TokenReused, "although an item is locked");
    leader.step(Step::Finish(owner(2).attempt, None));
    assert_eq!(leader.value(1), Some(1));

    leader.split();
    let (mut children, hash) = (leader.children(), key("a", 1).hash());
    let child = children.iter_mut().find(|it| it.applier.spec.owns(hash)).unwrap();
    assert_eq!(child.step(prepare_with(2, false, adds(&["a"]))), StepOutcome::TokenReused);
}

#[test]
fn a_commit_waits_for_a_copy_that_has_only_checked_its_first_item() {
    let mut leader = Leader::on_memory();
    leader.evaluated(prepare_with(2, false, check("a")));
    let first = Commit { places: vec![owner(2).home()], ..commit_with(1, check("a")) };
    let request = PartitionRequest::Transaction(Box::new(Step::Commit(first)));
    assert!(matches!(leader.serve(request), PartitionOutcome::Locked { .. }));
}

#[test]
fn a_further_table_keeps_the_token_only_of_a_committed_attempt() {
    for (is_kept, time) in [(true, Some(9)), (true, None), (false, Some(9))] {
        for share in [adds(&["a", "b"]), check("a")] {
            let mut leader = Leader::on_memory();
            let prepare = prepare_with(1, is_kept, share);
            leader.evaluated(prepare.clone());
            leader.lead_next_term();
            leader.step(Step::Finish(owner(1).attempt, time));
            let is_stored = is_kept && time.is_some();
            let stored = pairs(leader.engine.as_ref(), &spec().ranges().tokens);
            assert_eq!(stored.len(), usize::from(is_stored));

            leader.evaluator = evaluator(leader.engine.clone(), &spec());
            leader.lead_next_term();
            assert_eq!(leader.step(prepare) == StepOutcome::Replayed, is_stored);
        }
    }
}

#[test]
fn a_commit_records_its_call_unless_it_has_a_token_or_writes_nothing() {
    let call = CallAttempt::new(b"call", Some(1), &[]).unwrap();
    let is_recorded = |commit: Commit| {
        let mut leader = Leader::on_memory();
        leader.serve(PartitionRequest::Write(put("a", 1, 1)));
        leader.evaluated(Step::Commit(Commit { ticket: Some(CallTicket::first(call)), ..commit }));
        let (mut index, applied) = (CallIndex::default(), leader.applier.mark().unwrap().index);
        let (engine, spec) = (leader.engine.as_ref(), &leader.applier.spec);
        index.catch_up(engine, spec, applied).unwrap();
        index.find(engine, spec, &[WriteId::new(call.id, &key("a", 1))]).unwrap()[0].is_some()
    };
    assert!(is_recorded(in_one_step(adds(&["a", "b"]))));
    assert!(is_recorded(Commit { places: vec![owner(1).home()], ..in_one_step(check("a")) }));
    assert!(!is_recorded(in_one_step(part([put("a", 1, 1)]))));
    assert!(!is_recorded(commit_with(1, adds(&["a"]))));
}

#[test]
fn only_the_attempt_with_the_fence_commits_and_its_token_answers_the_others() {
    let mut leader = Leader::on_memory();
    let call = CallAttempt::new(b"call", Some(2), &[]).unwrap();
    let request = PartitionRequest::Calls(CallStep::Fence(call, vec![key("a", 1)]));
    let PartitionOutcome::Fenced(own) = leader.serve(request) else { panic!("no fence") };
    let attempt = |fence, is_prepared| {
        let ticket = Some(CallTicket { id: call.id, fence });
        Step::Commit(Commit { ticket, is_prepared, ..commit_with(1, adds(&["a"])) })
    };
    for is_prepared in [true, false] {
        assert_eq!(leader.step(attempt(None, is_prepared)), StepOutcome::Overtaken);
    }
    leader.evaluated(attempt(own, true));
    assert_eq!(leader.step(attempt(None, true)), StepOutcome::Replayed);
    assert_eq!(leader.value(1), Some(1));
}
