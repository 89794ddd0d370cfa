//! A `SELECT` of several keys, such as `key IN ['a', 'b']` or `key = 'a' AND sort IN [1, 7]`.
//!
//! A request reads one item or one range, so this module splits such a statement into parts: one
//! request for each [branch](super::branches), in the order of the keys.
//!
//! DynamoDB refuses branches that read the same items, as in `sort > 1 OR sort < 4`, and so does
//! Stator. If it cannot decide whether they do, one part reads their whole partition key,
//! so that no item is returned twice.
//!
//! With too many branches, each part reads a whole partition key. With too many of those, one
//! request scans the table. The clause is then a filter, which the limits of expressions bound.

use std::cmp::Ordering;

use super::branches::{self, Branch, lists_values};
use super::check_key_type;
use crate::error::{Error, Result};
use crate::expr::condition::order;
use crate::expr::path::Path;
use crate::limits::IN_OPERANDS_MAX;
use crate::partiql::ast::{Condition, Operand};
use crate::schema::{KeyAttribute, KeySchema};

/// DynamoDB refuses statements with more branches, so its rule about overlaps ends here.
const DYNAMODB_BRANCHES_MAX: usize = 50;

/// The requests that a `WHERE` clause needs.
pub(super) struct Parts<'a> {
    /// The operands of the clause's top-level `AND`.
    conditions: &'a [Condition],
    schema: &'a KeySchema,
    /// The branches of each part, in the order of reading. Empty if the clause is not split.
    parts: Vec<Vec<Branch<'a>>>,
    partition_keys: usize,
    /// Whether two branches certainly read the same items.
    has_overlap: bool,
}

impl<'a> Parts<'a> {
    /// Splits a clause. The flags reverse the order of the partition keys, and of the sort keys.
    ///
    /// # Errors
    /// A partition key has the wrong type, or a list of keys is too long.
    pub(super) fn new(
        conditions: &'a [Condition],
        schema: &'a KeySchema,
        [partition_descends, sort_descends]: [bool; 2],
    ) -> Result<Self> {
        let mut split =
            Self { conditions, schema, parts: Vec::new(), partition_keys: 0, has_overlap: false };
        let is_listed =
            |key: &KeyAttribute| conditions.iter().any(|it| lists_values(it, &key.name));
        let has_alternatives = |it: &Condition| matches!(it, Condition::Any(_) | Condition::In(..));
        if !conditions.iter().any(has_alternatives) || !schema.partition_keys().all(is_listed) {
            return Ok(split);
        }
        let by_range = branches::of_all(conditions, schema);
        if by_range.is_none() && conditions.iter().any(has_long_list) {
            return Err(Error::validation(
                "Too many decomposed read operations for a given query.",
            ));
        }
        let is_exact = by_range.as_ref().is_some_and(|all| {
            all.len() <= DYNAMODB_BRANCHES_MAX && all.iter().all(|branch| branch.is_exact)
        });
        let by_partition_key =
            || branches::of_all(conditions, &KeySchema { sort: None, ..schema.clone() });
        let Some(mut branches) = by_range.or_else(by_partition_key) else { return Ok(split) };
        // A branch lacks its partition key only if the alternatives contradict themselves.
        if branches.iter().any(|branch| branch.partition.contains(&None)) {
            return Ok(split);
        }
        // Check the key types before sorting, because values of different types have no order.
        for branch in &branches {
            let mut values = schema.partition_keys().zip(branch.partition.iter().flatten());
            values.try_for_each(|(key, value)| check_key_type(key, value))?;
        }
        let directed = |ordering: Ordering, descends| match descends {
            true => ordering.reverse(),
            false => ordering,
        };
        branches.sort_by(|a, b| {
            let [start_a, start_b] = [a, b].map(|it| it.range.as_ref().map(|range| &range.start));
            let by_sort_key = directed(start_a.cmp(&start_b), sort_descends);
            directed(partition_order(a, b), partition_descends).then(by_sort_key)
        });
        let is_decided = is_exact && schema.sort.is_some() && schema.more.is_empty();
        for of_key in branches.chunk_by(|a, b| a.partition == b.partition) {
            split.partition_keys += 1;
            let mut all = of_key.iter().enumerate();
            if all.any(|(at, a)| of_key[..at].iter().any(|b| a.overlaps(b))) {
                split.has_overlap |= is_decided;
                split.parts.push(of_key.to_vec());
            } else {
                split.parts.extend(of_key.iter().map(|branch| vec![branch.clone()]));
            }
        }
        Ok(split)
    }

    /// The number of requests.
    pub(super) fn count(&self) -> usize {
        self.parts.len().max(1)
    }

    /// The number of partition keys among which the requests are split.
    pub(super) fn partition_keys(&self) -> usize {
        self.partition_keys.max(1)
    }

    /// Returns the conditions of the part with this index.
    pub(super) fn conditions(&self, part: usize) -> Result<Vec<Condition>> {
        match self.parts.get(part).map(Vec::as_slice) {
            None if self.parts.is_empty() => Ok(self.conditions.to_vec()),
            None | Some([]) => Err(Error::validation("The provided starting key is invalid")),
            Some([only]) => Ok(only.conditions.iter().map(|it| Condition::clone(it)).collect()),
            Some([first, ..]) => {
                let values = self.schema.partition_keys().zip(first.partition.iter().flatten());
                let equalities = values.map(|(key, value)| {
                    let attribute = Operand::Path(Path::new(key.name.as_str().into(), Vec::new()));
                    Condition::Compare(attribute, "=", Operand::Value((*value).clone()))
                });
                Ok(equalities.chain(self.conditions.iter().cloned()).collect())
            }
        }
    }

    /// Refuses branches that overlap.
    pub(super) fn check(&self) -> Result<()> {
        if self.has_overlap {
            return Err(Error::validation(
                "Overlapping conditions with range keys are not supported in where clause",
            ));
        }
        Ok(())
    }
}

fn partition_order(a: &Branch<'_>, b: &Branch<'_>) -> Ordering {
    let values = a.partition.iter().flatten().zip(b.partition.iter().flatten());
    values.filter_map(|(a, b)| order(a, b)).find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
}

/// Whether an `IN` has more members than a filter can have.
fn has_long_list(condition: &Condition) -> bool {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().any(has_long_list),
        Condition::In(_, members) => members.len() > IN_OPERANDS_MAX,
        _ => false,
    }
}
