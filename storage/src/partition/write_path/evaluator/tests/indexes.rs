//! Tests that writes keep local indexes and collection sizes consistent with the items.

use std::collections::BTreeMap;

use stator_model::api::{ItemCollectionMetrics, Names, Values};
use stator_model::expr::{Condition, ExpressionKind, Substitutions};
use stator_model::key::{Key, LocalIndexKey};
use stator_model::limits::ITEM_COLLECTION_BYTES_MAX;
use stator_model::schema::{IndexProjection, KeyAttribute, KeyType, LocalIndex};
use stator_model::size::item_size;

use super::*;
use crate::engine::Batch;
use crate::key::{collection_key, hash_range, local_index_key, local_index_ranges};
use crate::partition::collection;

/// The usual partition with two local indexes: one by the number `v`, and one by the table's own
/// sort key.
fn indexed() -> PartitionSpec {
    let index = |name: &str| LocalIndex {
        name: format!("by-{name}"),
        sort: KeyAttribute { name: name.into(), key_type: KeyType::N },
        projection: IndexProjection::All,
    };
    let mut spec = spec();
    spec.key_schema.local_indexes = vec![index("v"), index("s")];
    spec
}

/// The existing index entries, and the expected ones.
fn index_entries(leader: &Leader, spec: &PartitionSpec) -> [Vec<Bytes>; 2] {
    let all = |range| pairs(leader.engine.as_ref(), &range);
    let found = local_index_ranges(spec.table_id, 0, u64::MAX).flat_map(all);
    let mut expected = Vec::new();
    for (engine_key, value) in all(hash_range(spec.table_id, 0, u64::MAX)) {
        let item = StoredItem::open(&value, &engine_key).unwrap().item;
        let key = Key::of_item(&spec.key_schema, &item.decode().unwrap()).unwrap();
        for (number, index) in (0..).zip(&spec.key_schema.local_indexes) {
            if let Some(index_key) = LocalIndexKey::of_item(index, &key, &item).unwrap() {
                expected.push(local_index_key(
                    spec.table_id,
                    number,
                    key.hash(),
                    index_key.bytes(),
                ));
            }
        }
    }
    expected.sort();
    [found.map(|(key, _)| key).collect(), expected]
}

#[test]
fn index_entries_follow_their_items() {
    let spec = indexed();
    let mut leader = Leader::new(Arc::default(), &spec);
    let without = PreparedWrite {
        action: Action::Put(EncodedItem::encode(&key_item("a", 2))),
        ..put("a", 2, 0)
    };
    let steps = [
        (put("a", 1, 5), 2),
        (put("a", 2, 5), 4),
        // The first write changes the item's index key to 6. The second leaves it at 6.
        (add("a", 1, 1), 4),
        (put("a", 1, 6), 4),
        // An item without `v` has no entry in the index on `v`.
        (without, 3),
        (put("b", 1, 6), 5),
        (delete("a", 1), 3),
        (delete("a", 1), 3),
    ];
    for (at, (write, count)) in steps.into_iter().enumerate() {
        leader.propose_each([write]);
        leader.apply_all();
        let [found, expected] = index_entries(&leader, &spec);
        assert_eq!((found.len(), found), (count, expected), "after step {at}");
    }
    // Several changes of one item in flight, each based on the one before it.
    leader.propose_each([put("a", 1, 1), put("a", 1, 2), delete("a", 1), put("a", 1, 3)]);
    leader.apply_all();
    let [found, expected] = index_entries(&leader, &spec);
    assert_eq!((found.len(), found), (5, expected));
}

/// The stored sizes of collections, and those calculated from the items. One index has whole items,
/// the other one only keys.
fn collections(leader: &Leader, spec: &PartitionSpec) -> [BTreeMap<Bytes, u64>; 2] {
    let engine = leader.engine.as_ref();
    let stored = pairs(engine, &spec.ranges().collections).into_iter().map(|(key, value)| {
        let size = collection::open(&key, &value).unwrap();
        (key, size)
    });
    let mut expected = BTreeMap::new();
    for (engine_key, value) in pairs(engine, &spec.ranges().items) {
        let item = StoredItem::open(&value, &engine_key).unwrap().item.decode().unwrap();
        let key = Key::of_item(&spec.key_schema, &item).unwrap();
        let size = expected.entry(collection_key(spec.table_id, &key)).or_default();
        let of = |names: &[&str]| {
            let has = |(name, _): &(&String, _)| names.contains(&name.as_str());
            item_size(
                &item
                    .iter()
                    .filter(has)
                    .map(|(name, value)| (name.clone(), value.clone()))
                    .collect(),
            )
        };
        let by_v = if item.contains_key("v") { of(&["p", "s", "v"]) } else { 0 };
        *size += (item_size(&item) + by_v + of(&["p", "s"])) as u64;
    }
    [stored.collect(), expected]
}

#[test]
fn the_size_of_a_collection_follows_its_items() {
    let mut spec = indexed();
    spec.key_schema.local_indexes[1].projection = IndexProjection::KeysOnly;
    let mut leader = Leader::new(Arc::default(), &spec);
    let without = PreparedWrite {
        action: Action::Put(EncodedItem::encode(&key_item("a", 2))),
        ..put("a", 2, 0)
    };
    let steps = [put("a", 1, 5), put("a", 2, 77_777), add("a", 1, 1_000), without, put("b", 1, 6)];
    for write in steps.into_iter().chain([delete("b", 1), delete("a", 1), delete("a", 1)]) {
        leader.propose_each([write]);
        leader.apply_all();
        let [stored, expected] = collections(&leader, &spec);
        assert_eq!(stored, expected);
    }
    assert_eq!(collections(&leader, &spec)[0].len(), 1);
    // Each write is based on the writes in flight, except for refused ones.
    leader.propose_each([put("a", 3, 1), put("a", 4, 2)]);
    leader.evaluate(put("a", 5, 12_345)).0.unwrap();
    let index = leader.draft.index;
    leader.evaluator.refused(index);
    leader.draft = Draft::new(index, leader.draft.term, leader.draft.wall_ms);
    leader.propose_each([delete("a", 2), put("a", 6, 3)]);
    leader.apply_all();
    let [stored, expected] = collections(&leader, &spec);
    assert_eq!((stored.len(), stored), (1, expected));
}

#[test]
fn the_size_of_a_collection_is_limited_and_reported() {
    let spec = indexed();
    let mut leader = Leader::new(Arc::default(), &spec);
    leader.propose_each([put("a", 1, 1), put("b", 1, 1)]);
    leader.apply_all();
    let with_metrics = |write| PreparedWrite { return_item_collection_metrics: true, ..write };
    let key = collection_key(spec.table_id, &key("a", 1));
    let full = ITEM_COLLECTION_BYTES_MAX;
    // Inflate the partition's size, because the collection limit is checked only in large
    // partitions.
    leader.evaluator.state.counters.size_bytes += full;
    let mut batch = Batch::default();
    batch.put(key.clone(), collection::seal(&key, full));
    leader.engine.write(&batch).unwrap();
    // A write that does not increase the size is allowed, and so is every delete.
    let (same, _) = leader.evaluate(with_metrics(put("a", 1, 2)));
    let metrics = same.unwrap().item_collection_metrics.unwrap();
    let item_collection_key = stator_model::Item::from([("p".to_owned(), "a".into())]);
    assert_eq!(metrics, ItemCollectionMetrics { item_collection_key, size_bytes: full });
    assert_eq!(metrics.size_estimate_range_gb(), [10.0, 11.0]);
    let (refused, _) = leader.evaluate(put("a", 2, 1));
    let Err(WriteError::Refused(error)) = refused else { panic!("{refused:?}") };
    assert_eq!(error.kind(), ErrorKind::ItemCollectionSizeLimitExceeded);
    assert_eq!(error.message(), "Collection size exceeded.");
    let (deleted, _) = leader.evaluate(with_metrics(delete("a", 1)));
    assert!(deleted.unwrap().item_collection_metrics.unwrap().size_bytes < full);
    let (other, _) = leader.evaluate(put("b", 2, 1));
    assert_eq!(other.unwrap().item_collection_metrics, None);
}

#[test]
fn an_invalid_key_of_an_index_is_refused() {
    let mut leader = Leader::new(Arc::default(), &indexed());
    leader.propose_each([put("a", 1, 1)]);
    // The index key is checked before the condition, which is false.
    let (names, values) = (Names::new(), Values::new());
    let mut none = Substitutions::new(&names, &values).unwrap();
    let exists =
        Condition::parse(ExpressionKind::Condition, "attribute_exists(nothing)", &mut none);
    let text = PreparedWrite {
        action: Action::Put(item("a", 1, "text")),
        condition: Some(exists.unwrap()),
        ..put("a", 1, 1)
    };
    let (refused, _) = leader.evaluate(text);
    let Err(WriteError::Refused(error)) = refused else { panic!("{refused:?}") };
    assert_eq!(error.kind(), ErrorKind::Validation);
    assert_eq!(
        error.message(),
        "One or more parameter values were invalid: Type mismatch for Index Key v Expected: N Actual: S IndexName: by-v"
    );
    assert!(leader.draft.is_empty());
}
