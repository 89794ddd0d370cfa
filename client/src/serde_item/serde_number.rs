//! Stores a [`Number`] field with all of its 38 digits. Mark it with
//! `#[serde(with = "stator_client::serde_number")]`.

use std::fmt;

use serde::de::{Deserializer, Error as _, Visitor};
use serde::{Deserialize, Serializer};
use stator_model::Number;

/// Serializes a number as an `N` attribute. Other formats, such as JSON, receive it as a string.
///
/// # Errors
/// Any error that `serializer` returns. This crate's serializer accepts every number.
pub fn serialize<S: Serializer>(number: &Number, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_newtype_struct(super::NUMBER, &number.to_string())
}

/// Deserializes a number from an `N` attribute, or from a string in other formats, such as JSON.
///
/// # Errors
/// `ValidationException` if the value is not a number.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Number, D::Error> {
    deserializer.deserialize_newtype_struct(super::NUMBER, NumberVisitor)
}

struct NumberVisitor;

impl<'de> Visitor<'de> for NumberVisitor {
    type Value = Number;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number as text")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, inner: D) -> Result<Number, D::Error> {
        let text = String::deserialize(inner)?;
        text.parse().map_err(|error: stator_model::Error| D::Error::custom(error.message()))
    }
}
