//! Operations on single items.

use super::{Names, Values};
use crate::codec::EncodedItem;
use crate::value::Item;

/// Which attributes of the item a write returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ReturnValues {
    /// The write returns no attributes.
    #[default]
    None,
    /// The whole item before the write.
    AllOld,
    /// The attributes in the update expression, before the write.
    UpdatedOld,
    /// The whole item after the write.
    AllNew,
    /// The attributes in the update expression, after the write.
    UpdatedNew,
}

impl ReturnValues {
    /// DynamoDB's name: `NONE`, `ALL_OLD`, `UPDATED_OLD`, `ALL_NEW` or `UPDATED_NEW`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::AllOld => "ALL_OLD",
            Self::UpdatedOld => "UPDATED_OLD",
            Self::AllNew => "ALL_NEW",
            Self::UpdatedNew => "UPDATED_NEW",
        }
    }

    /// Returns the variant with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::None, Self::AllOld, Self::UpdatedOld, Self::AllNew, Self::UpdatedNew];
        all.into_iter().find(|values| values.name() == name)
    }
}

/// Puts an item, which replaces the item with the same key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PutItem {
    /// The table's name.
    pub table_name: String,
    /// The item to store, including its key attributes.
    pub item: EncodedItem,
    /// A condition that must be true for the write to be applied.
    pub condition_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the expressions to values.
    pub expression_attribute_values: Values,
    /// Which attributes to return: `None` or `AllOld`.
    pub return_values: ReturnValues,
    /// Whether to include the existing item in the error if the condition is false.
    pub return_old_on_condition_failure: bool,
    /// Whether to return the size of the item collection.
    pub return_item_collection_metrics: bool,
}

/// The answer of PutItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PutItemAnswer {
    /// The attributes that `return_values` selects.
    pub attributes: Option<EncodedItem>,
    /// The size of the item collection, if requested and the table has local indexes.
    pub item_collection_metrics: Option<ItemCollectionMetrics>,
}

/// The size of an item collection: all items with one partition key, and their entries in local
/// indexes. A write that would make it larger than 10 GB is refused.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ItemCollectionMetrics {
    /// The partition key.
    pub item_collection_key: Item,
    /// The size, in bytes.
    pub size_bytes: u64,
}

impl ItemCollectionMetrics {
    /// The metrics of the collection that contains the item with this key.
    #[doc(hidden)]
    #[must_use]
    pub fn of(key: &crate::key::Key, schema: &crate::schema::KeySchema, size_bytes: u64) -> Self {
        let mut item_collection_key = key.to_attributes(schema);
        item_collection_key.retain(|name, _| *name == schema.partition.name);
        Self { item_collection_key, size_bytes }
    }

    /// Returns a lower and an upper bound of the size in whole gigabytes, as DynamoDB reports it.
    #[must_use]
    pub const fn size_estimate_range_gb(&self) -> [f64; 2] {
        let whole = (self.size_bytes >> 30) as f64;
        [whole, whole + 1.0]
    }
}

/// Reads an item.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GetItem {
    /// The table's name.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// The attributes to return. `None` returns all attributes.
    pub projection_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Whether the read must include all earlier acknowledged writes.
    pub consistent_read: bool,
}

/// The answer of GetItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GetItemAnswer {
    /// The item, if it exists. It is empty if the projection selects none of its attributes.
    pub item: Option<EncodedItem>,
}

/// Updates attributes of an item, or creates it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpdateItem {
    /// The table's name.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// The changes to apply. With `None`, an existing item stays unchanged, and a missing item is
    /// created with only its key.
    pub update_expression: Option<String>,
    /// A condition that must be true for the write to be applied.
    pub condition_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the expressions to values.
    pub expression_attribute_values: Values,
    /// Which attributes to return.
    pub return_values: ReturnValues,
    /// Whether to include the existing item in the error if the condition is false.
    pub return_old_on_condition_failure: bool,
    /// Whether to return the size of the item collection.
    pub return_item_collection_metrics: bool,
}

/// The answer of UpdateItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpdateItemAnswer {
    /// The attributes that `return_values` selects.
    pub attributes: Option<EncodedItem>,
    /// The size of the item collection, if requested and the table has local indexes.
    pub item_collection_metrics: Option<ItemCollectionMetrics>,
}

/// Deletes an item.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeleteItem {
    /// The table's name.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// A condition that must be true for the item to be deleted.
    pub condition_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the expressions to values.
    pub expression_attribute_values: Values,
    /// Which attributes to return: `None` or `AllOld`.
    pub return_values: ReturnValues,
    /// Whether to include the existing item in the error if the condition is false.
    pub return_old_on_condition_failure: bool,
    /// Whether to return the size of the item collection.
    pub return_item_collection_metrics: bool,
}

/// The answer of DeleteItem.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeleteItemAnswer {
    /// The attributes that `return_values` selects.
    pub attributes: Option<EncodedItem>,
    /// The size of the item collection, if requested and the table has local indexes.
    pub item_collection_metrics: Option<ItemCollectionMetrics>,
}
