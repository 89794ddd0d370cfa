use std::sync::Arc;

use super::*;
use crate::engine::memory::MemoryEngine;
use crate::item::{Stamp, StoredItem};
use crate::key::{item_key, table_range};
use crate::machine::{Applier, GroupId};
use crate::partition::spec::list_specs;
use crate::partition::spec::read_spec;
use crate::partition::testing::*;
use crate::partition::{Member, PartitionApplier};

/// Writes items directly to an engine, spread over the hashes.
fn fill(engine: &MemoryEngine, table_id: u32) -> usize {
    let mut batch = Batch::default();
    for s in 0..20 {
        let key = item_key(table_id, &key(&format!("artist {s}"), s));
        let stored = StoredItem { stamp: Stamp::local(1), serialized: None, item: item("a", s, s) };
        batch.put(key.clone(), stored.seal(&key));
    }
    engine.write(&batch).unwrap();
    batch.changes.len()
}

fn deletion(engine: &MemoryEngine, spec: &PartitionSpec) -> Deletion {
    Deletion::new(&list_specs(engine).unwrap(), spec.clone())
}

#[test]
fn a_new_group_starts_at_the_artificial_index_and_serves() {
    let engine = Arc::<MemoryEngine>::default();
    let applier = create_replica(&engine, &spec());
    assert_eq!(applier.mark().unwrap(), first_mark());
    assert!(applier.data_generation().note().is_some());
    assert_eq!(read_spec(engine.as_ref(), spec().group).unwrap(), Some(spec()));
}

#[test]
fn a_replica_that_joins_has_no_data_and_accepts_no_entries() {
    let engine = Arc::<MemoryEngine>::default();
    let mut applier = join(&engine, &spec());
    assert_eq!(applier.mark().unwrap(), AppliedMark::default());
    assert!(applier.data_generation().note().is_none());
    let entry = crate::machine::Committed { index: 1, term: 1, data: Bytes::new() };
    assert!(applier.apply(&[entry]).is_err());
}

#[test]
fn a_new_partition_is_refused_if_its_range_has_items() {
    let engine = MemoryEngine::new();
    fill(&engine, 7);
    assert!(initialise(&engine, &spec(), Some(&first_mark())).is_err());
    initialise(&engine, &spec(), None).unwrap();
}

#[test]
fn starting_a_replica_twice_changes_nothing() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let before = everything(leader.engine.as_ref());
    initialise(leader.engine.as_ref(), &spec(), Some(&first_mark())).unwrap();
    assert_eq!(everything(leader.engine.as_ref()), before);
    let other = PartitionSpec { members: vec![Member { replica: 1, node: 1 }], ..spec() };
    assert!(initialise(leader.engine.as_ref(), &other, Some(&first_mark())).is_err());
}

#[test]
fn a_range_with_an_owner_has_to_be_deleted_first() {
    let engine = Arc::<MemoryEngine>::default();
    let lower = PartitionSpec { hash_end: 99, ..spec() };
    create_replica(&engine, &lower);
    let group = GroupId(2);
    let at = |hash_start| PartitionSpec { group, hash_start, ..spec() };
    assert!(initialise(engine.as_ref(), &at(99), None).is_err());
    initialise(engine.as_ref(), &at(100), None).unwrap();
    let other_table = PartitionSpec { group: GroupId(3), table_id: 8, ..spec() };
    initialise(engine.as_ref(), &other_table, None).unwrap();
    // The range is free only after all of it is deleted.
    let again = PartitionSpec { group: GroupId(4), hash_end: 99, ..spec() };
    assert!(initialise(engine.as_ref(), &again, None).is_err());
    let mut lower_deletion = deletion(engine.as_ref(), &lower);
    while !lower_deletion.step(engine.as_ref(), 5).unwrap() {}
    initialise(engine.as_ref(), &again, None).unwrap();
}

#[test]
fn a_deletion_takes_steps_and_continues_after_a_crash() {
    let engine = Arc::<MemoryEngine>::default();
    create_replica(&engine, &spec());
    fill(&engine, 8);
    let others = pairs(engine.as_ref(), &table_range(8));
    let count = fill(&engine, 7);
    assert!(!deletion(engine.as_ref(), &spec()).step(engine.as_ref(), 6).unwrap());
    assert_eq!(pairs(engine.as_ref(), &table_range(7)).len(), count - 6);
    // A replica that is half deleted can neither be opened nor started again.
    let shared: Arc<dyn Engine> = Arc::<MemoryEngine>::clone(&engine);
    assert!(PartitionApplier::open(shared, Arc::new(spec())).is_err());
    assert!(initialise(engine.as_ref(), &spec(), None).is_err());
    engine.crash(1);
    let mut steps = 1;
    let mut deletion = deletion(engine.as_ref(), &spec());
    while !deletion.step(engine.as_ref(), 6).unwrap() {
        steps += 1;
    }
    assert_eq!(steps, count.div_ceil(6) + 1);
    assert_eq!(everything(engine.as_ref()), others);
}

#[test]
fn deleted_keys_are_read_again_only_by_the_last_step() {
    let engine = Arc::<MemoryEngine>::default();
    create_replica(&engine, &spec());
    fill(&engine, 7);
    let mut deletion = deletion(&engine, &spec());
    let first = pairs(engine.as_ref(), &table_range(7))[0].clone();
    assert!(!deletion.step(engine.as_ref(), 6).unwrap());
    // Puts a key into the part that is already cleared. It survives only if later steps do not scan
    // that part again.
    let mut batch = Batch::default();
    batch.put(first.0.clone(), first.1.clone());
    engine.write(&batch).unwrap();
    assert!(!deletion.step(engine.as_ref(), 100).unwrap());
    assert_eq!(pairs(engine.as_ref(), &table_range(7)), [first]);
    assert!(deletion.step(engine.as_ref(), 100).unwrap());
    assert_eq!(everything(engine.as_ref()), []);
}

#[test]
fn a_deletion_is_complete_although_the_engine_lost_a_step() {
    let engine = Arc::<MemoryEngine>::default();
    create_replica(&engine, &spec());
    let count = fill(&engine, 7);
    let mut deletion = deletion(&engine, &spec());
    assert!(!deletion.step(engine.as_ref(), 6).unwrap());
    engine.flush().unwrap();
    assert!(!deletion.step(engine.as_ref(), 6).unwrap());
    // A fault of another replica makes the engine reopen.
    engine.fail_next_write(Error::Engine("test".into()), 1);
    engine.write(&Batch::default()).unwrap_err();
    engine.reopen().unwrap();
    assert_eq!(pairs(engine.as_ref(), &table_range(7)).len(), count - 6);
    while !deletion.step(engine.as_ref(), 6).unwrap() {}
    assert_eq!(everything(engine.as_ref()), []);
}

#[test]
fn a_deletion_is_complete_although_the_engine_lost_a_repeated_last_step() {
    let engine = Arc::<MemoryEngine>::default();
    create_replica(&engine, &spec());
    let count = fill(&engine, 7);
    let mut deletion = deletion(&engine, &spec());
    deletion.mark(engine.as_ref()).unwrap();
    engine.flush().unwrap();
    // The last step is repeated if the flush after it fails.
    assert!(deletion.step(engine.as_ref(), 2 * count).unwrap());
    assert!(deletion.step(engine.as_ref(), 2 * count).unwrap());
    engine.fail_next_write(Error::Engine("test".into()), 2);
    engine.write(&Batch::default()).unwrap_err();
    engine.reopen().unwrap();
    while !deletion.step(engine.as_ref(), 6).unwrap() {}
    assert_eq!(everything(engine.as_ref()), []);
}

#[test]
fn the_data_of_other_owners_is_not_deleted() {
    let engine = Arc::<MemoryEngine>::default();
    let group = |id| GroupId(id);
    let quarter = u64::MAX / 4;
    // Two partitions from a split are in the middle and at the end of their parent's range.
    let middle =
        PartitionSpec { group: group(2), hash_start: quarter, hash_end: 2 * quarter, ..spec() };
    let end = PartitionSpec { group: group(3), hash_start: 3 * quarter, ..spec() };
    initialise(engine.as_ref(), &middle, Some(&first_mark())).unwrap();
    initialise(engine.as_ref(), &end, Some(&first_mark())).unwrap();
    let count = fill(&engine, 7);
    let kept = [&middle, &end].map(|it| pairs(engine.as_ref(), &it.items())).concat();
    assert!(!kept.is_empty() && kept.len() < count);
    let mut deletion = deletion(engine.as_ref(), &spec());
    while !deletion.step(engine.as_ref(), 4).unwrap() {}
    assert_eq!(pairs(engine.as_ref(), &table_range(7)), kept);
    let left = list_specs(engine.as_ref()).unwrap();
    assert_eq!(left.iter().map(|it| it.group.0).collect::<Vec<_>>(), [2, 3]);
}
