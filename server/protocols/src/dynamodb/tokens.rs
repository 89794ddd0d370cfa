//! DynamoDB's error texts for JSON values of the wrong type.

use std::borrow::Cow;

use stator_model::shape::Kind;

/// The empty error message that DynamoDB sends for an unexpected array or invalid JSON.
pub(super) const SILENT: &str = "";

/// The container of a value. DynamoDB's error texts depend on it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Parent {
    /// A structure.
    Structure,
    /// A list or map.
    Collection,
}

/// The type of an unexpected JSON token.
#[derive(Clone, Copy)]
pub(super) enum Token {
    /// Contains DynamoDB's name for the token.
    Scalar(&'static str),
    Array,
    Object,
}

impl Token {
    /// The token for the text of a number.
    pub(super) fn of_number(text: &str) -> Self {
        Self::Scalar(if text.contains(['.', 'e', 'E']) { "DECIMAL_VALUE" } else { "NUMBER_VALUE" })
    }

    /// The error for this token if the shape expects another type.
    pub(super) fn unexpected(self, expected: &Kind, parent: Parent) -> Cow<'static, str> {
        let scalar = match expected {
            Kind::Boolean => "Boolean",
            Kind::Integer => "Integer",
            Kind::Long => "Long",
            Kind::Time => "Date",
            Kind::Text | Kind::Name | Kind::TableName | Kind::Enum(_) => "String",
            _ => "",
        };
        match (self, parent) {
            (Self::Array, _) => SILENT.into(),
            (Self::Object, _) => "Start of structure or map found where not expected".into(),
            _ if matches!(expected, Kind::Binary) => {
                "only base-64-encoded strings are convertible to bytes".into()
            }
            (Self::Scalar(name), _) if !scalar.is_empty() => {
                format!("{name} cannot be converted to {scalar}").into()
            }
            (_, Parent::Structure) => "Unexpected field type".into(),
            // Inside a list or map, DynamoDB sends a message if it expected a structure, but not if
            // it expected another list or map.
            _ if matches!(expected, Kind::Value | Kind::Structure(_)) => {
                "Unexpected value type in payload".into()
            }
            _ => SILENT.into(),
        }
    }
}
