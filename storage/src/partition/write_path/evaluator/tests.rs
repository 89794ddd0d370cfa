use stator_model::write::{Action, PreparedWrite};
use stator_model::{EncodedItem, ErrorKind};

use super::*;
use crate::engine::memory::MemoryEngine;
use crate::engine::{Batch, Change, Reader};
use crate::item::{Region, Stamp, StoredItem};
use crate::key::{hex, item_key};
use crate::machine::{Applier, Committed};
use crate::partition::testing::*;
use crate::partition::{PartitionChecksum, ReplicaState, checksum};

mod indexes;
mod model;
mod usage;

/// The stamps of the puts in an entry, in order.
fn stamps(entry: &Committed) -> Vec<Stamp> {
    let writes = entry::Entry::decode(entry.index, &entry.data).unwrap().writes;
    let puts = writes.iter().filter_map(|write| match write.change() {
        Some(Change::Put(key, value)) => Some(StoredItem::open(value, key).unwrap().stamp),
        _ => None,
    });
    puts.collect()
}

fn header(entry: &Committed) -> EntryHeader {
    entry::Entry::decode(entry.index, &entry.data).unwrap().header
}

#[test]
fn a_request_sees_the_writes_in_flight() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    let (outcome, rests_on) = leader.evaluate(add("a", 1, 2));
    assert_eq!(outcome.unwrap().attributes, Some(item("a", 1, 3)));
    assert_eq!(rests_on, leader.draft.index);
    assert_eq!(leader.get("a", 1), None);
    leader.propose();
    leader.apply_all();
    assert_eq!(leader.get("a", 1), Some(item("a", 1, 3).decode().unwrap()));
    assert_eq!(leader.evaluator.overlay_len(), 0);
}

#[test]
fn an_outcome_depends_on_the_newest_entry_it_read() {
    let mut leader = Leader::on_memory();
    let absent = "attribute_not_exists(p)";
    leader.propose_each([put("a", 1, 1), put("b", 1, 1)]);
    leader.apply_all();
    // A request that reads only applied data depends on no entry.
    let (failed, rests_on) = leader.evaluate(put_if("a", 1, 9, absent, None));
    let Err(WriteError::Refused(error)) = failed else { panic!("{failed:?}") };
    assert_eq!(error.kind(), ErrorKind::ConditionalCheckFailed);
    assert_eq!(error.item(), Some(&item("a", 1, 1)));
    assert_eq!(rests_on, 0);
    // A request depends on the in-flight entry that wrote its item, not on a newer entry for
    // another item.
    leader.propose_each([put("a", 1, 2), put("b", 1, 2)]);
    let (failed, rests_on) = leader.evaluate(put_if("a", 1, 9, "v = :x", Some(1)));
    assert!(failed.is_err());
    assert_eq!(rests_on, FIRST + 4);
    // A request also depends on an in-flight deletion, and on a write in the current draft.
    leader.propose_each([delete("a", 1)]);
    assert_eq!(leader.evaluate(delete("a", 1)).1, FIRST + 6);
    assert_eq!(leader.evaluate(put("c", 1, 1)).1, FIRST + 7);
    assert_eq!(leader.evaluate(put("c", 1, 1)).1, FIRST + 7);
    // An update that fails with a type error has still read the item, so it depends on the item's
    // entry.
    leader.propose();
    let text = PreparedWrite { action: Action::Put(item("b", 1, "text")), ..put("b", 1, 1) };
    leader.propose_each([text, put("c", 1, 2)]);
    let (refused, rests_on) = leader.evaluate(add("b", 1, 1));
    let Err(WriteError::Refused(error)) = refused else { panic!("{refused:?}") };
    assert_eq!(error.kind(), ErrorKind::Validation);
    assert_eq!(rests_on, FIRST + 8);
}

#[test]
fn a_request_that_changes_nothing_writes_nothing() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let before = leader.evaluator.highest_stamp;
    leader.evaluate(put("a", 1, 1)).0.unwrap();
    leader.evaluate(delete("nobody", 1)).0.unwrap();
    leader.evaluate(put_if("a", 1, 2, "v = :x", Some(7))).0.unwrap_err();
    assert!(leader.draft.is_empty() && leader.draft.payload.is_empty());
    assert_eq!(leader.evaluator.highest_stamp, before);
    assert_eq!(leader.evaluator.overlay_len(), 0);
}

#[test]
fn a_key_outside_of_the_range_is_refused() {
    let hash = key("a", 1).hash();
    let elsewhere = PartitionSpec { hash_start: hash + 1, ..spec() };
    let mut leader = Leader::new(Arc::default(), &elsewhere);
    let (outcome, rests_on) = leader.evaluate(put("a", 1, 1));
    assert_eq!((outcome, rests_on), (Err(WriteError::Moved { generation: 3 }), 0));
    assert!(leader.draft.is_empty());
    let last = PartitionSpec { hash_start: 0, hash_end: hash, ..spec() };
    assert!(Leader::new(Arc::default(), &last).evaluate(put("a", 1, 1)).0.is_ok());
}

#[test]
fn the_writes_of_a_batch_have_their_own_outcomes_but_share_an_entry() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("b", 1, 1)]);
    let failing = put_if("b", 1, 2, "v = :x", Some(7));
    let writes = vec![put("a", 1, 1), failing, delete("b", 1)];
    let weight = leader.evaluator.weight(&PartitionRequest::Writes(writes.clone()));
    let request = PartitionRequest::Writes(writes);
    let evaluated = leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
    // The outcome holds the old item twice: for the failed condition and for the delete.
    let old_bytes = 2 * item("b", 1, 1).as_bytes().len();
    assert_eq!(leader.evaluator.outcome_bytes(&evaluated.outcome), old_bytes);
    let PartitionOutcome::Writes(outcomes) = evaluated.outcome else {
        panic!("expected the outcomes of a batch")
    };
    assert!(outcomes[0].is_ok() && outcomes[1].is_err());
    assert_eq!(outcomes[2].as_ref().unwrap().attributes, Some(item("b", 1, 1)));
    assert_eq!(evaluated.rests_on, leader.draft.index);
    assert_eq!(leader.draft.writes, 1);
    // The weight includes the failed put.
    assert!(leader.draft.payload.len() <= weight + entry::HEADER_BYTES);
    leader.propose();
    leader.apply_all();
    assert_eq!(leader.get("b", 1), None);
    assert!(leader.get("a", 1).is_some());
    assert_eq!(leader.evaluator.counters().item_count, 1);
}

#[test]
fn the_weight_of_a_whole_item_is_exact() {
    let mut leader = Leader::on_memory();
    for write in [put("a", 1, 12345), put("quite a long partition key", 2, 1), delete("a", 1)] {
        let before = leader.draft.payload.len().max(entry::HEADER_BYTES);
        let weight = leader.evaluator.weight(&PartitionRequest::Write(write.clone()));
        leader.evaluate(write).0.unwrap();
        let added = leader.draft.payload.len() - before;
        assert!((added..added + 20).contains(&weight), "{added} {weight}");
    }
}

#[test]
fn stamps_always_increase_and_are_never_behind_the_clock() {
    let mut leader = Leader::on_memory();
    leader.draft.wall_ms = 5;
    leader.evaluate(put("a", 1, 1)).0.unwrap();
    leader.evaluate(put("a", 1, 2)).0.unwrap();
    leader.propose();
    // The clock is set back.
    leader.draft.wall_ms = 4;
    leader.evaluate(delete("a", 1)).0.unwrap();
    leader.evaluate(put("a", 1, 3)).0.unwrap();
    leader.propose();
    leader.draft.wall_ms = 6;
    leader.evaluate(put("a", 1, 4)).0.unwrap();
    leader.propose();
    let times: Vec<u64> = leader.log[1..].iter().flat_map(stamps).map(|it| it.time).collect();
    assert_eq!(times, [5 << 16, (5 << 16) + 1, (5 << 16) + 3, 6 << 16]);
    assert_eq!(header(&leader.log[2]).highest_stamp, (5 << 16) + 3);
}

#[test]
fn a_stamp_names_the_region_if_the_table_has_any() {
    let region = Region::new("eu-1").unwrap();
    let mut leader = Leader::new(Arc::default(), &PartitionSpec { region, ..spec() });
    leader.propose_each([put("a", 1, 1)]);
    assert_eq!(stamps(&leader.log[1])[0].region, region);
}

#[test]
fn a_new_leader_continues_with_the_stamp_and_the_counters() {
    let mut leader = Leader::on_memory();
    leader.draft.wall_ms = 1000;
    leader.propose_each([put("a", 1, 1), put("b", 1, 1), delete("a", 1)]);
    leader.apply_all();
    let counters = leader.evaluator.counters();
    let engine: Arc<dyn Engine> = Arc::<MemoryEngine>::clone(&leader.engine);
    let mut next = evaluator(engine, &spec());
    next.begin_leading(TERM + 1).unwrap();
    assert_eq!(next.counters(), counters);
    assert_eq!(counters.item_count, 1);
    let mut draft = Draft::new(99, TERM + 1, 0);
    next.evaluate(PartitionRequest::Write(put("c", 1, 1)), &mut draft).unwrap();
    let data = next.seal(draft);
    let entry = Committed { index: 99, term: TERM + 1, data };
    // The new stamp follows that of the old leader's last write, the delete at 1002 ms.
    assert_eq!(stamps(&entry)[0].time, (1002 << 16) + 1);
}

#[test]
fn a_refused_entry_has_no_effect_except_for_its_stamps() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    let before = leader.evaluator.counters();
    leader.evaluate(put("a", 1, 2)).0.unwrap();
    leader.evaluate(put("b", 1, 1)).0.unwrap();
    let used = leader.evaluator.highest_stamp;
    let index = leader.draft.index;
    leader.evaluator.refused(index);
    assert_eq!(leader.evaluator.counters(), before);
    leader.draft = Draft::new(index, TERM, 0);
    // Requests see the item as it was before the refused entry.
    let (outcome, rests_on) = leader.evaluate(put_if("a", 1, 3, "v = :x", Some(2)));
    assert!(outcome.is_err());
    assert_eq!(rests_on, index - 1);
    leader.evaluate(put("b", 1, 5)).0.unwrap();
    leader.propose();
    leader.apply_all();
    assert_eq!(header(&leader.log[2]).highest_stamp, used + 1);
    assert_eq!(leader.get("b", 1), Some(item("b", 1, 5).decode().unwrap()));
    assert_eq!(leader.evaluator.counters().item_count, 2);
}

#[test]
fn refusing_an_entry_refuses_those_after_it() {
    let mut leader = Leader::on_memory();
    let before = leader.evaluator.counters();
    leader.propose_each([put("a", 1, 1), put("a", 1, 2), put("b", 1, 1)]);
    leader.evaluator.refused(FIRST + 2);
    assert_eq!(leader.evaluator.counters(), before);
    assert_eq!(leader.evaluator.overlay_len(), 0);
    // Refusing an entry that is already undone has no effect.
    leader.evaluator.refused(FIRST + 3);
    assert_eq!(leader.evaluator.counters(), before);
}

#[test]
fn lost_leadership_drops_everything_in_flight() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    leader.propose_each([put("a", 1, 2), put("b", 1, 2)]);
    leader.evaluator.stop_leading();
    assert_eq!(leader.evaluator.overlay_len(), 0);
    leader.evaluator.begin_leading(TERM + 2).unwrap();
    leader.draft = Draft::new(FIRST + 3, TERM + 2, 0);
    let (outcome, rests_on) = leader.evaluate(add("a", 1, 10));
    assert_eq!(outcome.unwrap().attributes, Some(item("a", 1, 11)));
    assert_eq!(rests_on, FIRST + 3);
    assert_eq!(leader.evaluator.counters().item_count, 1);
}

#[test]
#[should_panic = "evaluates in a term that it does not lead"]
fn evaluating_for_another_term_is_a_fault_of_the_host() {
    let mut leader = Leader::on_memory();
    leader.draft.term += 1;
    let _ = leader.evaluate(put("a", 1, 1));
}

#[test]
fn a_replica_with_incomplete_data_cannot_lead() {
    let leader = Leader::on_memory();
    let record = leader.applier.record().unwrap();
    let with = |change: &dyn Fn(&mut AppliedRecord)| {
        let mut changed = record.clone();
        change(&mut changed);
        let mut batch = Batch::default();
        changed.put(spec().group, &mut batch);
        leader.engine.write(&batch).unwrap();
        let engine: Arc<dyn Engine> = Arc::<MemoryEngine>::clone(&leader.engine);
        evaluator(engine, &spec()).begin_leading(TERM)
    };
    assert_eq!(with(&|_| {}), Ok(()));
    assert!(with(&|record| record.state = ReplicaState::AwaitingSnapshot).is_err());
    assert!(with(&|record| record.complete_from = record.mark.index + 1).is_err());
    assert!(with(&|record| record.generation += 1).is_err());
}

#[test]
fn the_fault_for_a_corrupt_item_names_its_key() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let stored = item_key(7, &key("a", 1));
    let mut value = leader.engine.get(&stored).unwrap().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let mut batch = Batch::default();
    batch.put(stored.clone(), value);
    leader.engine.write(&batch).unwrap();
    let request = PartitionRequest::Write(put("a", 1, 2));
    let error = leader.evaluator.evaluate(request, &mut leader.draft).unwrap_err();
    assert!(matches!(&error, Error::Corruption { place, .. } if place.contains(&hex(&stored))));
}

#[test]
fn a_request_for_checksums_creates_an_entry_without_changes() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let before = checksum(leader.engine.as_ref(), &spec()).unwrap().unwrap();
    let request_checksums = |leader: &mut Leader| {
        let Evaluated { outcome, rests_on } =
            leader.evaluator.evaluate(PartitionRequest::Sums, &mut leader.draft).unwrap();
        assert_eq!(rests_on, leader.draft.index, "it is answered once it is applied");
        assert_eq!(outcome, PartitionOutcome::Sums { index: rests_on });
    };
    request_checksums(&mut leader);
    leader.propose();
    assert!(header(&leader.log[2]).asks_for_sums && stamps(&leader.log[2]).is_empty());
    leader.apply_all();
    let after = checksum(leader.engine.as_ref(), &spec()).unwrap().unwrap();
    assert_eq!(after, PartitionChecksum { index: before.index + 1, ..before });

    // A request for checksums can share an entry with writes before and after it.
    leader.evaluate(put("a", 1, 2)).0.unwrap();
    request_checksums(&mut leader);
    leader.evaluate(put("b", 1, 2)).0.unwrap();
    leader.propose();
    leader.propose_each([put("c", 1, 1)]);
    assert!(header(&leader.log[3]).asks_for_sums && stamps(&leader.log[3]).len() == 2);
    assert!(!header(&leader.log[4]).asks_for_sums);
    leader.apply_all();
    assert!(leader.get("b", 1).is_some());
}

#[test]
fn a_cached_item_is_replaced_without_reading_it() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let counters = leader.evaluator.counters();
    let mut damage = Batch::default();
    damage.put(item_key(spec().table_id, &key("a", 1)), Bytes::from_static(b"no item"));
    leader.engine.write(&damage).unwrap();
    leader.propose_each([blind(put("a", 1, 2))]);
    assert_eq!(leader.evaluator.counters(), counters, "the counters use the cached size");
    leader.apply_all();
    leader.engine.write(&damage).unwrap();
    leader.propose_each([blind(delete("a", 1))]);
    assert_eq!(leader.evaluator.counters(), Counters::default());
    // A client that requests the old item gets it, or an error if it is damaged.
    leader.apply_all();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    leader.engine.write(&damage).unwrap();
    let request = PartitionRequest::Write(put("a", 1, 2));
    assert!(leader.evaluator.evaluate(request, &mut leader.draft).is_err());
}

#[test]
fn deletes_free_space_and_puts_do_not() {
    let [delete, put] = [delete("a", 1), put("a", 1, 1)];
    let makes_room = |writes: &[&PreparedWrite], is_scarce| {
        let writes: Vec<_> = writes.iter().copied().cloned().collect();
        let each =
            writes.iter().all(|it| PartitionRequest::Write(it.clone()).makes_room(is_scarce));
        assert_eq!(PartitionRequest::Writes(writes).makes_room(is_scarce), each);
        each
    };
    assert!(makes_room(&[&delete, &delete], false));
    assert!(!makes_room(&[&delete, &put], false));
    assert!(!makes_room(&[&delete], true), "deletes are refused when space is scarce");
}

/// Submits steps of a restore with six items, and returns how many the partition has then.
fn restore(steps: &[std::ops::Range<usize>], shares_entry: bool) -> u64 {
    let mut leader = Leader::on_memory();
    let key = |write: &PreparedWrite| item_key(spec().table_id, &write.key);
    let mut items: Vec<_> = (0..6).map(|s| put("p", s, s)).collect();
    items.sort_by_key(key);
    let settings = crate::partition::TableSettings {
        version: 1,
        restore: Some("manifest".to_owned()),
        ..Default::default()
    };
    let loads = steps.iter().map(|range| {
        let before = items[..range.start].last().map(key);
        let after = before.map(|key| crate::partition::expiry::after_table_id(&key));
        let (after, items) = (after.unwrap_or_default(), items[range.clone()].into());
        PartitionRequest::Archive(ArchiveStep::Load { after, items })
    });
    for request in std::iter::once(PartitionRequest::Configure(settings)).chain(loads) {
        leader.evaluator.evaluate(request, &mut leader.draft).unwrap();
        if !shares_entry {
            leader.propose();
        }
    }
    leader.propose();
    leader.apply_all();
    let count = leader.applier.record().unwrap().counters.item_count;
    assert_eq!((0..6).filter(|s| leader.get("p", *s).is_some()).count() as u64, count);
    count
}

/// R62. A leader repeats a step whose outcome is unknown.
#[test]
fn a_repeated_load_adds_no_item_twice() {
    for shares_entry in [false, true] {
        assert_eq!(restore(&[0..4, 0..6], shares_entry), 6);
    }
}

/// R62. Several steps are in flight, and any of them can be refused.
#[test]
fn a_load_after_a_missing_one_skips_no_item() {
    for shares_entry in [false, true] {
        assert_eq!(restore(&[0..2, 4..6], shares_entry), 2);
        assert_eq!(restore(&[0..2, 4..6, 2..4, 4..6], shares_entry), 6);
    }
}
