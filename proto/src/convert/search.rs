//! Converts SearchVectors. Its answer always has the consumed capacity, in a field of its own.

use stator_model::search::check_finite;
use stator_model::{EncodedItem, Error, Result, api};

use super::{broken_answer, decoded, encoded, present_item};
use crate::capacity::without_capacity;
use crate::v1;

without_capacity! {
    SearchVectorsRequest => SearchVectorsResponse,
}

convert_growing! {
    SearchVectorsAnswer <-> SearchVectorsResponse { request_bytes } [results]
}

impl From<api::SearchVectors> for v1::SearchVectorsRequest {
    fn from(search: api::SearchVectors) -> Self {
        Self {
            table_name: search.table_name,
            index_name: search.index_name,
            search_vector: search.search_vector,
            top_k: search.top_k,
            search_condition_expression: search.search_condition_expression,
            projection_expression: search.projection_expression,
            expression_attribute_names: search.expression_attribute_names,
            expression_attribute_values: encoded(search.expression_attribute_values),
        }
    }
}

impl TryFrom<v1::SearchVectorsRequest> for api::SearchVectors {
    type Error = Error;

    fn try_from(message: v1::SearchVectorsRequest) -> Result<Self> {
        check_finite(&message.search_vector)?;
        let mut search =
            Self::new(message.table_name, message.index_name, message.search_vector, message.top_k);
        search.search_condition_expression = message.search_condition_expression;
        search.projection_expression = message.projection_expression;
        search.expression_attribute_names = message.expression_attribute_names;
        search.expression_attribute_values = decoded(message.expression_attribute_values)?;
        Ok(search)
    }
}

impl From<api::SearchResult> for v1::SearchResult {
    fn from(result: api::SearchResult) -> Self {
        Self { item: present_item(result.item), score: result.score }
    }
}

impl TryFrom<v1::SearchResult> for api::SearchResult {
    type Error = Error;

    fn try_from(message: v1::SearchResult) -> Result<Self> {
        if message.score.is_nan() {
            return Err(broken_answer("a score is not a number"));
        }
        Ok(Self::new(EncodedItem::from_bytes(message.item.unwrap_or_default()), message.score))
    }
}
