use super::super::testing::*;
use super::*;
use crate::engine::Batch;
use crate::item::StoredItem;
use crate::key::item_key;

#[test]
fn the_checksum_differs_for_any_difference_in_items() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1), put("b", 1, 1)]);
    leader.apply_all();
    let engine = leader.engine.as_ref();
    let sum = || checksum(engine, &spec()).unwrap().unwrap();
    let before = sum();
    assert_eq!(before.counted, before.recorded);
    let (here, there) = (item_key(7, &key("a", 1)), item_key(7, &key("c", 1)));
    let stored = StoredItem::open(&engine.get(&here).unwrap().unwrap(), &here).unwrap();
    let write = |change: &dyn Fn(&mut Batch)| {
        let mut batch = Batch::default();
        change(&mut batch);
        engine.write(&batch).unwrap();
    };
    // Moving an item to another key changes the checksum.
    write(&|batch| {
        batch.delete(here.clone());
        batch.put(there.clone(), stored.seal(&there));
    });
    assert_eq!(sum().counted, before.counted);
    assert_ne!(sum().sum, before.sum);
    // Restore the item with a different stamp, which also changes the checksum.
    let mut later = stored.clone();
    later.stamp.time += 1;
    write(&|batch| {
        batch.delete(there.clone());
        batch.put(here.clone(), later.seal(&here));
    });
    assert_ne!(sum().sum, before.sum);
    write(&|batch| batch.put(here.clone(), stored.seal(&here)));
    assert_eq!(sum(), before);
}

#[test]
fn the_checksum_of_a_partition_is_the_sum_of_its_parts() {
    let mut leader = Leader::on_memory();
    leader.propose_each((0..12).map(|s| put(&format!("artist {s}"), 1, s)));
    leader.apply_all();
    let part = |hash_start, hash_end| {
        let part = PartitionSpec { hash_start, hash_end, ..spec() };
        checksum(leader.engine.as_ref(), &part).unwrap().unwrap()
    };
    let (lower, upper) = (part(0, u64::MAX / 2), part(u64::MAX / 2 + 1, u64::MAX));
    assert!(lower.counted.item_count > 0 && upper.counted.item_count > 0);
    let whole = part(0, u64::MAX);
    assert_eq!(whole.sum, lower.sum.wrapping_add(upper.sum));
    assert_eq!(whole.counted.item_count, 12);
}

#[test]
fn incomplete_data_has_no_checksum() {
    let [engine, _] = engines();
    join(&engine, &spec());
    assert_eq!(checksum(engine.as_ref(), &spec()), Ok(None));
}

#[test]
fn the_checksum_of_a_view_is_calculated_in_steps() {
    for engine in engines() {
        let has_snapshots = engine.snapshot().is_some();
        let mut leader = Leader::new(engine.clone(), &spec());
        leader.propose_each((0..20).map(|s| put(&format!("artist {s}"), 1, s)));
        leader.apply_all();
        let whole = checksum(leader.engine.as_ref(), &spec()).unwrap().unwrap();
        let view = |_| leader.applier.view().unwrap().expect("the data is complete");
        let mut views: Vec<PartitionView> = (0..4).map(view).collect();
        assert!(views.iter().all(|view| view.index() == whole.index));
        let mut sum = |applier: &PartitionApplier, hashes: RangeInclusive<u64>, bytes_max| {
            let mut summing = views.pop().expect("one view per call").sum(&hashes);
            let mut steps = 0;
            while summing.step(bytes_max).unwrap().is_some() {
                steps += 1;
            }
            // The last step must close this view's snapshot, so that the engine can delete old
            // files.
            assert_eq!(engine.open_snapshots(), if has_snapshots { views.len() } else { 0 });
            (summing.finish(applier).unwrap(), steps)
        };
        let (found, steps) = sum(&leader.applier, 0..=u64::MAX, 1);
        assert_eq!((found, steps), (Some(whole), 21), "one step per item, and a final empty one");
        let half = u64::MAX / 2;
        let parts = [0..=half, half + 1..=u64::MAX];
        let parts = parts.map(|part| sum(&leader.applier, part, 100).0.unwrap());
        assert_eq!(parts[0].sum.wrapping_add(parts[1].sum), whole.sum);
        assert!(parts.iter().all(|part| part.counted.item_count > 0));

        leader.propose_each([put("another", 1, 1)]);
        leader.apply_all();
        let later = sum(&leader.applier, 0..=u64::MAX, usize::MAX).0;
        assert_eq!(
            later,
            has_snapshots.then_some(whole),
            "a view never returns the checksum of another index"
        );
    }
}

#[test]
fn a_wrong_size_in_a_header_is_corruption() {
    let mut leader = Leader::on_memory();
    leader.propose_each([put("a", 1, 1)]);
    leader.apply_all();
    let (engine, here) = (leader.engine.as_ref(), item_key(7, &key("a", 1)));
    let stored = StoredItem::open(&engine.get(&here).unwrap().unwrap(), &here).unwrap();
    let is_corrupt = [0, 1].map(|excess| {
        let size = stored.item.stored_size().unwrap() as u64 + excess;
        let mut batch = Batch::default();
        batch.put(here.clone(), stored.seal_with_size(&here, Some(size)));
        engine.write(&batch).unwrap();
        matches!(checksum(engine, &spec()), Err(Error::Corruption { .. }))
    });
    assert_eq!(is_corrupt, [false, true]);
}
