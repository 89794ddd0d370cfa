//! Converts the elements of vectors between decimal numbers and packed little-endian floats.

use crate::error::Result;
use crate::number::Number;
use crate::value::AttributeValue;

/// The size of a packed element, in bytes.
pub(super) const ELEMENT_BYTES: usize = size_of::<f32>();

/// Rounds a decimal number to the nearest float. `None` if it is invalid or overflows.
#[inline]
#[must_use]
pub fn parse_element(text: &str) -> Option<f32> {
    text.parse::<f32>().ok().filter(|element| element.is_finite())
}

#[inline]
pub(super) fn parse_stored(text: &[u8]) -> Option<f32> {
    parse_element(std::str::from_utf8(text).ok()?)
}

/// Whether a canonical number fits a float. It has no exponent, so only a long text can overflow.
#[inline]
pub(super) fn is_in_range(text: &[u8]) -> bool {
    text.len() <= f32::MAX_10_EXP as usize || parse_stored(text).is_some()
}

/// Returns the elements of a packed vector.
#[inline]
pub fn unpack(packed: &[u8]) -> impl ExactSizeIterator<Item = f32> {
    packed.as_chunks::<ELEMENT_BYTES>().0.iter().map(|bytes| f32::from_le_bytes(*bytes))
}

/// Converts a packed vector to a list of the shortest numbers that round to its elements.
///
/// # Errors
/// `ValidationException` if an element is not finite.
pub fn to_list(packed: &[u8]) -> Result<AttributeValue> {
    let numbers = unpack(packed).map(|element| format!("{element:e}").parse::<Number>());
    let values = numbers.map(|number| Ok(AttributeValue::N(number?)));
    values.collect::<Result<_>>().map(AttributeValue::L)
}
