//! The label of an entry: its filter attributes, in a form that a search tests without parsing.
//!
//! For each filter attribute of the index, in order, a label has a length of two bytes and then the
//! value. A number is an `f64`. Labels exist only in memory.

use crate::EncodedItem;
use crate::codec::stored::{Malformed, StoredValue};
use crate::error::Result;
use crate::schema::KeyAttribute;
use crate::value::AttributeType;
use crate::vector::VectorIndex;

/// Replaces the length if the entry lacks the attribute.
const ABSENT: u16 = u16::MAX;

/// Returns the label of an entry.
///
/// # Errors
/// `InternalServerError` if the entry is malformed.
pub fn label_of(index: &VectorIndex, entry: &EncodedItem) -> Result<Vec<u8>> {
    let mut label = Vec::new();
    for attribute in &index.filters {
        append(&mut label, attribute, entry).map_err(Malformed::error)?;
    }
    Ok(label)
}

fn append(
    label: &mut Vec<u8>,
    attribute: &KeyAttribute,
    entry: &EncodedItem,
) -> Result<(), Malformed> {
    let Some(value) = entry.as_stored().find(attribute.name.as_bytes())? else {
        label.extend(ABSENT.to_le_bytes());
        return Ok(());
    };
    let value = StoredValue::parse(value)?;
    let number;
    let bytes = if value.kind == AttributeType::N {
        let text = std::str::from_utf8(value.bytes).map_err(|_| Malformed)?;
        number = text.parse::<f64>().map_err(|_| Malformed)?.to_le_bytes();
        number.as_slice()
    } else {
        value.bytes
    };
    let length = u16::try_from(bytes.len()).ok().filter(|it| *it != ABSENT).ok_or(Malformed)?;
    label.extend(length.to_le_bytes());
    label.extend_from_slice(bytes);
    Ok(())
}

/// The value of the filter attribute at `position`, if the entry has it.
pub(crate) fn value_at(mut label: &[u8], position: usize) -> Option<&[u8]> {
    let mut value = None;
    for _ in 0..=position {
        let (length, rest) = label.split_first_chunk::<2>()?;
        (value, label) = match u16::from_le_bytes(*length) {
            ABSENT => (None, rest),
            length => {
                let (bytes, rest) = rest.split_at_checked(usize::from(length))?;
                (Some(bytes), rest)
            }
        };
    }
    value
}

/// Decodes the value of a number attribute.
pub(crate) fn number(value: &[u8]) -> Option<f64> {
    value.try_into().ok().map(f64::from_le_bytes)
}
