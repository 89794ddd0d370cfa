//! Checks items against a vector index, and builds their entries.
//!
//! An entry has the projected attributes, with a binary of packed floats in place of the vector.
//! All items here are in canonical form, and are read in place.

use std::collections::BTreeSet;
use std::fmt::Display;

use super::VectorIndex;
use super::elements::{ELEMENT_BYTES, is_in_range, parse_stored};
use crate::codec::EncodedItem;
use crate::codec::stored::{Malformed, StoredValue};
use crate::error::{Error, ErrorCode, Result};
use crate::key::empty_index_key;
use crate::limits::{PARTITION_KEY_BYTES_MAX, TOP_LEVEL, VECTOR_FILTER_BYTES_MAX};
use crate::schema::{IndexProjection, KeyAttribute, KeySchema};
use crate::value::{AttributeType, AttributeValue, Item};

fn find<'a>(item: &'a EncodedItem, name: &str) -> Result<Option<StoredValue<'a>>> {
    let value = item.as_stored().find(name.as_bytes()).map_err(Malformed::error)?;
    value.map(StoredValue::parse).transpose().map_err(Malformed::error)
}

impl VectorIndex {
    /// Checks the vector and the schema's attributes, except for values that `old` has, too. Those
    /// can be invalid if they are older than the index.
    pub(crate) fn check_write(&self, old: Option<&EncodedItem>, item: &EncodedItem) -> Result<()> {
        let changed = |name: &str| -> Result<_> {
            let before = old.map(|old| find(old, name)).transpose()?.flatten();
            Ok(find(item, name)?.filter(|value| Some(*value) != before))
        };
        if let Some(vector) = changed(&self.attribute)? {
            self.check_vector(vector)?;
        }
        for attribute in self.schema_attributes() {
            if let Some(value) = changed(&attribute.name)? {
                self.check_schema_value(attribute, value)?;
            }
        }
        Ok(())
    }

    /// Checks an item, and returns whether it has a vector.
    pub(crate) fn check_item(&self, item: &EncodedItem) -> Result<bool> {
        self.check_write(None, item)?;
        Ok(find(item, &self.attribute)?.is_some())
    }

    fn check_vector(&self, vector: StoredValue<'_>) -> Result<()> {
        let (name, dimensions) = (&self.attribute, self.dimensions);
        if vector.kind != AttributeType::L {
            return self.refuse(format_args!(
                "Invalid type for parameter {name}, Expected: 32-bit floating point number list"
            ));
        }
        let (mut length, mut first_invalid) = (0_u32, None);
        for element in vector.elements() {
            let element = element.and_then(StoredValue::parse).map_err(Malformed::error)?;
            if element.kind != AttributeType::N || !is_in_range(element.bytes) {
                first_invalid.get_or_insert((length, element));
            }
            length += 1;
        }
        if length != dimensions {
            return self.refuse(format_args!(
                "Invalid size for parameter {name}, Expected: {dimensions}, Actual: {length}"
            ));
        }
        let Some((at, element)) = first_invalid else { return Ok(()) };
        if element.kind == AttributeType::N {
            return self.refuse(format_args!(
                "Invalid value for parameter {name}[{at}], Value: {} is outside valid range [-3.4028235E38, 3.4028235E38].",
                String::from_utf8_lossy(element.bytes)
            ));
        }
        self.refuse(format_args!(
            "Invalid type for parameter {name}[{at}], Expected: 32-bit floating point number, Actual: {}.",
            element.kind.name()
        ))
    }

    fn check_schema_value(&self, attribute: &KeyAttribute, value: StoredValue<'_>) -> Result<()> {
        let (name, expected) = (&attribute.name, attribute.key_type.attribute_type());
        if value.kind != expected {
            return self.refuse(format_args!(
                "Attribute '{name}' type mismatch. Expected: {}, Actual: {}.",
                expected.name(),
                value.kind.name()
            ));
        }
        let (min, max) = if self.hash.as_ref() == Some(attribute) {
            (1, PARTITION_KEY_BYTES_MAX)
        } else {
            (0, VECTOR_FILTER_BYTES_MAX)
        };
        let size = value.bytes.len();
        if (min..=max).contains(&size) {
            return Ok(());
        }
        if size == 0 {
            let kind = if expected == AttributeType::B { "binary" } else { "string" };
            let error = Error::validation(empty_index_key(&self.name, name, kind));
            return Err(error.with_code(ErrorCode::IndexKeyMismatch));
        }
        self.refuse(format_args!(
            "Invalid size for parameter {name}, Expected: {min} to {max} bytes, Actual: {size}"
        ))
    }

    /// In these texts, DynamoDB has a full stop after `invalid`, and not always one after `what`.
    fn refuse(&self, what: impl Display) -> Result<()> {
        let text =
            format!("One or more parameter values were invalid. {what} IndexName: {}", self.name);
        Err(Error::validation(text).with_code(ErrorCode::IndexKeyMismatch))
    }

    /// Builds the entry of a valid item. If it has no valid vector, the result has none either.
    pub(crate) fn entry_of(&self, table: &KeySchema, item: &EncodedItem) -> Result<EncodedItem> {
        let packed = find(item, &self.attribute)?.and_then(|vector| self.pack(vector));
        let packed = packed.map(|it| (self.attribute.clone(), AttributeValue::B(it.into())));
        let packed: Item = packed.into_iter().collect();
        let replaced = BTreeSet::from([self.attribute.as_str()]);
        let included = match &self.projection {
            IndexProjection::All => return item.replace(&replaced, &packed),
            IndexProjection::KeysOnly => &[][..],
            IndexProjection::Include(names) => names,
        };
        let keys = table.own_keys().chain(self.schema_attributes()).map(|key| &key.name);
        let names: BTreeSet<&str> = keys.chain(included).map(String::as_str).collect();
        item.select(&names)?.replace(&replaced, &packed)
    }

    fn pack(&self, vector: StoredValue<'_>) -> Option<Vec<u8>> {
        if vector.kind != AttributeType::L {
            return None;
        }
        let mut packed = Vec::with_capacity(self.packed_bytes());
        for element in vector.elements() {
            let element = element.and_then(StoredValue::parse).ok();
            let number = element.filter(|element| element.kind == AttributeType::N)?;
            packed.extend_from_slice(&parse_stored(number.bytes)?.to_le_bytes());
        }
        (packed.len() == self.packed_bytes()).then_some(packed)
    }

    const fn packed_bytes(&self) -> usize {
        ELEMENT_BYTES * self.dimensions as usize
    }

    /// Returns the packed vector of an entry.
    ///
    /// # Errors
    /// `InternalServerError` unless the entry has one with the index's dimensions.
    #[doc(hidden)]
    pub fn packed_vector<'a>(&self, entry: &'a EncodedItem) -> Result<&'a [u8]> {
        find(entry, &self.attribute)?
            .filter(|it| it.kind == AttributeType::B && it.bytes.len() == self.packed_bytes())
            .map(|it| it.bytes)
            .ok_or_else(|| Error::internal("An entry of a vector index has no valid vector"))
    }

    /// Adjusts the `size` of an item, so that a valid vector counts as packed.
    pub(crate) fn size_with_packed(&self, item: &EncodedItem, size: usize) -> Result<usize> {
        let vector = find(item, &self.attribute)?.filter(|it| self.check_vector(*it).is_ok());
        let Some(vector) = vector else { return Ok(size) };
        let list_size = vector.size(TOP_LEVEL).map_err(Malformed::error)?;
        Ok(size.saturating_sub(list_size) + self.packed_bytes())
    }
}
