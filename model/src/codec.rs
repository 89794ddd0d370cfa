//! The encoding of items: the protobuf message `stator.v1.Item`, read and written by hand.
//!
//! An item is passed from the client through the log to the engine, and back to a client, as the
//! same bytes. Most of the time they are not decoded. Generated code lacks three properties that
//! this needs. Equal items have equal bytes, so that comparing replicas and detecting a write
//! without effect need no decoding. An item can be checked without allocating a tree. Decoded
//! binaries are slices of the message. The messages are:
//!
//! ```text
//! Item           { map<string, AttributeValue> attributes = 1; }
//! AttributeValue { oneof { string s = 1; string n = 2; bytes b = 3; bool bool = 4; bool null = 5;
//!                          StringSet ss = 6; NumberSet ns = 7; BinarySet bs = 8; List l = 9; Map m = 10; } }
//! StringSet, NumberSet { repeated string values = 1; }      BinarySet { repeated bytes values = 1; }
//! List { repeated AttributeValue values = 1; }              Map { map<string, AttributeValue> entries = 1; }
//! ```
//!
//! # The canonical form
//! Names and sets are sorted, names by their UTF-8 bytes. Sets are not empty. Numbers have
//! canonical text. A map entry contains its key and then its value, even if they are empty. Varints
//! have the minimal length. There is nothing else. [`EncodedItem::encode`] writes this form, and
//! nodes store it. `stored` reads it in place, and `writer` builds it without a tree.
//!
//! # Accepted input
//! Fields can be in any order, numbers can have any notation, and varints can be padded to ten
//! bytes. The decoder refuses these inputs, which protobuf accepts:
//! - Unknown fields. Protobuf skips them, so a node that is older than the client would silently
//!   lose data.
//! - Duplicate names, and duplicate fields in a map entry. Protobuf keeps the last one, so the
//!   sender would silently lose data.
//! - Items that DynamoDB refuses, such as one with an empty name, an empty set, or a value with
//!   several types.
//!
//! # Invariants
//! - `encode(decode(x)) == x` if and only if x is canonical. [`EncodedItem::canonicalize`] converts
//!   every valid item to canonical form.
//! - Decoding does not panic and does not recurse deeper than
//!   [`limits::NESTING_LEVELS_MAX`](crate::limits::NESTING_LEVELS_MAX), whatever the bytes are.
//!   Encoding recurses as deep as the value is nested.

mod attributes;
mod decode;
mod encode;
mod scan;
#[doc(hidden)]
pub mod stored;
#[cfg(test)]
pub(crate) mod tests;
#[doc(hidden)]
pub mod view;
mod wire;
mod writer;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::key::Key;
use crate::limits::TOP_LEVEL;
use crate::schema::KeySchema;
use crate::size::item_size;
use crate::value::{AttributeValue, Item};

pub(crate) use decode::{check_name, check_name_length};
pub(crate) use encode::{put_entries, put_entry, put_list, put_list_element, put_map};
#[doc(hidden)]
pub use writer::ItemWriter;

/// The tags and lengths of a typical attribute, in bytes.
const ATTRIBUTE_FRAMING_BYTES: usize = 11;

/// The field numbers of the messages.
mod field {
    /// The field number of `Item.attributes` and `Map.entries`.
    pub(super) const ENTRIES: u8 = 1;
    /// The field number of `values` in `List` and in the three set messages.
    pub(super) const VALUES: u8 = 1;
    /// A map entry's key.
    pub(super) const KEY: u8 = 1;
    /// A map entry's value.
    pub(super) const VALUE: u8 = 2;

    pub(super) const S: u8 = 1;
    pub(super) const N: u8 = 2;
    pub(super) const B: u8 = 3;
    pub(super) const BOOL: u8 = 4;
    pub(super) const NULL: u8 = 5;
    pub(super) const SS: u8 = 6;
    pub(super) const NS: u8 = 7;
    pub(super) const BS: u8 = 8;
    pub(super) const L: u8 = 9;
    pub(super) const M: u8 = 10;
}

/// An encoded item: protobuf bytes of `stator.v1.Item`. They may be unchecked, and not in canonical
/// form.
///
/// ```
/// use stator_model::{AttributeValue, EncodedItem, Item};
///
/// let item = Item::from([("id".to_owned(), AttributeValue::from(7))]);
/// let encoded = EncodedItem::encode(&item);
/// assert_eq!(encoded.decode().unwrap(), item);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EncodedItem(Bytes);

/// The result of [`EncodedItem::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The item's size in bytes, as DynamoDB counts it.
    pub size: usize,
    /// Whether the bytes are the item's canonical form.
    pub canonical: bool,
}

impl EncodedItem {
    /// Wraps encoded bytes without a check.
    #[must_use]
    pub const fn from_bytes(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// Encodes an item in canonical form.
    #[must_use]
    pub fn encode(item: &Item) -> Self {
        let mut out = Vec::with_capacity(Self::estimate(item));
        encode::put_entries(&mut out, item);
        Self(Bytes::from(out))
    }

    /// The likely length of an item's encoding.
    fn estimate(item: &Item) -> usize {
        item_size(item) + item.len() * ATTRIBUTE_FRAMING_BYTES
    }

    /// Decodes the item. The names may be in any order. Binaries are slices of the encoded bytes.
    ///
    /// # Errors
    /// `ValidationException` if the bytes are not a valid item, or if DynamoDB would refuse the
    /// item: an empty attribute value, an empty set, a set with duplicates, a number out of range,
    /// or too many nesting levels. The size is not checked.
    pub fn decode(&self) -> Result<Item> {
        decode::Decoder::new(&self.0).entries(&self.0, TOP_LEVEL)
    }

    /// Checks everything that [`decode`](Self::decode) checks, and returns the item's size. For
    /// canonical bytes, this allocates nothing.
    ///
    /// # Errors
    /// The errors of `decode`.
    pub fn check(&self) -> Result<Checked> {
        if let Some(size) = self.scan() {
            return Ok(Checked { size, canonical: true });
        }
        let size = item_size(&self.decode()?);
        Ok(Checked { size, canonical: false })
    }

    /// Converts the bytes into canonical form, and returns the item's size.
    ///
    /// # Errors
    /// The errors of [`decode`](Self::decode).
    pub fn canonicalize(self) -> Result<(Self, usize)> {
        if let Some(size) = self.scan() {
            return Ok((self, size));
        }
        let item = self.decode()?;
        Ok((Self::encode(&item), item_size(&item)))
    }

    /// Converts an item that a program has stored, in any encoding, to the form that nodes store.
    pub(crate) fn into_stored(self) -> Result<Self> {
        self.canonicalize().map(|(item, _)| item).map_err(corrupt_item_error)
    }

    /// Decodes a stored item. It was checked before it was stored, so an error is an internal one.
    pub(crate) fn decode_stored(&self) -> Result<Item> {
        self.decode().map_err(corrupt_item_error)
    }

    /// The item's size in bytes, as DynamoDB counts it. `None` if the bytes are not canonical.
    fn scan(&self) -> Option<usize> {
        scan::check_entries(self.as_stored(), TOP_LEVEL).ok()?;
        self.stored_size().ok()
    }

    /// Returns the value of a top-level attribute, without decoding the others.
    ///
    /// # Errors
    /// The errors of [`decode`](Self::decode), for the part of the bytes that was read.
    pub fn attribute(&self, name: &str) -> Result<Option<AttributeValue>> {
        let Ok(found) = self.as_stored().find(name.as_bytes()) else {
            // The bytes are not canonical, but may be valid.
            return Ok(self.attributes(&[name])?.remove(name));
        };
        found.map(|value| decode::Decoder::new(&self.0).value(value, TOP_LEVEL)).transpose()
    }

    /// Returns the top-level attributes with these names, without decoding the others.
    ///
    /// # Errors
    /// The errors of [`decode`](Self::decode), for the part of the bytes that was read.
    pub fn attributes(&self, names: &[&str]) -> Result<Item> {
        let decoder = decode::Decoder::new(&self.0);
        let mut found = Item::new();
        let mut reader = wire::Reader::new(&self.0);
        while !reader.is_empty() && found.len() < names.len() {
            let entry = reader.only_field(u64::from(field::ENTRIES))?;
            let (name, value) = decode::entry(entry)?;
            if names.contains(&name) {
                found.insert(name.to_owned(), decoder.value(value, TOP_LEVEL)?);
            }
        }
        Ok(found)
    }

    /// The encoded bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// The encoded bytes.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

#[expect(clippy::needless_pass_by_value, reason = "map_err passes it by value")]
pub(crate) fn corrupt_item_error(error: Error) -> Error {
    Error::internal(format!("A stored item cannot be read: {}", error.message()))
}

/// Returns the primary key of an encoded item, without decoding the other attributes.
///
/// # Errors
/// `ValidationException` if a key attribute is missing or has the wrong type, or if its value is
/// empty or too long.
pub fn key_of_encoded(schema: &KeySchema, item: &EncodedItem) -> Result<Key> {
    Key::of_attributes(schema, |name| item.attribute(name))
}

/// Returns the key attributes that an encoded item has, without decoding the other attributes.
///
/// # Errors
/// `ValidationException` if a key attribute is malformed.
pub(crate) fn key_attributes_of_encoded(schema: &KeySchema, item: &EncodedItem) -> Result<Item> {
    let keys = schema.own_keys().chain(&schema.behind);
    let mut names: Vec<&str> = keys.map(|key| key.name.as_str()).collect();
    if !schema.behind.is_empty() {
        names.sort_unstable();
        names.dedup();
    }
    item.attributes(&names)
}

/// Encodes a value as `stator.v1.AttributeValue` in canonical form.
#[must_use]
pub fn value_to_bytes(value: &AttributeValue) -> Bytes {
    let mut out = Vec::new();
    encode::put_value(&mut out, value);
    Bytes::from(out)
}

/// Decodes a `stator.v1.AttributeValue`.
///
/// # Errors
/// The errors of [`EncodedItem::decode`].
pub fn value_from_bytes(bytes: &Bytes) -> Result<AttributeValue> {
    decode::Decoder::new(bytes).value(bytes, TOP_LEVEL)
}
