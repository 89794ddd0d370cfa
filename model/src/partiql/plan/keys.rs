//! A `SELECT` of several partition keys, such as `key IN ['a', 'b']` or `key = 'a' AND sort > 1 OR key = 'b'`.
//!
//! A Query reads only one partition key, so this module splits such a statement into parts: one request for each key.

use std::cmp::Ordering;

use super::check_key_type;
use crate::error::{Error, Result};
use crate::expr::condition::order;
use crate::partiql::ast::{Condition, Operand};
use crate::schema::KeySchema;
use crate::value::AttributeValue;

/// DynamoDB's limit of partition keys in `IN`. A statement with more alternatives reads the whole table.
const KEYS_MAX: usize = 50;

/// Splits the conditions into one part per partition key, sorted by key. Returns the conditions of the part with index
/// `part`, and the number of parts.
pub(super) fn part(
    mut conditions: Vec<Condition>,
    schema: &KeySchema,
    part: usize,
    descending: bool,
) -> Result<(Vec<Condition>, usize)> {
    let mut keys = schema.partition_keys();
    let (Some(key), None) = (keys.next(), keys.next()) else { return Ok((conditions, 1)) };
    let is_equal = conditions.iter().any(|condition| condition.value_of(&key.name).is_some());
    let of_keys = conditions.iter().position(|condition| has_keys(condition, &key.name));
    let Some(at) = of_keys.filter(|_| !is_equal) else { return Ok((conditions, 1)) };

    // Group the `OR` branches by partition key, so that no item is returned twice.
    let mut parts: Vec<Vec<Condition>> = Vec::new();
    for condition in alternatives(conditions.remove(at)) {
        let value = value(&condition, &key.name);
        match parts.iter_mut().find(|part| self::value(&part[0], &key.name) == value) {
            Some(part) => part.push(condition),
            None => parts.push(vec![condition]),
        }
    }
    // Check the key types before sorting, because values of different types have no order.
    for value in parts.iter().filter_map(|part| value(&part[0], &key.name)) {
        check_key_type(key, value)?;
    }
    let ordering = |a: &[Condition], b: &[Condition]| {
        let [a, b] = [a, b].map(|part| value(&part[0], &key.name));
        a.zip(b).and_then(|(a, b)| order(a, b)).unwrap_or(Ordering::Equal)
    };
    parts.sort_by(|a, b| if descending { ordering(b, a) } else { ordering(a, b) });
    let count = parts.len();
    if part >= count {
        return Err(Error::validation("The provided starting key is invalid"));
    }
    let part = parts.swap_remove(part);
    if let [first, _, ..] = &part[..] {
        let equality = first.conjuncts().iter().find(|it| it.value_of(&key.name).is_some());
        conditions.extend(equality.cloned());
    }
    conditions.extend(Condition::any(part));
    Ok((Condition::all(conditions).map(Condition::into_conjuncts).unwrap_or_default(), count))
}

/// Whether the condition is an `OR` or `IN` with at most `KEYS_MAX` branches, each of which requires `key` to equal a value.
fn has_keys(condition: &Condition, key: &str) -> bool {
    match condition {
        Condition::Any(parts) => {
            parts.len() <= KEYS_MAX && parts.iter().all(|part| value(part, key).is_some())
        }
        Condition::In(operand, members) => {
            let are_values = members.iter().all(|member| matches!(member, Operand::Value(_)));
            members.len() <= KEYS_MAX && operand.is_attribute(key) && are_values
        }
        _ => false,
    }
}

fn alternatives(condition: Condition) -> Vec<Condition> {
    match condition {
        Condition::Any(parts) => parts,
        Condition::In(operand, members) => {
            let equal = |member| Condition::Compare(operand.clone(), "=", member);
            members.into_iter().map(equal).collect()
        }
        other => vec![other],
    }
}

/// Returns `value` if the condition is `key = value`, or an `AND` that contains this equality.
fn value<'a>(condition: &'a Condition, key: &str) -> Option<&'a AttributeValue> {
    condition.conjuncts().iter().find_map(|condition| condition.value_of(key))
}
