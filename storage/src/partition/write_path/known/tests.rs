use stator_model::Item;

use super::*;

fn image(text: &str) -> EncodedItem {
    EncodedItem::encode(&Item::from([("p".to_owned(), text.into())]))
}

#[test]
fn cached_facts_are_found() {
    let cache = KnownItems::new(1 << 10, [1, 2]);
    let era = cache.begin();
    assert_eq!(cache.find(era, b"a"), None);
    cache.note(era, b"a", Some((&image("one"), 17, None)));
    let found = cache.find(era, b"a").unwrap();
    assert_eq!(found.size, Some(17));
    assert!(found.is_other_than(Some(&image("two"))));
    assert!(found.is_other_than(None), "the item exists");
    assert!(!found.is_other_than(Some(&image("one"))), "it may be the same");
    assert_eq!(cache.find(era, b"b"), None);
    cache.note(era, b"a", None);
    let found = cache.find(era, b"a").unwrap();
    assert_eq!(found.size, None);
    assert!(found.is_other_than(Some(&image("one"))));
    assert!(!found.is_other_than(None), "it is absent already");
}

#[test]
fn the_position_in_the_expiry_queue_is_cached() {
    let cache = KnownItems::new(1 << 10, [1, 2]);
    let era = cache.begin();
    let note = |at| {
        cache.note(
            era,
            b"a",
            Some((&image("one"), 17, Some(QueuePosition { at, is_exact: true }))),
        );
    };
    note(1_800_000_000);
    let found = cache.find(era, b"a").unwrap();
    let position = QueuePosition { at: 1_800_000_000, is_exact: true };
    assert_eq!((found.size, found.queued), (Some(17), Some(position)));
    assert!(found.is_other_than(Some(&image("two"))) && !found.is_other_than(Some(&image("one"))));
    // An item whose expiry time does not fit in a slot is removed from the cache.
    note(u64::MAX);
    assert_eq!(cache.find(era, b"a"), None);
}

#[test]
fn facts_cached_in_another_era_are_ignored() {
    let cache = KnownItems::new(1 << 10, [1, 2]);
    let former = cache.begin();
    cache.note(former, b"a", Some((&image("one"), 17, None)));
    let era = cache.begin();
    assert_eq!(cache.find(era, b"a"), None);
    cache.note(era, b"a", None);
    assert_eq!(cache.find(former, b"a"), None);
}

#[test]
fn an_item_evicts_the_previous_one_from_its_slot() {
    let cache = KnownItems::new(0, [1, 2]);
    let era = cache.begin();
    cache.note(era, b"a", Some((&image("one"), 17, None)));
    cache.note(era, b"b", Some((&image("one"), 18, None)));
    assert_eq!(cache.find(era, b"a"), None);
    assert_eq!(cache.find(era, b"b").unwrap().size, Some(18));
}
