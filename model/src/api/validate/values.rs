//! Validates attribute values that were constructed in Rust, whose types allow empty sets and
//! unlimited nesting. Values decoded from bytes are already checked by the decoder.

use crate::codec::check_name;
use crate::error::{Result, invalid_parameter};
use crate::limits::{TOP_LEVEL, deeper};
use crate::value::AttributeValue;

/// Refuses an empty set and a value that is nested too deeply.
///
/// # Errors
/// `ValidationException` with the text of [`EncodedItem::decode`](crate::EncodedItem::decode).
pub(crate) fn check(value: &AttributeValue) -> Result<()> {
    check_at(value, TOP_LEVEL)
}

fn check_at(value: &AttributeValue, level: usize) -> Result<()> {
    let empty = match value {
        AttributeValue::Ss(set) if set.is_empty() => "An string set  may not be empty",
        AttributeValue::Ns(set) if set.is_empty() => "An number set  may not be empty",
        AttributeValue::Bs(set) if set.is_empty() => "Binary sets should not be empty",
        AttributeValue::L(list) => {
            let level = deeper(level)?;
            return list.iter().try_for_each(|value| check_at(value, level));
        }
        AttributeValue::M(map) => {
            let level = deeper(level)?;
            return map.iter().try_for_each(|(name, value)| {
                check_name(name)?;
                check_at(value, level)
            });
        }
        _ => return Ok(()),
    };
    Err(invalid_parameter(empty))
}
