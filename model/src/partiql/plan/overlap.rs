//! Refuses a `WHERE` with alternatives that read the same items, such as `key = 'a' AND (sort > 1 OR sort < 4)`.
//!
//! DynamoDB reads each `OR` branch separately, and refuses branches that overlap. Stator could run such a statement, but
//! refuses it for compatibility.

use std::rc::Rc;

use crate::error::{Error, Result};
use crate::expr::SortCondition;
use crate::key::{KeyRange, partition_prefix, sort_range};
use crate::partiql::ast::{Condition, Operand};
use crate::schema::{KeyAttribute, KeySchema};
use crate::value::AttributeValue;

/// The maximum number of `OR` branches to check for overlap. A statement with more skips the check.
const ALTERNATIVES_MAX: usize = 100;
/// The maximum number of sort key conditions in one `OR` branch. A statement with more skips the overlap check.
const SORT_CONDITIONS_MAX: usize = 8;

/// The partition key value and the sort key conditions of one `OR` branch.
#[derive(Clone, Default)]
struct Keys<'a> {
    partition: Option<&'a AttributeValue>,
    sort: Vec<Rc<SortCondition>>,
}

/// Refuses a `WHERE` clause if two of its `OR` branches select overlapping key ranges. `conditions` are the operands of its top-level `AND`.
pub(super) fn refuse(conditions: &[Condition], schema: &KeySchema) -> Result<()> {
    let (true, Some(sort)) = (schema.more.is_empty(), &schema.sort) else { return Ok(()) };
    let keys = (&schema.partition, sort);
    let mut alternatives = vec![Keys::default()];
    for condition in conditions {
        let Some(parts) = split(condition, keys) else { return Ok(()) };
        let Some(joined) = join(alternatives, &parts) else { return Ok(()) };
        alternatives = joined;
    }
    let mut ranges: Vec<KeyRange> = Vec::new();
    for keys in &alternatives {
        // Skip the check if a branch has no partition key (the statement becomes a Scan) or an invalid key value (refused later).
        let Some(Ok(range)) = keys.range(schema) else { return Ok(()) };
        if ranges.iter().any(|other| overlap(other, &range)) {
            return Err(Error::validation(
                "Overlapping conditions with range keys are not supported in where clause",
            ));
        }
        ranges.push(range);
    }
    Ok(())
}

/// Expands a condition into its `OR` branches. Returns `None` if there are too many, or if a condition on a key is not a key range.
fn split<'a>(
    condition: &'a Condition,
    keys: (&KeyAttribute, &KeyAttribute),
) -> Option<Vec<Keys<'a>>> {
    let (partition, sort) = keys;
    let is_key = |name: &str| name == partition.name || name == sort.name;
    if !condition.attributes().into_iter().any(is_key) {
        return Some(vec![Keys::default()]);
    }
    let with_partition = |value| Keys { partition: Some(value), ..Keys::default() };
    let with_sort = |condition| Keys { sort: vec![Rc::new(condition)], ..Keys::default() };
    if let Some(value) = condition.value_of(&partition.name) {
        return Some(vec![with_partition(value)]);
    }
    match condition {
        Condition::All(parts) => {
            parts.iter().try_fold(vec![Keys::default()], |all, part| join(all, &split(part, keys)?))
        }
        Condition::Any(parts) => {
            let parts = parts.iter().map(|part| split(part, keys));
            let all: Vec<_> = parts.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect();
            (all.len() <= ALTERNATIVES_MAX).then_some(all)
        }
        Condition::In(operand, members) if members.len() <= ALTERNATIVES_MAX => {
            let is_partition = operand.is_attribute(&partition.name);
            if !is_partition && !operand.is_attribute(&sort.name) {
                return None;
            }
            let members = members.iter().map(|member| match member {
                Operand::Value(value) if is_partition => Some(with_partition(value)),
                Operand::Value(value) => Some(with_sort(SortCondition::Equal(value.clone()))),
                _ => None,
            });
            members.collect()
        }
        _ => Some(vec![with_sort(sort_condition(condition, &sort.name)?)]),
    }
}

/// Computes `left AND right` by pairing their `OR` branches, and drops pairs with different partition keys. Returns `None`
/// if the result is too large to check.
fn join<'a>(left: Vec<Keys<'a>>, right: &[Keys<'a>]) -> Option<Vec<Keys<'a>>> {
    if let [Keys { partition: None, sort }] = right
        && sort.is_empty()
    {
        return Some(left);
    }
    let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
    let pairs = pairs.filter(|(a, b)| {
        a.partition.is_none() || b.partition.is_none() || a.partition == b.partition
    });
    let joined = pairs.take(ALTERNATIVES_MAX + 1).map(|(a, b)| Keys {
        partition: a.partition.or(b.partition),
        sort: a.sort.iter().chain(&b.sort).cloned().collect(),
    });
    let joined: Vec<_> = joined.collect();
    let is_short = |keys: &Keys<'_>| keys.sort.len() <= SORT_CONDITIONS_MAX;
    (joined.len() <= ALTERNATIVES_MAX && joined.iter().all(is_short)).then_some(joined)
}

/// Converts a condition on the sort key `name` to a `SortCondition`. Returns `None` if it does not select one contiguous range.
fn sort_condition(condition: &Condition, name: &str) -> Option<SortCondition> {
    if !condition.is_range_of(name) {
        return None;
    }
    if let Some((operator, value)) = condition.comparison_of(name) {
        let value = value.clone();
        return Some(match operator {
            "=" => SortCondition::Equal(value),
            "<" => SortCondition::Less(value),
            "<=" => SortCondition::LessOrEqual(value),
            ">" => SortCondition::Greater(value),
            _ => SortCondition::GreaterOrEqual(value),
        });
    }
    match condition {
        Condition::Between(_, Operand::Value(lower), Operand::Value(upper)) => {
            Some(SortCondition::Between(lower.clone(), upper.clone()))
        }
        Condition::Test(Operand::Call(_, operands)) => match operands.last() {
            Some(Operand::Value(prefix)) => Some(SortCondition::BeginsWith(prefix.clone())),
            _ => None,
        },
        _ => None,
    }
}

impl Keys<'_> {
    /// The range to read. `None` without a partition key.
    fn range(&self, schema: &KeySchema) -> Option<Result<KeyRange>> {
        let partition = std::slice::from_ref(self.partition?);
        let prefix = match partition_prefix(schema, partition) {
            Ok(prefix) => prefix,
            Err(error) => return Some(Err(error)),
        };
        let whole = sort_range(schema, &prefix, &[], None);
        Some(self.sort.iter().fold(whole, |range, condition| {
            Ok(intersection(&range?, &sort_range(schema, &prefix, &[], Some(condition))?))
        }))
    }
}

fn intersection(a: &KeyRange, b: &KeyRange) -> KeyRange {
    let end = match (&a.end, &b.end) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.as_ref().or(b.as_ref()),
    };
    KeyRange { start: a.start.clone().max(b.start.clone()), end: end.cloned() }
}

fn overlap(a: &KeyRange, b: &KeyRange) -> bool {
    let both = intersection(a, b);
    both.end.is_none_or(|end| both.start < end)
}
