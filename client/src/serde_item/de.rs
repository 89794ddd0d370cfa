//! Deserializes attribute values.

use std::collections::btree_map;

use serde::de::value::StringDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, MapAccess, SeqAccess,
    Unexpected, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use stator_model::limits::deeper;
use stator_model::{AttributeValue, Number};

use super::NUMBER;
use super::path_error::PathError;

type Result<T> = std::result::Result<T, PathError>;

/// Deserializes an attribute value. `level` is its nesting depth, which is checked against the
/// database's limit.
#[derive(Debug)]
pub(super) struct ValueDeserializer {
    value: AttributeValue,
    level: usize,
}

impl ValueDeserializer {
    pub(super) const fn at(value: AttributeValue, level: usize) -> Self {
        Self { value, level }
    }
}

/// Visits a number as the smallest type that holds it exactly, or as the nearest float.
fn visit_number<'de, V: Visitor<'de>>(number: &Number, visitor: V) -> Result<V::Value> {
    if let Some(value) = number.to_u64() {
        visitor.visit_u64(value)
    } else if let Some(value) = number.to_i64() {
        visitor.visit_i64(value)
    } else if let Some(value) = number.to_i128() {
        visitor.visit_i128(value)
    } else {
        visitor.visit_f64(number.to_f64())
    }
}

/// Visits the elements of a list or set. `level` is the nesting depth of the elements.
fn visit_values<'de, V: Visitor<'de>>(
    values: impl IntoIterator<Item = AttributeValue, IntoIter: ExactSizeIterator>,
    level: usize,
    visitor: V,
) -> Result<V::Value> {
    let mut list = List { values: values.into_iter(), next: 0, level };
    let value = visitor.visit_seq(&mut list)?;
    if list.values.len() > 0 {
        return Err(PathError::new("The list has too many elements"));
    }
    Ok(value)
}

impl<'de> Deserializer<'de> for ValueDeserializer {
    type Error = PathError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let level = self.level;
        match self.value {
            AttributeValue::S(text) => visitor.visit_string(text),
            AttributeValue::N(number) => visit_number(&number, visitor),
            AttributeValue::B(bytes) => visitor.visit_byte_buf(bytes.into()),
            AttributeValue::Bool(value) => visitor.visit_bool(value),
            AttributeValue::Null => visitor.visit_unit(),
            AttributeValue::Ss(set) => {
                visit_values(set.into_iter().map(AttributeValue::S), level, visitor)
            }
            AttributeValue::Ns(set) => {
                visit_values(set.into_iter().map(AttributeValue::N), level, visitor)
            }
            AttributeValue::Bs(set) => {
                visit_values(set.into_iter().map(AttributeValue::B), level, visitor)
            }
            AttributeValue::L(list) => visit_values(list, deeper(level)?, visitor),
            AttributeValue::M(map) => {
                let level = deeper(level)?;
                visitor.visit_map(Map { entries: map.into_iter(), entry: None, level })
            }
            other => Err(PathError::new(format!("Unsupported type {}", other.type_name()))),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match &self.value {
            AttributeValue::N(number) => match number.to_i128() {
                Some(value) => visitor.visit_i128(value),
                None => Err(PathError::invalid_value(Unexpected::Other("number"), &visitor)),
            },
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match &self.value {
            // Parse the number's text instead of calling `to_i128`, because a value such as 2e38
            // fits in a `u128` but not in an `i128`.
            AttributeValue::N(number) => match number.to_string().parse() {
                Ok(value) => visitor.visit_u128(value),
                Err(_) => Err(PathError::invalid_value(Unexpected::Other("number"), &visitor)),
            },
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match &self.value {
            // Parse the target type directly, because rounding to f64 first could change the
            // result.
            AttributeValue::N(number) => match number.to_string().parse() {
                Ok(value) => visitor.visit_f32(value),
                Err(_) => visitor.visit_f64(number.to_f64()),
            },
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match &self.value {
            AttributeValue::N(number) => visitor.visit_f64(number.to_f64()),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            AttributeValue::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        match (name, &self.value) {
            (NUMBER, AttributeValue::N(number)) => {
                visitor.visit_newtype_struct(number.to_string().into_deserializer())
            }
            (NUMBER, other) => {
                Err(PathError::new(format!("Expected N, found {}", other.type_name())))
            }
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.value {
            AttributeValue::S(variant) => visitor.visit_enum(variant.into_deserializer()),
            AttributeValue::M(map) => {
                let level = deeper(self.level)?;
                let mut entries = map.into_iter();
                match (entries.next(), entries.next()) {
                    (Some((variant, value)), None) => {
                        visitor.visit_enum(Variant { variant, value, level })
                    }
                    _ => Err(PathError::new(
                        "Expected a map with one entry, the name of the variant",
                    )),
                }
            }
            other => Err(PathError::new(format!(
                "Expected the name of a variant or a map, found {}",
                other.type_name()
            ))),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

/// The elements of a list or set.
struct List<I> {
    values: I,
    /// The index of the next element.
    next: usize,
    level: usize,
}

impl<'de, I: ExactSizeIterator<Item = AttributeValue>> SeqAccess<'de> for List<I> {
    type Error = PathError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let Some(value) = self.values.next() else { return Ok(None) };
        let index = self.next;
        self.next += 1;
        let value = seed.deserialize(ValueDeserializer::at(value, self.level));
        value.map(Some).map_err(|error| error.in_element(index))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.values.len())
    }
}

/// The entries of a map.
struct Map {
    entries: btree_map::IntoIter<String, AttributeValue>,
    /// The entry whose key was returned last.
    entry: Option<(String, AttributeValue)>,
    level: usize,
}

impl<'de> MapAccess<'de> for Map {
    type Error = PathError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some((key, value)) = self.entries.next() else { return Ok(None) };
        let (key, _) = self.entry.insert((key, value));
        seed.deserialize(KeyDeserializer { key }).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        let entry = self.entry.take();
        let (name, value) = entry.ok_or_else(|| {
            PathError::new("The value of a map entry was requested before its key")
        })?;
        let value = seed.deserialize(ValueDeserializer::at(value, self.level));
        value.map_err(|error| error.in_attribute(&name))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.entries.len())
    }
}

/// Deserializes the key of a map from its text.
struct KeyDeserializer<'a> {
    key: &'a str,
}

/// Defines the methods that parse a map key's text as a boolean or an integer.
macro_rules! parsed_keys {
    ($($method:ident: $visit:ident),*) => { $(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            match self.key.parse() {
                Ok(value) => visitor.$visit(value),
                Err(_) => Err(PathError::invalid_value(Unexpected::Str(self.key), &visitor)),
            }
        }
    )* };
}

impl<'de> Deserializer<'de> for KeyDeserializer<'_> {
    type Error = PathError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_str(self.key)
    }

    parsed_keys! {
        deserialize_bool: visit_bool,
        deserialize_i8: visit_i8, deserialize_i16: visit_i16, deserialize_i32: visit_i32,
        deserialize_i64: visit_i64, deserialize_i128: visit_i128,
        deserialize_u8: visit_u8, deserialize_u16: visit_u16, deserialize_u32: visit_u32,
        deserialize_u64: visit_u64, deserialize_u128: visit_u128
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(self.key.into_deserializer())
    }

    forward_to_deserialize_any! {
        f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct map struct
        identifier ignored_any
    }
}

/// An enum variant and its content.
struct Variant {
    variant: String,
    value: AttributeValue,
    level: usize,
}

impl<'de> EnumAccess<'de> for Variant {
    type Error = PathError;
    type Variant = ValueDeserializer;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self::Variant)> {
        let name: StringDeserializer<PathError> = self.variant.into_deserializer();
        Ok((seed.deserialize(name)?, ValueDeserializer::at(self.value, self.level)))
    }
}

impl<'de> VariantAccess<'de> for ValueDeserializer {
    type Error = PathError;

    fn unit_variant(self) -> Result<()> {
        match self.value {
            AttributeValue::Null => Ok(()),
            other => Err(PathError::new(format!(
                "Expected no content for a unit variant, found {}",
                other.type_name()
            ))),
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }
}
