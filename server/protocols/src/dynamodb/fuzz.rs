//! The fuzzing entry point for parsing DynamoDB requests.

use stator_model::shape::{Document, Shape};
use stator_model::{AttributeValue, EncodedItem};

use super::fields::{ITEM, SEARCH_VECTOR};
use super::{Call, reader, search};

/// Reads a request: a line with the operation, and the body. Returns whether it is valid.
///
/// # Panics
/// If an error is not answered with JSON, or if the two readers disagree.
#[must_use]
pub fn fuzz_request(data: &[u8]) -> bool {
    let end = data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len());
    let (operation, body) = data.split_at(end);
    let (operation, body) = (String::from_utf8_lossy(operation), body.get(1..).unwrap_or_default());
    compare_readers(&operation, body);
    let target = format!("DynamoDB_20120810.{operation}");
    let Err(refusal) = Call::read(Some(&target), body) else {
        return true;
    };
    let answer = serde_json::from_slice::<serde_json::Value>(&refusal.body());
    assert!(answer.is_ok_and(|answer| answer["__type"].is_string()));
    false
}

/// Returns whether a request is translated directly. Panics if the plain reader then disagrees.
pub(super) fn compare_readers(operation: &str, body: &[u8]) -> bool {
    let Some(shape) = Shape::of_request(operation) else { return false };
    let Some((direct, _)) = reader::read_direct(shape, body) else { return false };
    // The plain reader mistakes an attribute with this name for a number.
    if !String::from_utf8_lossy(body).contains(reader::NUMBER) {
        let plain = reader::read_plain(shape, body).ok();
        let plain = plain.map(|(fields, _)| encode_items("", Document::Map(fields)));
        assert_eq!(Some(Document::Map(direct)), plain);
    }
    true
}

/// Replaces the trees of items to put, and of search vectors, by their stored form.
fn encode_items<'a>(name: &str, document: Document<'a>) -> Document<'a> {
    match document {
        Document::Item(Ok(item)) if name == ITEM => {
            Document::Value(Ok(AttributeValue::B(EncodedItem::encode(&item).into_bytes())))
        }
        Document::List(list)
            if name == SEARCH_VECTOR && matches!(list.first(), Some(Document::Value(_))) =>
        {
            let elements = search::elements(&list).unwrap_or_default();
            let packed = elements.into_iter().flat_map(f32::to_le_bytes).collect();
            Document::Value(Ok(AttributeValue::B(packed)))
        }
        Document::List(list) => {
            Document::List(list.into_iter().map(|it| encode_items("", it)).collect())
        }
        Document::Map(fields) => {
            let fields =
                fields.into_iter().map(|(name, it)| (name.clone(), encode_items(&name, it)));
            Document::Map(fields.collect())
        }
        other => other,
    }
}
