//! Tests of tokens, and of commits without an attempt.

use super::*;
use crate::key::EngineKey;

/// Adds 1 to an item, with a token.
fn with_token(text: &'static str, tokens_from_ms: u64, agreed_ms: Option<u64>) -> Step {
    let token = Some(Token { text: text.into(), fingerprint: 1 });
    let part = Part { agreed_ms, ..part([add("a", 1, 1)]) };
    Step::Commit(Commit { token, tokens_from_ms, ..commit(AttemptId::one_step(7, 0), part) })
}

#[test]
fn a_token_is_known_until_it_expires() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let running = table.begin(7, 0, Some("t".into())).unwrap();
    assert_eq!(table.begin(7, 0, Some("t".into())).err(), Some(NotBegun::InProgress));
    let write = |fingerprint, tokens_from_ms, now_ms| {
        let token = Some(Token { text: "t".into(), fingerprint });
        let part = Part { agreed_ms: Some(now_ms), ..part([add("a", 1, 1)]) };
        Step::Commit(Commit { token, tokens_from_ms, ..commit(running.attempt(), part) })
    };
    leader.evaluated(write(1, 0, 500));
    assert_eq!(leader.step(write(1, 500, 900)), StepOutcome::Replayed);
    assert_eq!(leader.step(write(2, 500, 900)), StepOutcome::TokenReused);
    let expired = |leader: &Leader, before_ms| {
        tokens::expired(leader.engine.as_ref(), spec().ranges().tokens, before_ms, 10).unwrap().0
    };
    assert!(expired(&leader, 500).is_empty());
    let old = expired(&leader, 501);

    leader.evaluated(write(2, 501, 900));
    leader.step(Step::Forget(old.clone(), 501));
    assert_eq!(leader.step(write(2, 501, 900)), StepOutcome::Replayed, "its new use stays");
    assert_eq!(leader.value(1), Some(2));
    leader.step(Step::Forget(old, 901));
    assert!(expired(&leader, u64::MAX).is_empty());
}

#[test]
fn a_leader_with_another_filter_knows_all_earlier_tokens() {
    let mut leader = Leader::on_memory();
    // The last one has the time of a wrong clock.
    let tokens = [("a", Some(500)), ("b", Some(10_499)), ("c", Some(10_500)), ("d", None)];
    for (text, agreed_ms) in tokens {
        leader.draft.wall_ms = 90_000;
        leader.evaluated(with_token(text, 0, agreed_ms));
        leader.evaluator = evaluator(leader.engine.clone(), &spec());
        leader.lead_next_term();
        let retry = with_token(text, agreed_ms.unwrap_or(90_000), agreed_ms);
        assert_eq!(leader.step(retry), StepOutcome::Replayed, "{text}");
    }
    assert_eq!(leader.value(1), Some(4));
}

#[test]
fn the_bound_of_a_refused_entry_is_stored_by_the_next_token() {
    let mut leader = Leader::on_memory();
    let refused = PartitionRequest::Transaction(Box::new(with_token("a", 0, Some(500))));
    leader.evaluator.evaluate(refused, &mut leader.draft).unwrap();
    leader.evaluator.refused(leader.draft.index);
    leader.draft = Draft::new(leader.draft.index, leader.draft.term, leader.draft.wall_ms);
    leader.evaluated(with_token("b", 0, Some(600)));
    leader.evaluator = evaluator(leader.engine.clone(), &spec());
    leader.lead_next_term();
    assert_eq!(leader.step(with_token("b", 600, Some(700))), StepOutcome::Replayed);
}

#[test]
fn a_summary_without_a_bound_allows_tokens_of_any_time() {
    let summary = Summary::parse(Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 5, 0])).unwrap();
    assert_eq!(
        summary,
        Summary { commit_time: 5, tokens_until_ms: u64::MAX, ..Summary::default() }
    );
    assert!(survives(&summary));
}

#[test]
fn a_new_token_is_not_looked_up_once_those_of_earlier_leaders_have_expired() {
    let mut leader = Leader::on_memory();
    leader.evaluated(with_token("old", 0, Some(500)));
    leader.lead_next_term();
    // Reading this record fails.
    let mut batch = Batch::default();
    batch.put(EngineKey::Token { table_id: 7, hash: 0, text: "new".into() }.encode(), &b"?"[..]);
    leader.engine.write(&batch).unwrap();
    let mut is_read = |from_ms| {
        let step = Box::new(with_token("new", from_ms, Some(20_000)));
        leader.evaluator.evaluate(PartitionRequest::Transaction(step), &mut leader.draft).is_err()
    };
    assert_eq!([is_read(500), is_read(10_500)], [true, false]);
}

#[test]
fn locks_and_running_tokens_are_in_the_way_of_a_commit_without_an_attempt() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let is_free = |s, token: &'static str| {
        table.is_free([item_key(7, &key("a", s))].into_iter(), Some(&token.into()))
    };
    leader.evaluated(Step::Prepare(Some(owner(1)), part([put("a", 1, 1)])));
    let _running = table.begin(7, 0, Some("t".into())).unwrap();
    assert_eq!([is_free(2, "u"), is_free(1, "u"), is_free(2, "t")], [true, false, false]);
    let step = PartitionRequest::Transaction(Box::new(with_token("u", 0, None)));
    assert!(matches!(leader.serve(step), PartitionOutcome::Locked { .. }));
    leader.evaluator.stop_leading();
    assert!(!is_free(2, "u"));
}

#[test]
fn a_token_without_read_units_has_the_form_of_format_6() {
    let stored = [&7_u128.to_be_bytes()[..], &9_u64.to_be_bytes()].concat();
    let record = TokenRecord { fingerprint: 7, wall_ms: 9 };
    let mut written = Vec::new();
    StoredToken { record, read_units: Bytes::new() }.put(&mut written);
    assert_eq!(written, stored);
    assert_eq!(TokenRecord::parse(stored.into()), Some(record));
}

#[test]
fn a_metered_token_keeps_the_read_units_of_the_home_and_then_the_others() {
    for (is_metered, expected) in [(true, vec![1_u8, 5, 6]), (false, vec![])] {
        let mut leader = Leader::on_memory();
        let table = leader.evaluator.lock_table();
        let running = table.begin(7, 0, None).unwrap();
        table.set_read_units(running.attempt(), vec![5, 6]);
        let token = Token { text: "t".into(), fingerprint: 1 };
        let own = commit(running.attempt(), Part { is_metered, ..part([add("a", 1, 1)]) });
        let step = Step::Commit(Commit { token: Some(token.clone()), ..own });
        leader.evaluated(step.clone());
        assert_eq!(leader.step(step), StepOutcome::Replayed);
        assert_eq!(tokens::read_units(leader.engine.as_ref(), 7, 0, &token), expected);
        let reused = Token { fingerprint: 2, ..token };
        assert!(tokens::read_units(leader.engine.as_ref(), 7, 0, &reused).is_empty());
    }
}
