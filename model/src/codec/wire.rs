//! The parts of protobuf's wire format that items use: varints, tags and length-delimited fields.

use super::field;
use crate::error::{Error, Result};

/// Wire type 0: a varint.
pub(super) const VARINT: u64 = 0;
/// Wire type 2: a length, followed by this number of bytes.
pub(super) const DELIMITED: u64 = 2;

/// The tag of a length-delimited field. All field numbers in an item are below 16, so a tag is one
/// byte.
#[inline]
pub(super) const fn delimited_tag(field: u8) -> u8 {
    (field << 3) | DELIMITED as u8
}

/// The tag of a varint field.
pub(super) const fn varint_tag(field: u8) -> u8 {
    (field << 3) | VARINT as u8
}

/// The error for bytes that are not an item. DynamoDB has no text for it, because it receives items
/// as JSON.
pub(super) fn malformed(what: &str) -> Error {
    Error::validation(format!("The item is not well-formed protobuf: {what}"))
}

/// Reads a message sequentially.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) const fn new(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads a varint of up to 64 bits. It can be longer than necessary, but at most ten bytes.
    #[inline]
    pub(super) fn varint(&mut self) -> Result<u64> {
        // Nearly every tag and most lengths are one byte.
        if let Some((&byte, rest)) = self.rest.split_first()
            && byte < 0x80
        {
            self.rest = rest;
            return Ok(byte.into());
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u64> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let Some((&byte, rest)) = self.rest.split_first() else {
                return Err(malformed("it ends inside a number"));
            };
            self.rest = rest;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(malformed("a number has more than 64 bits"));
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(malformed("a number has more than ten bytes"))
    }

    /// Reads a tag: field number and wire type.
    pub(super) fn tag(&mut self) -> Result<(u64, u64)> {
        let tag = self.varint()?;
        Ok((tag >> 3, tag & 7))
    }

    /// Reads the rest of a length-delimited field, after its tag.
    pub(super) fn delimited(&mut self) -> Result<&'a [u8]> {
        let length = self.varint()?;
        let field =
            usize::try_from(length).ok().and_then(|length| self.rest.split_at_checked(length));
        let Some((field, rest)) = field else {
            return Err(malformed("it ends inside a field"));
        };
        self.rest = rest;
        Ok(field)
    }

    /// Reads the next field of a message that can only have this length-delimited field.
    pub(super) fn only_field(&mut self, field: u64) -> Result<&'a [u8]> {
        if self.tag()? != (field, DELIMITED) {
            return Err(malformed("it has an unknown field"));
        }
        self.delimited()
    }
}

/// Splits off a length-delimited field with this tag, and returns its content and the rest. `None`
/// if it has another tag, or if its length has more bytes than necessary.
#[inline(always)]
pub(super) fn split_field(message: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match *message {
        [first, ..] if first != tag => return None,
        [_, length @ ..0x80, ref rest @ ..] => (length.into(), rest),
        [_, low, high @ 1..0x80, ref rest @ ..] => {
            (usize::from(low & 0x7f) | usize::from(high) << 7, rest)
        }
        _ => {
            let length = long_length(message.get(1..)?)?;
            (length, message.get(1 + varint_len(length)..)?)
        }
    };
    rest.split_at_checked(length)
}

/// Reads a length of three bytes or more, unless it has more than necessary.
#[cold]
fn long_length(bytes: &[u8]) -> Option<usize> {
    let mut reader = Reader::new(bytes);
    let length = usize::try_from(reader.varint().ok()?).ok()?;
    (bytes.len() - reader.rest.len() == varint_len(length)).then_some(length)
}

/// Returns the name and the encoded value of a canonical map entry.
#[inline(always)]
pub(super) fn split_entry(entry: &[u8]) -> Option<(&[u8], &[u8])> {
    let (name, rest) = split_field(entry, delimited_tag(field::KEY))?;
    let (value, rest) = split_field(rest, delimited_tag(field::VALUE))?;
    rest.is_empty().then_some((name, value))
}

/// The minimal length of a varint, in bytes.
#[inline]
const fn varint_len(value: usize) -> usize {
    let bits = usize::BITS - (value | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Appends a varint of minimal length.
#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push((value as u8 & 0x7f) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a length-delimited field.
#[inline]
pub(super) fn put_delimited(out: &mut Vec<u8>, tag: u8, field: &[u8]) {
    out.push(tag);
    put_varint(out, field.len());
    out.extend_from_slice(field);
}

/// Appends a length-delimited field whose content `write` appends.
pub(super) fn put_nested<T>(
    out: &mut Vec<u8>,
    tag: u8,
    write: impl FnOnce(&mut Vec<u8>) -> T,
) -> T {
    let start = begin_nested(out, tag);
    let result = write(out);
    end_nested(out, start);
    result
}

/// Begins a length-delimited field, and returns where its content starts.
///
/// The length is not known in advance, so one byte is reserved for it. This is enough for most
/// fields. If the length needs more bytes, the content is moved. This is simpler and faster than
/// measuring every nested message first.
#[inline]
pub(super) fn begin_nested(out: &mut Vec<u8>, tag: u8) -> usize {
    out.extend_from_slice(&[tag, 0]);
    out.len()
}

/// Ends the field whose content begins at `start`.
#[inline]
pub(super) fn end_nested(out: &mut Vec<u8>, start: usize) {
    match out.len() - start {
        length @ ..0x80 => out[start - 1] = length as u8,
        length => insert_long_length(out, start, length),
    }
}

fn insert_long_length(out: &mut Vec<u8>, start: usize, length: usize) {
    let (length_at, length_bytes, end) = (start - 1, varint_len(length), out.len());
    out.resize(end + length_bytes - 1, 0);
    out.copy_within(start..end, length_at + length_bytes);
    let mut value = length;
    for (i, byte) in out[length_at..length_at + length_bytes].iter_mut().enumerate() {
        let more = if i + 1 < length_bytes { 0x80 } else { 0 };
        *byte = (value as u8 & 0x7f) | more;
        value >>= 7;
    }
}
