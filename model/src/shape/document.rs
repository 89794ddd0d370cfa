//! An untyped, JSON-like representation of requests, which `shape::check` validates.

use std::borrow::Cow;

use crate::error::{Error, Result};
use crate::value::{AttributeValue, Item};

/// A member of a structure, or an entry of a map.
pub type Field<'a> = (Cow<'a, str>, Document<'a>);

/// A request or a part of it, before it becomes a request of [`api`](crate::api).
///
/// An invalid attribute value is stored as an `Err`, so that violations of the request's shape can
/// be reported first.
#[derive(Clone, Debug, PartialEq)]
pub enum Document<'a> {
    /// Null, which is the same as absent.
    Null,
    /// True or false.
    Boolean(bool),
    /// A number.
    Number(i64),
    /// A text.
    Text(Cow<'a, str>),
    /// An attribute value.
    Value(Result<AttributeValue>),
    /// A map from names to attribute values, or the error for an invalid attribute in it.
    Item(Result<Item, InvalidAttribute>),
    /// A list.
    List(Vec<Document<'a>>),
    /// A structure or a map, without duplicate names.
    Map(Vec<Field<'a>>),
    /// Stands for a value that is present, but whose contents have no constraints or are checked
    /// elsewhere.
    Present,
}

/// An attribute with an invalid value.
#[derive(Clone, Debug, PartialEq)]
pub struct InvalidAttribute {
    /// The attribute's name, or the placeholder for it.
    pub name: String,
    /// Why the value is invalid.
    pub error: Error,
}

impl<'a> Document<'a> {
    /// Creates a named field with a string value.
    #[must_use]
    pub const fn text(name: &'a str, text: &'a str) -> Field<'a> {
        (Cow::Borrowed(name), Self::Text(Cow::Borrowed(text)))
    }

    /// Creates a named field with a string value, or with null if `text` is `None`.
    #[must_use]
    pub fn optional_text(name: &'a str, text: Option<&'a str>) -> Field<'a> {
        let text = text.map_or(Self::Null, |text| Self::Text(Cow::Borrowed(text)));
        (Cow::Borrowed(name), text)
    }

    /// Creates a named field with a number value, or with null if `number` is `None`.
    #[must_use]
    pub fn optional_number(name: &'a str, number: Option<u32>) -> Field<'a> {
        (Cow::Borrowed(name), number.map_or(Self::Null, |number| Self::Number(number.into())))
    }

    /// Creates a named field that counts as present, but whose value is not checked.
    #[must_use]
    pub const fn present(name: &'a str) -> Field<'a> {
        (Cow::Borrowed(name), Self::Present)
    }
}
