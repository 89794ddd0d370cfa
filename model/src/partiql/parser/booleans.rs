//! In PartiQL, a condition function is a Boolean value, as in `contains(tags, 'a') = false`.
//! Expressions cannot compare conditions, so this module writes such tests with `NOT`, `AND` and
//! `OR`. The result has at most two copies of each operand.

use crate::partiql::ast::{Condition, Operand};
use crate::value::AttributeValue;

const CONDITION_FUNCTIONS: [&str; 5] =
    ["attribute_exists", "attribute_not_exists", "attribute_type", "begins_with", "contains"];

fn is_condition(operand: &Operand) -> bool {
    matches!(operand, Operand::Call(name, _) if CONDITION_FUNCTIONS.contains(&name.as_str()))
}

pub(super) fn negate_if(negated: bool, condition: Condition) -> Condition {
    if negated { Condition::Not(Box::new(condition)) } else { condition }
}

/// Builds `a operator b`.
pub(super) fn compare(a: Operand, operator: &'static str, b: Operand) -> Condition {
    let (call, other) = match operator {
        "=" | "<>" if is_condition(&a) => (a, b),
        "=" | "<>" if is_condition(&b) => (b, a),
        _ => return Condition::Compare(a, operator, b),
    };
    let differs = operator == "<>";
    if matches!(other, Operand::Value(_)) {
        return with_results(call, |result| (other == literal(result)) != differs);
    }
    let both_are = |result| {
        Condition::All([&call, &other].map(|it| compare(it.clone(), "=", literal(result))).into())
    };
    negate_if(differs, Condition::Any(vec![both_are(true), both_are(false)]))
}

/// Builds `operand IN members`.
pub(super) fn member_of(operand: Operand, mut members: Vec<Operand>) -> Condition {
    // `IN` with one value becomes an equality, so that it can select a key.
    if members.len() == 1 {
        return compare(operand, "=", members.remove(0));
    }
    if is_condition(&operand) && members.iter().all(|it| matches!(it, Operand::Value(_))) {
        return with_results(operand, |result| members.contains(&literal(result)));
    }
    Condition::In(operand, members)
}

const fn literal(value: bool) -> Operand {
    Operand::Value(AttributeValue::Bool(value))
}

/// The condition that a call has an accepted result.
fn with_results(call: Operand, is_accepted: impl Fn(bool) -> bool) -> Condition {
    let test = Condition::Test(call);
    match [true, false].map(is_accepted) {
        [true, true] => Condition::Any(vec![test.clone(), negate_if(true, test)]),
        [false, false] => Condition::All(vec![test.clone(), negate_if(true, test)]),
        [_, negated] => negate_if(negated, test),
    }
}
