//! Reads SearchVectors, and writes its answer.

use serde::Serialize;
use stator_model::api::{ReturnConsumedCapacity, SearchVectors, SearchVectorsAnswer};
use stator_model::search::invalid_element;
use stator_model::shape::Document;
use stator_model::vector::unpack;
use stator_model::{AttributeValue, Result};
use stator_proto::json::vector_element;

use super::answer::{Stored, to_json_with};
use super::fields::{Fields, SEARCH_VECTOR};

pub(super) fn read(mut fields: Fields<'_>) -> Result<SearchVectors> {
    let vector: Vec<f32> = match fields.take(SEARCH_VECTOR) {
        // The reader has usually translated it.
        Some(Document::Value(Ok(AttributeValue::B(packed)))) => unpack(&packed).collect(),
        Some(Document::List(list)) => elements(&list).ok_or_else(invalid_element)?,
        _ => Vec::new(),
    };
    let index_name = fields.text("IndexName").unwrap_or_default();
    let top_k = fields.number("TopK").unwrap_or_default();
    let mut search = SearchVectors::new(fields.table_name(), index_name, vector, top_k);
    search.search_condition_expression = fields.text("SearchConditionExpression");
    search.projection_expression = fields.text("ProjectionExpression");
    search.expression_attribute_names = fields.names()?;
    search.expression_attribute_values = fields.values()?;
    Ok(search)
}

/// Converts a vector that was read as a list of attribute values.
pub(super) fn elements(list: &[Document<'_>]) -> Option<Vec<f32>> {
    let element = |document: &Document<'_>| match document {
        Document::Value(Ok(AttributeValue::N(number))) => vector_element(&number.to_string()),
        _ => None,
    };
    list.iter().map(element).collect()
}

pub(super) fn write(
    answer: &SearchVectorsAnswer,
    level: ReturnConsumedCapacity,
) -> serde_json::Result<Vec<u8>> {
    let results =
        answer.results.iter().map(|it| Scored { item: Stored(&it.item), score: it.score });
    let capacity = SearchCapacity { vector_search_request_bytes: answer.request_bytes as f64 };
    let body = SearchBody {
        search_results: results.collect(),
        consumed_capacity: (level != ReturnConsumedCapacity::None).then_some(capacity),
    };
    to_json_with(answer.results.iter().map(|result| &result.item), &body)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SearchBody<'a> {
    search_results: Vec<Scored<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<SearchCapacity>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Scored<'a> {
    item: Stored<'a>,
    score: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SearchCapacity {
    vector_search_request_bytes: f64,
}
