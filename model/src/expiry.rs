//! Expiry times of items. As in DynamoDB, the attribute must be a number of seconds since the Unix
//! epoch. Its fraction is ignored. An item whose time is more than five years in the past does not
//! expire, because such a time is probably a mistake.

use crate::codec::EncodedItem;
use crate::error::Result;
use crate::value::AttributeValue;

/// Expiry times that are more than this many seconds in the past are ignored: five years.
const PAST_MAX: u64 = 5 * 365 * 24 * 60 * 60;

/// When an item expires, in seconds since the Unix epoch. `None` if it does not expire.
///
/// # Errors
/// `InternalServerError` if the item is malformed.
pub fn expires_at(item: &EncodedItem, attribute: &str) -> Result<Option<u64>> {
    let value = item.attribute(attribute)?;
    Ok(value.as_ref().and_then(AttributeValue::as_n).and_then(|at| at.truncated().to_u64()))
}

/// Whether an item with the expiry time `at` has expired. Both times are in seconds since the Unix
/// epoch.
#[must_use]
pub const fn has_expired(at: u64, now: u64) -> bool {
    at <= now && !is_mistaken(at, now)
}

/// Whether an expiry time is so far in the past that it is ignored as a mistake.
#[must_use]
pub const fn is_mistaken(at: u64, now: u64) -> bool {
    at < now.saturating_sub(PAST_MAX)
}

/// Selects the expired items that a read hides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hidden {
    /// The attribute with the expiry time.
    pub attribute: String,
    /// The current time, in seconds since the Unix epoch.
    pub now: u64,
}

impl Hidden {
    /// Whether this item is hidden.
    ///
    /// # Errors
    /// `InternalServerError` if the item is malformed.
    pub fn is(&self, item: &EncodedItem) -> Result<bool> {
        Ok(expires_at(item, &self.attribute)?.is_some_and(|at| has_expired(at, self.now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Item;

    #[test]
    fn every_notation_of_a_time_is_accepted() {
        for (text, wanted) in [
            ("1700000000", Some(1_700_000_000)),
            ("1700000000.5", Some(1_700_000_000)),
            ("1700000000.9999999999999999999999999999", Some(1_700_000_000)),
            ("1.7E9", Some(1_700_000_000)),
            ("17000000005E-1", Some(1_700_000_000)),
            ("0.5", Some(0)),
            ("1E-130", Some(0)),
            ("18446744073709551615.5", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("1E125", None),
            ("-0.5", Some(0)),
            ("-1700000000.5", None),
        ] {
            let at = AttributeValue::N(text.parse().expect("a number"));
            let item = EncodedItem::encode(&Item::from([("ends".to_owned(), at)]));
            assert_eq!(expires_at(&item, "ends"), Ok(wanted), "{text}");
        }
    }
}
