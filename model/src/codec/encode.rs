//! Encodes items in canonical form.

use std::io::Write as _;

use super::field;
use super::wire::{delimited_tag, put_delimited, put_nested, varint_tag};
use crate::number::Number;
use crate::value::{AttributeValue, Item};

/// Appends the entries of an item or a map, which are both in field 1.
pub(crate) fn put_entries(out: &mut Vec<u8>, entries: &Item) {
    for (name, value) in entries {
        put_entry(out, name.as_bytes(), |out| put_value(out, value));
    }
}

/// Appends an entry of an item or a map, whose value `value` appends.
pub(crate) fn put_entry<T>(
    out: &mut Vec<u8>,
    name: &[u8],
    value: impl FnOnce(&mut Vec<u8>) -> T,
) -> T {
    put_nested(out, delimited_tag(field::ENTRIES), |out| {
        put_delimited(out, delimited_tag(field::KEY), name);
        put_nested(out, delimited_tag(field::VALUE), value)
    })
}

/// Appends a value that is a map.
pub(crate) fn put_map<T>(out: &mut Vec<u8>, entries: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    put_nested(out, delimited_tag(field::M), entries)
}

/// Appends a value that is a list.
pub(crate) fn put_list<T>(out: &mut Vec<u8>, elements: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    put_nested(out, delimited_tag(field::L), elements)
}

/// Appends an element of a list, whose value `value` appends.
pub(crate) fn put_list_element<T>(out: &mut Vec<u8>, value: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    put_nested(out, delimited_tag(field::VALUES), value)
}

/// Appends an attribute value, which has exactly one field.
pub(super) fn put_value(out: &mut Vec<u8>, value: &AttributeValue) {
    match value {
        AttributeValue::S(text) => put_delimited(out, delimited_tag(field::S), text.as_bytes()),
        AttributeValue::N(number) => put_number(out, delimited_tag(field::N), number),
        AttributeValue::B(bytes) => put_delimited(out, delimited_tag(field::B), bytes),
        AttributeValue::Bool(value) => {
            out.extend_from_slice(&[varint_tag(field::BOOL), u8::from(*value)]);
        }
        AttributeValue::Null => out.extend_from_slice(&[varint_tag(field::NULL), 1]),
        AttributeValue::Ss(set) => put_nested(out, delimited_tag(field::SS), |out| {
            for text in set {
                put_delimited(out, delimited_tag(field::VALUES), text.as_bytes());
            }
        }),
        AttributeValue::Ns(set) => put_nested(out, delimited_tag(field::NS), |out| {
            for number in set {
                put_number(out, delimited_tag(field::VALUES), number);
            }
        }),
        AttributeValue::Bs(set) => put_nested(out, delimited_tag(field::BS), |out| {
            for bytes in set {
                put_delimited(out, delimited_tag(field::VALUES), bytes);
            }
        }),
        AttributeValue::L(list) => put_list(out, |out| {
            for value in list {
                put_list_element(out, |out| put_value(out, value));
            }
        }),
        AttributeValue::M(map) => put_map(out, |out| put_entries(out, map)),
    }
}

/// Appends a number's canonical text without allocating a `String`.
fn put_number(out: &mut Vec<u8>, tag: u8, number: &Number) {
    put_nested(out, tag, |out| {
        // Writing into memory cannot fail.
        let _ = write!(out, "{number}");
    });
}
