//! Decodes items from any valid encoding. For invalid items, the errors have DynamoDB's texts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::field;
use super::wire::{DELIMITED, Reader, VARINT, malformed};
use crate::error::{Error, Result};
use crate::limits::{ATTRIBUTE_NAME_BYTES_MAX, deeper};
use crate::number::Number;
use crate::value::{AttributeValue, Item};

/// The maximum length of a set in an error text, in bytes. DynamoDB shows the whole set, but error
/// texts are sent in response headers, whose size is limited.
const SHOWN_BYTES_MAX: usize = 1024;

/// Decodes a message. Decoded binaries are slices of it, not copies.
pub(super) struct Decoder<'a> {
    whole: &'a Bytes,
}

impl<'a> Decoder<'a> {
    pub(super) const fn new(whole: &'a Bytes) -> Self {
        Self { whole }
    }

    /// Decodes the map entries in field 1 of an item or a map. `level` is the nesting level of the
    /// entries' values.
    pub(super) fn entries(&self, message: &'a [u8], level: usize) -> Result<Item> {
        let mut entries = BTreeMap::new();
        let mut reader = Reader::new(message);
        while !reader.is_empty() {
            let (name, value) = entry(reader.only_field(u64::from(field::ENTRIES))?)?;
            let value = self.value(value, level)?;
            if entries.insert(name.to_owned(), value).is_some() {
                return Err(malformed("it has a duplicate attribute name"));
            }
        }
        Ok(entries)
    }

    /// Decodes an attribute value. `level` is its nesting level, which starts at 1.
    pub(super) fn value(&self, message: &'a [u8], level: usize) -> Result<AttributeValue> {
        if message.is_empty() {
            return Err(Error::validation(
                "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes",
            ));
        }
        let mut reader = Reader::new(message);
        let value = self.one_value(&mut reader, level)?;
        if !reader.is_empty() {
            return Err(Error::validation(
                "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported \
                 datatypes",
            ));
        }
        Ok(value)
    }

    fn one_value(&self, reader: &mut Reader<'a>, level: usize) -> Result<AttributeValue> {
        let (number, wire_type) = reader.tag()?;
        let number = u8::try_from(number).unwrap_or(0);
        if wire_type == VARINT && matches!(number, field::BOOL | field::NULL) {
            let truth = reader.varint()? != 0;
            return match (number, truth) {
                (field::BOOL, truth) => Ok(AttributeValue::Bool(truth)),
                (_, true) => Ok(AttributeValue::Null),
                (_, false) => Err(Error::validation(
                    "One or more parameter values were invalid: Null attribute value types must have the value of true",
                )),
            };
        }
        if wire_type != DELIMITED {
            return Err(malformed("an attribute value has an unknown field"));
        }
        let bytes = reader.delimited()?;
        Ok(match number {
            field::S => AttributeValue::S(text(bytes)?.to_owned()),
            field::N => AttributeValue::N(text(bytes)?.parse()?),
            field::B => AttributeValue::B(self.whole.slice_ref(bytes)),
            field::SS => AttributeValue::Ss(string_set(bytes)?),
            field::NS => AttributeValue::Ns(number_set(bytes)?),
            field::BS => AttributeValue::Bs(self.binary_set(bytes)?),
            field::L => AttributeValue::L(self.list(bytes, deeper(level)?)?),
            field::M => AttributeValue::M(self.entries(bytes, deeper(level)?)?),
            _ => return Err(malformed("an attribute value has an unknown field")),
        })
    }

    fn list(&self, message: &'a [u8], level: usize) -> Result<Vec<AttributeValue>> {
        members(message).map(|member| self.value(member?, level)).collect()
    }

    fn binary_set(&self, message: &'a [u8]) -> Result<BTreeSet<Bytes>> {
        let mut set = BTreeSet::new();
        for member in members(message) {
            if !set.insert(self.whole.slice_ref(member?)) {
                let show = |member: &[u8]| format!("\"{}\"", base64(member));
                let shown = shown_collection(message, ",", show);
                return Err(duplicates(format_args!("{shown}of type BS ")));
            }
        }
        not_empty(set, "Binary sets should not be empty")
    }
}

/// Returns the name of a map entry, and its value, still encoded.
pub(super) fn entry(message: &[u8]) -> Result<(&str, &[u8])> {
    let mut name = None;
    let mut value = None;
    let mut reader = Reader::new(message);
    while !reader.is_empty() {
        let (number, wire_type) = reader.tag()?;
        let slot = match (u8::try_from(number), wire_type) {
            (Ok(field::KEY), DELIMITED) => &mut name,
            (Ok(field::VALUE), DELIMITED) => &mut value,
            _ => return Err(malformed("a map entry has an unknown field")),
        };
        if slot.replace(reader.delimited()?).is_some() {
            return Err(malformed("a map entry has a duplicate field"));
        }
    }
    // Protobuf encoders may omit empty fields.
    let name = text(name.unwrap_or_default())?;
    check_name(name)?;
    Ok((name, value.unwrap_or_default()))
}

/// Refuses an attribute name that is empty or too long.
pub(crate) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() {
        return Err(Error::parameter("Empty attribute name"));
    }
    check_name_length(name)
}

/// Refuses an attribute name that is too long.
pub(crate) fn check_name_length(name: &str) -> Result<()> {
    if name.len() > ATTRIBUTE_NAME_BYTES_MAX {
        return Err(Error::parameter(format!(
            "Attribute name is too large, must be less than {} bytes",
            ATTRIBUTE_NAME_BYTES_MAX + 1
        )));
    }
    Ok(())
}

/// Iterates over the elements of a set or list, which is a message with one repeated field.
pub(super) fn members(message: &[u8]) -> impl Iterator<Item = Result<&[u8]>> {
    let mut reader = Reader::new(message);
    std::iter::from_fn(move || {
        if reader.is_empty() {
            return None;
        }
        let member = reader.only_field(u64::from(field::VALUES));
        if member.is_err() {
            // End the iteration, because the bytes after an error cannot be interpreted.
            reader = Reader::new(&[]);
        }
        Some(member)
    })
}

fn string_set(message: &[u8]) -> Result<BTreeSet<String>> {
    let mut set = BTreeSet::new();
    let mut has_duplicates = false;
    for member in members(message) {
        has_duplicates |= !set.insert(text(member?)?.to_owned());
    }
    if has_duplicates {
        let show = |member: &[u8]| format!("{:?}", String::from_utf8_lossy(member));
        let shown = shown_collection(message, ", ", show);
        return Err(duplicates(format_args!("{shown} ")));
    }
    // The double space is deliberate: it matches DynamoDB's error message.
    not_empty(set, "An string set  may not be empty")
}

fn number_set(message: &[u8]) -> Result<BTreeSet<Number>> {
    let mut set = BTreeSet::new();
    let mut has_duplicates = false;
    for member in members(message) {
        has_duplicates |= !set.insert(text(member?)?.parse::<Number>()?);
    }
    if has_duplicates {
        return Err(duplicates(format_args!("")));
    }
    not_empty(set, "An number set  may not be empty")
}

fn duplicates(collection: std::fmt::Arguments<'_>) -> Error {
    Error::validation(format!(
        "One or more parameter values were invalid: Input collection {collection}contains duplicates."
    ))
}

fn not_empty<T>(set: BTreeSet<T>, otherwise: &str) -> Result<BTreeSet<T>> {
    if set.is_empty() {
        return Err(Error::validation(format!(
            "One or more parameter values were invalid: {otherwise}"
        )));
    }
    Ok(set)
}

pub(super) fn text(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|_| malformed("a string is not UTF-8"))
}

/// Formats a set with duplicates for an error message, such as `["a", "b", "a"]`. As in DynamoDB,
/// the elements before the first duplicate are sorted, and the rest keep the order of the request.
fn shown_collection(message: &[u8], separator: &str, show: impl Fn(&[u8]) -> String) -> String {
    let all: Vec<&[u8]> = members(message).flatten().collect();
    let mut seen = BTreeSet::new();
    let first = all.iter().position(|member| !seen.insert(*member)).unwrap_or(all.len());
    let mut shown = String::from("[");
    for member in seen.into_iter().chain(all[first..].iter().copied()) {
        if shown.len() > 1 {
            shown.push_str(separator);
        }
        if shown.len() + member.len() > SHOWN_BYTES_MAX {
            shown.push_str("...");
            break;
        }
        shown.push_str(&show(member));
    }
    shown.push(']');
    shown
}

/// Base64 with padding, as in DynamoDB's errors.
fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let group = chunk.iter().fold(0u32, |group, &byte| group << 8 | u32::from(byte))
            << (8 * (3 - chunk.len()));
        for i in 0..4 {
            let digit = DIGITS[(group >> (18 - 6 * i) & 63) as usize];
            text.push(if i <= chunk.len() { char::from(digit) } else { '=' });
        }
    }
    text
}
