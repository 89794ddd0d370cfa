//! Expands the `OR` and `IN` of a `WHERE` clause into branches, each with the keys that it reads.
//!
//! `a AND (b OR c)` has the branches `a AND b` and `a AND c`. Alternatives that select no keys are
//! not expanded: they stay one condition, which becomes a filter.

use std::rc::Rc;

use crate::expr::SortCondition;
use crate::key::{KeyRange, sort_range};
use crate::partiql::ast::{Condition, Operand};
use crate::schema::KeySchema;
use crate::value::AttributeValue;

/// The maximum number of branches to expand.
const BRANCHES_MAX: usize = 100;
/// Replaces the encoded partition key in ranges, which are only compared within a partition key.
const ANY_PARTITION: &[u8] = &[0];

/// Conditions that an item must meet together.
#[derive(Clone)]
pub(super) struct Branch<'a> {
    /// The conditions. Branches share them, because a parameter can be large.
    pub(super) conditions: Vec<Rc<Condition>>,
    /// The value that the conditions require of each attribute of the partition key.
    pub(super) partition: Vec<Option<&'a AttributeValue>>,
    /// The range of sort keys that contains all matching items. `None` for all sort keys.
    pub(super) range: Option<KeyRange>,
    /// Whether `partition` and `range` express all conditions on key attributes.
    pub(super) is_exact: bool,
}

/// Whether every item that meets the condition has one of the values of `name` that it lists.
pub(super) fn lists_values(condition: &Condition, name: &str) -> bool {
    match condition {
        Condition::All(parts) => parts.iter().any(|part| lists_values(part, name)),
        Condition::Any(parts) => parts.iter().all(|part| lists_values(part, name)),
        Condition::In(operand, members) => operand.is_attribute(name) && are_values(members),
        _ => condition.value_of(name).is_some(),
    }
}

fn are_values(operands: &[Operand]) -> bool {
    operands.iter().all(|operand| matches!(operand, Operand::Value(_)))
}

/// Expands conditions that are joined by `AND`. Returns `None` if there are too many branches.
pub(super) fn of_all<'a>(
    conditions: &'a [Condition],
    schema: &KeySchema,
) -> Option<Vec<Branch<'a>>> {
    let factors = conditions.iter().map(|condition| expand(condition, schema));
    let mut factors = factors.collect::<Option<Vec<_>>>()?;
    // Short factors come first, because an equality can exclude most branches of a long one.
    factors.sort_by_key(Vec::len);
    let first = vec![Branch::unrestricted(schema)];
    factors.iter().try_fold(first, |product, factor| multiply(product, factor))
}

fn expand<'a>(condition: &'a Condition, schema: &KeySchema) -> Option<Vec<Branch<'a>>> {
    let is_key = |name: &str| schema.own_keys().any(|key| key.name == name);
    let names_key = condition.attributes().into_iter().any(is_key);
    let filter = || {
        let conditions = vec![Rc::new(condition.clone())];
        Branch { conditions, is_exact: !names_key, ..Branch::unrestricted(schema) }
    };
    let mut branches: Vec<_> = match condition {
        _ if !names_key => Vec::new(),
        Condition::All(parts) => return of_all(parts, schema),
        Condition::Any(parts) => {
            let parts = parts.iter().map(|part| expand(part, schema));
            parts.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect()
        }
        Condition::In(operand, members) if are_values(members) => {
            // Each branch gets a copy of the operand, so it must not contain a large value.
            if !schema.own_keys().any(|key| operand.is_attribute(&key.name)) {
                return Some(vec![filter()]);
            }
            let equal = |member: &'a Operand| {
                let Operand::Value(value) = member else { return None };
                let equality = Condition::Compare(operand.clone(), "=", member.clone());
                Some(Branch::of_test(equality, Some(value), schema))
            };
            members.iter().filter_map(equal).collect()
        }
        _ => {
            let value = schema.partition_keys().find_map(|key| condition.value_of(&key.name));
            return Some(vec![Branch::of_test(condition.clone(), value, schema)]);
        }
    };
    if !branches.iter().any(Branch::selects_keys) {
        return Some(vec![filter()]);
    }
    branches.retain(|branch| !branch.is_impossible(schema));
    (branches.len() <= BRANCHES_MAX).then_some(branches)
}

/// Computes `left AND right` by pairing their branches. It drops pairs with different partition
/// keys, and returns `None` if there are too many others.
fn multiply<'a>(mut left: Vec<Branch<'a>>, right: &[Branch<'a>]) -> Option<Vec<Branch<'a>>> {
    if let [only] = right {
        left.retain(|branch| branch.agrees_with(only));
        left.iter_mut().for_each(|branch| branch.restrict(only));
        return Some(left);
    }
    let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
    let pairs = pairs.filter(|(a, b)| a.agrees_with(b)).take(BRANCHES_MAX + 1);
    let joined = pairs.map(|(a, b)| {
        let mut both = a.clone();
        both.restrict(b);
        both
    });
    let joined: Vec<_> = joined.collect();
    (joined.len() <= BRANCHES_MAX).then_some(joined)
}

impl<'a> Branch<'a> {
    fn unrestricted(schema: &KeySchema) -> Self {
        let partition = schema.partition_keys().map(|_| None).collect();
        Self { conditions: Vec::new(), partition, range: None, is_exact: true }
    }

    /// The branch of one test of a key attribute. `value` is the operand of an equality.
    fn of_test(test: Condition, value: Option<&'a AttributeValue>, schema: &KeySchema) -> Self {
        let partition = schema.partition_keys().map(|key| test.value_of(&key.name).and(value));
        let partition: Vec<_> = partition.collect();
        let sort = schema.sort.as_ref().and_then(|key| sort_condition(&test, &key.name));
        // A value that no sort key can have selects no range. The request reports it, if needed.
        let range = sort.and_then(|sort| sort_range(schema, ANY_PARTITION, &[], Some(&sort)).ok());
        let branch = Self { conditions: vec![Rc::new(test)], partition, range, is_exact: true };
        Self { is_exact: branch.selects_keys(), ..branch }
    }

    fn selects_keys(&self) -> bool {
        self.range.is_some() || self.partition.iter().any(Option::is_some)
    }

    /// Whether this only asks for a value that no sort key can have. Without a range, it would read
    /// all sort keys in vain.
    fn is_impossible(&self, schema: &KeySchema) -> bool {
        let ([only], Some(sort)) = (&self.conditions[..], &schema.sort) else { return false };
        self.range.is_none() && only.value_of(&sort.name).is_some()
    }

    fn agrees_with(&self, other: &Self) -> bool {
        let mut values = self.partition.iter().zip(&other.partition);
        values.all(|(a, b)| a.is_none() || b.is_none() || a == b)
    }

    /// Adds the conditions of another branch.
    fn restrict(&mut self, other: &Self) {
        self.conditions.extend_from_slice(&other.conditions);
        for (own, other) in self.partition.iter_mut().zip(&other.partition) {
            *own = own.or(*other);
        }
        self.range = intersection(self.range.as_ref(), other.range.as_ref());
        self.is_exact &= other.is_exact;
    }

    /// Whether the ranges of two branches have a sort key in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let both = intersection(self.range.as_ref(), other.range.as_ref());
        both.is_none_or(|KeyRange { start, end }| end.is_none_or(|end| start < end))
    }
}

fn intersection(a: Option<&KeyRange>, b: Option<&KeyRange>) -> Option<KeyRange> {
    let (Some(a), Some(b)) = (a, b) else { return a.or(b).cloned() };
    let end = a.end.iter().chain(&b.end).min().cloned();
    Some(KeyRange { start: (&a.start).max(&b.start).clone(), end })
}

/// Converts a condition on the sort key `name`. Returns `None` unless it selects one range.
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
