//! Reads stored items in place. Expressions, sizes and answers use this view.
//!
//! A node checks an item where it enters, stores it in canonical form, and protects it with a
//! checksum. So this module checks neither texts nor numbers again, and two values are equal if
//! their bytes are. Other bytes give [`Malformed`] or a meaningless result, but no panic.

use super::wire::{delimited_tag, split_entry, split_field, varint_tag};
use super::{EncodedItem, field};
use crate::error::Error;
use crate::limits::{NESTING_LEVELS_MAX, TOP_LEVEL};
use crate::number::canonical;
use crate::size::{CONTAINER_BYTES, ELEMENT_BYTES, SCALAR_BYTES};
use crate::value::AttributeType;

/// The error for bytes that are not a canonical item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl Malformed {
    /// This is not a `From`: programs that infer the type of an error would stop compiling.
    pub(crate) fn error(self) -> Error {
        Error::internal("A stored item cannot be read: it is not well-formed")
    }
}

/// An attribute value inside a stored item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredValue<'a> {
    pub kind: AttributeType,
    /// The text of a string or number, the bytes of a binary, 0 or 1 for a boolean, or the encoded
    /// elements.
    pub bytes: &'a [u8],
}

impl<'a> StoredValue<'a> {
    /// Reads an encoded `AttributeValue`.
    #[inline(always)]
    pub fn parse(message: &'a [u8]) -> Result<Self, Malformed> {
        let (&tag, rest) = message.split_first().ok_or(Malformed)?;
        let kind = TYPE_OF_TAG[usize::from(tag)].ok_or(Malformed)?;
        if matches!((kind, rest), (AttributeType::Bool, [0 | 1]) | (AttributeType::Null, [1])) {
            return Ok(Self { kind, bytes: rest });
        }
        match split_field(message, delimited_tag(tag >> 3)) {
            Some((bytes, [])) => Ok(Self { kind, bytes }),
            _ => Err(Malformed),
        }
    }

    /// The names and encoded values of a map, in order.
    #[inline]
    pub fn entries(self) -> Entries<'a> {
        Entries(self.elements())
    }

    /// The contents of a set's elements, or the encoded values of a list.
    #[inline]
    pub fn elements(self) -> Elements<'a> {
        Elements(self.bytes)
    }

    /// The encoded value of a map's entry.
    #[inline]
    pub(crate) fn find(self, name: &[u8]) -> Result<Option<&'a [u8]>, Malformed> {
        for entry in self.entries() {
            let (found, value) = entry?;
            if found == name {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// The size in bytes, as DynamoDB counts it.
    #[inline(always)]
    pub(crate) fn size(self, level: usize) -> Result<usize, Malformed> {
        match self.kind {
            AttributeType::S | AttributeType::B => Ok(self.bytes.len()),
            AttributeType::N => Ok(canonical::size(self.bytes)),
            AttributeType::Bool | AttributeType::Null => Ok(SCALAR_BYTES),
            _ => self.collection_size(level),
        }
    }

    fn collection_size(self, level: usize) -> Result<usize, Malformed> {
        let mut elements = self.elements();
        match self.kind {
            AttributeType::M => {
                Ok(CONTAINER_BYTES + self.entries_size(ELEMENT_BYTES, nested(level)?)?)
            }
            AttributeType::L => elements.try_fold(CONTAINER_BYTES, |sum, element| {
                Ok(sum + ELEMENT_BYTES + Self::parse(element?)?.size(nested(level)?)?)
            }),
            AttributeType::Ns => elements.map(|it| it.map(canonical::size)).sum(),
            _ => elements.map(|it| it.map(<[u8]>::len)).sum(),
        }
    }

    #[inline(always)]
    fn entries_size(self, overhead: usize, level: usize) -> Result<usize, Malformed> {
        let mut sum = 0;
        for entry in self.entries() {
            let (name, value) = entry?;
            sum += overhead + name.len() + Self::parse(value)?.size(level)?;
        }
        Ok(sum)
    }
}

/// The level of the elements of a list or map at `level`.
#[inline]
pub const fn nested(level: usize) -> Result<usize, Malformed> {
    if level < NESTING_LEVELS_MAX { Ok(level + 1) } else { Err(Malformed) }
}

static TYPE_OF_TAG: [Option<AttributeType>; 256] = {
    let mut types = [None; 256];
    types[delimited_tag(field::S) as usize] = Some(AttributeType::S);
    types[delimited_tag(field::N) as usize] = Some(AttributeType::N);
    types[delimited_tag(field::B) as usize] = Some(AttributeType::B);
    types[varint_tag(field::BOOL) as usize] = Some(AttributeType::Bool);
    types[varint_tag(field::NULL) as usize] = Some(AttributeType::Null);
    types[delimited_tag(field::SS) as usize] = Some(AttributeType::Ss);
    types[delimited_tag(field::NS) as usize] = Some(AttributeType::Ns);
    types[delimited_tag(field::BS) as usize] = Some(AttributeType::Bs);
    types[delimited_tag(field::L) as usize] = Some(AttributeType::L);
    types[delimited_tag(field::M) as usize] = Some(AttributeType::M);
    types
};

/// See [`StoredValue::elements`]. It ends after an error.
#[derive(Clone, Debug)]
pub struct Elements<'a>(&'a [u8]);

impl<'a> Iterator for Elements<'a> {
    type Item = Result<&'a [u8], Malformed>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let split = split_field(std::mem::take(&mut self.0), delimited_tag(field::VALUES));
        let Some((element, rest)) = split else { return Some(Err(Malformed)) };
        self.0 = rest;
        Some(Ok(element))
    }
}

/// See [`StoredValue::entries`].
#[derive(Clone, Debug)]
pub struct Entries<'a>(Elements<'a>);

impl<'a> Entries<'a> {
    /// Advances to the entry with this name, and returns its encoded value. Names must be sought in
    /// order, so that all of them take one pass.
    pub(crate) fn seek(&mut self, name: &[u8]) -> Result<Option<&'a [u8]>, Malformed> {
        let mut ahead = self.clone();
        while let Some((found, value)) = ahead.next().transpose()? {
            let order = found.cmp(name);
            if order.is_ge() {
                return Ok(order.is_eq().then_some(value));
            }
            self.clone_from(&ahead);
        }
        Ok(None)
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<(&'a [u8], &'a [u8]), Malformed>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        Some(match self.0.next()? {
            Ok(entry) => split_entry(entry).ok_or(Malformed),
            Err(error) => Err(error),
        })
    }
}

impl EncodedItem {
    /// The attributes of a stored item, as a map.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn as_stored(&self) -> StoredValue<'_> {
        StoredValue { kind: AttributeType::M, bytes: &self.0 }
    }

    /// Returns the size of a stored item, as DynamoDB counts it.
    ///
    /// # Errors
    /// `InternalServerError` if the item is malformed.
    #[doc(hidden)]
    pub fn stored_size(&self) -> Result<usize, Error> {
        self.as_stored().entries_size(0, TOP_LEVEL).map_err(Malformed::error)
    }
}
