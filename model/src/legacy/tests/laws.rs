//! Tests random legacy parameters against a simple reference implementation of DynamoDB's
//! documented behaviour.

use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// Picks from a few fixed values of different types, so that two picks are often equal.
fn any_value() -> impl Strategy<Value = AttributeValue> {
    let values = [
        "1",
        "2",
        "3",
        r#""""#,
        r#""a""#,
        r#""ab""#,
        r#"x"01""#,
        r#"x"0102""#,
        "true",
        "null",
        "<1, 2>",
        r#"<"a">"#,
        "[]",
        r#"[1, "a"]"#,
        "{a: 1}",
    ];
    select(values.map(value).to_vec())
}

fn any_item() -> impl Strategy<Value = Item> {
    btree_map(select(vec!["a", "b", "c", "d"]).prop_map(str::to_owned), any_value(), 0..4)
}

fn any_condition() -> impl Strategy<Value = Condition> {
    let operator = select(ComparisonOperator::ALL.to_vec());
    (operator, vec(any_value(), 0..3)).prop_map(|(operator, values)| Condition { operator, values })
}

fn any_update() -> impl Strategy<Value = AttributeUpdate> {
    let action = select(UpdateAction::ALL.to_vec());
    (action, proptest::option::of(any_value()))
        .prop_map(|(action, value)| AttributeUpdate { action, value })
}

fn contains(value: &AttributeValue, part: &AttributeValue) -> bool {
    match (value, part) {
        (AttributeValue::S(text), AttributeValue::S(part)) => text.contains(part.as_str()),
        (AttributeValue::B(bytes), AttributeValue::B(part)) => {
            part.is_empty() || bytes.windows(part.len()).any(|window| window == part)
        }
        (AttributeValue::Ss(set), AttributeValue::S(part)) => set.contains(part),
        (AttributeValue::Ns(set), AttributeValue::N(part)) => set.contains(part),
        (AttributeValue::L(list), part) => list.contains(part),
        _ => false,
    }
}

fn begins_with(value: &AttributeValue, prefix: &AttributeValue) -> bool {
    match (value, prefix) {
        (AttributeValue::S(text), AttributeValue::S(prefix)) => text.starts_with(prefix.as_str()),
        (AttributeValue::B(bytes), AttributeValue::B(prefix)) => bytes.starts_with(prefix),
        _ => false,
    }
}

/// Evaluates a legacy condition directly. `found` is the attribute's value, or `None` if it is
/// missing.
fn is_true(Condition { operator, values }: &Condition, found: Option<&AttributeValue>) -> bool {
    use ComparisonOperator as Is;
    let Some(found) = found else { return matches!(operator, Is::Null | Is::NotEqual) };
    let order = |at: usize| crate::expr::condition::order(found, &values[at]);
    match operator {
        Is::Null => false,
        Is::NotNull => true,
        Is::Equal => *found == values[0],
        Is::NotEqual => *found != values[0],
        Is::Less => order(0).is_some_and(|order| order.is_lt()),
        Is::LessOrEqual => order(0).is_some_and(|order| order.is_le()),
        Is::Greater => order(0).is_some_and(|order| order.is_gt()),
        Is::GreaterOrEqual => order(0).is_some_and(|order| order.is_ge()),
        Is::Between => {
            order(0).is_some_and(|order| order.is_ge())
                && order(1).is_some_and(|order| order.is_le())
        }
        Is::In => values.contains(found),
        Is::Contains => contains(found, &values[0]),
        Is::NotContains => !contains(found, &values[0]),
        Is::BeginsWith => begins_with(found, &values[0]),
    }
}

/// The attribute after an update. `None` if the types do not match.
fn after(update: &AttributeUpdate, old: Option<&AttributeValue>) -> Option<Option<AttributeValue>> {
    use AttributeValue::{L, N, Ns, Ss};
    let new = update.value.clone();
    Some(match (update.action, old, new) {
        (UpdateAction::Put, _, new) | (UpdateAction::Add, None, new) => new,
        (UpdateAction::Delete, _, None) | (UpdateAction::Delete, None, _) => None,
        (UpdateAction::Add, Some(N(old)), Some(N(new))) => Some(N(old.checked_add(&new).ok()?)),
        (UpdateAction::Add, Some(Ns(old)), Some(Ns(new))) => Some(Ns(old | &new)),
        (UpdateAction::Add, Some(Ss(old)), Some(Ss(new))) => Some(Ss(old | &new)),
        (UpdateAction::Add, Some(L(old)), Some(L(new))) => Some(L([old.as_slice(), &new].concat())),
        (UpdateAction::Delete, Some(Ns(old)), Some(Ns(new))) => {
            Some(Ns(old - &new)).filter(|left| *left != Ns([].into()))
        }
        (UpdateAction::Delete, Some(Ss(old)), Some(Ss(new))) => {
            Some(Ss(old - &new)).filter(|left| *left != Ss([].into()))
        }
        _ => return None,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn filters_mean_what_dynamodb_documents(
        conditions in btree_map(select(vec!["a", "b", "c"]).prop_map(str::to_owned), any_condition(), 0..4),
        any in any::<bool>(),
        item in any_item(),
    ) {
        let fits: BTreeMap<_, _> =
            conditions.into_iter().filter(|(_, condition)| condition.check().is_ok()).collect();
        let operator = if any { ConditionalOperator::Or } else { ConditionalOperator::And };
        let mut outcomes = fits.iter().map(|(name, condition)| is_true(condition, item.get(name)));
        let wanted = match fits.len() {
            0 => true,
            _ if any => outcomes.any(|outcome| outcome),
            _ => outcomes.all(|outcome| outcome),
        };
        let legacy = LegacyParameters {
            conditional_operator: (fits.len() > 1).then_some(operator),
            filter: Some(fits),
            ..LegacyParameters::default()
        };
        prop_assert_eq!(holds(&legacy, &item), wanted);
    }

    #[test]
    fn updates_mean_what_dynamodb_documents(
        updates in btree_map(select(vec!["a", "b", "c"]).prop_map(str::to_owned), any_update(), 0..4),
        item in any_item(),
    ) {
        let legacy =
            LegacyParameters { attribute_updates: Some(updates.clone()), ..Default::default() };
        let outcome = updated(&legacy, &item);
        if UpdateItem::default().convert_legacy(&legacy).is_err() {
            return Ok(());
        }
        let mut wanted = Some(item);
        for (name, update) in &updates {
            wanted = wanted.and_then(|mut item| {
                match after(update, item.get(name))? {
                    Some(new) => item.insert(name.clone(), new),
                    None => item.remove(name),
                };
                Some(item)
            });
        }
        prop_assert_eq!(outcome.ok(), wanted);
    }
}
