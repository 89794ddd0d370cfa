//! Serializes an encoded item as DynamoDB JSON, with any serializer. `write` is faster for answers.

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::ser::{Error as _, Serialize, SerializeMap, SerializeSeq, Serializer};
use stator_model::codec::view::{Elements, ValueView};
use stator_model::{EncodedItem, Result};

use super::typed::Text;

/// Serializes a checked item like [`TypedItem`](super::TypedItem).
#[derive(Debug)]
pub struct Encoded<'a>(pub &'a EncodedItem);

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        Attributes(self.0.view()).serialize(json)
    }
}

struct Attributes<'a>(Elements<'a>);

impl Serialize for Attributes<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut object = json.serialize_map(None)?;
        for entry in self.0.entries() {
            let (name, value) = entry.map_err(S::Error::custom)?;
            object.serialize_entry(name, &Typed(value))?;
        }
        object.end()
    }
}

struct Typed<'a>(ValueView<'a>);

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let binary = |bytes| Text(Base64Display::new(bytes, &BASE64));
        let mut object = json.serialize_map(Some(1))?;
        match self.0 {
            ValueView::S(text) => object.serialize_entry("S", text),
            ValueView::N(text) => object.serialize_entry("N", text),
            ValueView::B(bytes) => object.serialize_entry("B", &binary(bytes)),
            ValueView::Bool(value) => object.serialize_entry("BOOL", &value),
            ValueView::Null => object.serialize_entry("NULL", &true),
            ValueView::Ss(set) => object.serialize_entry("SS", &Array(|| set.texts())),
            ValueView::Ns(set) => object.serialize_entry("NS", &Array(|| set.texts())),
            ValueView::Bs(set) => {
                object.serialize_entry("BS", &Array(|| set.binaries().map(|it| it.map(binary))))
            }
            ValueView::L(list) => {
                object.serialize_entry("L", &Array(|| list.values().map(|it| it.map(Typed))))
            }
            ValueView::M(map) => object.serialize_entry("M", &Attributes(map)),
        }?;
        object.end()
    }
}

/// Serializes the iterator that the closure returns, and fails at its first error.
struct Array<F>(F);

impl<T: Serialize, I: Iterator<Item = Result<T>>, F: Fn() -> I> Serialize for Array<F> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let mut array = json.serialize_seq(None)?;
        for element in (self.0)() {
            array.serialize_element(&element.map_err(S::Error::custom)?)?;
        }
        array.end()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::convert::tests::any_item;
    use crate::json::TypedItem;

    proptest! {
        #[test]
        fn an_encoded_item_has_the_json_of_its_decoded_form(item in any_item()) {
            let direct = serde_json::to_string(&Encoded(&EncodedItem::encode(&item)));
            let decoded = serde_json::to_string(&TypedItem(&item));
            prop_assert_eq!(direct.expect("valid"), decoded.expect("valid"));
        }

        #[test]
        fn a_damaged_item_gives_json_or_an_error(item in any_item(), at: usize, byte: u8) {
            let mut bytes = EncodedItem::encode(&item).as_bytes().to_vec();
            prop_assume!(!bytes.is_empty());
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(json) = serde_json::to_vec(&Encoded(&EncodedItem::from_bytes(bytes.into()))) {
                prop_assert!(serde_json::from_slice::<serde::de::IgnoredAny>(&json).is_ok());
            }
        }
    }
}
