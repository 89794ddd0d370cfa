//! Operations that read many items: Query and Scan.

use super::{Names, Values};
use crate::codec::EncodedItem;
use crate::value::Item;

/// The part of the matching items that Query and Scan return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Select {
    /// Whole items.
    AllAttributes,
    /// All attributes that the index contains. Only valid for an index.
    AllProjectedAttributes,
    /// The attributes in the projection expression.
    SpecificAttributes,
    /// Only the number of matching items.
    Count,
}

/// Reads the items with one partition key, ordered by sort key.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// The table's name.
    pub table_name: String,
    /// The index to read, or `None` to read the table itself.
    pub index_name: Option<String>,
    /// The condition on the partition key, and optionally on the sort key.
    pub key_condition_expression: String,
    /// The filter for the items to return.
    pub filter_expression: Option<String>,
    /// The attributes to return. `None` returns all attributes.
    pub projection_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the expressions to values.
    pub expression_attribute_values: Values,
    /// Whether to return whole items, some attributes or only a count. With `None`, the projection
    /// of the request or of the index decides.
    pub select: Option<Select>,
    /// The maximum number of items to read, before the filter.
    pub limit: Option<u32>,
    /// Where to continue: the `last_evaluated_key` of the previous page.
    pub exclusive_start_key: Option<Item>,
    /// Whether to read in ascending order of the sort key, as DynamoDB does by default.
    pub scan_index_forward: bool,
    /// Whether the read is strongly consistent. Defaults to true, except for global indexes, where
    /// such a read asks every partition of the table.
    pub consistent_read: Option<bool>,
}

impl Default for Query {
    fn default() -> Self {
        Self {
            table_name: String::new(),
            index_name: None,
            key_condition_expression: String::new(),
            filter_expression: None,
            projection_expression: None,
            expression_attribute_names: Names::new(),
            expression_attribute_values: Values::new(),
            select: None,
            limit: None,
            exclusive_start_key: None,
            scan_index_forward: true,
            consistent_read: None,
        }
    }
}

/// A page of Query.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QueryAnswer {
    /// The items. Empty if only the count was requested.
    pub items: Vec<EncodedItem>,
    /// The number of matching items.
    pub count: u32,
    /// The number of items read, before the filter.
    pub scanned_count: u32,
    /// Where the next page starts. `None` after the last page.
    pub last_evaluated_key: Option<Item>,
}

/// Reads the items of a table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scan {
    /// The table's name.
    pub table_name: String,
    /// The index to read, or `None` to read the table itself.
    pub index_name: Option<String>,
    /// The filter for the items to return.
    pub filter_expression: Option<String>,
    /// The attributes to return. `None` returns all attributes.
    pub projection_expression: Option<String>,
    /// Maps the `#name` placeholders in the expressions to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the expressions to values.
    pub expression_attribute_values: Values,
    /// Whether to return whole items, some attributes or only a count. With `None`, the projection
    /// of the request or of the index decides.
    pub select: Option<Select>,
    /// The maximum number of items to read, before the filter.
    pub limit: Option<u32>,
    /// Where to continue: the `last_evaluated_key` of the previous page.
    pub exclusive_start_key: Option<Item>,
    /// The segment of a parallel scan.
    pub segment: Option<Segment>,
    /// Whether the read is strongly consistent. Defaults to true, except for global indexes, where
    /// such a read asks every partition of the table.
    pub consistent_read: Option<bool>,
}

/// A segment of a parallel scan. Both fields are optional, and the validation of [`Scan`] refuses
/// one without the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// The index of the segment, from 0.
    pub segment: Option<u32>,
    /// The number of segments, from 1 to 1,000,000.
    pub total_segments: Option<u32>,
}

/// A page of Scan.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScanAnswer {
    /// The items. Empty if only the count was requested.
    pub items: Vec<EncodedItem>,
    /// The number of matching items.
    pub count: u32,
    /// The number of items read, before the filter.
    pub scanned_count: u32,
    /// Where the next page starts. `None` after the last page.
    pub last_evaluated_key: Option<Item>,
}
