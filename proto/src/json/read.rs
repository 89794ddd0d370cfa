//! Translates an item or a vector from DynamoDB JSON to its stored form, without a tree.
//!
//! It accepts only valid items as SDKs write them. For all other input it returns `None`, and the
//! caller uses a general parser. So errors come from one place, and keep their texts and order.

use std::borrow::Cow;
use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use stator_model::codec::ItemWriter;
use stator_model::limits::VECTOR_DIMENSIONS_MAX;
use stator_model::vector::parse_element;
use stator_model::{AttributeValue, EncodedItem, Number};

use super::escapes::plain_len;

/// Translates an item. It subtracts the attributes and their elements from `values_left`, and gives
/// up if there are more.
pub fn read_item(
    json: &str,
    writer: &mut ItemWriter,
    values_left: &mut usize,
) -> Option<EncodedItem> {
    let mut parser = Parser { json, at: 0, values_left };
    writer.item(|writer| parser.entries(writer)).filter(|_| parser.peek().is_none())
}

/// Translates an array of 1 to 4,096 number attributes to packed little-endian `f32`.
pub fn read_vector(json: &str) -> Option<Bytes> {
    let mut values_left = VECTOR_DIMENSIONS_MAX as usize;
    let count_max = values_left.min(json.len() / r#"{"N":"0"},"#.len());
    let mut packed: Vec<u8> = Vec::with_capacity(count_max * size_of::<f32>());
    let mut parser = Parser { json, at: 0, values_left: &mut values_left };
    parser.sequence(*b"[]", |parser| {
        parser.expect(b'{')?;
        (parser.string()? == "N").then_some(())?;
        parser.expect(b':')?;
        packed.extend_from_slice(&vector_element(&parser.string()?)?.to_le_bytes());
        parser.expect(b'}')
    })?;
    (parser.peek().is_none() && !packed.is_empty()).then(|| packed.into())
}

/// Rounds a valid number to `f32`. `None` if it overflows.
pub fn vector_element(text: &str) -> Option<f32> {
    /// A text of this length cannot have too many digits.
    const SHORT_BYTES: usize = 38;
    let element = parse_element(text)?;
    let is_usual = element.is_normal() && text.len() <= SHORT_BYTES;
    // The addition removes the sign of a zero, which numbers do not have.
    (is_usual || text.parse::<Number>().is_ok()).then_some(element + 0.0)
}

struct Parser<'a> {
    json: &'a str,
    at: usize,
    values_left: &'a mut usize,
}

impl<'a> Parser<'a> {
    fn entries(&mut self, writer: &mut ItemWriter) -> Option<()> {
        self.sequence(*b"{}", |parser| {
            let name = parser.string()?;
            parser.expect(b':')?;
            writer.entry(&name, |writer| parser.value(writer))
        })
    }

    /// Reads an attribute value. The writer limits the depth of the recursion.
    fn value(&mut self, writer: &mut ItemWriter) -> Option<()> {
        self.expect(b'{')?;
        let kind = self.string()?;
        self.expect(b':')?;
        match &*kind {
            "S" => writer.string(&self.string()?),
            "N" => writer.number(&self.string()?)?,
            "M" => writer.map(|writer| self.entries(writer))?,
            "L" => writer.list(|writer| {
                self.sequence(*b"[]", |parser| writer.element(|writer| parser.value(writer)))
            })?,
            kind => writer.value(&self.other_value(kind)?),
        }
        self.expect(b'}')
    }

    #[inline(never)]
    fn other_value(&mut self, kind: &str) -> Option<AttributeValue> {
        let binary = |text: &str| BASE64.decode(text).ok().map(Bytes::from);
        Some(match kind {
            "BOOL" => AttributeValue::Bool(self.boolean()?),
            "NULL" => self.boolean()?.then_some(AttributeValue::Null)?,
            "B" => AttributeValue::B(binary(&self.string()?)?),
            "SS" => AttributeValue::Ss(self.set(|text| Some(text.to_owned()))?),
            "NS" => AttributeValue::Ns(self.set(|text| text.parse().ok())?),
            "BS" => AttributeValue::Bs(self.set(binary)?),
            _ => return None,
        })
    }

    fn set<T: Ord>(&mut self, convert: impl Fn(&str) -> Option<T>) -> Option<BTreeSet<T>> {
        let mut set = BTreeSet::new();
        self.sequence(*b"[]", |parser| set.insert(convert(&parser.string()?)?).then_some(()))?;
        (!set.is_empty()).then_some(set)
    }

    /// Reads an object or an array, and calls `read` for each of its parts.
    fn sequence(
        &mut self,
        [open, close]: [u8; 2],
        mut read: impl FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.expect(open)?;
        let mut has_more = self.peek()? != close;
        while has_more {
            *self.values_left = self.values_left.checked_sub(1)?;
            read(self)?;
            has_more = self.expect(b',').is_some();
        }
        self.expect(close)
    }

    fn boolean(&mut self) -> Option<bool> {
        let value = self.peek()? == b't';
        let word = if value { "true" } else { "false" };
        self.rest().strip_prefix(word.as_bytes())?;
        self.at += word.len();
        Some(value)
    }

    #[inline(always)]
    fn string(&mut self) -> Option<Cow<'a, str>> {
        self.expect(b'"')?;
        let (start, end) = (self.at, self.at + plain_len(self.rest()));
        if self.json.as_bytes().get(end) != Some(&b'"') {
            return self.escaped_string(start - 1).map(Cow::Owned);
        }
        self.at = end + 1;
        self.json.get(start..end).map(Cow::Borrowed)
    }

    #[inline(never)]
    fn escaped_string(&mut self, quote: usize) -> Option<String> {
        let mut strings = serde_json::Deserializer::from_str(self.json.get(quote..)?).into_iter();
        let text = strings.next()?.ok()?;
        self.at = quote + strings.byte_offset();
        Some(text)
    }

    /// Consumes the next token if it is this byte.
    #[inline(always)]
    fn expect(&mut self, byte: u8) -> Option<()> {
        let is_next = self.json.as_bytes().get(self.at) == Some(&byte) || self.peek()? == byte;
        is_next.then(|| self.at += 1)
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.json.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn rest(&self) -> &'a [u8] {
        self.json.as_bytes().get(self.at..).unwrap_or_default()
    }
}
