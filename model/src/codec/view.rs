//! Reads an encoded item in place, with checked texts, for a serializer. `stored` is faster.
//!
//! A view checks the structure and the nesting, but not the contents. Use it for items that were
//! checked before, such as stored ones.

use super::decode::{entry, members, text};
use super::wire::{DELIMITED, Reader, VARINT, malformed};
use super::{EncodedItem, field};
use crate::error::Result;
use crate::limits::{TOP_LEVEL, deeper};

/// An attribute value inside an encoded item. Numbers are their text.
#[derive(Clone, Copy, Debug)]
pub enum ValueView<'a> {
    S(&'a str),
    N(&'a str),
    B(&'a [u8]),
    Bool(bool),
    Null,
    Ss(Elements<'a>),
    Ns(Elements<'a>),
    Bs(Elements<'a>),
    L(Elements<'a>),
    M(Elements<'a>),
}

/// The contents of an item, a map, a list or a set.
#[derive(Clone, Copy, Debug)]
pub struct Elements<'a> {
    message: &'a [u8],
    level: usize,
}

impl EncodedItem {
    /// The item's attributes, for [`Elements::entries`].
    #[doc(hidden)]
    #[must_use]
    pub fn view(&self) -> Elements<'_> {
        Elements { message: &self.0, level: TOP_LEVEL }
    }
}

impl<'a> Elements<'a> {
    /// The attributes of an item or a map.
    pub fn entries(self) -> impl Iterator<Item = Result<(&'a str, ValueView<'a>)>> {
        members(self.message).map(move |member| {
            let (name, message) = entry(member?)?;
            Ok((name, value(message, self.level)?))
        })
    }

    /// The elements of a list.
    pub fn values(self) -> impl Iterator<Item = Result<ValueView<'a>>> {
        members(self.message).map(move |member| value(member?, self.level))
    }

    /// The elements of a set of strings or numbers.
    pub fn texts(self) -> impl Iterator<Item = Result<&'a str>> {
        members(self.message).map(|member| text(member?))
    }

    /// The elements of a set of binaries.
    pub fn binaries(self) -> impl Iterator<Item = Result<&'a [u8]>> {
        members(self.message)
    }
}

fn value(message: &[u8], level: usize) -> Result<ValueView<'_>> {
    let unknown = || malformed("an attribute value has an unknown field");
    let mut reader = Reader::new(message);
    let (number, wire_type) = reader.tag()?;
    let number = u8::try_from(number).unwrap_or(0);
    let message = match (number, wire_type) {
        (field::BOOL, VARINT) => return Ok(ValueView::Bool(reader.varint()? != 0)),
        (field::NULL, VARINT) => return Ok(ValueView::Null),
        (_, DELIMITED) => reader.delimited()?,
        _ => return Err(unknown()),
    };
    Ok(match number {
        field::S => ValueView::S(text(message)?),
        field::N => ValueView::N(text(message)?),
        field::B => ValueView::B(message),
        field::SS => ValueView::Ss(Elements { message, level }),
        field::NS => ValueView::Ns(Elements { message, level }),
        field::BS => ValueView::Bs(Elements { message, level }),
        field::L => ValueView::L(Elements { message, level: deeper(level)? }),
        field::M => ValueView::M(Elements { message, level: deeper(level)? }),
        _ => return Err(unknown()),
    })
}
