//! Answers as JSON.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use serde_json::json;
use stator_model::api::{
    Answer, ConsumedCapacity, ItemCollectionMetrics, KeysAndAttributes, Names, Request, Select,
    WriteRequest,
};
use stator_model::{EncodedItem, Item};
use stator_proto::json::TypedItem;

use super::streams;

/// Writes the answer to a request of this operation.
pub(super) fn write(
    operation: &str,
    request: Option<&Request>,
    answer: &Answer,
    consumed: &[ConsumedCapacity],
) -> serde_json::Result<Vec<u8>> {
    // Operations other than batches use one table, so they have at most one entry.
    let consumed_capacity = consumed.first().map(Consumed::new);
    match answer {
        Answer::GetItem(answer) => serde_json::to_vec(&GetItemBody {
            item: answer.item.as_ref().map(Encoded),
            consumed_capacity,
        }),
        Answer::PutItem(answer) => write_item(
            answer.attributes.as_ref(),
            answer.item_collection_metrics.as_ref(),
            consumed_capacity,
        ),
        Answer::UpdateItem(answer) => write_item(
            answer.attributes.as_ref(),
            answer.item_collection_metrics.as_ref(),
            consumed_capacity,
        ),
        Answer::DeleteItem(answer) => write_item(
            answer.attributes.as_ref(),
            answer.item_collection_metrics.as_ref(),
            consumed_capacity,
        ),
        Answer::Query(answer) => write_page(
            request,
            &answer.items,
            [answer.count, answer.scanned_count],
            answer.last_evaluated_key.as_ref(),
            consumed_capacity,
        ),
        Answer::Scan(answer) => write_page(
            request,
            &answer.items,
            [answer.count, answer.scanned_count],
            answer.last_evaluated_key.as_ref(),
            consumed_capacity,
        ),
        Answer::BatchGetItem(answer) => {
            let responses = answer.responses.iter();
            let unprocessed = answer.unprocessed_keys.iter();
            serde_json::to_vec(&BatchGetBody {
                responses: responses.map(|(name, items)| (name, encoded(items))).collect(),
                unprocessed_keys: unprocessed
                    .map(|(name, get)| (name, UnprocessedKeys::new(get)))
                    .collect(),
                consumed_capacity: consumed.iter().map(Consumed::new).collect(),
            })
        }
        Answer::BatchWriteItem(answer) => {
            let unprocessed = answer.unprocessed_items.iter();
            let metrics = answer.item_collection_metrics.iter();
            let metrics =
                metrics.map(|(name, metrics)| (name, metrics.iter().map(Metrics::new).collect()));
            serde_json::to_vec(&BatchWriteBody {
                unprocessed_items: unprocessed
                    .map(|(name, writes)| {
                        (name, writes.iter().map(UnprocessedWrite::new).collect())
                    })
                    .collect(),
                item_collection_metrics: metrics.collect(),
                consumed_capacity: consumed.iter().map(Consumed::new).collect(),
            })
        }
        Answer::ListStreams(answer) => serde_json::to_vec(&streams::write_list(answer)),
        Answer::DescribeStream(answer) => {
            serde_json::to_vec(&streams::write_description(&answer.stream))
        }
        Answer::GetShardIterator(answer) => {
            serde_json::to_vec(&json!({"ShardIterator": answer.shard_iterator}))
        }
        Answer::ListTables(answer) => serde_json::to_vec(&Tables {
            table_names: &answer.table_names,
            last_evaluated_table_name: answer.last_evaluated_table_name.as_deref(),
        }),
        Answer::UpdateTimeToLive(answer) => serde_json::to_vec(&json!({
            "TimeToLiveSpecification": {"AttributeName": answer.attribute_name, "Enabled": answer.enabled},
        })),
        Answer::DescribeTimeToLive(answer) => {
            let mut description = json!({"TimeToLiveStatus": answer.status.name()});
            if let Some(name) = &answer.attribute_name {
                description["AttributeName"] = name.as_str().into();
            }
            serde_json::to_vec(&json!({"TimeToLiveDescription": description}))
        }
        _ => Err(serde::ser::Error::custom(format_args!("{operation} has no answer here"))),
    }
}

/// Writes the answer of an operation that writes one item.
fn write_item(
    attributes: Option<&EncodedItem>,
    metrics: Option<&ItemCollectionMetrics>,
    consumed_capacity: Option<Consumed<'_>>,
) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&WriteItemBody {
        attributes: attributes.map(Encoded),
        item_collection_metrics: metrics.map(Metrics::new),
        consumed_capacity,
    })
}

/// Writes a page of Query or Scan. Without items if the request asks for the count.
fn write_page(
    request: Option<&Request>,
    items: &[EncodedItem],
    [count, scanned_count]: [u32; 2],
    last_evaluated_key: Option<&Item>,
    consumed_capacity: Option<Consumed<'_>>,
) -> serde_json::Result<Vec<u8>> {
    let select = match request {
        Some(Request::Query(query)) => query.select,
        Some(Request::Scan(scan)) => scan.select,
        _ => None,
    };
    let items = (select != Some(Select::Count)).then(|| encoded(items));
    let last_evaluated_key = last_evaluated_key.map(TypedItem);
    let page = Page { items, count, scanned_count, last_evaluated_key, consumed_capacity };
    serde_json::to_vec(&page)
}

pub(super) fn encoded(items: &[EncodedItem]) -> Vec<Encoded<'_>> {
    items.iter().map(Encoded).collect()
}

/// A stored item that is decoded only when it is serialized to JSON.
pub(super) struct Encoded<'a>(pub(super) &'a EncodedItem);

impl Serialize for Encoded<'_> {
    fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
        let item = self.0.decode().map_err(serde::ser::Error::custom)?;
        TypedItem(&item).serialize(json)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct GetItemBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Encoded<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WriteItemBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<Encoded<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    item_collection_metrics: Option<Metrics<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Metrics<'a> {
    item_collection_key: TypedItem<'a>,
    #[serde(rename = "SizeEstimateRangeGB")]
    size_estimate_range_gb: [f64; 2],
}

impl<'a> Metrics<'a> {
    fn new(metrics: &'a ItemCollectionMetrics) -> Self {
        Self {
            item_collection_key: TypedItem(&metrics.item_collection_key),
            size_estimate_range_gb: metrics.size_estimate_range_gb(),
        }
    }
}

/// The consumed capacity of a table and its indexes.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Consumed<'a> {
    table_name: &'a str,
    capacity_units: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    table: Option<Units>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    local_secondary_indexes: BTreeMap<&'a str, Units>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    global_secondary_indexes: BTreeMap<&'a str, Units>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Units {
    capacity_units: f64,
}

impl<'a> Consumed<'a> {
    pub(super) fn new(consumed: &'a ConsumedCapacity) -> Self {
        let units = |capacity_units: f64| Units { capacity_units };
        let all = |indexes: &'a BTreeMap<String, f64>| {
            indexes.iter().map(|(name, used)| (name.as_str(), units(*used))).collect()
        };
        Self {
            table_name: &consumed.table_name,
            capacity_units: consumed.capacity_units,
            table: consumed.table.map(units),
            local_secondary_indexes: all(&consumed.local_secondary_indexes),
            global_secondary_indexes: all(&consumed.global_secondary_indexes),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Page<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    items: Option<Vec<Encoded<'a>>>,
    count: u32,
    scanned_count: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_key: Option<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consumed_capacity: Option<Consumed<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct BatchGetBody<'a> {
    responses: BTreeMap<&'a String, Vec<Encoded<'a>>>,
    unprocessed_keys: BTreeMap<&'a String, UnprocessedKeys<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed<'a>>,
}

/// Keys that a batch did not read.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct UnprocessedKeys<'a> {
    keys: Vec<TypedItem<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    projection_expression: Option<&'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    expression_attribute_names: &'a Names,
    consistent_read: bool,
}

impl<'a> UnprocessedKeys<'a> {
    fn new(get: &'a KeysAndAttributes) -> Self {
        Self {
            keys: get.keys.iter().map(TypedItem).collect(),
            projection_expression: get.projection_expression.as_deref(),
            expression_attribute_names: &get.expression_attribute_names,
            consistent_read: get.consistent_read,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct BatchWriteBody<'a> {
    unprocessed_items: BTreeMap<&'a String, Vec<UnprocessedWrite<'a>>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    item_collection_metrics: BTreeMap<&'a String, Vec<Metrics<'a>>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    consumed_capacity: Vec<Consumed<'a>>,
}

/// A write that a batch did not do.
#[derive(Serialize)]
enum UnprocessedWrite<'a> {
    #[serde(rename = "PutRequest")]
    Put {
        #[serde(rename = "Item")]
        item: Encoded<'a>,
    },
    #[serde(rename = "DeleteRequest")]
    Delete {
        #[serde(rename = "Key")]
        key: TypedItem<'a>,
    },
}

impl<'a> UnprocessedWrite<'a> {
    const fn new(write: &'a WriteRequest) -> Self {
        match write {
            WriteRequest::Put(item) => Self::Put { item: Encoded(item) },
            WriteRequest::Delete(key) => Self::Delete { key: TypedItem(key) },
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Tables<'a> {
    table_names: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    last_evaluated_table_name: Option<&'a str>,
}
