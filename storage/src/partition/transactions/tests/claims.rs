//! Tests of prepares that meet the claim of a waiting request.

use stator_model::Error;

use super::*;

#[test]
fn a_waiting_request_goes_before_later_transactions() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    let _claim = table.claim(item_key(7, &key("a", 1)), owner(2).begun_ms);
    let mut prepare = |serial| {
        let step = Step::Prepare(Some(owner(serial)), part([put("a", 1, 1)]));
        leader.evaluated(step).results.remove(0).map(drop).map_err(|error| error.kind())
    };
    assert_eq!(prepare(3), Err(ErrorKind::TransactionConflict));
    assert_eq!(prepare(2), Ok(()));
}

#[test]
fn a_part_gives_way_only_with_a_conflict() {
    let mut writes = part([put("a", 1, 1), put("a", 2, 1)]);
    writes.give_way(|_| false);
    assert_eq!(writes.remaining().len(), 2);
    writes.give_way(|it| *it == key("a", 2));
    assert_eq!(writes.results, [Ok(Effect::default()), Err(Error::transaction_conflict())]);
}

#[test]
fn a_part_asks_once_for_each_remaining_key() {
    let mut writes = part([1, 2, 3, 4, 5].map(|sort| put("a", sort, 1)));
    writes.results.push(Ok(Effect::default()));
    let is_locked = std::cell::Cell::new(false);
    writes.give_way(|_| is_locked.replace(!is_locked.get()));
    let failed: Vec<_> = writes.results.iter().map(|it| it.as_ref().err().cloned()).collect();
    let conflict = Some(Error::transaction_conflict());
    assert_eq!(failed, [None, None, conflict.clone(), None, conflict]);
}

/// The simulators have one thread, so their claims never end during an evaluation.
#[test]
fn a_prepare_that_succeeds_has_its_lock_while_another_thread_ends_claims() {
    let mut leader = Leader::on_memory();
    let table = leader.evaluator.lock_table();
    std::thread::scope(|scope| {
        let prepares = scope.spawn(|| {
            for serial in 0..5000 {
                let step = Step::Prepare(Some(owner(serial)), part([put("a", 1, 1)]));
                let has_failed = leader.evaluated(step).has_failed();
                assert_eq!(table.has_records(), !has_failed, "prepare {serial}");
                leader.step(Step::Finish(owner(serial).attempt, None));
            }
        });
        let item = item_key(7, &key("a", 1));
        while !prepares.is_finished() {
            drop(table.claim(item.clone(), 0));
        }
    });
}
