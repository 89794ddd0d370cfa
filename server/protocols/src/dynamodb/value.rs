//! Reads attribute values in JSON: `{"id": {"N": "7"}}`.

use std::collections::btree_map::Entry;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use prost::Message as _;
use serde::de::{Error as Raised, IgnoredAny, MapAccess};
use stator_model::codec::value_from_bytes;
use stator_model::error::Cause;
use stator_model::limits::deeper;
use stator_model::shape::{Document, InvalidAttribute, Shape};
use stator_model::{AttributeValue, Error, Item, Result};
use stator_proto::v1::{self, attribute_value::Value as Wire};

use super::reader::{DUPLICATE, Members, ReadState, Seed};
use super::tokens::Parent;

const TYPES: [&str; 10] = ["S", "N", "B", "BOOL", "NULL", "SS", "NS", "BS", "L", "M"];

/// Reads a map from names to attribute values.
pub(super) fn read_item<'de, A: MapAccess<'de>>(
    seed: Seed<'_>,
    members: &mut Members<'de, A>,
) -> Result<Result<Item, InvalidAttribute>, A::Error> {
    let (mut item, mut invalid) = (Item::new(), None);
    let shape = &Shape::VALUE;
    while let Some(name) = members.next_name()? {
        seed.state.count_value()?;
        let value = match members.json.next_value_seed(Seed {
            shape,
            parent: Parent::Collection,
            ..seed
        })? {
            Document::Value(value) => value,
            _ => Err(unreadable(format!(
                "The supplied Item contains a null AttributeValue: {name} is null"
            ))),
        };
        match (item.entry(name.into_owned()), value) {
            (Entry::Occupied(_), _) => return seed.state.raise(DUPLICATE),
            (Entry::Vacant(entry), Ok(value)) => _ = entry.insert(value),
            (Entry::Vacant(entry), Err(error)) => {
                let name = entry.into_key();
                invalid.get_or_insert(InvalidAttribute { name, error });
            }
        }
    }
    Ok(invalid.map_or(Ok(item), Err))
}

/// Whether an error says that something is not an attribute value at all. Other errors are about
/// the contents of a value.
pub(super) fn is_unreadable(error: &Error) -> bool {
    error.reason() == Some(&Cause::NotAValue)
}

/// Creates the error for something that is not an attribute value at all.
pub(super) fn unreadable(message: impl Into<String>) -> Error {
    Error::validation(message).with_cause(Cause::NotAValue)
}

/// Reads an attribute value.
pub(super) fn read<'de, A: MapAccess<'de>>(
    seed: Seed<'_>,
    members: &mut Members<'de, A>,
) -> Result<Result<AttributeValue>, A::Error> {
    let (mut value, mut count, mut seen) = (None, 0, [false; TYPES.len()]);
    while let Some(name) = members.next_name()? {
        let Some(kind) = TYPES.iter().position(|kind| *kind == name) else {
            members.json.next_value::<IgnoredAny>()?;
            continue;
        };
        if std::mem::replace(&mut seen[kind], true) {
            return seed.state.raise(DUPLICATE);
        }
        if let Some(typed) = read_typed(seed, &name, &mut members.json)? {
            if !matches!(value, Some(Err(_))) {
                value = Some(typed);
            }
            count += 1;
        }
    }
    let problem = match value {
        // An invalid value is reported before the error for several types.
        Some(value) if count == 1 || value.is_err() => return Ok(value),
        Some(_) => "has more than one datatypes set",
        None => "is empty",
    };
    Ok(Err(unreadable(format!(
        "Supplied AttributeValue {problem}, must contain exactly one of the supported datatypes"
    ))))
}

/// Reads the value after a type key such as `"S"` or `"N"`. Returns `None` if it is JSON null.
fn read_typed<'de, A: MapAccess<'de>>(
    seed: Seed<'_>,
    name: &str,
    json: &mut A,
) -> Result<Option<Result<AttributeValue>>, A::Error> {
    let shape = match name {
        "S" | "N" => &Shape::TEXT,
        "B" => &Shape::BINARY,
        "BOOL" | "NULL" => &Shape::BOOLEAN,
        "SS" | "NS" => &Shape::TEXTS,
        "BS" => &Shape::BINARIES,
        "L" => &Shape::VALUES,
        _ => &Shape::ITEM,
    };
    // At the nesting limit, keep the current level for the contents. The list or map is refused
    // below anyway.
    let level = deeper(seed.level);
    let inner = *level.as_ref().unwrap_or(&seed.level);
    let document =
        json.next_value_seed(Seed { shape, parent: Parent::Structure, level: inner, ..seed })?;
    Ok(Some(match document {
        Document::Text(text) => match name {
            "S" => Ok(AttributeValue::S(text.into_owned())),
            "N" => text.parse().map(AttributeValue::N),
            _ => Ok(AttributeValue::B(binary(seed.state, &text)?)),
        },
        Document::Boolean(value) if name == "BOOL" => Ok(AttributeValue::Bool(value)),
        Document::Boolean(true) => Ok(AttributeValue::Null),
        Document::Boolean(false) => validate_with_codec(Wire::Null(false)),
        Document::List(list) if name == "L" => {
            let values = list.into_iter().map(|value| match value {
                Document::Value(value) => value,
                _ => Err(unreadable("The supplied Item contains a null AttributeValue")),
            });
            // Report an invalid element before reporting that the nesting is too deep.
            values.collect::<Result<_>>().and_then(|list| level.map(|_| AttributeValue::L(list)))
        }
        Document::List(list) => set(seed.state, name, list)?,
        Document::Item(item) => {
            let item = item.map_err(|invalid| invalid.error);
            item.and_then(|item| level.map(|_| AttributeValue::M(item)))
        }
        _ => return Ok(None),
    }))
}

fn set<E: Raised>(
    state: &ReadState,
    name: &str,
    list: Vec<Document<'_>>,
) -> Result<Result<AttributeValue>, E> {
    let mut values = Vec::with_capacity(list.len());
    for value in list {
        let Document::Text(text) = value else {
            let problem = match name {
                "SS" => "An string set may not have a null string as a member",
                "NS" => "An number set may not have a null string as a member",
                _ => "Binary sets may not contain null values",
            };
            let text = format!("One or more parameter values were invalid: {problem}");
            return Ok(Err(Error::validation(text)));
        };
        values.push(text.into_owned());
    }
    Ok(validate_with_codec(match name {
        "SS" => Wire::Ss(v1::StringSet { values }),
        "NS" => Wire::Ns(v1::NumberSet { values }),
        _ => {
            let values = values.iter().map(|text| binary(state, text));
            Wire::Bs(v1::BinarySet { values: values.collect::<Result<_, E>>()? })
        }
    }))
}

/// Validates a value with the item codec. Only rare types with many rules, such as sets, take this
/// slower path.
fn validate_with_codec(value: Wire) -> Result<AttributeValue> {
    let value = v1::AttributeValue { value: Some(value) };
    value_from_bytes(&value.encode_to_vec().into())
}

fn binary<E: Raised>(state: &ReadState, text: &str) -> Result<Bytes, E> {
    let length = text.len();
    match BASE64.decode(text) {
        Ok(bytes) => Ok(bytes.into()),
        Err(_) if length == 1 => state.raise("Buffer is too short for base64 encoding"),
        Err(_) if !length.is_multiple_of(4) => state.raise(format!(
            "Base64 encoded length is expected a multiple of 4 bytes but found: {length}"
        )),
        // The typo "dectected" is in DynamoDB's message too.
        Err(_) if has_surplus_bits(text) => {
            state.raise("Invalid last non-pad Base64 character dectected")
        }
        Err(_) => state.raise(""),
    }
}

/// Whether the last character before the padding has bits that belong to no byte.
fn has_surplus_bits(text: &str) -> bool {
    let symbols = text.trim_end_matches('=');
    let surplus = match text.len() - symbols.len() {
        1 => 0b11,
        2 => 0b1111,
        _ => 0,
    };
    let last = symbols.chars().next_back();
    let value = last.and_then(|last| alphabet::STANDARD.as_str().find(last));
    value.is_some_and(|value| value & surplus != 0)
}
