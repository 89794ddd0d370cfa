//! Tests of the legacy parameters: what they mean for items, and what is refused.

mod laws;
mod refusals;

use super::{
    AttributeUpdate, ComparisonOperator, Condition, ConditionalOperator, ExpectedValue,
    LegacyParameters, UpdateAction,
};
use crate::api::{DeleteItem, GetItem, Names, PutItem, Query, Scan, UpdateItem, Values};
use crate::error::Result;
use crate::expr::tests::notation::{item, show_item, value};
use crate::expr::{Condition as Expression, ExpressionKind, Projection, Substitutions, Update};
use crate::schema::{KeyAttribute, KeySchema, KeyType};
use crate::value::{AttributeValue, Item};

/// Parses a legacy condition from an operator and its values, such as `EQ "a"` or `BETWEEN 1, 2`.
fn condition(text: &str) -> Condition {
    let (name, values) = text.split_once(' ').unwrap_or((text, ""));
    let operator = ComparisonOperator::from_name(name).expect("an operator");
    let AttributeValue::L(values) = value(&format!("[{values}]")) else { panic!("a list") };
    Condition { operator, values }
}

fn filter<const N: usize>(conditions: [(&str, &str); N]) -> LegacyParameters {
    let conditions = conditions.map(|(name, text)| (name.to_owned(), condition(text)));
    LegacyParameters { filter: Some(conditions.into()), ..LegacyParameters::default() }
}

fn expected(name: &str, expected: ExpectedValue) -> LegacyParameters {
    let expected = Some([(name.to_owned(), expected)].into());
    LegacyParameters { expected, ..LegacyParameters::default() }
}

fn update(action: UpdateAction, text: Option<&str>) -> AttributeUpdate {
    AttributeUpdate { action, value: text.map(value) }
}

fn updates<const N: usize>(updates: [(&str, AttributeUpdate); N]) -> LegacyParameters {
    let updates = updates.map(|(name, update)| (name.to_owned(), update));
    LegacyParameters { attribute_updates: Some(updates.into()), ..LegacyParameters::default() }
}

fn key_conditions<const N: usize>(conditions: [(&str, &str); N]) -> LegacyParameters {
    let key_conditions = filter(conditions).filter;
    LegacyParameters { key_conditions, ..LegacyParameters::default() }
}

fn parse<T>(
    text: &str,
    (names, values): (&Names, &Values),
    parse: impl Fn(&str, &mut Substitutions<'_>) -> Result<T>,
) -> T {
    let mut substitutions = Substitutions::new(names, values).expect("placeholders");
    let parsed = parse(text, &mut substitutions).expect("an expression");
    substitutions.finish().expect("all placeholders are used");
    parsed
}

/// Whether a filter is true for an item.
fn holds(legacy: &LegacyParameters, item: &Item) -> bool {
    let mut scan = Scan::default();
    scan.convert_legacy(legacy).expect("a filter");
    let Some(text) = &scan.filter_expression else { return true };
    let given = (&scan.expression_attribute_names, &scan.expression_attribute_values);
    parse(text, given, |text, with| Expression::parse(ExpressionKind::Filter, text, with))
        .holds(item)
}

/// Applies legacy `AttributeUpdates` to an item. Errors have DynamoDB's wording for legacy
/// parameters.
fn updated(legacy: &LegacyParameters, item: &Item) -> Result<Item> {
    let mut request = UpdateItem::default();
    request.convert_legacy(legacy)?;
    let Some(text) = &request.update_expression else { return Ok(item.clone()) };
    let given = (&request.expression_attribute_names, &request.expression_attribute_values);
    parse(text, given, Update::parse).apply(item).map_err(|error| legacy.reword(error))
}

fn refused<T>(outcome: Result<T>) -> String {
    outcome.err().expect("an error").message().to_owned()
}

#[test]
fn each_operator_compares_as_documented() {
    let shelf = item(
        r#"{title: "Tides", pages: 90, tags: <"sea", "moon">, parts: [1, "two"], cover: x"0102", notes: {by: 1}, lent: true}"#,
    );
    let cases = [
        ("title", r#"EQ "Tides""#, true),
        ("title", "EQ 90", false),
        ("pages", "EQ 90.0", true),
        ("tags", r#"EQ <"moon", "sea">"#, true),
        ("parts", r#"EQ [1, "two"]"#, true),
        ("lost", "EQ 1", false),
        ("title", r#"NE "Tides""#, false),
        ("title", "NE 1", true),
        ("lost", "NE 1", true),
        ("pages", "LE 90", true),
        ("pages", "LT 90", false),
        ("pages", "GE 90", true),
        ("pages", "GT 89", true),
        ("title", "GT 1", false),
        ("title", "NOT_NULL", true),
        ("title", "NULL", false),
        ("lost", "NULL", true),
        ("title", r#"CONTAINS "ide""#, true),
        ("tags", r#"CONTAINS "sea""#, true),
        ("parts", "CONTAINS 1", true),
        ("cover", r#"CONTAINS x"02""#, true),
        ("notes", r#"CONTAINS "by""#, false),
        ("title", r#"NOT_CONTAINS "ide""#, false),
        ("title", "NOT_CONTAINS 5", true),
        ("lost", "NOT_CONTAINS 5", false),
        ("title", r#"BEGINS_WITH "Ti""#, true),
        ("pages", r#"BEGINS_WITH "9""#, false),
        ("pages", "IN 1, 90", true),
        ("pages", "IN 1, 2", false),
        ("pages", "BETWEEN 90, 91", true),
        ("title", "BETWEEN 90, 91", false),
    ];
    for (name, text, outcome) in cases {
        assert_eq!(holds(&filter([(name, text)]), &shelf), outcome, "{name} {text}");
    }
    let many = (0..250).map(|number| number.to_string()).collect::<Vec<_>>().join(", ");
    let many = format!("IN {many}");
    assert!(holds(&filter([("pages", &many), ("title", "NOT_NULL")]), &shelf));
    assert!(!holds(&filter([("pages", &many), ("title", "NULL")]), &shelf));
}

#[test]
fn conditions_are_joined_by_the_conditional_operator() {
    let shelf = item("{a: 1, b: 2}");
    let mut both = filter([("a", "EQ 1"), ("b", "EQ 9")]);
    assert!(!holds(&both, &shelf));
    both.conditional_operator = Some(ConditionalOperator::Or);
    assert!(holds(&both, &shelf));
    assert!(holds(&LegacyParameters { filter: Some([].into()), ..Default::default() }, &shelf));
}

#[test]
fn expected_is_a_condition_of_every_write() {
    let sold = |exists, text: Option<&str>| {
        expected("sold", ExpectedValue { exists, value: text.map(value), ..Default::default() })
    };
    let cases = [
        (sold(Some(false), None), "attribute_not_exists(#0)"),
        (sold(None, Some("1")), "#0=:0"),
        (sold(Some(true), Some("1")), "#0=:0"),
        (
            expected(
                "sold",
                ExpectedValue {
                    operator: Some(ComparisonOperator::Less),
                    value: Some(1.into()),
                    ..Default::default()
                },
            ),
            "#0<:0",
        ),
    ];
    for (legacy, text) in cases {
        let (mut put, mut delete, mut update) =
            (PutItem::default(), DeleteItem::default(), UpdateItem::default());
        put.convert_legacy(&legacy).expect("a condition");
        delete.convert_legacy(&legacy).expect("a condition");
        update.convert_legacy(&legacy).expect("a condition");
        let texts =
            [put.condition_expression, delete.condition_expression, update.condition_expression];
        assert_eq!(texts, [(); 3].map(|()| Some(text.to_owned())));
        assert_eq!(put.expression_attribute_names["#0"], "sold");
        assert_eq!(update.update_expression, None);
    }
}

#[test]
fn each_action_updates_as_documented() {
    let old = item(r#"{n: 1, s: "x", set: <1, 2>, list: [1]}"#);
    let (put, add, delete) = (UpdateAction::Put, UpdateAction::Add, UpdateAction::Delete);
    let cases = [
        ("n", put, Some(r#""new""#), r#"{list: [1], n: "new", s: "x", set: <1, 2>}"#),
        ("n", add, Some("4"), r#"{list: [1], n: 5, s: "x", set: <1, 2>}"#),
        ("m", add, Some("4"), r#"{list: [1], m: 4, n: 1, s: "x", set: <1, 2>}"#),
        ("set", add, Some("<3>"), r#"{list: [1], n: 1, s: "x", set: <1, 2, 3>}"#),
        ("list", add, Some("[2, 3]"), r#"{list: [1, 2, 3], n: 1, s: "x", set: <1, 2>}"#),
        ("more", add, Some("[2]"), r#"{list: [1], more: [2], n: 1, s: "x", set: <1, 2>}"#),
        ("s", delete, None, "{list: [1], n: 1, set: <1, 2>}"),
        ("set", delete, Some("<1, 9>"), r#"{list: [1], n: 1, s: "x", set: <2>}"#),
    ];
    for (name, action, text, outcome) in cases {
        let new = updated(&updates([(name, update(action, text))]), &old).expect("an update");
        assert_eq!(show_item(&new), outcome);
    }
    for (name, action, text) in [("s", add, "1"), ("n", delete, "<1>"), ("n", add, "[1]")] {
        let outcome = updated(&updates([(name, update(action, Some(text)))]), &old);
        assert_eq!(refused(outcome), "Type mismatch for attribute to update");
    }
    let all = updates([
        ("n", update(add, Some("1"))),
        ("s", update(delete, None)),
        ("set", update(delete, Some("<1>"))),
        ("t", update(put, Some("true"))),
    ]);
    assert_eq!(
        show_item(&updated(&all, &old).expect("an update")),
        "{list: [1], n: 2, set: <2>, t: true}"
    );
}

#[test]
fn a_query_takes_key_conditions_beside_expressions() {
    let key = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    let schema = KeySchema::new(key("order", KeyType::S), Some(key("line", KeyType::N)));
    let mut query = Query {
        filter_expression: Some("#0 > :0".into()),
        expression_attribute_names: [("#0".to_owned(), "price".to_owned())].into(),
        expression_attribute_values: [(":0".to_owned(), 5.into())].into(),
        ..Query::default()
    };
    let legacy = key_conditions([("order", r#"EQ "o-1""#), ("line", "BETWEEN 1, 3")]);
    query.convert_legacy(&legacy).expect("key conditions");
    query.prepare(&schema).expect("a query");
    assert_eq!(query.filter_expression.as_deref(), Some("#0 > :0"));
    assert_eq!(query.key_condition_expression, "#1 BETWEEN :1 AND :2 AND #2=:3");

    let filtered = |conditions| {
        let mut query = Query::default();
        let legacy = LegacyParameters { filter: filter(conditions).filter, ..legacy.clone() };
        query.convert_legacy(&legacy)?;
        query.prepare(&schema).map_err(|error| legacy.reword(error))
    };
    filtered([("price", "GT 5")]).expect("a query");
    assert_eq!(
        refused(filtered([("line", "GT 5")])),
        "QueryFilter can only contain non-primary key attributes: Primary key attribute: line"
    );
}

#[test]
fn attributes_to_get_are_names_and_not_paths() {
    let attributes_to_get = Some(vec!["a.b".to_owned(), "name".to_owned()]);
    let legacy = LegacyParameters { attributes_to_get, ..LegacyParameters::default() };
    let mut get = GetItem::default();
    get.convert_legacy(&legacy).expect("a projection");
    let text = get.projection_expression.expect("a projection");
    let given = (&get.expression_attribute_names, &Values::new());
    let projection = parse(&text, given, Projection::parse);
    let whole = Item::from(["a", "a.b", "name"].map(|name| (name.to_owned(), 1.into())));
    assert_eq!(projection.project(&whole).into_keys().collect::<Vec<_>>(), ["a.b", "name"]);
}
