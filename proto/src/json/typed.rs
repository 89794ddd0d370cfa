//! Serializes DynamoDB JSON without building it in memory.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::ser::{Serialize, SerializeMap, SerializeSeq, Serializer};
use stator_model::{AttributeValue, Item};

/// Writes an attribute value as `{"N": "7"}`.
pub(super) struct Typed<'a>(pub(super) &'a AttributeValue);

/// Serializes an item as DynamoDB JSON: `{"id": {"N": "7"}}`.
#[derive(Debug)]
pub struct TypedItem<'a>(pub &'a Item);

impl Serialize for TypedItem<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.collect_map(self.0.iter().map(|(name, value)| (name, Typed(value))))
    }
}

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut object = json.serialize_map(Some(1))?;
        object.serialize_key(self.0.type_name())?;
        match self.0 {
            AttributeValue::S(text) => object.serialize_value(text),
            AttributeValue::N(number) => object.serialize_value(&Text(number)),
            AttributeValue::B(bytes) => object.serialize_value(&BASE64.encode(bytes)),
            AttributeValue::Bool(value) => object.serialize_value(value),
            AttributeValue::Ss(set) => object.serialize_value(set),
            AttributeValue::Ns(set) => object.serialize_value(&Each(|| set.iter().map(Text))),
            AttributeValue::Bs(set) => {
                object.serialize_value(&Each(|| set.iter().map(|bytes| BASE64.encode(bytes))))
            }
            AttributeValue::L(list) => object.serialize_value(&Each(|| list.iter().map(Typed))),
            AttributeValue::M(map) => object.serialize_value(&TypedItem(map)),
            // Null is written as `{"NULL": true}`. This arm also covers any type that is not listed
            // above.
            _ => object.serialize_value(&true),
        }?;
        object.end()
    }
}

/// Serializes a value as a string, using `Display`.
pub(super) struct Text<T>(pub(super) T);

impl<T: std::fmt::Display> Serialize for Text<T> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        json.collect_str(&self.0)
    }
}

/// Serializes the iterator that the closure returns as an array.
struct Each<F>(F);

impl<T: Serialize, I: Iterator<Item = T>, F: Fn() -> I> Serialize for Each<F> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut array = json.serialize_seq(None)?;
        (self.0)().try_for_each(|value| array.serialize_element(&value))?;
        array.end()
    }
}
