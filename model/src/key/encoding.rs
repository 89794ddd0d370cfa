//! The encoding of strings and binaries in keys. [`crate::number`] encodes numbers.
//!
//! The bytes are copied, except for zeros, and followed by an end marker:
//!
//! | byte       | encoding |
//! |------------|----------|
//! | `00`       | `00 FF`  |
//! | others     | the same |
//! | end marker | `00 01`  |
//!
//! The end marker is less than the encoding of every byte. So a string sorts before all longer
//! strings with the same beginning, whatever follows it in the key. The encoding of a prefix,
//! without the end marker, is a prefix of the encoding. `begins_with` uses this.

use std::borrow::Cow;

use bytes::Bytes;

use super::KeyPart;
use crate::number::Number;
use crate::schema::KeyType;
use crate::value::AttributeValue;

const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xff;
const END: u8 = 0x01;

/// A decoded key value. It borrows from the key's bytes unless they contain escapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyValue<'a> {
    S(Cow<'a, str>),
    N(Number),
    B(Cow<'a, [u8]>),
}

impl KeyValue<'_> {
    pub(super) fn into_attribute_value(self) -> AttributeValue {
        match self {
            Self::S(text) => AttributeValue::S(text.into_owned()),
            Self::N(number) => AttributeValue::N(number),
            Self::B(bytes) => AttributeValue::B(Bytes::from(bytes.into_owned())),
        }
    }
}

/// Appends the encoding of a string or binary.
pub(super) fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    encode_prefix(bytes, out);
    out.extend([ESCAPE, END]);
}

/// Appends the encoding without the end marker. This is the common prefix of the encodings of all
/// strings that start with these bytes.
pub(super) fn encode_prefix(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 2);
    for (index, run) in bytes.split(|byte| *byte == ESCAPE).enumerate() {
        if index > 0 {
            out.extend([ESCAPE, ESCAPED_ZERO]);
        }
        out.extend_from_slice(run);
    }
}

/// Decodes a value at the start of `input` and advances `input`. `None` if the bytes are not a
/// valid key value of this type.
pub(super) fn decode_value<'a>(
    key_type: KeyType,
    part: KeyPart,
    input: &mut &'a [u8],
) -> Option<KeyValue<'a>> {
    if key_type == KeyType::N {
        return Number::decode_key(input).map(KeyValue::N);
    }
    let bytes = decode_bytes(input, part.bytes_max())?;
    if bytes.is_empty() {
        return None;
    }
    match (key_type, bytes) {
        (KeyType::S, Cow::Borrowed(bytes)) => {
            std::str::from_utf8(bytes).ok().map(|text| KeyValue::S(text.into()))
        }
        (KeyType::S, Cow::Owned(bytes)) => {
            String::from_utf8(bytes).ok().map(|text| KeyValue::S(text.into()))
        }
        (_, bytes) => Some(KeyValue::B(bytes)),
    }
}

/// Decodes a string or binary of at most `max` bytes.
fn decode_bytes<'a>(input: &mut &'a [u8], max: usize) -> Option<Cow<'a, [u8]>> {
    let mut unescaped = Vec::new();
    let mut rest = *input;
    loop {
        let run_len = rest.iter().position(|byte| *byte == ESCAPE)?;
        let (run, after) = rest.split_at(run_len);
        if unescaped.len() + run_len > max {
            return None;
        }
        match after {
            [ESCAPE, END, after @ ..] => {
                *input = after;
                // An empty `unescaped` means that the value has no escapes, so it can be borrowed
                // from the input.
                if unescaped.is_empty() {
                    return Some(Cow::Borrowed(run));
                }
                unescaped.extend_from_slice(run);
                return Some(Cow::Owned(unescaped));
            }
            [ESCAPE, ESCAPED_ZERO, after @ ..] => {
                unescaped.extend_from_slice(run);
                unescaped.push(0);
                rest = after;
            }
            _ => return None,
        }
    }
}
