//! Preparing reads.

mod pages;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::api::{GetItem, KeysAndAttributes, Names, Query, Scan, Segment, Values};
use crate::codec::EncodedItem;
use crate::error::ErrorKind;
use crate::key::Key;
use crate::schema::{KeyAttribute, KeySchema, KeyType};
use crate::value::{AttributeValue, Item};

fn schema() -> KeySchema {
    KeySchema::new(
        KeyAttribute { name: "pk".to_owned(), key_type: KeyType::S },
        Some(KeyAttribute { name: "sk".to_owned(), key_type: KeyType::N }),
    )
}

fn item<const N: usize>(attributes: [(&str, AttributeValue); N]) -> Item {
    attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn key(pk: &str, sk: i64) -> Item {
    item([("pk", pk.into()), ("sk", sk.into())])
}

fn encoded_key(pk: &str, sk: i64) -> Key {
    Key::of_key_attributes(&schema(), &key(pk, sk)).unwrap()
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn refused<T: std::fmt::Debug>(result: Result<T>, text: &str) {
    let error = result.expect_err(text);
    assert_eq!((error.kind(), error.message()), (ErrorKind::Validation, text));
}

/// Builds a Query for the partition key `p`. `sort` is the sort key condition, and `bounds` are the
/// values of its `:a` and `:b`.
fn query(sort: &str, bounds: &[i64]) -> Query {
    let mut values = Values::from([(":p".to_owned(), "p".into())]);
    for (placeholder, bound) in [":a", ":b"].iter().zip(bounds) {
        values.insert((*placeholder).to_owned(), (*bound).into());
    }
    let and = if sort.is_empty() { "" } else { " AND " };
    Query {
        table_name: "table".to_owned(),
        key_condition_expression: format!("pk = :p{and}{sort}"),
        expression_attribute_values: values,
        ..Query::default()
    }
}

/// The sort keys from 0 to 9 that a query reads for a partition key.
fn reads(query: &Query, pk: &str) -> Vec<i64> {
    let prepared = query.prepare(&schema()).unwrap();
    let range = &prepared.range;
    assert!(range.end.as_ref().is_none_or(|end| range.start <= *end));
    (0..10).filter(|sk| prepared.range.contains(encoded_key(pk, *sk).bytes())).collect()
}

#[test]
fn a_query_reads_its_range() {
    let all: Vec<_> = (0..10).collect();
    assert_eq!(reads(&query("", &[]), "p"), all);
    assert_eq!(reads(&query("", &[]), "q"), []);
    assert_eq!(reads(&query("sk = :a", &[3]), "p"), [3]);
    assert_eq!(reads(&query("sk < :a", &[3]), "p"), [0, 1, 2]);
    assert_eq!(reads(&query("sk BETWEEN :a AND :b", &[3, 5]), "p"), [3, 4, 5]);
    let prepared = query("", &[]).prepare(&schema()).unwrap();
    assert_eq!(prepared.hash, encoded_key("p", 0).hash());
    assert!(prepared.forward);
    assert!(
        !Query { scan_index_forward: false, ..query("", &[]) }.prepare(&schema()).unwrap().forward
    );
}

#[test]
fn a_query_continues_after_its_start_key() {
    let after = |sk, forward| Query {
        exclusive_start_key: Some(key("p", sk)),
        scan_index_forward: forward,
        ..query("sk > :a", &[2])
    };
    assert_eq!(reads(&after(5, true), "p"), [6, 7, 8, 9]);
    assert_eq!(reads(&after(5, false), "p"), [3, 4]);
    assert_eq!(reads(&after(3, false), "p"), []);
    assert_eq!(reads(&after(9, true), "p"), []);
}

#[test]
fn a_query_of_a_whole_key_has_one_page() {
    let unsorted = KeySchema { sort: None, ..schema() };
    let only = |pk: &str| item([("pk", pk.into())]);
    let last_key = |query: Query, schema: &KeySchema, found: &Item| {
        let prepared = Query { limit: Some(1), ..query }.prepare(schema).unwrap();
        let mut page = prepared.page();
        let key = Key::of_key_attributes(schema, found).unwrap();
        assert!(page.push(key.bytes().clone(), EncodedItem::encode(found)).unwrap().is_break());
        page.finish(true).unwrap().last_evaluated_key
    };
    assert_eq!(last_key(query("", &[]), &unsorted, &only("p")), None);
    assert_eq!(last_key(query("sk = :a", &[3]), &schema(), &key("p", 3)), None);
    let range = query("sk BETWEEN :a AND :b", &[3, 3]);
    assert_eq!(last_key(range, &schema(), &key("p", 3)), Some(key("p", 3)));

    let not_continued = "The provided exclusive start key is invalid";
    let outside = "The provided starting key does not match the range key predicate";
    for (query, schema, start, text) in [
        (query("", &[]), &unsorted, only("p"), not_continued),
        (query("", &[]), &unsorted, only("q"), not_continued),
        (query("", &[]), &unsorted, key("p", 3), "The provided starting key is invalid"),
        (query("sk = :a", &[3]), &schema(), key("p", 3), not_continued),
        (query("sk = :a", &[3]), &schema(), key("p", 2), outside),
    ] {
        refused(Query { exclusive_start_key: Some(start), ..query }.prepare(schema), text);
    }
}

#[test]
fn the_start_key_of_a_query_is_checked() {
    let from = |start: Item, query: Query| Query { exclusive_start_key: Some(start), ..query };
    let prepare = |query: Query| query.prepare(&schema());
    for start in [
        item([("pk", "p".into())]),
        item([("pk", "p".into()), ("x", 1.into())]),
        item([("pk", 1.into()), ("sk", 1.into())]),
        item([("pk", "p".into()), ("sk", 1.into()), ("x", 1.into())]),
    ] {
        refused(prepare(from(start, query("", &[]))), "The provided starting key is invalid");
    }
    refused(
        prepare(from(key("q", 1), query("", &[]))),
        "The provided starting key is outside query boundaries based on provided conditions",
    );
    for pk in ["p", "q"] {
        refused(
            prepare(from(key(pk, 3), query("sk < :a", &[3]))),
            "The provided starting key does not match the range key predicate",
        );
    }
    refused(
        prepare(from(key("q", 2), query("sk < :a", &[3]))),
        "The query can return at most one row and cannot be restarted",
    );
}

#[test]
fn a_query_filter_cannot_use_key_attributes() {
    let filtered = |filter: &str| Query { filter_expression: some(filter), ..query("", &[]) };
    for (filter, name) in [
        ("attribute_exists(pk)", "pk"),
        ("x = :p AND NOT attribute_exists(sk)", "sk"),
        ("sk = pk", "pk"),
    ] {
        refused(
            filtered(filter).prepare(&schema()),
            &format!(
                "Filter Expression can only contain non-primary key attributes: Primary key attribute: {name}"
            ),
        );
    }
    filtered("attribute_exists(x.pk)").prepare(&schema()).unwrap();
}

#[test]
fn placeholders_have_to_be_used() {
    let names = Names::from([("#x".to_owned(), "x".to_owned())]);
    let text = "Value provided in ExpressionAttributeNames unused in expressions: keys: {#x}";
    let unused = Query { expression_attribute_names: names.clone(), ..query("", &[]) };
    refused(unused.prepare(&schema()), text);
    refused(
        Scan {
            projection_expression: some("a"),
            expression_attribute_names: names.clone(),
            ..Scan::default()
        }
        .prepare(&schema()),
        text,
    );
    refused(
        GetItem {
            key: key("p", 1),
            projection_expression: some("a"),
            expression_attribute_names: names.clone(),
            ..GetItem::default()
        }
        .prepare(&schema()),
        text,
    );
    refused(
        KeysAndAttributes {
            projection_expression: some("a"),
            expression_attribute_names: names,
            ..KeysAndAttributes::default()
        }
        .prepare(&schema()),
        text,
    );
}

/// Returns the encoded key and item for (`p`, `sk`). The item has `x = sk % 2` and a padding
/// attribute of `fill` bytes.
fn stored(sk: i64, fill: usize) -> (Bytes, EncodedItem) {
    let mut all = key("p", sk);
    all.insert("x".to_owned(), (sk % 2).into());
    all.insert("fill".to_owned(), "f".repeat(fill).into());
    (encoded_key("p", sk).bytes().clone(), EncodedItem::encode(&all))
}

#[test]
fn gets() {
    let get = |projection: Option<&str>| {
        let get = GetItem {
            key: key("p", 1),
            projection_expression: projection.map(str::to_owned),
            ..GetItem::default()
        };
        get.prepare(&schema()).unwrap()
    };
    let (bytes, stored) = stored(1, 0);
    assert_eq!(get(None).key.bytes(), &bytes);
    let found = |get: PreparedGet| get.answer(Some(stored.clone())).unwrap().item;
    assert_eq!(found(get(None)).unwrap().as_bytes().as_ptr(), stored.as_bytes().as_ptr());
    assert_eq!(found(get(Some("x"))), Some(EncodedItem::encode(&item([("x", 1.into())]))));
    assert_eq!(found(get(Some("nothing"))), Some(EncodedItem::default()));
    assert_eq!(get(Some("x")).answer(None).unwrap().item, None);
    refused(
        GetItem { key: item([("pk", "p".into())]), ..GetItem::default() }.prepare(&schema()),
        "The provided key element does not match the schema",
    );
}

#[test]
fn batch_gets_refuse_duplicate_keys() {
    let batch = |keys: Vec<Item>| KeysAndAttributes { keys, ..KeysAndAttributes::default() };
    let prepared = batch(vec![key("p", 2), key("p", 1)]).prepare(&schema()).unwrap();
    assert_eq!(prepared.keys, [encoded_key("p", 2), encoded_key("p", 1)]);
    let (_, stored) = stored(1, 0);
    assert_eq!(prepared.answer(stored.clone()).unwrap(), Some(stored));
    let same = item([("pk", "p".into()), ("sk", AttributeValue::N("2.0".parse().unwrap()))]);
    refused(
        batch(vec![key("p", 2), key("p", 1), same]).prepare(&schema()),
        "Provided list of item keys contains duplicates",
    );
}

fn segment(segment: u32, total: u32) -> Option<Segment> {
    Some(Segment { segment: Some(segment), total_segments: Some(total) })
}

#[test]
fn a_scan_reads_all_hashes_or_a_segment_of_them() {
    let scan = |segment| Scan { segment, ..Scan::default() }.prepare(&schema()).unwrap();
    for all in [None, Some(Segment::default()), segment(0, 1)] {
        let prepared = scan(all);
        assert_eq!(prepared.start, Position { hash: 0, key: Bytes::new() });
        assert_eq!(prepared.last_hash, u64::MAX);
    }
    let second = scan(segment(1, 4));
    assert_eq!(second.start.hash, 1 << 62);
    assert_eq!(second.last_hash, (1 << 63) - 1);
}

#[test]
fn a_scan_continues_after_its_start_key() {
    let start = encoded_key("p", 3);
    let total = 8;
    let own =
        (0..total).find(|segment| segment_range(*segment, total).contains(&start.hash())).unwrap();
    let scan = |index| Scan {
        exclusive_start_key: Some(key("p", 3)),
        segment: segment(index, total),
        ..Scan::default()
    };
    let prepared = scan(own).prepare(&schema()).unwrap();
    let position = |key: &Key| Position { hash: key.hash(), key: key.bytes().clone() };
    assert!(position(&start) < prepared.start);
    assert!(prepared.start <= position(&encoded_key("p", 4)));
    let other = (own + 1) % total;
    refused(
        scan(other).prepare(&schema()),
        &format!(
            "The provided starting key is invalid: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct \
             Segment. TotalSegments: 8 Segment: {other}"
        ),
    );
    for start in [item([("pk", "p".into())]), item([("pk", "p".into()), ("sk", "s".into())])] {
        refused(
            Scan { exclusive_start_key: Some(start), ..Scan::default() }.prepare(&schema()),
            "The provided starting key is invalid: The provided key element does not match the schema",
        );
    }
}

#[test]
fn a_scan_filter_can_use_key_attributes() {
    let scan = Scan { filter_expression: some("attribute_exists(pk)"), ..Scan::default() };
    let prepared = scan.prepare(&schema()).unwrap();
    let mut page = prepared.page();
    let (bytes, item) = stored(1, 0);
    let _ = page.push(bytes, item).unwrap();
    assert_eq!(page.finish(false).unwrap().count, 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn segments_cover_every_hash_once(total in 1..=1_000_000u32, at in any::<prop::sample::Index>()) {
        let segment = at.index(total as usize) as u32;
        let range = segment_range(segment, total);
        let width = range.end() - range.start();
        prop_assert!(width >= u64::MAX / u64::from(total) - 1);
        if segment == 0 {
            prop_assert_eq!(*range.start(), 0);
        } else {
            prop_assert_eq!(segment_range(segment - 1, total).end() + 1, *range.start());
        }
        if segment == total - 1 {
            prop_assert_eq!(*range.end(), u64::MAX);
        }
    }
}
