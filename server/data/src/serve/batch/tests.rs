use stator_model::api::KeysAndAttributes;
use stator_model::error::Applied;
use stator_model::key::Key;
use stator_model::limits::{
    BATCH_GET_PARTITION_BYTES_MAX, PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX,
};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::{AttributeValue, EncodedItem, Error, ErrorKind, Item};
use stator_storage::partition::{WriteAnswer, WriteError};

use super::get::{Left, ShareItems};
use super::write::{KEY_BYTES_MAX, all_done};
use crate::routing::Attempt;
use crate::throttling::Capacity;

fn refused() -> WriteError {
    WriteError::Refused(Error::new(ErrorKind::Throttling, "no room"))
}

#[test]
fn a_partly_applied_share_is_never_reported_as_not_applied() {
    for failed in [refused(), WriteError::Moved { generation: 2 }] {
        for outcomes in [
            vec![Ok(WriteAnswer::default()), Err(failed.clone())],
            vec![Err(failed.clone()), Ok(WriteAnswer::default())],
        ] {
            let Attempt::Done(Err(error)) = all_done(outcomes) else { panic!("an error") };
            assert_eq!(error.applied(), Applied::Unknown);
        }
    }
}

#[test]
fn an_unapplied_share_may_be_retried_on_another_node() {
    let moved = all_done(vec![Err(WriteError::Moved { generation: 2 })]);
    assert!(matches!(moved, Attempt::StaleRoute));
    let Attempt::Done(Err(error)) = all_done(vec![Err(refused())]) else { panic!("an error") };
    assert_eq!(error.applied(), Applied::No);
    let done = all_done(vec![Ok(WriteAnswer::default())]);
    assert!(matches!(done, Attempt::Done(Ok(left)) if left.is_empty()));
}

#[test]
fn the_largest_key_is_no_larger_than_what_a_delete_counts() {
    let attribute = |name: &str| KeyAttribute { name: name.into(), key_type: KeyType::B };
    let schema = KeySchema::new(attribute("a"), Some(attribute("b")));
    // A zero byte is escaped as two bytes.
    let zeros = |count| AttributeValue::B(vec![0; count].into());
    let key = Item::from([
        ("a".to_owned(), zeros(PARTITION_KEY_BYTES_MAX)),
        ("b".to_owned(), zeros(SORT_KEY_BYTES_MAX)),
    ]);
    let key = Key::of_key_attributes(&schema, &key).expect("a key of the maximum length");
    assert!(key.bytes().len() <= KEY_BYTES_MAX, "{}", key.bytes().len());
}

/// Reads a batch of 100 items of 399 KB each. Returns the result and the number of items read.
fn read_large(capacity: &Capacity, projection: Option<&str>) -> (ShareItems, usize) {
    let value = AttributeValue::from("x".repeat(399_000));
    read_all(capacity, projection, &EncodedItem::encode(&Item::from([("value".to_owned(), value)])))
}

/// Reads a batch of 100 keys that all return `item`. Returns the result and the number of items
/// read.
fn read_all(
    capacity: &Capacity,
    projection: Option<&str>,
    item: &EncodedItem,
) -> (ShareItems, usize) {
    let schema = KeySchema::new(KeyAttribute { name: "id".into(), key_type: KeyType::S }, None);
    let key = |n: usize| Item::from([("id".to_owned(), AttributeValue::from(n.to_string()))]);
    let wanted = KeysAndAttributes {
        keys: (0..100).map(key).collect(),
        projection_expression: projection.map(str::to_owned),
        ..Default::default()
    };
    let looked = std::cell::Cell::new(0);
    let prepared = wanted.prepare(&schema).expect("sound");
    let found = ShareItems::read(&prepared, capacity.answer_space(), false, |_| {
        looked.set(looked.get() + 1);
        Ok(Some(item.clone()))
    });
    (found.expect("read"), looked.get())
}

#[test]
fn a_batch_reads_1_mb_of_a_partition_and_leaves_the_rest() {
    // Two items of 399 KB are less than 1 MB, and three are more.
    let (found, looked) = read_large(&Capacity::new(1, 64 << 20), None);
    assert_eq!((found.items.len(), looked), (3, 3));
    assert!(found.left == Left::From(3) && !found.is_short);
    // The limit applies to the bytes read, before the projection.
    let (found, looked) = read_large(&Capacity::new(1, 64 << 20), Some("absent"));
    assert_eq!((found.items.len(), looked), (3, 3));
    assert!(found.items.iter().all(|item| item.as_bytes().len() < 100));
}

#[test]
fn a_batch_counts_the_bytes_that_a_page_does() {
    // The encoding adds a length to each name and value, which the item's size does not include.
    let value = |n: u32| (format!("{n:06}"), AttributeValue::from(""));
    let item = EncodedItem::encode(&(0..66_000).map(value).collect());
    let size = item.check().expect("an item").size;
    let times =
        [item.as_bytes().len(), size].map(|bytes| 2 * bytes / BATCH_GET_PARTITION_BYTES_MAX);
    assert_eq!(times, [1, 0], "two of them are 1 MB as bytes, and not as items");
    let (found, looked) = read_all(&Capacity::new(1, 64 << 20), None, &item);
    assert_eq!((found.items.len(), looked), (3, 3));
}

#[test]
fn keys_stay_unprocessed_without_memory_for_their_items() {
    let capacity = Capacity::new(1, 16 << 20);
    let bytes =
        |found: &ShareItems| found.items.iter().map(|item| item.as_bytes().len()).sum::<usize>();
    let held: Vec<_> = (0..20).map(|_| read_large(&capacity, None).0).collect();
    let sum: usize = held.iter().map(bytes).sum();
    assert!(sum > 15 << 20 && sum <= 16 << 20, "{sum}");
    let last = held.last().expect("twenty");
    assert!(last.is_short && last.items.is_empty() && last.left == Left::From(0));
    let items =
        vec![EncodedItem::encode(&Item::from([("a".to_owned(), "x".repeat(900_000).into())]))];
    let sent = ShareItems::sent(items.clone(), None, capacity.answer_space());
    assert!(sent.is_short && sent.items.is_empty(), "items from another node need memory, too");
    drop((held, sent));
    let sent = ShareItems::sent(items, None, capacity.answer_space());
    assert!(!sent.is_short && sent.items.len() == 1 && sent.left == Left::Keys(Vec::new()));
}
