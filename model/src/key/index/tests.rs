//! Global indexes whose keys have several attributes.

use super::*;
use crate::api::{Names, Query, Values};
use crate::error::ErrorKind;
use crate::expr::{Condition, ExpressionKind, Substitutions};
use crate::schema::KeyType;

fn table() -> KeySchema {
    KeySchema::new(KeyAttribute { name: "id".into(), key_type: KeyType::S }, None)
}

fn by_place() -> GlobalIndex {
    GlobalIndex::new("by-place", "country", KeyType::S)
        .and_by("city", KeyType::S)
        .sorted_by("street", KeyType::S)
        .sorted_by("house", KeyType::N)
}

fn house(country: &str, city: &str, street: &str, house: i64) -> Item {
    let id = format!("{country}/{city}/{street}/{house}");
    let texts = [("id", id.as_str()), ("country", country), ("city", city), ("street", street)];
    let texts = texts.map(|(name, text)| (name.to_owned(), AttributeValue::from(text)));
    texts.into_iter().chain([("house".to_owned(), house.into())]).collect()
}

/// Items whose key values are prefixes of each other.
fn houses() -> Vec<Item> {
    let mut houses = Vec::new();
    for country in ["a", "ab"] {
        for city in ["a", "b", "ba"] {
            for street in ["a", "ab", "b"] {
                houses.extend([-1, 0, 7].map(|number| house(country, city, street, number)));
            }
        }
    }
    houses
}

fn entry(item: &Item) -> Key {
    let key = Key::of_item(&table(), item).expect("a key");
    by_place()
        .key_of(&key, &EncodedItem::encode(item))
        .expect("valid values")
        .expect("has all keys")
}

fn values() -> Values {
    let texts = [(":c", "a"), (":t", "b"), (":s", "ab")];
    let texts = texts.map(|(name, text)| (name.to_owned(), AttributeValue::from(text)));
    texts.into_iter().chain([(":n".to_owned(), 0.into()), (":m".to_owned(), 7.into())]).collect()
}

/// Returns only the placeholder values that `text` uses, because a request with unused ones is
/// refused.
fn used(text: &str) -> Values {
    values().into_iter().filter(|(name, _)| text.contains(name.as_str())).collect()
}

fn query(text: &str) -> Query {
    Query {
        table_name: "houses".into(),
        key_condition_expression: text.into(),
        expression_attribute_values: used(text),
        ..Query::default()
    }
}

/// A key condition selects the same items as the equivalent filter.
#[test]
fn a_range_contains_exactly_the_matching_entries() {
    for sort in [
        "",
        " AND street = :s",
        " AND street > :s",
        " AND street <= :s",
        " AND begins_with(street, :c)",
        " AND street = :s AND house = :n",
        " AND house < :n AND street = :s",
        " AND street = :s AND house >= :n",
        " AND street = :s AND house BETWEEN :n AND :m",
    ] {
        let text = format!("city = :t AND country = :c{sort}");
        let prepared = query(&text).prepare(&by_place().key_schema(&table())).expect("a condition");
        let (names, values) = (Names::new(), used(&text));
        let mut substitutions = Substitutions::new(&names, &values).expect("valid values");
        let condition = Condition::parse(ExpressionKind::Filter, &text, &mut substitutions);
        let condition = condition.expect("a filter, too");
        let mut found = 0;
        for item in houses() {
            let key = entry(&item);
            let is_found = prepared.hash == key.hash() && prepared.range.contains(key.bytes());
            assert_eq!(is_found, condition.holds(&item), "{text}: {item:?}");
            found += u32::from(is_found);
        }
        assert!(found > 0, "{text}");
    }
}

#[test]
fn entries_are_ordered_by_each_attribute_in_turn() {
    let mut items = houses();
    items.sort_by_key(|item| entry(item).bytes().clone());
    let of = |item: &Item| {
        let text = |name: &str| item[name].as_s().expect("a string").to_owned();
        let number = item["house"].as_n().copied().expect("a number");
        (text("country"), text("city"), text("street"), number)
    };
    assert!(items.is_sorted_by_key(of));
    for item in items {
        let schema = by_place().key_schema(&table());
        let attributes = entry(&item).to_attributes(&schema);
        assert_eq!(attributes, item);
        assert_eq!(Key::of_key_attributes(&schema, &attributes), Ok(entry(&item)));
        assert_eq!(Key::from_encoded(&schema, entry(&item).bytes().clone()), Some(entry(&item)));
    }
}

#[test]
fn items_without_a_key_attribute_are_not_in_the_index() {
    for attribute in ["country", "city", "street", "house"] {
        let mut item = house("a", "b", "ab", 7);
        item.remove(attribute);
        let key = Key::of_item(&table(), &item).expect("a key");
        assert_eq!(by_place().key_of(&key, &EncodedItem::encode(&item)), Ok(None), "{attribute}");
    }
}

#[test]
fn attributes_are_checked_also_when_another_one_is_missing() {
    let wrong = |attribute: &str, value: AttributeValue, missing: &str| {
        let mut item = house("a", "b", "ab", 7);
        let key = Key::of_item(&table(), &item).expect("a key");
        item.insert(attribute.to_owned(), value);
        item.remove(missing);
        let error = by_place().key_of(&key, &EncodedItem::encode(&item)).expect_err(attribute);
        assert_eq!(error.kind(), ErrorKind::Validation);
        error.message().to_owned()
    };
    for (attribute, expected, missing) in [
        ("country", "S", "city"),
        ("city", "S", "country"),
        ("street", "S", "country"),
        ("house", "N", "street"),
    ] {
        for value in [AttributeValue::Null, AttributeValue::L(vec![]), AttributeValue::Bool(true)] {
            let actual = value.type_name();
            assert_eq!(
                wrong(attribute, value, missing),
                format!(
                    "One or more parameter values were invalid: Type mismatch for Index Key {attribute} Expected: {expected} \
                     Actual: {actual} IndexName: by-place"
                )
            );
        }
    }
    assert_eq!(
        wrong("street", "".into(), "country"),
        "One or more parameter values are not valid. A value specified for a secondary index key is not supported. The \
         AttributeValue for a key attribute cannot contain an empty string value. IndexName: by-place, IndexKey: street"
    );
}

#[test]
fn the_attributes_of_a_key_share_its_limit() {
    let long = "x".repeat(1020);
    let key_of = |item: &Item| {
        let key = Key::of_item(&table(), item).expect("a key");
        by_place().key_of(&key, &EncodedItem::encode(item)).map(|key| key.is_some())
    };
    let mut item = house("a", "b", &long, 7);
    item.insert("id".into(), "1".into());
    assert_eq!(key_of(&item), Ok(true));
    item.insert("house".into(), 12_345_678_901_i64.into());
    let error = key_of(&item).expect_err("1024 bytes are the limit");
    assert_eq!(
        error.message(),
        "One or more parameter values were invalid: Aggregated size of all range keys has exceeded the size limit of 1024 bytes"
    );
}

#[test]
fn conditions_use_sort_key_attributes_from_the_left() {
    for (text, error) in [
        (
            "country = :c",
            "HASH key attributes city must have equality conditions specified in the query",
        ),
        (
            "street = :s AND country > :c",
            "HASH key attributes country, city must have equality conditions specified in the query",
        ),
        (
            "country = :c AND city = :t AND house = :n",
            "RANGE key attributes street must have equality conditions specified in the query because a condition is present on key \
             attribute house",
        ),
        (
            "country = :c AND city = :t AND street > :s AND house = :n",
            "RANGE key attributes street must have equality conditions specified in the query because a condition is present on key \
             attribute house",
        ),
        (
            "country = :c AND city = :t AND street = :s AND colour = :n",
            "Query condition missed key schema element: house",
        ),
        (
            "country = :c AND city = :n",
            "One or more parameter values were invalid: Condition parameter type does not match schema type",
        ),
    ] {
        let refused = query(text).prepare(&by_place().key_schema(&table())).expect_err(text);
        assert_eq!((refused.kind(), refused.message()), (ErrorKind::Validation, error), "{text}");
    }
}
