//! Typed access to the fields of a request. The request has been checked against its schema
//! (`Shape`), so each field has its declared type.

use std::collections::BTreeMap;

use stator_model::api::{Names, Values};
use stator_model::shape::{Document, Field};
use stator_model::{AttributeValue, EncodedItem, Error, Item, Result};

use super::value::{is_unreadable, unreadable};

/// The member with the item of a put.
pub(super) const ITEM: &str = "Item";
pub(super) const SEARCH_VECTOR: &str = "SearchVector";
pub(super) const NAMES: &str = "ExpressionAttributeNames";
pub(super) const VALUES: &str = "ExpressionAttributeValues";

/// The fields of a JSON object in a request. Most accessors remove the field that they return.
#[derive(Debug, Default)]
pub(super) struct Fields<'a>(Vec<Field<'a>>);

impl<'a> Fields<'a> {
    pub(super) const fn new(fields: Vec<Field<'a>>) -> Self {
        Self(fields)
    }

    /// Removes and returns a member, unless it is absent or null.
    pub(super) fn take(&mut self, name: &str) -> Option<Document<'a>> {
        let at = self.0.iter().position(|(other, _)| other == name)?;
        Some(self.0.swap_remove(at).1).filter(|value| *value != Document::Null)
    }

    /// Borrows a member, unless it is absent or null.
    pub(super) fn get(&self, name: &str) -> Option<&Document<'a>> {
        let found = self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value);
        found.filter(|value| **value != Document::Null)
    }

    /// Whether a member is there, and not null.
    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        match self.take(name)? {
            Document::Text(text) => Some(text.into_owned()),
            _ => None,
        }
    }

    /// Removes a member, and returns whether it equals `text`.
    pub(super) fn is(&mut self, name: &str, text: &str) -> bool {
        self.take(name) == Some(Document::Text(text.into()))
    }

    /// Whether a member equals `text`. Does not remove it.
    pub(super) fn text_is(&self, name: &str, text: &str) -> bool {
        self.get(name) == Some(&Document::Text(text.into()))
    }

    pub(super) fn table_name(&mut self) -> String {
        self.text("TableName").unwrap_or_default()
    }

    pub(super) fn boolean(&mut self, name: &str) -> Option<bool> {
        match self.take(name)? {
            Document::Boolean(value) => Some(value),
            _ => None,
        }
    }

    pub(super) fn number(&mut self, name: &str) -> Option<u32> {
        u32::try_from(self.long(name)?).ok()
    }

    pub(super) fn long(&mut self, name: &str) -> Option<i64> {
        match self.take(name)? {
            Document::Number(number) => Some(number),
            _ => None,
        }
    }

    /// Removes a time, and returns it in milliseconds. One before the Unix epoch becomes 0.
    pub(super) fn time_ms(&mut self, name: &str) -> Option<u64> {
        self.long(name).map(|ms| u64::try_from(ms).unwrap_or(0))
    }

    pub(super) fn structure(&mut self, name: &str) -> Option<Self> {
        self.take(name).map(Self::of)
    }

    /// Returns the fields of an object, or no fields if `document` is not an object.
    pub(super) fn of(document: Document<'a>) -> Self {
        if let Document::Map(fields) = document { Self(fields) } else { Self::default() }
    }

    /// Removes the map field `name` and returns its entries.
    pub(super) fn map(&mut self, name: &str) -> Vec<Field<'a>> {
        self.structure(name).unwrap_or_default().0
    }

    pub(super) fn list(&mut self, name: &str) -> Vec<Document<'a>> {
        if let Some(Document::List(list)) = self.take(name) { list } else { Vec::new() }
    }

    /// Whether a member is an empty list.
    pub(super) fn list_is_empty(&self, name: &str) -> bool {
        self.0.iter().any(|(other, value)| other == name && *value == Document::List(Vec::new()))
    }

    /// Removes the list field `name` and returns its strings.
    pub(super) fn texts(&mut self, name: &str) -> Vec<String> {
        let texts = self.list(name).into_iter().filter_map(|value| match value {
            Document::Text(text) => Some(text.into_owned()),
            _ => None,
        });
        texts.collect()
    }

    /// Removes the list field `name` and returns its objects. A null element becomes an empty
    /// object.
    pub(super) fn structures(&mut self, name: &str) -> impl Iterator<Item = Self> + use<'a> {
        self.list(name).into_iter().map(Self::of)
    }

    pub(super) fn item(&mut self, name: &str) -> Result<Option<Item>> {
        match self.take(name) {
            Some(Document::Item(item)) => item.map(Some).map_err(|invalid| invalid.error),
            _ => Ok(None),
        }
    }

    /// Removes and returns the item of a put. The reader has usually translated it.
    pub(super) fn item_to_put(&mut self) -> Result<EncodedItem> {
        match self.take(ITEM) {
            Some(Document::Value(Ok(AttributeValue::B(item)))) => Ok(EncodedItem::from_bytes(item)),
            Some(Document::Item(item)) => Ok(EncodedItem::encode(&item.map_err(|it| it.error)?)),
            _ => Ok(EncodedItem::default()),
        }
    }

    pub(super) fn value(&mut self, name: &str) -> Result<Option<AttributeValue>> {
        match self.take(name) {
            Some(Document::Value(value)) => value.map(Some),
            _ => Ok(None),
        }
    }

    /// Removes the list field `name` and returns its attribute values.
    pub(super) fn value_list(&mut self, name: &str) -> Result<Option<Vec<AttributeValue>>> {
        let Some(Document::List(list)) = self.take(name) else { return Ok(None) };
        let values = list.into_iter().map(|value| match value {
            Document::Value(value) => value,
            _ => Err(Error::validation(format!("{name} contains a null AttributeValue"))),
        });
        values.collect::<Result<_>>().map(Some)
    }

    /// Removes and returns `ExpressionAttributeNames`, which may be absent but not empty.
    pub(super) fn names(&mut self) -> Result<Names> {
        if !self.has(NAMES) {
            return Ok(Names::new());
        }
        let names = self.map(NAMES).into_iter().map(|(placeholder, name)| match name {
            Document::Text(name) => (placeholder.into_owned(), name.into_owned()),
            _ => (placeholder.into_owned(), String::new()),
        });
        not_empty(NAMES, names.collect())
    }

    /// Removes and returns `ExpressionAttributeValues`, which may be absent but not empty.
    pub(super) fn values(&mut self) -> Result<Values> {
        match self.take(VALUES) {
            Some(Document::Item(Ok(values))) => not_empty(VALUES, values),
            Some(Document::Item(Err(invalid))) if is_unreadable(&invalid.error) => {
                let (error, name) = (invalid.error.message(), invalid.name);
                let text = format!("{VALUES} contains invalid value: {error} for key {name}");
                Err(unreadable(text))
            }
            Some(Document::Item(Err(invalid))) => Err(invalid.error),
            _ => Ok(Values::new()),
        }
    }
}

fn not_empty<K, V>(name: &str, map: BTreeMap<K, V>) -> Result<BTreeMap<K, V>> {
    if map.is_empty() {
        return Err(Error::validation(format!("{name} must not be empty")));
    }
    Ok(map)
}
