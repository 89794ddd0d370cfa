//! Turns items into the lines of a dump. This is here because the commands are optimized for size.

use serde_json::{Map, Value};
use stator_model::Item;
use stator_proto::json::{item_to_dynamodb_json, item_to_plain_json};

/// How a line shows its item.
#[derive(Clone, Copy, Debug)]
pub enum LineForm {
    Plain,
    /// DynamoDB's JSON.
    Typed,
    /// DynamoDB's JSON in the member `Item`, as in an export.
    Wrapped,
}

/// Returns an item as JSON, followed by a line break.
///
/// # Errors
/// The JSON cannot be serialized.
pub fn item_line(item: &Item, form: LineForm) -> serde_json::Result<Vec<u8>> {
    let value = match form {
        LineForm::Plain => item_to_plain_json(item),
        LineForm::Typed => item_to_dynamodb_json(item),
        LineForm::Wrapped => {
            Value::Object(Map::from_iter([("Item".to_owned(), item_to_dynamodb_json(item))]))
        }
    };
    let mut line = serde_json::to_vec(&value)?;
    line.push(b'\n');
    Ok(line)
}
