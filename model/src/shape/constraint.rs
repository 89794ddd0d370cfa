//! The constraints of a shape, and DynamoDB's words for them.

use std::fmt;

use super::{Document, Kind, Shape};
use crate::limits::{TABLE_NAME_BYTES_MAX, TABLE_NAME_BYTES_MIN};

/// The constraints on a plain table name. DynamoDB's service model declares only looser ones,
/// because it also allows ARNs.
const TABLE_NAME: Shape = Shape {
    kind: Kind::Name,
    min: TABLE_NAME_BYTES_MIN as i64,
    max: TABLE_NAME_BYTES_MAX as i64,
    in_utf16: true,
};

/// A constraint on a value. Bounds name what they measure: `length` or `value`.
#[derive(Clone, Copy)]
pub(super) enum Constraint {
    Required,
    /// A text has only the characters of names.
    Pattern,
    OneOf(&'static [&'static str]),
    AtLeast(&'static str, i64),
    AtMost(&'static str, i64),
    /// All keys of a map have this shape.
    MapKeys(&'static Shape),
    /// All values of a map have this shape.
    MapValues(&'static Shape),
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Required => f.write_str("Member must not be null"),
            Self::Pattern => {
                f.write_str("Member must satisfy regular expression pattern: [a-zA-Z0-9_.-]+")
            }
            Self::OneOf(values) => {
                write!(f, "Member must satisfy enum value set: [{}]", values.join(", "))
            }
            Self::AtLeast(what, min) => {
                write!(f, "Member must have {what} greater than or equal to {min}")
            }
            Self::AtMost(what, max) => {
                write!(f, "Member must have {what} less than or equal to {max}")
            }
            Self::MapKeys(shape) => {
                write!(f, "Map keys must satisfy constraint: [{}]", shape.constraints())
            }
            Self::MapValues(shape) => {
                write!(f, "Map value must satisfy constraint: [{}]", shape.constraints())
            }
        }
    }
}

impl Shape {
    /// Returns the constraints that a value violates, in DynamoDB's order. Nested values are not
    /// checked.
    pub(super) fn violated_by(&self, value: &Document<'_>) -> Vec<Constraint> {
        let mut violated = Vec::new();
        let length = |count: usize| ("length", i64::try_from(count).unwrap_or(i64::MAX));
        let (what, size) = match (&self.kind, value) {
            (Kind::Enum(values), Document::Text(text)) => {
                if !values.contains(&text.as_ref()) {
                    violated.push(Constraint::OneOf(values));
                }
                return violated;
            }
            (Kind::TableName, Document::Text(text)) if !text.is_empty() => {
                return TABLE_NAME.violated_by(value);
            }
            (Kind::Name, Document::Text(text)) => {
                let in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
                if text.is_empty() || !text.chars().all(in_name) {
                    violated.push(Constraint::Pattern);
                }
                length(if self.in_utf16 {
                    text.encode_utf16().count()
                } else {
                    text.chars().count()
                })
            }
            (_, Document::Text(text)) => length(text.chars().count()),
            (_, Document::List(list)) => length(list.len()),
            (_, Document::Map(entries)) => length(entries.len()),
            (_, Document::Number(number)) => ("value", *number),
            _ => return violated,
        };
        if size < self.min {
            violated.push(Constraint::AtLeast(what, self.min));
        }
        if size > self.max {
            violated.push(Constraint::AtMost(what, self.max));
        }
        violated
    }

    /// Lists all constraints of this shape, for the error message about an invalid map key or map
    /// value.
    fn constraints(&self) -> String {
        let at_most = Constraint::AtMost("length", self.max);
        let at_least = Constraint::AtLeast("length", self.min.max(0));
        match &self.kind {
            Kind::TableName => TABLE_NAME.constraints(),
            Kind::Name => format!("{at_most}, {at_least}, {}", Constraint::Pattern),
            _ => format!("{at_most}, {at_least}"),
        }
    }
}
