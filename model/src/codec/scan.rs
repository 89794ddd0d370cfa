//! Checks canonical items in one pass, without allocating.
//!
//! If the bytes are not canonical for any reason, [`decode`](super::decode) decides whether the
//! item is valid. So the two can only disagree if this module accepts an invalid item, which the
//! property tests check.

use std::cmp::Ordering;

use super::stored::{Malformed, StoredValue, nested};
use crate::limits::ATTRIBUTE_NAME_BYTES_MAX;
use crate::number::canonical::{self, is_canonical};
use crate::value::AttributeType;

/// Checks the entries of an item or a map, whose values have this nesting level.
pub(super) fn check_entries(map: StoredValue<'_>, level: usize) -> Result<(), Malformed> {
    // No name is empty, so the first is greater than this, too.
    let mut last: &[u8] = &[];
    for entry in map.entries() {
        let (name, value) = entry?;
        require(last.iter().lt(name) && name.len() <= ATTRIBUTE_NAME_BYTES_MAX && is_text(name))?;
        check_value(value, level)?;
        last = name;
    }
    Ok(())
}

#[inline]
fn check_value(message: &[u8], level: usize) -> Result<(), Malformed> {
    let value = StoredValue::parse(message)?;
    match value.kind {
        AttributeType::S => require(is_text(value.bytes)),
        AttributeType::N => require(is_canonical(value.bytes)),
        AttributeType::B | AttributeType::Bool | AttributeType::Null => Ok(()),
        AttributeType::Ss => check_set(value, is_text, Ord::cmp),
        AttributeType::Ns => check_set(value, is_canonical, canonical::compare),
        AttributeType::Bs => check_set(value, |_| true, Ord::cmp),
        AttributeType::L => check_list(value, nested(level)?),
        AttributeType::M => check_entries(value, nested(level)?),
    }
}

fn check_list(list: StoredValue<'_>, level: usize) -> Result<(), Malformed> {
    list.elements().try_for_each(|element| check_value(element?, level))
}

/// A set is not empty, and its elements are strictly ascending.
fn check_set(
    set: StoredValue<'_>,
    is_valid: fn(&[u8]) -> bool,
    order: fn(&[u8], &[u8]) -> Ordering,
) -> Result<(), Malformed> {
    let mut last = None;
    for element in set.elements() {
        let element = element?;
        require(is_valid(element) && last.is_none_or(|last| order(last, element).is_lt()))?;
        last = Some(element);
    }
    require(last.is_some())
}

#[inline]
fn is_text(bytes: &[u8]) -> bool {
    bytes.is_ascii() || simdutf8::basic::from_utf8(bytes).is_ok()
}

const fn require(is_true: bool) -> Result<(), Malformed> {
    if is_true { Ok(()) } else { Err(Malformed) }
}
