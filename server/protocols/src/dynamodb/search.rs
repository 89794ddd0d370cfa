//! Reads SearchVectors, and writes its answer.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use stator_model::api::{ReturnConsumedCapacity, SearchVectors, SearchVectorsAnswer};
use stator_model::search::invalid_element;
use stator_model::shape::Document;
use stator_model::vector::unpack;
use stator_model::{AttributeValue, Error, Result};
use stator_proto::json::vector_element;

use super::answer::{Stored, to_json_with};
use super::error::Refusal;
use super::fields::{Fields, SEARCH_VECTOR};

/// The required members, in the order in which DynamoDB reports missing ones.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(dead_code, reason = "only the errors of reading it are used")]
struct RequiredMembers {
    index_name: IgnoredAny,
    search_vector: IgnoredAny,
    table_name: IgnoredAny,
    top_k: IgnoredAny,
}

/// Their types.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct MemberTypes {
    index_name: String,
    search_vector: Vec<IgnoredAny>,
    table_name: String,
    top_k: i32,
}

/// DynamoDB's error for a required member that is null, has another type or is missing. It comes
/// before any other error, and has the text of `serde_json`. Only refused requests are read so.
pub(super) fn strict_error(body: &[u8]) -> Option<Refusal> {
    if !body.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    if let Err(error) = serde_json::from_slice::<MemberTypes>(body) {
        return error.is_data().then(|| Refusal::Serialization(error.to_string().into()));
    }
    let missing = serde_json::from_slice::<RequiredMembers>(body).err()?;
    Some(Error::validation(missing.to_string()).into())
}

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
