//! Expressions on stored bytes agree with the plain evaluation on decoded items.

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::Index;

use super::Given;
use crate::codec::EncodedItem;
use crate::codec::tests::seeded;
use crate::expr::condition::{Step, reference};
use crate::number::Number;
use crate::size::item_size;
use crate::value::{AttributeValue, Item};

const PATH: &str = r"[a-d]|[a-c](\.[a-c]|\[[0-2]\]){1,2}";
const OPERAND: &str = r"[a-d]|[a-c]|:v|size\([a-c]\)|[a-c](\.[a-c]|\[[0-2]\]){1,2}";
const TESTS: [&str; 14] = [
    "X = Y",
    "X <> Y",
    "X < Y",
    "X <= Y",
    "X > Y",
    "X >= Y",
    "X BETWEEN Y AND Z",
    "X IN (Y, Z)",
    "attribute_exists(X)",
    "attribute_not_exists(X)",
    "attribute_type(X, :type)",
    "begins_with(X, Y)",
    "contains(X, Y)",
    "contains(X, Z)",
];
const UPDATES: [&str; 6] = [
    "SET X = :v",
    "SET X = Y REMOVE Z",
    "SET X = if_not_exists(Y, Z), aa = :v",
    "SET X = list_append(Y, Z)",
    "ADD X :v",
    "REMOVE Y DELETE X :v",
];

/// Values from a small range, so that two are often related. Some are large.
fn value() -> impl Strategy<Value = AttributeValue> {
    let number = || "[0-3]|-?[129]e-?[01]".prop_map(|text| text.parse::<Number>().unwrap());
    let text = || prop_oneof![9 => "[aü😀]{0,2}", 1 => "[aü]".prop_map(|it| it.repeat(1100))];
    let bytes = || vec(prop_oneof![Just(b'a'), Just(200)], 0..3).prop_map(bytes::Bytes::from);
    let leaf = prop_oneof![
        4 => number().prop_map(AttributeValue::N),
        4 => text().prop_map(AttributeValue::S),
        3 => bytes().prop_map(AttributeValue::B),
        1 => any::<bool>().prop_map(AttributeValue::Bool),
        1 => Just(AttributeValue::Null),
        1 => btree_set(text(), 1..4).prop_map(AttributeValue::Ss),
        1 => btree_set(number(), 1..4).prop_map(AttributeValue::Ns),
        1 => btree_set(bytes(), 1..4).prop_map(AttributeValue::Bs),
    ];
    leaf.prop_recursive(2, 3, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(AttributeValue::L),
            btree_map("[a-c]", inner, 0..4).prop_map(AttributeValue::M),
        ]
    })
}

fn item() -> impl Strategy<Value = Item> {
    btree_map("[a-d]", value(), 2..5)
}

fn filled(text: &str, [x, y, z]: &[String; 3]) -> String {
    text.replace('X', x).replace('Y', y).replace('Z', z)
}

fn given(value: AttributeValue) -> Given {
    Given::default().value(":type", value.type_name()).value(":v", value)
}

proptest! {
    #![proptest_config(seeded(1000))]

    #[test]
    fn conditions_agree(item in item(), value in value(), operands in vec([OPERAND; 3], 8)) {
        let (stored, given) = (EncodedItem::encode(&item), given(value));
        // All tests together fill the cache and the indexes.
        let mut all = vec!["attribute_not_exists(e)".to_owned()];
        for text in operands.iter().flat_map(|it| TESTS.map(|test| filled(test, it))) {
            let Ok(condition) = given.filter(&text) else { continue };
            let [Step::Test(predicate)] = condition.steps() else { panic!("{text}") };
            let expected = reference::holds(predicate, &item);
            prop_assert_eq!(condition.holds_stored(&stored), Ok(expected), "{}", text);
            all.push(if expected { text } else { format!("NOT {text}") });
        }
        all.truncate(48);
        prop_assert_eq!(given.filter(&all.join(" AND ")).unwrap().holds_stored(&stored), Ok(true));
    }

    #[test]
    fn projections_and_sizes_agree(item in item(), all in vec(vec(PATH, 1..5), 8)) {
        let stored = EncodedItem::encode(&item);
        prop_assert_eq!(stored.stored_size(), Ok(item_size(&item)));
        for projection in all.iter().flat_map(|it| Given::default().projection(&it.join(","))) {
            let expected = EncodedItem::encode(&projection.project(&item));
            prop_assert_eq!(projection.project_stored(&stored), Ok(expected));
        }
    }

    #[test]
    fn updates_agree(item in item(), value in value(), paths in [PATH; 3]) {
        let (stored, given) = (EncodedItem::encode(&item), given(value));
        for update in UPDATES.iter().flat_map(|text| given.update(&filled(text, &paths))) {
            let expected = update.apply(&item).map(|after| EncodedItem::encode(&after));
            prop_assert_eq!(update.apply_stored(&stored), expected);
        }
    }

    /// Damage may change a result, but causes no panic. If it leaves another valid item, the result
    /// is that item's.
    #[test]
    fn damaged_bytes_are_survived(
        item in item(), value in value(), paths in [PATH; 3], at: Index, byte in 0..0x90u8,
    ) {
        let mut bytes = EncodedItem::encode(&item).as_bytes().to_vec();
        let at = at.index(bytes.len().min(100));
        bytes[at] = byte;
        let (stored, given) = (EncodedItem::from_bytes(bytes.into()), given(value));
        let valid = stored.decode().ok().filter(|item| EncodedItem::encode(item) == stored);
        let size = stored.stored_size();
        prop_assert!(valid.iter().all(|item| size == Ok(item_size(item))));
        for condition in TESTS.iter().flat_map(|text| given.filter(&filled(text, &paths))) {
            prop_assert!(condition.holds_stored(&stored).is_ok() || valid.is_none());
        }
        for update in UPDATES.iter().flat_map(|text| given.update(&filled(text, &paths))) {
            let after = update.apply_stored(&stored).and_then(|after| after.decode());
            prop_assert!(valid.iter().all(|item| after == update.apply(item)));
        }
        let projection = given.projection(&paths[0]).unwrap();
        let part = projection.project_stored(&stored).and_then(|part| part.decode());
        prop_assert!(valid.iter().all(|item| part == Ok(projection.project(item))));
    }
}

#[test]
fn attributes_that_an_expression_does_not_name_are_not_decoded() {
    let item = Item::from([("a".to_owned(), "?".into()), ("b".to_owned(), 1.into())]);
    let bytes = EncodedItem::encode(&item).into_bytes().into_iter();
    let stored =
        EncodedItem::from_bytes(bytes.map(|it| if it == b'?' { 255 } else { it }).collect());
    assert!(stored.decode().is_err());
    let given = given(1.into());
    assert_eq!(given.filter("b = :v").unwrap().holds_stored(&stored), Ok(true));
    let after = given.update("ADD b :v").unwrap().apply_stored(&stored).unwrap();
    let part = given.projection("b").unwrap().project_stored(&after).unwrap();
    assert_eq!(part.decode(), Ok(Item::from([("b".to_owned(), 2.into())])));
}
