//! The direct translations between JSON and stored items agree with those through a tree.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use stator_model::EncodedItem;
use stator_model::api::Request;
use stator_proto::json::{Stored, TypedItem};

use super::{put, read};
use crate::dynamodb::answer::to_json;
use crate::dynamodb::fuzz::compare_readers;

const TEXT: &str = r#""([a-c]|ü|😀|x{130}|\\["\\/nrtbf]|\\u00(00|1f|61|e9)|\\ud83d\\ude00){0,3}""#;
const NAME: &str = r#""([a-z]{1,9}|[ab]|ü\\n|\\u0061|y{130})""#;
const NUMBER: &str = r#""[-+]?[019]{1,4}(\.[05]{0,2})?(e-?[0-9]{1,2})?""#;
const BINARY: &str = r#""([A-C/]{4}){0,2}(AA==|AAE=)?""#;

fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    let entry =
        (NAME, "[ \n]?", value).prop_map(|(name, gap, it)| format!("{name}{gap}:{gap}{it}"));
    vec(entry, 0..5).prop_map(|entries| format!("{{{}}}", entries.join(",")))
}

fn array(element: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    vec(element, 0..4).prop_map(|elements| format!("[{}]", elements.join(", ")))
}

fn typed(kind: &'static str, json: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    json.prop_map(move |json| format!(r#"{{"{kind}":{json}}}"#))
}

/// Items in any order and notation. Some have duplicates or empty sets.
fn item() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        6 => typed("S", TEXT),
        6 => typed("N", NUMBER),
        1 => typed("B", BINARY),
        1 => typed("BOOL", "true| false "),
        1 => typed("NULL", "true|false"),
        1 => typed("SS", array(TEXT)),
        1 => typed("NS", array(NUMBER)),
        1 => typed("BS", array(BINARY)),
    ];
    object(leaf.prop_recursive(3, 8, 3, |inner| {
        prop_oneof![typed("L", array(inner.clone())), typed("M", object(inner))]
    }))
}

/// Compares both translations of an item. Returns its stored form, if it is valid.
fn compare(item: &str) -> Option<EncodedItem> {
    let is_direct = compare_readers("PutItem", put(item).as_bytes());
    let Ok(Request::PutItem(put)) = read("PutItem", &put(item)) else { return None };
    let tree = put.item.decode().ok()?;
    assert!(is_direct, "a valid item needs no tree");
    let json = to_json(&Stored(&put.item)).expect("written");
    assert_eq!(String::from_utf8(json).ok(), serde_json::to_string(&TypedItem(&tree)).ok());
    Some(put.item)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 500, ..Default::default() })]

    #[test]
    fn translations_agree_and_survive_damage(
        item in item(),
        damage in vec((any::<Index>(), select(&b"\"\\{}[],: 0Ne\n\x01\x12\x52\xff"[..])), 8),
    ) {
        let stored = compare(&item).filter(|it| !it.as_bytes().is_empty());
        for (at, byte) in damage {
            let mut body = put(&item).into_bytes();
            *at.get_mut(&mut body) = byte;
            compare_readers("PutItem", &body);

            let Some(mut bytes) = stored.as_ref().map(|it| it.as_bytes().to_vec()) else { continue };
            *at.get_mut(&mut bytes) = byte;
            if let Ok(json) = to_json(&Stored(&EncodedItem::from_bytes(bytes.into()))) {
                let json = String::from_utf8_lossy(&json);
                prop_assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{}", json);
            }
        }
    }
}

#[test]
fn translations_agree_at_the_limits() {
    let deep = |(open, close): (&str, &str), count: usize| {
        format!(r#"{{"a":{}{{"N":"1"}}{}}}"#, open.repeat(count), close.repeat(count))
    };
    for around in [(r#"{"L":["#, "]}"), (r#"{"M":{"z":{"S":""},"a":"#, "}}")] {
        let are_valid = [31, 32, 10_000].map(|count| compare(&deep(around, count)).is_some());
        assert_eq!(are_valid, [true, false, false]);
    }
    for length in (110..130).chain(16_365..16_386).chain([0, 65_535, 65_536]) {
        let long = "x".repeat(length);
        let item = format!(r#"{{"z":{{"S":"{long}"}},"{long}":{{"B":"{}"}}}}"#, long.repeat(4));
        assert_eq!(compare(&item).is_some(), (1..=65_535).contains(&length), "{length}");
    }
}

#[test]
fn the_items_of_batches_and_transactions_are_translated_directly() {
    let put = put(r#"{"b":{"N":"1.0"},"a":{"S":"x"}}"#);
    let batch = format!(r#"{{"RequestItems":{{"Item":[{{"PutRequest":{put}}}]}}}}"#);
    assert!(compare_readers("BatchWriteItem", batch.as_bytes()));
    let transaction = format!(r#"{{"TransactItems":[{{"Put":{put}}},{{"Put":{put}}}]}}"#);
    assert!(compare_readers("TransactWriteItems", transaction.as_bytes()));
}
