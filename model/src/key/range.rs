//! Computes the range of keys that a query reads.
//!
//! No encoded key is a prefix of another, and exactly the keys with the same partition key start
//! with its encoding. So every condition on the sort key corresponds to one range of bytes. Each
//! end of the range is an encoded value, or the first bytes after all keys with a common prefix.
//!
//! Parsing has already refused conditions that no key can meet, such as `begins_with` for numbers
//! or bounds in the wrong order. This module only refuses values that the key attribute cannot
//! have.

use std::borrow::Cow;

use bytes::Bytes;

use super::encoding::encode_prefix;
use super::{KeyPart, append_value, check_length, condition_mismatch};
use crate::error::Result;
use crate::expr::SortCondition;
use crate::schema::{KeyAttribute, KeySchema, KeyType};
use crate::value::AttributeValue;

/// A range of encoded keys ([`Key::bytes`](super::Key::bytes)).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The start of the range, inclusive.
    pub start: Bytes,
    /// The end of the range, exclusive. `None` if the range has no end, which does not happen for
    /// ranges within a partition key.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// Whether the range contains this encoded key.
    #[must_use]
    pub fn contains(&self, key_bytes: &[u8]) -> bool {
        key_bytes >= &self.start[..] && self.end.as_ref().is_none_or(|end| key_bytes < &end[..])
    }
}

/// Returns the range of the keys with this encoded partition key (see
/// [`partition_prefix`](super::partition_prefix)) whose sort key meets the condition. Without a
/// condition, this is the range of all keys with the partition key. If the sort key has several
/// attributes, the first ones are equal to the values in `equal`, and the condition applies to the
/// next one.
///
/// # Errors
/// `ValidationException` with DynamoDB's text if a value has the wrong type, is empty or is too
/// long.
pub(crate) fn sort_range(
    schema: &KeySchema,
    partition_bytes: &[u8],
    equal: &[AttributeValue],
    condition: Option<&SortCondition>,
) -> Result<KeyRange> {
    let mut attributes = schema.sort_keys();
    let mut shared = Cow::Borrowed(partition_bytes);
    for (value, attribute) in equal.iter().zip(&mut attributes) {
        shared = encoded(attribute, &shared, value)?.into();
    }
    let first = || Bytes::copy_from_slice(&shared);
    let past = || end_of_prefix(&shared);
    let (Some(attribute), Some(condition)) = (attributes.next(), condition) else {
        return Ok(KeyRange { start: first(), end: past() });
    };
    let at = |value| encoded(attribute, &shared, value);
    let after = |value| at(value).map(end_after);
    let (start, end) = match condition {
        SortCondition::Equal(value) => (at(value)?.into(), Some(after(value)?)),
        SortCondition::Less(value) => (first(), Some(at(value)?.into())),
        SortCondition::LessOrEqual(value) => (first(), Some(after(value)?)),
        SortCondition::Greater(value) => (after(value)?, past()),
        SortCondition::GreaterOrEqual(value) => (at(value)?.into(), past()),
        SortCondition::Between(lower, upper) => (at(lower)?.into(), Some(after(upper)?)),
        SortCondition::BeginsWith(value) => {
            let prefix = encoded_prefix(attribute, &shared, value)?;
            let end = end_of_prefix(&prefix);
            (prefix.into(), end)
        }
    };
    Ok(KeyRange { start, end })
}

/// Returns the key prefix `shared` with the encoded sort key `value` appended.
fn encoded(attribute: &KeyAttribute, shared: &[u8], value: &AttributeValue) -> Result<Vec<u8>> {
    let mut out = shared.to_vec();
    append_value(attribute, KeyPart::Sort, value, |_, _| condition_mismatch(), &mut out)?;
    Ok(out)
}

/// Returns the common prefix of all keys in which `shared` is followed by a string or binary that
/// starts with `value`.
fn encoded_prefix(
    attribute: &KeyAttribute,
    shared: &[u8],
    value: &AttributeValue,
) -> Result<Vec<u8>> {
    let (kind, bytes) = match (value, attribute.key_type) {
        (AttributeValue::S(text), KeyType::S) => ("string", text.as_bytes()),
        (AttributeValue::B(bytes), KeyType::B) => ("binary", &bytes[..]),
        _ => return Err(condition_mismatch()),
    };
    check_length(attribute, KeyPart::Sort, kind, bytes.len())?;
    let mut out = shared.to_vec();
    encode_prefix(bytes, &mut out);
    Ok(out)
}

/// Returns the exclusive upper bound of all keys that start with `key_bytes`. In an index there can
/// be many, because each entry's key ends with the key of its item.
fn end_after(key_bytes: Vec<u8>) -> Bytes {
    // The fallback is never used: an encoded partition key always contains a byte other than `FF`.
    end_of_prefix(&key_bytes).unwrap_or_else(|| key_bytes.into())
}

/// Returns the exclusive upper bound of all byte strings that start with `prefix`. `None` if every
/// byte of the prefix is `FF`.
fn end_of_prefix(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after.into())
}
