//! Reads the JSON of a request into a [`Document`], guided by the request's shape.
//!
//! Members that the shape does not have are skipped. The ARN of a table becomes its name. A value
//! of the wrong JSON type ends the request at once. An invalid attribute value, such as a malformed
//! number, is kept for later, because violations of the shape are reported first.
//!
//! The item of a put and the vector of a search are translated directly to their stored forms, and
//! the document has them as binary values. If anything fails, the request is read again with trees,
//! which decides the error.
//!
//! `serde_json` refuses more than 128 nested arrays and objects, so the recursion here is bounded.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use stator_model::AttributeValue;
use stator_model::codec::ItemWriter;
use stator_model::limits::TOP_LEVEL;
use stator_model::shape::{Document, Field, Kind, Shape};
use stator_proto::json::{read_item, read_vector};

use super::arns::TableArns;
use super::error::Refusal;
use super::fields::{ITEM, SEARCH_VECTOR};
use super::tokens::{Parent, SILENT, Token};
use super::value;

/// The key under which `serde_json` returns the text of a number that is not a 64-bit integer.
pub(super) const NUMBER: &str = "$serde_json::private::Number";

/// Reads a request with this shape. Returns its members, and the ARNs by which it names tables.
///
/// # Errors
/// `SerializationException` if the body is not JSON, or has a value of the wrong type, a duplicate
/// key or too many elements.
pub(super) fn read<'a>(
    shape: &'static Shape,
    body: &'a [u8],
) -> Result<(Vec<Field<'a>>, TableArns), Refusal> {
    read_direct(shape, body).map_or_else(|| read_plain(shape, body), Ok)
}

/// Reads a usual, valid request, and translates its items directly.
pub(super) fn read_direct<'a>(
    shape: &'static Shape,
    body: &'a [u8],
) -> Option<(Vec<Field<'a>>, TableArns)> {
    let json = serde_json::Deserializer::from_str(simdutf8::basic::from_utf8(body).ok()?);
    read_with(shape, json, Some(RefCell::default())).ok()
}

/// Reads any request, with its items as trees.
pub(super) fn read_plain<'a>(
    shape: &'static Shape,
    body: &'a [u8],
) -> Result<(Vec<Field<'a>>, TableArns), Refusal> {
    read_with(shape, serde_json::Deserializer::from_slice(body), None)
}

fn read_with<'a>(
    shape: &'static Shape,
    mut json: serde_json::Deserializer<impl serde_json::de::Read<'a>>,
    writer: Option<RefCell<ItemWriter>>,
) -> Result<(Vec<Field<'a>>, TableArns), Refusal> {
    let state = ReadState { writer, ..ReadState::default() };
    let seed = Seed { shape, parent: Parent::Structure, level: TOP_LEVEL, state: &state };
    let document = seed.deserialize(&mut json);
    match document.and_then(|document| json.end().map(|()| document)) {
        Ok(Document::Map(members)) => Ok((members, state.arns.take())),
        Ok(_) | Err(_) => Err(Refusal::Serialization(state.text.take())),
    }
}

/// Whether a body is JSON.
pub(super) fn is_json(body: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(body).is_ok()
}

/// The error for a body that is not JSON.
pub(super) const fn not_json() -> Refusal {
    Refusal::Serialization(Cow::Borrowed(SILENT))
}

/// The maximum number of members and elements in a request, without attribute values. No valid
/// request has as many.
const ELEMENTS_MAX: usize = 100_000;
/// The maximum number of attributes, and of elements of lists, sets and maps, in a request: 25
/// items with 40,000 each.
const VALUES_MAX: usize = 1_000_000;

/// The state while a request is read.
#[derive(Default)]
pub(super) struct ReadState {
    /// The message of the parse error. It is kept here because `serde_json` would append a line
    /// number to it.
    text: Cell<Cow<'static, str>>,
    arns: RefCell<TableArns>,
    elements: Cell<usize>,
    values: Cell<usize>,
    /// Translates the items of puts. Without it, they become trees.
    writer: Option<RefCell<ItemWriter>>,
}

impl ReadState {
    fn translate<'a, E: serde::de::Error>(
        &self,
        json: &RawValue,
        writer: &mut ItemWriter,
    ) -> Result<Document<'a>, E> {
        let mut left = VALUES_MAX.saturating_sub(self.values.get());
        let Some(item) = read_item(json.get(), writer, &mut left) else {
            return self.raise(SILENT);
        };
        self.values.set(VALUES_MAX - left);
        Ok(Document::Value(Ok(AttributeValue::B(item.into_bytes()))))
    }

    /// Counts an object field or list element against `ELEMENTS_MAX`.
    fn count<E: serde::de::Error>(&self) -> Result<(), E> {
        self.count_in(&self.elements, ELEMENTS_MAX)
    }

    /// Counts an attribute, or an element inside one, against `VALUES_MAX`.
    pub(super) fn count_value<E: serde::de::Error>(&self) -> Result<(), E> {
        self.count_in(&self.values, VALUES_MAX)
    }

    fn count_in<E: serde::de::Error>(&self, count: &Cell<usize>, max: usize) -> Result<(), E> {
        count.set(count.get() + 1);
        if count.get() > max {
            return self.raise("The request has too many elements");
        }
        Ok(())
    }

    /// Aborts parsing with a `SerializationException` that has this message.
    pub(super) fn raise<T, E: serde::de::Error>(
        &self,
        text: impl Into<Cow<'static, str>>,
    ) -> Result<T, E> {
        self.text.set(text.into());
        Err(E::custom(""))
    }
}

/// Reads a value of this shape.
#[derive(Clone, Copy)]
pub(super) struct Seed<'c> {
    pub(super) shape: &'static Shape,
    pub(super) parent: Parent,
    /// The nesting level, for attribute values.
    pub(super) level: usize,
    pub(super) state: &'c ReadState,
}

impl<'de> DeserializeSeed<'de> for Seed<'_> {
    type Value = Document<'de>;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Document<'de>, D::Error> {
        json.deserialize_any(self)
    }
}

impl Seed<'_> {
    fn unexpected<T, E: serde::de::Error>(self, token: Token) -> Result<T, E> {
        self.state.raise(token.unexpected(&self.shape.kind, self.parent))
    }

    fn text<'de, E: serde::de::Error>(self, text: Cow<'de, str>) -> Result<Document<'de>, E> {
        match self.shape.kind {
            Kind::TableName => Ok(Document::Text(self.table_name(text))),
            Kind::Text | Kind::Binary | Kind::Name | Kind::Enum(_) => Ok(Document::Text(text)),
            Kind::Boolean => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "1" => Ok(Document::Boolean(true)),
                "false" | "no" | "0" => Ok(Document::Boolean(false)),
                _ => self.state.raise("Unexpected token received from parser"),
            },
            _ => self.unexpected(Token::Scalar("STRING_VALUE")),
        }
    }

    /// Converts a number. Fractions are cut off, and numbers out of range become the nearest valid
    /// one.
    fn number<'de, E: serde::de::Error>(self, text: &str) -> Result<Document<'de>, E> {
        let (min, max) = match self.shape.kind {
            Kind::Integer => (i32::MIN.into(), i32::MAX.into()),
            Kind::Long => (i64::MIN, i64::MAX),
            Kind::Time => {
                let seconds = text.parse::<f64>().unwrap_or(0.0);
                return Ok(Document::Number((seconds * 1000.0).round() as i64));
            }
            _ => return self.unexpected(Token::of_number(text)),
        };
        let number = text.parse().unwrap_or_else(|_| text.parse::<f64>().unwrap_or(0.0) as i64);
        Ok(Document::Number(number.clamp(min, max)))
    }
}

impl<'de> Visitor<'de> for Seed<'_> {
    type Value = Document<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a part of a request")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<Document<'de>, E> {
        Ok(Document::Null)
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<Document<'de>, E> {
        match self.shape.kind {
            Kind::Boolean => Ok(Document::Boolean(value)),
            _ => self.unexpected(Token::Scalar(if value { "TRUE_VALUE" } else { "FALSE_VALUE" })),
        }
    }

    fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<Document<'de>, E> {
        self.number(&number.to_string())
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<Document<'de>, E> {
        self.number(&number.to_string())
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Document<'de>, E> {
        self.text(Cow::Owned(text.to_owned()))
    }

    fn visit_borrowed_str<E: serde::de::Error>(self, text: &'de str) -> Result<Document<'de>, E> {
        self.text(Cow::Borrowed(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Document<'de>, A::Error> {
        let Kind::List(shape) = self.shape.kind else { return self.unexpected(Token::Array) };
        let mut list = Vec::new();
        while let Some(value) =
            elements.next_element_seed(Seed { shape, parent: Parent::Collection, ..self })?
        {
            match shape.kind {
                Kind::Value | Kind::Text | Kind::Binary => self.state.count_value()?,
                _ => self.state.count()?,
            }
            list.push(value);
        }
        Ok(Document::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut json: A) -> Result<Document<'de>, A::Error> {
        let first = json.next_key::<Name<'de>>()?.map(|name| name.0);
        if first.as_deref() == Some(NUMBER) {
            return self.number(&json.next_value::<String>()?);
        }
        let mut members = Members { first, json };
        match self.shape.kind {
            Kind::Value => value::read(self, &mut members).map(Document::Value),
            Kind::Item => value::read_item(self, &mut members).map(Document::Item),
            Kind::Structure(_) | Kind::Map(..) => self.fields(&mut members),
            _ => self.unexpected(Token::Object),
        }
    }
}

impl Seed<'_> {
    /// Returns the table name in `text`, which is either a name or a table's ARN.
    fn table_name<'de>(self, text: Cow<'de, str>) -> Cow<'de, str> {
        self.state.arns.borrow_mut().take_name(&text).map_or(text, Cow::Owned)
    }

    /// Reads the vector of a search. A null element counts as a value of the wrong JSON type.
    #[inline(never)]
    fn search_vector<'de, A: MapAccess<'de>>(
        self,
        json: &mut A,
    ) -> Result<Document<'de>, A::Error> {
        if self.state.writer.is_some() {
            return match read_vector(json.next_value::<&RawValue>()?.get()) {
                Some(packed) => Ok(Document::Value(Ok(AttributeValue::B(packed)))),
                None => self.state.raise(SILENT),
            };
        }
        match json.next_value_seed(self)? {
            Document::List(list) if list.contains(&Document::Null) => self.state.raise(SILENT),
            document => Ok(document),
        }
    }

    /// Reads the members of a structure, or the entries of a map.
    fn fields<'de, A: MapAccess<'de>>(
        self,
        members: &mut Members<'de, A>,
    ) -> Result<Document<'de>, A::Error> {
        let mut fields: Vec<Field<'de>> = Vec::new();
        while let Some(name) = members.next_name()? {
            let (shape, parent) = match self.shape.kind {
                Kind::Map(_, shape) => (Some(shape), Parent::Collection),
                Kind::Structure(members) => {
                    let member = members.iter().find(|member| member.name == name);
                    (member.map(|member| member.shape), Parent::Structure)
                }
                _ => (None, Parent::Structure),
            };
            let Some(shape) = shape else {
                members.json.next_value::<IgnoredAny>()?;
                continue;
            };
            self.state.count()?;
            let is_table =
                matches!(self.shape.kind, Kind::Map(Shape { kind: Kind::TableName, .. }, _));
            let name = if is_table { self.table_name(name) } else { name };
            let value = match (&self.state.writer, &shape.kind) {
                (Some(writer), Kind::Item) if name == ITEM => {
                    self.state.translate(members.json.next_value()?, &mut writer.borrow_mut())?
                }
                (_, Kind::List(Shape { kind: Kind::Value, .. })) if name == SEARCH_VECTOR => {
                    Seed { shape, parent, ..self }.search_vector(&mut members.json)?
                }
                _ => members.json.next_value_seed(Seed { shape, parent, ..self })?,
            };
            fields.push((name, value));
        }
        let mut names: Vec<&str> = fields.iter().map(|(name, _)| name.as_ref()).collect();
        names.sort_unstable();
        if names.windows(2).any(|pair| pair[0] == pair[1]) {
            return self.state.raise(DUPLICATE);
        }
        Ok(Document::Map(fields))
    }
}

pub(super) const DUPLICATE: &str = "Duplicate key found in payload";

/// The members of a JSON object. The name of the first one has been read.
pub(super) struct Members<'de, A> {
    first: Option<Cow<'de, str>>,
    pub(super) json: A,
}

impl<'de, A: MapAccess<'de>> Members<'de, A> {
    pub(super) fn next_name(&mut self) -> Result<Option<Cow<'de, str>>, A::Error> {
        match self.first.take() {
            Some(name) => Ok(Some(name)),
            None => Ok(self.json.next_key::<Name<'de>>()?.map(|name| name.0)),
        }
    }
}

/// The name of a member, without a copy if it has no escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);
