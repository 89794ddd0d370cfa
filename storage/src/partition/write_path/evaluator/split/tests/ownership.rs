//! Tests that a hash has at most one owner on a node, whatever the node has missed (R64, R65).

use super::*;
use crate::partition::lifecycle::initialise_records;
use crate::partition::spec::ReplicaRecord;
use crate::partition::{Deletion, entry, initialise};

fn delete_replica(engine: &MemoryEngine, group: GroupId) -> Deletion {
    let records = ReplicaRecord::list_siblings(engine, [group]).unwrap();
    let own = records.iter().find(|it| it.spec.group == group).unwrap();
    let mut deletion = Deletion::of(&records, own.clone());
    while !deletion.step(engine, 3).unwrap() {}
    deletion
}

#[test]
fn deleting_a_parent_or_a_child_leaves_the_others() {
    let mut parent = filled(Arc::default());
    parent.split();
    let [lower, upper] = parent.children();
    delete_replica(&parent.engine, ORDER.children[0]);
    assert_eq!(pairs(parent.engine.as_ref(), &lower.applier.spec.items()), []);
    delete_replica(&parent.engine, ORDER.parent);
    assert!(item_count(&upper) > 0);
    delete_replica(&parent.engine, ORDER.children[1]);
    assert_eq!(everything(parent.engine.as_ref()), []);
}

#[test]
fn a_repeated_deletion_spares_the_next_owner() {
    let (mut parent, lagging) = (filled(Arc::default()), filled(Arc::default()).engine);
    parent.split();
    let [child, _] = parent.children();
    let mut deletion = delete_replica(&lagging, ORDER.parent);
    install(&mut join(&lagging, &child.applier.spec), &frames(&child.applier, 1, 100)).unwrap();
    let before = everything(lagging.as_ref());
    assert!(deletion.step(lagging.as_ref(), 100).unwrap());
    assert_eq!(everything(lagging.as_ref()), before);
}

#[test]
fn a_parents_snapshot_deletes_outdated_items_but_not_those_of_children() {
    for engine in engines() {
        let (mut parent, mut lagging) = (filled(engine), filled(Arc::default()));
        parent.split();
        let (snapshot, [child, _]) = (frames(&parent.applier, 1, 100), parent.children());
        let (engine, child_spec) = (lagging.engine.as_ref(), &*child.applier.spec);
        lagging.applier.begin_install(&snapshot[0]).unwrap();
        for is_released in [false, true] {
            let early = ReplicaRecord { spec: child_spec.clone(), is_released };
            assert!(initialise_records(engine, &[(early, None)]).is_err());
        }
        install(&mut lagging.applier, &snapshot).unwrap();
        assert_eq!(pairs(engine, &spec().items()), []);
        assert_eq!(lagging.applier.generation.splits(), parent.applier.generation.splits());

        install(&mut join(&lagging.engine, child_spec), &frames(&child.applier, 2, 100)).unwrap();
        install(&mut lagging.applier, &snapshot).unwrap();
        for spec in [&spec(), child_spec] {
            assert_eq!(checksum(engine, spec), checksum(parent.engine.as_ref(), spec));
        }
    }
}

#[test]
fn no_snapshot_reads_the_engine_across_the_split() {
    let mut parent = filled(Arc::new(MemoryEngine::without_snapshots()));
    let mut writer = parent.applier.begin_snapshot(1).unwrap();
    writer.next_chunk(100).unwrap();
    parent.split();
    assert!(writer.next_chunk(100).is_err());
    assert!(
        parent.applier.resume_snapshot(writer.header().clone(), writer.position().clone()).is_err()
    );
}

#[test]
fn a_new_replica_of_a_parent_accepts_only_a_snapshot_with_the_entry() {
    let mut parent = filled(Arc::default());
    let early = frames(&parent.applier, 1, 100);
    parent.split();
    let engine = Arc::new(MemoryEngine::new());
    join(&engine, &parent.children()[0].applier.spec);
    assert!(initialise(engine.as_ref(), &spec(), None).is_err());
    initialise_records(
        engine.as_ref(),
        &[(ReplicaRecord { spec: spec(), is_released: true }, None)],
    )
    .unwrap();
    let mut new = open(&engine, &spec());
    assert!(install(&mut new, &early).is_err());
    install(&mut new, &frames(&parent.applier, 2, 100)).unwrap();
}

#[test]
fn a_split_parent_applies_no_item_and_no_second_split() {
    let mut parent = filled(Arc::default());
    parent.split();
    let [.., write, split] = &parent.log[..] else { panic!("too few entries") };
    assert!(entry::is_split(&split.data));
    for repeated in [write, split] {
        let entry = Committed { index: split.index + 1, ..repeated.clone() };
        assert!(open(&parent.engine, &spec()).apply(&[entry]).is_err());
    }
}
