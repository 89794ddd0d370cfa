//! Converts between the messages of `stator.v1` and the requests and answers of
//! [`stator_model::api`]. There is one file for each group of operations.
//!
//! `TryFrom` converts a received request to its typed form. It refuses what the typed form cannot
//! express, such as a missing item or an unknown enum value, with DynamoDB's texts. The request's
//! `validate` checks everything else. `TryFrom` also converts received answers, whose errors are
//! internal ones. The other conversions are `From`.
//!
//! No conversion panics, whatever the bytes are. Items stay encoded. Keys and the values of
//! placeholders are decoded, and the codec limits their depth.

/// Converts between messages and types with the same fields.
macro_rules! convert_same_fields {
    ($($typed:ident <-> $message:ident { $($field:ident),* })*) => { $(
        impl From<stator_model::api::$typed> for crate::v1::$message {
            fn from(typed: stator_model::api::$typed) -> Self {
                Self { $($field: typed.$field),* }
            }
        }

        impl TryFrom<crate::v1::$message> for stator_model::api::$typed {
            type Error = stator_model::Error;

            fn try_from(message: crate::v1::$message) -> stator_model::Result<Self> {
                Ok(Self { $($field: message.$field),* })
            }
        }
    )* };
}

/// Converts between messages and types with the same fields, which have no literals outside of
/// their crate. The field in square brackets is a list of such messages.
macro_rules! convert_growing {
    ($(
        $typed:ident <-> $message:ident { $($field:ident),* } $([$list:ident])?
    )*) => { $(
        #[allow(unused_variables, reason = "a message may have no fields")]
        impl From<api::$typed> for v1::$message {
            fn from(typed: api::$typed) -> Self {
                Self {
                    $($field: typed.$field,)*
                    $($list: typed.$list.into_iter().map(Into::into).collect(),)?
                }
            }
        }

        #[allow(unused_variables, unused_mut, reason = "a message may have no fields")]
        impl TryFrom<v1::$message> for api::$typed {
            type Error = Error;

            fn try_from(message: v1::$message) -> Result<Self> {
                let mut typed = Self::default();
                $(typed.$field = message.$field;)*
                $(
                    let list = message.$list.into_iter().map(TryInto::try_into);
                    typed.$list = list.collect::<Result<_>>()?;
                )?
                Ok(typed)
            }
        }
    )* };
}

mod backup;
mod batch;
mod bulk;
mod expiry;
mod read;
mod region;
mod schema;
mod stream;
mod table;
mod tags;
mod transaction;
mod write;

#[cfg(test)]
pub(crate) mod tests;

pub use region::replica_status;
pub use table::stream_view;

use bytes::Bytes;
use stator_model::error::{Applied, Error, Result};
use stator_model::{EncodedItem, Item};

/// Converts an optional item from a message.
fn item_from_wire(bytes: Option<Bytes>) -> Option<EncodedItem> {
    bytes.map(EncodedItem::from_bytes)
}

/// Converts an optional item for a message.
fn item_to_wire(item: Option<EncodedItem>) -> Option<Bytes> {
    item.map(EncodedItem::into_bytes)
}

/// Decodes a key or a map of values. A missing one becomes an empty one.
fn decoded(bytes: Option<Bytes>) -> Result<Item> {
    bytes.map_or_else(|| Ok(Item::new()), |bytes| EncodedItem::from_bytes(bytes).decode())
}

/// Decodes a required key. `name` is DynamoDB's name for the field.
fn required_key(bytes: Option<Bytes>, name: &str) -> Result<Item> {
    EncodedItem::from_bytes(bytes.ok_or_else(|| missing(name))?).decode()
}

/// Encodes a key or a map of values. An empty one becomes `None`.
fn encoded(item: &Item) -> Option<Bytes> {
    (!item.is_empty()).then(|| EncodedItem::encode(item).into_bytes())
}

/// The error for a missing required field.
fn missing(name: &str) -> Error {
    Error::validation(format!(
        "1 validation error detected: Value null at '{name}' failed to satisfy constraint: Member must not be null"
    ))
}

/// The error for an unknown enum value.
pub(crate) fn unknown_value(value: i32, name: &str, known: &str) -> Error {
    Error::validation(format!(
        "1 validation error detected: Value '{value}' at '{name}' failed to satisfy constraint: Member must satisfy \
         enum value set: [{known}]"
    ))
}

/// The error for an invalid answer. The request may have been applied.
fn broken_answer(what: &str) -> Error {
    Error::internal(format!("Cannot read the answer: {what}")).with_applied(Applied::Unknown)
}

/// Decodes the last evaluated key of an answer.
fn answered_key(bytes: Option<Bytes>) -> Result<Option<Item>> {
    bytes
        .map(|bytes| EncodedItem::from_bytes(bytes).decode())
        .transpose()
        .map_err(|error| broken_answer(error.message()))
}
