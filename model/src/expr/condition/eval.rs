//! Evaluates a condition for an item.
//!
//! # Cost
//! A text of 4 KB can repeat the same comparison two thousand times, as in
//! `a IN (b, b, ..) OR a IN (b, b, ..)`. Each one could read two values of 200 KB. So results for
//! large values are cached during the evaluation (see [`ResultCache`]). The remaining comparisons
//! have different operands. Most of these are small, because they are parts of one item and of 2 MB
//! of substitutions. Apart from the cache, only the search for a binary in a binary allocates.

use std::borrow::Cow;
use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::{Comparator, Operand, Predicate, Step};
use crate::number::Number;
use crate::value::{AttributeValue, Item};

/// Results are cached for strings and binaries longer than this many bytes, and for all sets, lists
/// and maps.
const LARGE_BYTES: usize = 1024;

/// An operation whose result is cached. The cache key has two operands, so `Size` uses its single
/// operand for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CachedOperation {
    Equal,
    Contains,
    Size,
}

/// Identifies a value in the cache by its memory address. Values in the item and in the condition
/// do not move during an evaluation.
type ValueAddress = *const AttributeValue;

/// Caches the results of operations on large values, so that each operation runs once for each pair
/// of operands.
#[derive(Default)]
pub(super) struct ResultCache {
    results: RefCell<BTreeMap<(CachedOperation, ValueAddress, ValueAddress), usize>>,
}

impl ResultCache {
    /// Returns the cached result, or the result of `compute`.
    fn get_or_compute(
        &self,
        operation: CachedOperation,
        (a, b): (&Cow<'_, AttributeValue>, &Cow<'_, AttributeValue>),
        compute: impl FnOnce() -> usize,
    ) -> usize {
        // Do not cache results for owned values: they are temporary, so another value could get the
        // same address.
        let (Cow::Borrowed(a), Cow::Borrowed(b)) = (a, b) else { return compute() };
        if !is_large(a) {
            return compute();
        }
        let key = (operation, std::ptr::from_ref(*a), std::ptr::from_ref(*b));
        *self.results.borrow_mut().entry(key).or_insert_with(compute)
    }

    #[expect(clippy::ptr_arg, reason = "the address of an owned value could be reused")]
    fn equal(&self, a: &Cow<'_, AttributeValue>, b: &Cow<'_, AttributeValue>) -> bool {
        self.get_or_compute(CachedOperation::Equal, (a, b), || usize::from(a == b)) == 1
    }

    #[expect(clippy::ptr_arg, reason = "the address of an owned value could be reused")]
    fn contains(&self, a: &Cow<'_, AttributeValue>, b: &Cow<'_, AttributeValue>) -> bool {
        self.get_or_compute(CachedOperation::Contains, (a, b), || usize::from(contains(a, b))) == 1
    }

    fn size(&self, value: &AttributeValue, text: &str) -> usize {
        let value = Cow::Borrowed(value);
        self.get_or_compute(CachedOperation::Size, (&value, &value), || text.encode_utf16().count())
    }

    /// The number of cached results.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.results.borrow().len()
    }
}

fn is_large(value: &AttributeValue) -> bool {
    match value {
        AttributeValue::S(text) => text.len() > LARGE_BYTES,
        AttributeValue::B(bytes) => bytes.len() > LARGE_BYTES,
        AttributeValue::N(_) | AttributeValue::Bool(_) | AttributeValue::Null => false,
        AttributeValue::Ss(_)
        | AttributeValue::Ns(_)
        | AttributeValue::Bs(_)
        | AttributeValue::L(_)
        | AttributeValue::M(_) => true,
    }
}

/// Executes the program of a condition.
pub(super) fn holds(steps: &[Step], item: &Item, cache: &ResultCache) -> bool {
    let mut result = false;
    let mut at = 0;
    while let Some(step) = steps.get(at) {
        at += 1;
        match step {
            Step::Test(predicate) => result = predicate.holds(item, cache),
            Step::Not => result = !result,
            // Steps only skip forward, so the loop terminates.
            Step::SkipIfFalse(to) if !result => at = at.max(*to),
            Step::SkipIfTrue(to) if result => at = at.max(*to),
            Step::SkipIfFalse(_) | Step::SkipIfTrue(_) => {}
        }
    }
    result
}

impl Predicate {
    fn holds(&self, item: &Item, cache: &ResultCache) -> bool {
        match self {
            Self::Compare(a, comparator, b) => {
                compare(a.get(item, cache), *comparator, b.get(item, cache), cache)
            }
            Self::Between(value, lower, upper) => {
                let value = value.get(item, cache);
                let (lower, upper) = (lower.get(item, cache), upper.get(item, cache));
                let Some(value) = value.as_deref() else { return false };
                lower.as_deref().and_then(|lower| order(lower, value)).is_some_and(Ordering::is_le)
                    && upper
                        .as_deref()
                        .and_then(|upper| order(value, upper))
                        .is_some_and(Ordering::is_le)
            }
            Self::In(value, others) => {
                let Some(value) = value.get(item, cache) else { return false };
                let is_it = |other: &Operand| {
                    other.get(item, cache).is_some_and(|other| cache.equal(&value, &other))
                };
                others.iter().any(is_it)
            }
            Self::Exists(path) => path.get(item).is_some(),
            Self::NotExists(path) => path.get(item).is_none(),
            Self::HasType(operand, wanted) => {
                operand.get(item, cache).is_some_and(|value| value.attribute_type() == *wanted)
            }
            Self::BeginsWith(value, prefix) => both(value, prefix, item, cache)
                .is_some_and(|(value, prefix)| begins_with(&value, &prefix)),
            Self::Contains(value, element) => both(value, element, item, cache)
                .is_some_and(|(value, element)| cache.contains(&value, &element)),
        }
    }
}

impl Operand {
    fn get<'a>(&'a self, item: &'a Item, cache: &ResultCache) -> Option<Cow<'a, AttributeValue>> {
        match self {
            Self::Source(source) => source.get(item).map(Cow::Borrowed),
            Self::Size(source) => {
                let size = i64::try_from(size(source.get(item)?, cache)?).ok()?;
                Some(Cow::Owned(AttributeValue::N(Number::from(size))))
            }
        }
    }
}

type Pair<'a> = (Cow<'a, AttributeValue>, Cow<'a, AttributeValue>);

/// The values of two operands. `None` if one of them has no value.
fn both<'a>(
    a: &'a Operand,
    b: &'a Operand,
    item: &'a Item,
    cache: &ResultCache,
) -> Option<Pair<'a>> {
    Some((a.get(item, cache)?, b.get(item, cache)?))
}

fn compare(
    a: Option<Cow<'_, AttributeValue>>,
    comparator: Comparator,
    b: Option<Cow<'_, AttributeValue>>,
    cache: &ResultCache,
) -> bool {
    let (Some(a), Some(b)) = (a, b) else { return comparator == Comparator::NotEqual };
    match comparator {
        Comparator::Equal => cache.equal(&a, &b),
        Comparator::NotEqual => !cache.equal(&a, &b),
        Comparator::Less => order(&a, &b).is_some_and(Ordering::is_lt),
        Comparator::LessOrEqual => order(&a, &b).is_some_and(Ordering::is_le),
        Comparator::Greater => order(&a, &b).is_some_and(Ordering::is_gt),
        Comparator::GreaterOrEqual => order(&a, &b).is_some_and(Ordering::is_ge),
    }
}

/// The order of two values. `None` if their types differ or have no order.
pub(crate) fn order(a: &AttributeValue, b: &AttributeValue) -> Option<Ordering> {
    match (a, b) {
        (AttributeValue::S(a), AttributeValue::S(b)) => Some(a.cmp(b)),
        (AttributeValue::N(a), AttributeValue::N(b)) => Some(a.cmp(b)),
        (AttributeValue::B(a), AttributeValue::B(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

fn begins_with(value: &AttributeValue, prefix: &AttributeValue) -> bool {
    match (value, prefix) {
        (AttributeValue::S(value), AttributeValue::S(prefix)) => value.starts_with(&**prefix),
        (AttributeValue::B(value), AttributeValue::B(prefix)) => value.starts_with(prefix),
        _ => false,
    }
}

/// Whether a string or binary contains another one, or a set or list contains an element.
fn contains(value: &AttributeValue, element: &AttributeValue) -> bool {
    match (value, element) {
        (AttributeValue::S(value), AttributeValue::S(part)) => value.contains(&**part),
        (AttributeValue::B(value), AttributeValue::B(part)) => contains_bytes(value, part),
        (AttributeValue::Ss(set), AttributeValue::S(element)) => set.contains(element),
        (AttributeValue::Ns(set), AttributeValue::N(element)) => set.contains(element),
        (AttributeValue::Bs(set), AttributeValue::B(element)) => set.contains(element),
        (AttributeValue::L(list), element) => list.contains(element),
        _ => false,
    }
}

/// Whether `bytes` contains `part`. The time is linear in their lengths (Knuth-Morris-Pratt).
/// Clients provide both, and a naive search in a binary of 400 KB could take minutes.
fn contains_bytes(bytes: &[u8], part: &[u8]) -> bool {
    if part.is_empty() || part.len() > bytes.len() {
        return part.is_empty();
    }
    // borders[i]: the length of the longest proper prefix of part[..=i] that is also its suffix.
    let mut borders = Vec::with_capacity(part.len());
    let mut matched = 0;
    for (at, byte) in part.iter().enumerate() {
        if at > 0 {
            matched = extend(part, &borders, matched, *byte);
        }
        borders.push(matched);
    }
    matched = 0;
    bytes.iter().any(|byte| {
        matched = extend(part, &borders, matched, *byte);
        matched == part.len()
    })
}

/// One step of Knuth-Morris-Pratt: given that the first `matched` bytes of `part` match, returns
/// the length of the match after reading `byte`.
fn extend(part: &[u8], borders: &[usize], mut matched: usize, byte: u8) -> usize {
    loop {
        if part.get(matched) == Some(&byte) {
            return matched + 1;
        }
        let Some(before) = matched.checked_sub(1) else { return 0 };
        matched = borders.get(before).copied().unwrap_or_default();
    }
}

/// The result of `size`: UTF-16 code units, bytes or elements.
fn size(value: &AttributeValue, cache: &ResultCache) -> Option<usize> {
    match value {
        AttributeValue::S(text) => Some(cache.size(value, text)),
        AttributeValue::B(bytes) => Some(bytes.len()),
        AttributeValue::Ss(set) => Some(set.len()),
        AttributeValue::Ns(set) => Some(set.len()),
        AttributeValue::Bs(set) => Some(set.len()),
        AttributeValue::L(list) => Some(list.len()),
        AttributeValue::M(map) => Some(map.len()),
        AttributeValue::N(_) | AttributeValue::Bool(_) | AttributeValue::Null => None,
    }
}
