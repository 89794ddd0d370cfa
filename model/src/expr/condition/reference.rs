//! The plain evaluation of a test on a decoded item. Property tests compare `eval` with it.

use std::cmp::Ordering;

use super::{Comparator, Operand, Predicate, order};
use crate::value::AttributeValue::{self, B, Bs, L, M, N, Ns, S, Ss};
use crate::value::Item;

pub(in crate::expr) fn holds(predicate: &Predicate, item: &Item) -> bool {
    let get = |operand: &Operand| match operand {
        Operand::Source(source) => source.get(item).cloned(),
        Operand::Size(source) => Some((size(source.get(item)?)? as i64).into()),
    };
    let both = |a, b| get(a).zip(get(b));
    let is_equal = |a, b| both(a, b).is_some_and(|(a, b)| a == b);
    let is = |a, test: fn(Ordering) -> bool, b| {
        both(a, b).and_then(|(a, b)| order(&a, &b)).is_some_and(test)
    };
    match predicate {
        Predicate::Compare(a, Comparator::Equal, b) => is_equal(a, b),
        Predicate::Compare(a, Comparator::NotEqual, b) => !is_equal(a, b),
        Predicate::Compare(a, Comparator::Less, b) => is(a, Ordering::is_lt, b),
        Predicate::Compare(a, Comparator::LessOrEqual, b) => is(a, Ordering::is_le, b),
        Predicate::Compare(a, Comparator::Greater, b) => is(a, Ordering::is_gt, b),
        Predicate::Compare(a, Comparator::GreaterOrEqual, b) => is(a, Ordering::is_ge, b),
        Predicate::Between(a, b, c) => is(b, Ordering::is_le, a) && is(a, Ordering::is_le, c),
        Predicate::In(a, others) => others.iter().any(|b| is_equal(a, b)),
        Predicate::Exists(path) => path.get(item).is_some(),
        Predicate::NotExists(path) => path.get(item).is_none(),
        Predicate::HasType(a, wanted) => get(a).is_some_and(|a| a.attribute_type() == *wanted),
        Predicate::BeginsWith(a, b) => match both(a, b) {
            Some((S(a), S(b))) => a.starts_with(&b),
            Some((B(a), B(b))) => a.starts_with(&b),
            _ => false,
        },
        Predicate::Contains(a, b) => match both(a, b) {
            Some((S(a), S(b))) => a.contains(&b),
            Some((B(a), B(b))) => b.is_empty() || a.windows(b.len()).any(|part| part == b),
            Some((Ss(a), S(b))) => a.contains(&b),
            Some((Ns(a), N(b))) => a.contains(&b),
            Some((Bs(a), B(b))) => a.contains(&b),
            Some((L(a), b)) => a.contains(&b),
            _ => false,
        },
    }
}

fn size(value: &AttributeValue) -> Option<usize> {
    match value {
        S(text) => Some(text.encode_utf16().count()),
        B(bytes) => Some(bytes.len()),
        Ss(set) => Some(set.len()),
        Ns(set) => Some(set.len()),
        Bs(set) => Some(set.len()),
        L(list) => Some(list.len()),
        M(map) => Some(map.len()),
        _ => None,
    }
}
