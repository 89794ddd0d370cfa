//! The search of a vector index.

use super::{Names, Values};
use crate::EncodedItem;

/// Finds the items whose vectors are nearest to a given one.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SearchVectors {
    /// The table's name.
    pub table_name: String,
    /// The name of a vector index.
    pub index_name: String,
    /// The vector to compare with: a finite number for each dimension of the index.
    pub search_vector: Vec<f32>,
    /// The maximum number of results, from 1 to 100.
    pub top_k: u32,
    /// A condition on the attributes of the index's search schema. It applies before `top_k`.
    pub search_condition_expression: Option<String>,
    /// The attributes to return. By default, all attributes of the index except the vector.
    pub projection_expression: Option<String>,
    /// The attribute names that `#names` stand for.
    pub expression_attribute_names: Names,
    /// The values that `:values` stand for.
    pub expression_attribute_values: Values,
}

impl SearchVectors {
    /// Creates a search without a condition.
    #[must_use]
    pub fn new(
        table_name: impl Into<String>,
        index_name: impl Into<String>,
        search_vector: impl Into<Vec<f32>>,
        top_k: u32,
    ) -> Self {
        Self {
            table_name: table_name.into(),
            index_name: index_name.into(),
            search_vector: search_vector.into(),
            top_k,
            ..Self::default()
        }
    }
}

/// An item that a search has found.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SearchResult {
    /// The requested attributes of the item.
    pub item: EncodedItem,
    /// The value of the index's distance function. Lower is nearer, except for the dot product.
    pub score: f64,
}

impl SearchResult {
    /// Creates a result.
    #[must_use]
    pub const fn new(item: EncodedItem, score: f64) -> Self {
        Self { item, score }
    }
}

/// The answer of SearchVectors.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SearchVectorsAnswer {
    /// The results, the nearest first.
    pub results: Vec<SearchResult>,
    /// The consumed capacity, which DynamoDB calls `VectorSearchRequestBytes`.
    pub request_bytes: u64,
}

impl SearchVectorsAnswer {
    /// Creates an answer that reports no capacity.
    #[must_use]
    pub const fn new(results: Vec<SearchResult>) -> Self {
        Self { results, request_bytes: 0 }
    }
}
