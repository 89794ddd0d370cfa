//! Tests of transactions in a partition that splits (R73).

use super::*;
use crate::partition::evaluator::{SplitOutcome, SplitStep};
use crate::partition::split::{SplitAnswer, SplitRefusal};

fn is_held(leader: &mut Leader, step: Step) -> bool {
    matches!(leader.serve(PartitionRequest::Transaction(Box::new(step))), PartitionOutcome::Held(_))
}

#[test]
fn a_split_waits_for_locks_and_holds_only_new_attempts() {
    let mut leader = Leader::on_memory();
    leader.evaluator = leader.evaluator.with_image_bytes_max(500_000);
    let begun = leader.evaluated(Step::Prepare(Some(owner(1)), part((0..2).map(large))));
    assert!(!begun.remaining().is_empty());
    let table = leader.evaluator.lock_table();
    let run = table.begin_split().unwrap();
    assert_eq!(leader.freeze(run.id()), SplitOutcome::Again);
    let interrupted = SplitOutcome::End(SplitAnswer::Refused(SplitRefusal::Interrupted));
    assert_eq!(leader.split_step(SplitStep::Propose(run.id())), interrupted);

    assert!(is_held(&mut leader, Step::Prepare(Some(owner(2)), part([put("b", 1, 1)]))));
    leader.evaluated(Step::Prepare(Some(owner(1)), begun));
    leader.evaluated(Step::Commit(commit(AttemptId::one_step(7, 0), part([put("b", 1, 1)]))));
    leader.step(Step::Finish(owner(1).attempt, None));
    assert!(matches!(leader.finish_split(run.id()), SplitAnswer::Split(_)));
}

#[test]
fn only_a_child_answers_for_the_attempts_and_tokens_of_its_parent() {
    let mut parent = Leader::on_memory();
    let table = parent.evaluator.lock_table();
    let [committed, running] = [(); 2].map(|()| table.begin(7, 0, None).unwrap());
    let with_token = Commit {
        token: Some(Token { text: "token".into(), fingerprint: 1 }),
        places: vec![owner(1).home()],
        ..commit(committed.attempt(), Part::default())
    };
    let time = parent.evaluated(Step::Commit(with_token.clone())).time;
    parent.split();
    let late = Commit { attempt: running.attempt(), token: None, ..with_token.clone() };
    for _ in 0..2 {
        let attempt = committed.attempt();
        for step in [
            Step::Ask(attempt),
            Step::Finish(attempt, None),
            Step::Commit(late.clone()),
            Step::Close,
        ] {
            assert!(is_held(&mut parent, step));
        }
        assert!(table.begin(7, 0, None).is_err() && !table.has_records());
        parent.lead_next_term();
    }

    let [mut child, _] = parent.children();
    assert_eq!(
        child.step(Step::Ask(committed.attempt())),
        StepOutcome::Fate(Fate::Committed(time))
    );
    assert_eq!(child.step(Step::Ask(running.attempt())), StepOutcome::Fate(Fate::Aborted));
    assert_eq!(child.step(Step::Commit(with_token)), StepOutcome::Replayed);
    let summary = |group| Summary::read(parent.engine.as_ref(), &Summary::key(group)).unwrap();
    assert_eq!(ORDER.children.map(summary), [summary(ORDER.parent); 2]);
}
