//! Translates stored items to DynamoDB JSON, in one pass into the answer's buffer.
//!
//! An answer is a serde structure, in which [`Stored`] passes each item as a byte array.
//! [`write_answer`] has a formatter that writes such arrays as items.

use std::io::{self, Write};

use base64::engine::general_purpose::STANDARD as BASE64;
use base64::write::EncoderWriter;
use serde::{Serialize, Serializer};
use serde_json::ser::Formatter;
use stator_model::EncodedItem;
use stator_model::codec::stored::{Malformed, StoredValue, nested};
use stator_model::limits::TOP_LEVEL;
use stator_model::value::AttributeType;

use super::escapes::{has_escapes, plain_len};

/// A stored item in an answer. Only [`write_answer`] can serialize it.
#[derive(Debug)]
pub struct Stored<'a>(pub &'a EncodedItem);

impl Serialize for Stored<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.serialize_bytes(self.0.as_bytes())
    }
}

/// Writes an answer that contains [`Stored`] items.
///
/// # Errors
/// An item is malformed.
pub fn write_answer(out: &mut Vec<u8>, answer: &impl Serialize) -> serde_json::Result<()> {
    answer.serialize(&mut serde_json::Serializer::with_formatter(out, ItemFormatter))
}

struct ItemFormatter;

impl Formatter for ItemFormatter {
    fn write_byte_array<W: Write + ?Sized>(&mut self, out: &mut W, bytes: &[u8]) -> io::Result<()> {
        write_map(out, StoredValue { kind: AttributeType::M, bytes }, TOP_LEVEL)
    }
}

#[cold]
fn malformed(_: Malformed) -> io::Error {
    io::Error::other("a stored item is not well-formed")
}

fn write_map<W: Write + ?Sized>(out: &mut W, map: StoredValue<'_>, level: usize) -> io::Result<()> {
    if map.bytes.is_empty() {
        return out.write_all(b"{}");
    }
    let mut start = b"{\"";
    for entry in map.entries() {
        let (name, value) = entry.map_err(malformed)?;
        out.write_all(start)?;
        start = b",\"";
        write_text(out, name)?;
        out.write_all(b"\":")?;
        write_value(out, value, level)?;
    }
    out.write_all(b"}")
}

#[inline(always)]
fn write_value<W: Write + ?Sized>(out: &mut W, encoded: &[u8], level: usize) -> io::Result<()> {
    let value = StoredValue::parse(encoded).map_err(malformed)?;
    match value.kind {
        AttributeType::S => out.write_all(br#"{"S":""#)?,
        AttributeType::N => out.write_all(br#"{"N":""#)?,
        _ => return write_other(out, value, level),
    }
    write_text(out, value.bytes)?;
    out.write_all(b"\"}")
}

/// Writes a value that is neither a string nor a number.
fn write_other<W: Write + ?Sized>(
    out: &mut W,
    value: StoredValue<'_>,
    level: usize,
) -> io::Result<()> {
    let inner = || nested(level).map_err(malformed);
    out.write_all(b"{\"")?;
    out.write_all(value.kind.name().as_bytes())?;
    out.write_all(b"\":")?;
    match value.kind {
        AttributeType::M => write_map(out, value, inner()?),
        AttributeType::L => write_array(out, value, |out, it| write_value(out, it, inner()?)),
        AttributeType::B => write_binary(out, value.bytes),
        AttributeType::Bs => write_array(out, value, write_binary),
        AttributeType::Ss | AttributeType::Ns => write_array(out, value, |out, text| {
            out.write_all(b"\"")?;
            write_text(out, text)?;
            out.write_all(b"\"")
        }),
        _ if value.bytes == [0] => out.write_all(b"false"),
        _ => out.write_all(b"true"),
    }?;
    out.write_all(b"}")
}

fn write_array<W: Write + ?Sized>(
    out: &mut W,
    value: StoredValue<'_>,
    write: impl Fn(&mut W, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    out.write_all(b"[")?;
    for (at, element) in value.elements().enumerate() {
        if at > 0 {
            out.write_all(b",")?;
        }
        write(out, element.map_err(malformed)?)?;
    }
    out.write_all(b"]")
}

#[inline(never)]
fn write_binary<W: Write + ?Sized>(out: &mut W, bytes: &[u8]) -> io::Result<()> {
    out.write_all(b"\"")?;
    let mut encoder = EncoderWriter::new(out, &BASE64);
    encoder.write_all(bytes)?;
    encoder.finish()?.write_all(b"\"")
}

/// Writes a string without its quotes.
#[inline(always)]
fn write_text<W: Write + ?Sized>(out: &mut W, text: &[u8]) -> io::Result<()> {
    if has_escapes(text) { write_escaped(out, text) } else { out.write_all(text) }
}

#[inline(never)]
fn write_escaped<W: Write + ?Sized>(out: &mut W, mut text: &[u8]) -> io::Result<()> {
    loop {
        let (plain, rest) = text.split_at(plain_len(text));
        out.write_all(plain)?;
        let Some((&byte, rest)) = rest.split_first() else { return Ok(()) };
        match byte {
            b'"' | b'\\' => out.write_all(&[b'\\', byte]),
            b'\n' => out.write_all(br"\n"),
            b'\r' => out.write_all(br"\r"),
            b'\t' => out.write_all(br"\t"),
            0x08 => out.write_all(br"\b"),
            0x0c => out.write_all(br"\f"),
            _ => write!(out, "\\u{byte:04x}"),
        }?;
        text = rest;
    }
}
