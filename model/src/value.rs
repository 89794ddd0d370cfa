//! The ten attribute types, and items.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::number::Number;

/// An item: a map from attribute names to values. It is sorted by name, so that equal items have
/// equal encodings.
pub type Item = BTreeMap<String, AttributeValue>;

/// The value of an attribute, which has one of DynamoDB's ten types.
///
/// Equality compares values: `1`, `1.0` and `1e0` are the same number, and the order of elements in
/// a set does not matter.
///
/// ```
/// use stator_model::AttributeValue;
///
/// let song = AttributeValue::from("Happy Day");
/// let year = AttributeValue::from(1971);
/// assert_eq!(song.type_name(), "S");
/// assert_eq!(year, AttributeValue::N("1971.0".parse().unwrap()));
///
/// let price = AttributeValue::from(19.9);
/// assert_eq!(format!("{price:?}"), "N(19.9)");
/// assert_eq!(AttributeValue::from(u64::MAX), AttributeValue::N("18446744073709551615".parse().unwrap()));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AttributeValue {
    /// A UTF-8 string.
    S(String),
    /// A number of up to 38 digits.
    N(Number),
    /// A binary.
    B(Bytes),
    /// A boolean.
    Bool(bool),
    /// Null.
    Null,
    /// A set of strings. It is not empty.
    Ss(BTreeSet<String>),
    /// A set of numbers. It is not empty.
    Ns(BTreeSet<Number>),
    /// A set of binaries. It is not empty.
    Bs(BTreeSet<Bytes>),
    /// A list of values, which can have different types.
    L(Vec<AttributeValue>),
    /// A map from names to values, which can have different types.
    M(BTreeMap<String, AttributeValue>),
}

/// The type of an attribute value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AttributeType {
    /// String.
    S,
    /// Number.
    N,
    /// Binary.
    B,
    /// Boolean.
    Bool,
    /// Null.
    Null,
    /// String set.
    Ss,
    /// Number set.
    Ns,
    /// Binary set.
    Bs,
    /// List.
    L,
    /// Map.
    M,
}

impl AttributeType {
    /// DynamoDB's name for the type: `S`, `N`, `B`, `BOOL`, `NULL`, `SS`, `NS`, `BS`, `L` or `M`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::S => "S",
            Self::N => "N",
            Self::B => "B",
            Self::Bool => "BOOL",
            Self::Null => "NULL",
            Self::Ss => "SS",
            Self::Ns => "NS",
            Self::Bs => "BS",
            Self::L => "L",
            Self::M => "M",
        }
    }

    /// Returns the type with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        const ALL: [AttributeType; 10] = [
            AttributeType::S,
            AttributeType::N,
            AttributeType::B,
            AttributeType::Bool,
            AttributeType::Null,
            AttributeType::Ss,
            AttributeType::Ns,
            AttributeType::Bs,
            AttributeType::L,
            AttributeType::M,
        ];
        ALL.into_iter().find(|kind| kind.name() == name)
    }
}

impl AttributeValue {
    /// The value's type.
    #[must_use]
    pub const fn attribute_type(&self) -> AttributeType {
        match self {
            Self::S(_) => AttributeType::S,
            Self::N(_) => AttributeType::N,
            Self::B(_) => AttributeType::B,
            Self::Bool(_) => AttributeType::Bool,
            Self::Null => AttributeType::Null,
            Self::Ss(_) => AttributeType::Ss,
            Self::Ns(_) => AttributeType::Ns,
            Self::Bs(_) => AttributeType::Bs,
            Self::L(_) => AttributeType::L,
            Self::M(_) => AttributeType::M,
        }
    }

    /// DynamoDB's name for the value's type.
    #[must_use]
    pub const fn type_name(&self) -> &'static str {
        self.attribute_type().name()
    }

    /// The string, if the value is one.
    #[must_use]
    pub fn as_s(&self) -> Option<&str> {
        if let Self::S(text) = self { Some(text) } else { None }
    }

    /// The number, if the value is one.
    #[must_use]
    pub const fn as_n(&self) -> Option<&Number> {
        if let Self::N(number) = self { Some(number) } else { None }
    }

    /// The binary, if the value is one.
    #[must_use]
    pub const fn as_b(&self) -> Option<&Bytes> {
        if let Self::B(bytes) = self { Some(bytes) } else { None }
    }

    /// The boolean, if the value is one.
    #[must_use]
    pub const fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// The list, if the value is one.
    #[must_use]
    pub fn as_l(&self) -> Option<&[AttributeValue]> {
        if let Self::L(list) = self { Some(list) } else { None }
    }

    /// The map, if the value is one.
    #[must_use]
    pub const fn as_m(&self) -> Option<&BTreeMap<String, AttributeValue>> {
        if let Self::M(map) = self { Some(map) } else { None }
    }
}

impl From<&str> for AttributeValue {
    fn from(text: &str) -> Self {
        Self::S(text.to_owned())
    }
}

impl From<String> for AttributeValue {
    fn from(text: String) -> Self {
        Self::S(text)
    }
}

impl From<bool> for AttributeValue {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<Number> for AttributeValue {
    fn from(number: Number) -> Self {
        Self::N(number)
    }
}

impl From<&String> for AttributeValue {
    fn from(text: &String) -> Self {
        Self::S(text.clone())
    }
}

macro_rules! from_integers {
    ($($integer:ty as $wide:ty),*) => {
        $(impl From<$integer> for AttributeValue {
            fn from(value: $integer) -> Self {
                Self::N(Number::from(value as $wide))
            }
        })*
    };
}

from_integers! {
    i8 as i64, i16 as i64, i32 as i64, i64 as i64, isize as i64,
    u8 as u64, u16 as u64, u32 as u64, u64 as u64, usize as u64
}

/// Represents a number that does not fit: an empty number set, which every request refuses.
const NO_NUMBER: AttributeValue = AttributeValue::Ns(BTreeSet::new());

macro_rules! from_wide_numbers {
    ($($number:ty: $format:literal, $what:literal)*) => {
        $(
            #[doc = $what]
            ///
            /// A value that does not fit becomes an empty number set, so that the request that
            /// contains it is refused with `ValidationException`. To check a value beforehand,
            /// parse a [`Number`].
            impl From<$number> for AttributeValue {
                fn from(value: $number) -> Self {
                    format!($format, value).parse().map_or(NO_NUMBER, Self::N)
                }
            }
        )*
    };
}

from_wide_numbers! {
    i128: "{}", "Numbers have at most 38 digits."
    u128: "{}", "Numbers have at most 38 digits."
    f32: "{:e}", "The shortest decimal that parses as the same `f32`. NaN and infinities do not fit, nor do values below 1E-130."
    f64: "{:e}", "The shortest decimal that parses as the same `f64`. NaN and infinities do not fit, nor do values outside of 1E-130 to 1E+126."
}

impl From<Bytes> for AttributeValue {
    fn from(bytes: Bytes) -> Self {
        Self::B(bytes)
    }
}

impl From<Vec<AttributeValue>> for AttributeValue {
    fn from(list: Vec<AttributeValue>) -> Self {
        Self::L(list)
    }
}

impl From<BTreeMap<String, AttributeValue>> for AttributeValue {
    fn from(map: BTreeMap<String, AttributeValue>) -> Self {
        Self::M(map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_primitive_number_converts_exactly() {
        let n = |text: &str| AttributeValue::N(text.parse().expect("a number"));
        let numbers: [(AttributeValue, &str); 16] = [
            (i8::MIN.into(), "-128"),
            (i16::MIN.into(), "-32768"),
            (i32::MIN.into(), "-2147483648"),
            (i64::MIN.into(), "-9223372036854775808"),
            (u8::MAX.into(), "255"),
            (u16::MAX.into(), "65535"),
            (u32::MAX.into(), "4294967295"),
            (u64::MAX.into(), "18446744073709551615"),
            (isize::MIN.into(), "-9223372036854775808"),
            (usize::MAX.into(), "18446744073709551615"),
            ((-10_i128.pow(37)).into(), "-1E37"),
            (10_u128.pow(38).into(), "1E38"),
            (0.1_f32.into(), "0.1"),
            (0.1_f64.into(), "0.1"),
            ((-0.0_f64).into(), "0"),
            (1e125_f64.into(), "1E125"),
        ];
        for (value, text) in numbers {
            assert_eq!(value, n(text));
        }
    }

    #[test]
    fn every_request_refuses_numbers_that_do_not_fit() {
        use crate::api::{GetItem, Request, UpdateItem, Values};
        use crate::codec::EncodedItem;

        let not_numbers: [AttributeValue; 7] = [
            f64::NAN.into(),
            f64::INFINITY.into(),
            f64::MAX.into(),
            f64::MIN_POSITIVE.into(),
            f32::NEG_INFINITY.into(),
            u128::MAX.into(),
            i128::MIN.into(),
        ];
        for value in not_numbers {
            let item = Item::from([("price".to_owned(), value)]);
            EncodedItem::encode(&item).canonicalize().expect_err("an item");
            let values = Values::from([(":v".to_owned(), item["price"].clone())]);
            let table_name = "table".to_owned();
            let update = UpdateItem {
                table_name: table_name.clone(),
                update_expression: Some("SET a = :v".into()),
                expression_attribute_values: values,
                ..UpdateItem::default()
            };
            Request::from(update).validate().expect_err("a value");
            let schema = crate::schema::KeyAttribute {
                name: "price".into(),
                key_type: crate::schema::KeyType::N,
            };
            let get = GetItem { table_name, key: item, ..GetItem::default() };
            let schema = crate::schema::KeySchema::new(schema, None);
            get.prepare(&schema).expect_err("a key");
        }
    }
}
