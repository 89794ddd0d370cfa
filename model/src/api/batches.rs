//! Operations on several items: BatchGetItem and BatchWriteItem.

use std::collections::BTreeMap;

use super::{ItemCollectionMetrics, Names};
use crate::codec::EncodedItem;
use crate::value::Item;

/// Reads up to 100 items by key from one or more tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchGetItem {
    /// The keys and attributes to read, by table name.
    pub request_items: BTreeMap<String, KeysAndAttributes>,
}

/// The part of a BatchGetItem for one table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeysAndAttributes {
    /// The items' primary keys.
    pub keys: Vec<Item>,
    /// The attributes to return. `None` returns all attributes.
    pub projection_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Whether the reads must include all earlier acknowledged writes.
    pub consistent_read: bool,
}

/// The answer of BatchGetItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchGetItemAnswer {
    /// The items found, by table, in any order.
    pub responses: BTreeMap<String, Vec<EncodedItem>>,
    /// Keys that were not read. Request them again.
    pub unprocessed_keys: BTreeMap<String, KeysAndAttributes>,
}

/// Puts and deletes up to 25 items in one or more tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchWriteItem {
    /// The puts and deletes, by table name.
    pub request_items: BTreeMap<String, Vec<WriteRequest>>,
    /// Whether to return the sizes of the item collections.
    pub return_item_collection_metrics: bool,
}

/// A write in a BatchWriteItem.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteRequest {
    /// Puts an item, which replaces the item with the same key.
    Put(EncodedItem),
    /// Deletes the item with this primary key.
    Delete(Item),
}

/// The answer of BatchWriteItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchWriteItemAnswer {
    /// Writes that were not done. Send them again.
    pub unprocessed_items: BTreeMap<String, Vec<WriteRequest>>,
    /// The sizes of the item collections by table, if requested, for tables with local indexes.
    pub item_collection_metrics: BTreeMap<String, Vec<ItemCollectionMetrics>>,
}
