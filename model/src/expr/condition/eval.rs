//! Evaluates a condition on the bytes of a stored item.
//!
//! # Cost
//! Only the attributes that the condition names are read, and nothing is decoded.
//!
//! A text of 4 KB can repeat the same comparison two thousand times, as in
//! `a IN (b, b, ..) OR a IN (b, b, ..)`. Each one could read two values of 200 KB. So results for
//! large values are cached during the evaluation. The remaining comparisons have different
//! operands. Most of these are small, because they are parts of one item and of 2 MB of
//! substitutions.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::io::Write as _;

use super::{Comparator, Operand, Predicate, Source, Step};
use crate::codec::EncodedItem;
use crate::codec::stored::{Malformed, StoredValue};
use crate::expr::lookup::Lookup;
use crate::number::canonical;
use crate::value::AttributeType::{B, Bool, Bs, L, M, N, Ns, Null, S, Ss};

type Result<T> = std::result::Result<T, Malformed>;

/// Results are cached for values of more bytes than this.
const LARGE_BYTES: usize = 1024;

/// An operation whose result is cached. The cache key has two operands, so `Size` uses its single
/// operand for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    Equal,
    Contains,
    Size,
}

/// The value of an operand.
#[derive(Clone, Copy)]
enum Value<'a> {
    /// A part of the item or of the condition. It does not move, so its address identifies it.
    Borrowed(StoredValue<'a>),
    /// The result of `size`: the text of a number, and its length.
    Size([u8; 20], u8),
}

impl Value<'_> {
    fn of_size(size: usize) -> Self {
        let mut text = std::io::Cursor::new([0; 20]);
        // 20 digits are enough for 64 bits.
        let _ = write!(text, "{size}");
        Self::Size(*text.get_ref(), text.position() as u8)
    }

    fn get(&self) -> StoredValue<'_> {
        match self {
            Self::Borrowed(value) => *value,
            Self::Size(text, len) => StoredValue { kind: N, bytes: &text[..usize::from(*len)] },
        }
    }
}

/// The evaluation of one condition for one item.
pub(super) struct Evaluation<'a> {
    item: Lookup<'a>,
    results: BTreeMap<(Operation, *const [u8], *const [u8]), usize>,
}

impl<'a> Evaluation<'a> {
    pub(super) fn new(item: &'a EncodedItem) -> Self {
        Self { item: Lookup::new(item), results: BTreeMap::new() }
    }

    /// Executes the program of a condition.
    pub(super) fn run(&mut self, steps: &'a [Step]) -> Result<bool> {
        let mut result = false;
        let mut at = 0;
        while let Some(step) = steps.get(at) {
            at += 1;
            match step {
                Step::Test(predicate) => result = self.test(predicate)?,
                Step::Not => result = !result,
                // Steps only skip forward, so the loop terminates.
                Step::SkipIfFalse(to) if !result => at = at.max(*to),
                Step::SkipIfTrue(to) if result => at = at.max(*to),
                Step::SkipIfFalse(_) | Step::SkipIfTrue(_) => {}
            }
        }
        Ok(result)
    }

    fn test(&mut self, predicate: &'a Predicate) -> Result<bool> {
        Ok(match predicate {
            Predicate::Compare(a, comparator, b) => {
                let a = self.operand(a)?;
                self.compare(a, *comparator, b)?
            }
            Predicate::Between(value, lower, upper) => {
                let value = self.operand(value)?;
                self.compare(value, Comparator::GreaterOrEqual, lower)?
                    && self.compare(value, Comparator::LessOrEqual, upper)?
            }
            Predicate::In(value, others) => {
                let value = self.operand(value)?;
                any(others.iter().map(|other| self.compare(value, Comparator::Equal, other)))?
            }
            Predicate::Exists(path) => self.item.get(path)?.is_some(),
            Predicate::NotExists(path) => self.item.get(path)?.is_none(),
            Predicate::HasType(operand, wanted) => {
                self.operand(operand)?.is_some_and(|value| value.get().kind == *wanted)
            }
            Predicate::BeginsWith(a, b) => {
                let both = self.operand(a)?.zip(self.operand(b)?);
                both.is_some_and(|(a, b)| begins_with(a.get(), b.get()))
            }
            Predicate::Contains(a, b) => {
                let Some((a, b)) = self.operand(a)?.zip(self.operand(b)?) else { return Ok(false) };
                self.cached(Operation::Contains, a, b, || contains(a.get(), b.get()))? == 1
            }
        })
    }

    #[inline(always)]
    fn operand(&mut self, operand: &'a Operand) -> Result<Option<Value<'a>>> {
        let (Operand::Source(source) | Operand::Size(source)) = operand;
        let encoded = match source {
            Source::Path(path) => self.item.get(path)?,
            Source::Value(constant) => Some(constant.encoded()),
        };
        let Some(stored) = encoded.map(StoredValue::parse).transpose()? else { return Ok(None) };
        let value = Value::Borrowed(stored);
        Ok(match (operand, stored.kind) {
            (Operand::Source(_), _) => Some(value),
            (Operand::Size(_), N | Bool | Null) => None,
            (Operand::Size(_), S | B | Ss | Ns | Bs | L | M) => {
                Some(Value::of_size(self.cached(Operation::Size, value, value, || size(stored))?))
            }
        })
    }

    #[inline(always)]
    fn compare(&mut self, a: Option<Value<'a>>, by: Comparator, b: &'a Operand) -> Result<bool> {
        let Some((a, b)) = a.zip(self.operand(b)?) else { return Ok(by == Comparator::NotEqual) };
        let mut equal = || self.cached(Operation::Equal, a, b, || Ok(a.get() == b.get()));
        Ok(match by {
            Comparator::Equal => equal()? == 1,
            Comparator::NotEqual => equal()? == 0,
            Comparator::Less => order(a.get(), b.get()).is_some_and(Ordering::is_lt),
            Comparator::LessOrEqual => order(a.get(), b.get()).is_some_and(Ordering::is_le),
            Comparator::Greater => order(a.get(), b.get()).is_some_and(Ordering::is_gt),
            Comparator::GreaterOrEqual => order(a.get(), b.get()).is_some_and(Ordering::is_ge),
        })
    }

    /// Returns the result of `compute`. For a large value, it runs once for each pair of operands.
    #[inline(always)]
    fn cached<T: Into<usize>>(
        &mut self,
        operation: Operation,
        a: Value<'a>,
        b: Value<'a>,
        compute: impl FnOnce() -> Result<T>,
    ) -> Result<usize> {
        let key = match (a, b) {
            // An empty value can share its address with one of another type.
            (Value::Borrowed(a), Value::Borrowed(b))
                if a.bytes.len() > LARGE_BYTES && !b.bytes.is_empty() =>
            {
                (operation, std::ptr::from_ref(a.bytes), std::ptr::from_ref(b.bytes))
            }
            _ => return compute().map(Into::into),
        };
        if let Some(result) = self.results.get(&key) {
            return Ok(*result);
        }
        Ok(*self.results.entry(key).or_insert(compute()?.into()))
    }

    /// The number of cached results.
    #[cfg(test)]
    pub(super) fn cache_len(&self) -> usize {
        self.results.len()
    }
}

fn any(mut tests: impl Iterator<Item = Result<bool>>) -> Result<bool> {
    tests.find(|result| *result != Ok(false)).unwrap_or(Ok(false))
}

/// The order of two values. `None` if their types differ or have no order.
fn order(a: StoredValue<'_>, b: StoredValue<'_>) -> Option<Ordering> {
    match (a.kind, b.kind) {
        (S, S) | (B, B) => Some(a.bytes.cmp(b.bytes)),
        (N, N) => Some(canonical::compare(a.bytes, b.bytes)),
        _ => None,
    }
}

fn begins_with(value: StoredValue<'_>, prefix: StoredValue<'_>) -> bool {
    matches!((value.kind, prefix.kind), (S, S) | (B, B)) && value.bytes.starts_with(prefix.bytes)
}

/// Whether a string or binary contains another one, or a set or list contains an element. The time
/// is linear in their lengths.
fn contains(value: StoredValue<'_>, part: StoredValue<'_>) -> Result<bool> {
    match (value.kind, part.kind) {
        (S, S) | (B, B) => Ok(memchr::memmem::find(value.bytes, part.bytes).is_some()),
        (Ss, S) | (Ns, N) | (Bs, B) => any(value.elements().map(|it| Ok(it? == part.bytes))),
        (L, _) => any(value.elements().map(|it| Ok(StoredValue::parse(it?)? == part))),
        _ => Ok(false),
    }
}

/// The result of `size`: UTF-16 code units, bytes or elements.
fn size(value: StoredValue<'_>) -> Result<usize> {
    // The first byte of a character counts one unit, or two if the character has four bytes.
    let units = |byte: &u8| usize::from(byte & 0xc0 != 0x80) + usize::from(*byte >= 0xf0);
    match value.kind {
        S => Ok(value.bytes.iter().map(units).sum()),
        B => Ok(value.bytes.len()),
        _ => value.elements().map(|element| element.map(|_| 1)).sum(),
    }
}
