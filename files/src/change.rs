//! Converts the JSON objects in a file to changes of a table.
//!
//! An object is either an item or a wrapper, such as `{"Item": {...}}` or `{"PutRequest": {...}}`. A wrapper cannot be
//! mistaken for a plain JSON item: its members are objects, and the key attributes of such an item never are.

use serde_json::Value;
use stator_model::Item;
use stator_model::schema::KeyAttribute;
use stator_model::value::AttributeType;
use stator_proto::json;

use crate::Record;
use crate::json::Object;

/// A change to a table.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Writes an item.
    Put(Item),
    /// Deletes the item with this key.
    Delete(Item),
}

/// Converts the JSON objects of a file to puts and deletes.
pub(crate) struct Converter<'a> {
    /// The table's primary key.
    keys: &'a [KeyAttribute],
    /// The number of objects so far.
    number: u64,
    /// A message for the user about the first value that may have been misread.
    pub(crate) note: Option<String>,
}

impl<'a> Converter<'a> {
    pub(crate) fn new(keys: &'a [KeyAttribute]) -> Self {
        Self { keys, number: 0, note: None }
    }

    /// Converts the next object.
    ///
    /// # Errors
    /// The error names the invalid item and the reason.
    pub(crate) fn record(&mut self, object: Object) -> Result<Record, String> {
        self.number += 1;
        let number = self.number;
        let change = self.change(object).map_err(|why| format!("item {number}: {why}"))?;
        Ok(Record { change, number, line: None })
    }

    /// Converts an object. It can be an item in plain or DynamoDB JSON, a record of an export, or a request of a batch.
    fn change(&mut self, mut object: Object) -> Result<Change, String> {
        if let Some(item) = member(&mut object, "Item", &["ConsumedCapacity"]) {
            return self.item(item).map(Change::Put);
        }
        if let Some(mut request) = member(&mut object, "PutRequest", &[]) {
            let Some(Value::Object(item)) = request.remove("Item") else {
                return Err("PutRequest has no Item".to_owned());
            };
            return self.item(item).map(Change::Put);
        }
        if let Some(mut request) = member(&mut object, "DeleteRequest", &[]) {
            let Some(Value::Object(key)) = request.remove("Key") else {
                return Err("DeleteRequest has no Key".to_owned());
            };
            return self.item(key).map(Change::Delete);
        }
        if let Some(key) = member(&mut object, "Keys", &["Metadata", "NewImage", "OldImage"]) {
            return match object.remove("NewImage") {
                Some(Value::Object(item)) => self.item(item).map(Change::Put),
                Some(_) => Err("NewImage is not an object".to_owned()),
                None => self.item(key).map(Change::Delete),
            };
        }
        self.item(object).map(Change::Put)
    }

    /// Converts an object to an item. It is read as DynamoDB JSON if every value has a type tag, as in `{"S": "a"}`,
    /// and otherwise as plain JSON.
    fn item(&mut self, item: Object) -> Result<Item, String> {
        let plain = item.iter().find(|(_, value)| type_of(value).is_none());
        if let Some((plain, _)) = plain {
            self.check_types(&item, plain)?;
        }
        let is_plain = plain.is_some() || item.is_empty();
        let item = Value::Object(item);
        let item = match is_plain {
            true => json::item_from_plain_json(&item),
            false => json::item_from_dynamodb_json(&item),
        };
        item.map_err(|error| error.message().to_owned())
    }

    /// Checks a plain JSON item for values that look like DynamoDB JSON, such as `{"S": "x"}`. In a key this is an error, and elsewhere a
    /// warning. `plain` is the name of an attribute without a type, which the message gives as the reason.
    fn check_types(&mut self, item: &Object, plain: &str) -> Result<(), String> {
        for (name, value) in item {
            let Some(kind) = type_of(value) else { continue };
            if self.keys.iter().any(|key| key.name == *name) {
                return Err(format!(
                    "{name} has a type, {{\"{kind}\": …}}, but {plain} has none. Give all attributes a type, as in DynamoDB's JSON, or none"
                ));
            }
            if self.note.is_none() && json::value_from_dynamodb_json(value).is_ok() {
                self.note = Some(format!(
                    "item {}: {name} was read as a map, because {plain} has no type. If {{\"{kind}\": …}} is a type, give all attributes one, and load the file again",
                    self.number
                ));
            }
        }
        Ok(())
    }
}

/// Removes and returns the object under `name` from a wrapper such as `{"Item": {...}}`. Returns `None` if `object` has
/// members besides `name` and `others`.
fn member(object: &mut Object, name: &str, others: &[&str]) -> Option<Object> {
    // Do not unwrap `{"Item": {"S": "a"}}`: it is an item whose key attribute is named `Item`.
    let is_key = |value: &Value| {
        type_of(value)
            .is_some_and(|kind| ["S", "N", "B"].contains(&kind) && value[kind].is_string())
    };
    let is_wrapper = object.get(name).is_some_and(|value| value.is_object() && !is_key(value))
        && object.keys().all(|member| member == name || others.contains(&&**member));
    match is_wrapper.then(|| object.remove(name))? {
        Some(Value::Object(value)) => Some(value),
        _ => None,
    }
}

/// Returns the type of a value that looks like DynamoDB JSON, such as `{"S": "a"}`.
fn type_of(value: &Value) -> Option<&str> {
    let value = value.as_object().filter(|value| value.len() == 1)?;
    let (name, _) = value.iter().next()?;
    AttributeType::from_name(name).map(|_| name.as_str())
}
