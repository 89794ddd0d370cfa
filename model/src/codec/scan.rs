//! Checks and measures canonical items in one pass, without allocating.
//!
//! The result is the item's size, or `None` if the bytes are not canonical for any reason.
//! [`decode`](super::decode) then decides whether the item is valid. So the two can only disagree
//! if this module accepts an invalid item, which the property tests check.

use std::fmt::Write as _;

use super::field;
use super::wire::{Reader, delimited_tag, varint_tag};
use crate::limits::{ATTRIBUTE_NAME_BYTES_MAX, deeper};
use crate::number::Number;
use crate::size::{CONTAINER_BYTES, ELEMENT_BYTES, SCALAR_BYTES};

/// Returns the total size of the entries of an item or a map, including names, and the number of
/// entries. `None` if they are not canonical.
pub(super) fn entries(message: &[u8], level: usize) -> Option<(usize, usize)> {
    let mut reader = Reader::new(message);
    let (mut size, mut count) = (0, 0);
    let mut last: Option<&[u8]> = None;
    while !reader.is_empty() {
        let mut entry = Reader::new(reader.minimal_delimited(delimited_tag(field::ENTRIES))?);
        let name = entry.minimal_delimited(delimited_tag(field::KEY))?;
        let value = entry.minimal_delimited(delimited_tag(field::VALUE))?;
        let name_fits = (1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len());
        if !name_fits || !entry.is_empty() || last.is_some_and(|last| last >= name) {
            return None;
        }
        std::str::from_utf8(name).ok()?;
        last = Some(name);
        size += name.len() + self::value(value, level)?;
        count += 1;
    }
    Some((size, count))
}

/// Returns the size of an attribute value at this nesting level. `None` if it is not canonical.
fn value(message: &[u8], level: usize) -> Option<usize> {
    const BOOL: u8 = varint_tag(field::BOOL);
    const NULL: u8 = varint_tag(field::NULL);
    let mut reader = Reader::new(message);
    let tag = *message.first()?;
    if tag == BOOL || tag == NULL {
        reader.byte()?;
        let truth = reader.byte()?;
        let valid = if tag == BOOL { truth <= 1 } else { truth == 1 };
        return (valid && reader.is_empty()).then_some(SCALAR_BYTES);
    }
    let bytes = reader.minimal_delimited(tag)?;
    if !reader.is_empty() {
        return None;
    }
    const S: u8 = delimited_tag(field::S);
    const N: u8 = delimited_tag(field::N);
    const B: u8 = delimited_tag(field::B);
    const SS: u8 = delimited_tag(field::SS);
    const NS: u8 = delimited_tag(field::NS);
    const BS: u8 = delimited_tag(field::BS);
    const L: u8 = delimited_tag(field::L);
    const M: u8 = delimited_tag(field::M);
    match tag {
        S => std::str::from_utf8(bytes).ok().map(str::len),
        N => number(bytes).map(|number| number.size()),
        B => Some(bytes.len()),
        SS => set(bytes, |bytes| std::str::from_utf8(bytes).ok(), |text| text.len()),
        NS => set(bytes, number, Number::size),
        BS => set(bytes, Some, |bytes| bytes.len()),
        L => list(bytes, deeper(level).ok()?),
        M => {
            let (size, count) = entries(bytes, deeper(level).ok()?)?;
            Some(CONTAINER_BYTES + ELEMENT_BYTES * count + size)
        }
        _ => None,
    }
}

fn list(message: &[u8], level: usize) -> Option<usize> {
    let mut reader = Reader::new(message);
    let (mut size, mut count) = (0, 0);
    while !reader.is_empty() {
        size += value(reader.minimal_delimited(delimited_tag(field::VALUES))?, level)?;
        count += 1;
    }
    Some(CONTAINER_BYTES + ELEMENT_BYTES * count + size)
}

/// Returns the size of a set. `None` if it is empty or its elements are not strictly ascending.
fn set<'a, T: Ord>(
    message: &'a [u8],
    read: impl Fn(&'a [u8]) -> Option<T>,
    size_of: impl Fn(&T) -> usize,
) -> Option<usize> {
    let mut reader = Reader::new(message);
    let mut last: Option<T> = None;
    let mut size = 0;
    while !reader.is_empty() {
        let member = read(reader.minimal_delimited(delimited_tag(field::VALUES))?)?;
        if last.is_some_and(|last| last >= member) {
            return None;
        }
        size += size_of(&member);
        last = Some(member);
    }
    last.is_some().then_some(size)
}

/// Parses a number. `None` if the text is not canonical.
fn number(text: &[u8]) -> Option<Number> {
    /// A writer that compares its output with the expected bytes instead of storing it. A write
    /// fails at the first mismatch.
    struct Expected<'a>(&'a [u8]);
    impl std::fmt::Write for Expected<'_> {
        fn write_str(&mut self, text: &str) -> std::fmt::Result {
            self.0 = self.0.strip_prefix(text.as_bytes()).ok_or(std::fmt::Error)?;
            Ok(())
        }
    }
    let number: Number = std::str::from_utf8(text).ok()?.parse().ok()?;
    let mut expected = Expected(text);
    write!(expected, "{number}").ok()?;
    expected.0.is_empty().then_some(number)
}
