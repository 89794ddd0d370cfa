//! The operations that are one request of the typed API: how each is read, and how it is answered.

use serde_json::json;
use stator_model::Result;
use stator_model::api::{
    Answer, ConsumedCapacity, DeleteItemAnswer, DescribeTimeToLive, OperationKind, PutItemAnswer,
    QueryAnswer, Request, ScanAnswer, UpdateItemAnswer, UpdateTimeToLive,
};

use super::answer::{
    to_json, without_nulls, write_batch_get, write_batch_write, write_got, write_item, write_page,
};
use super::fields::Fields;
use super::transactions::{self, TransactionBody};
use super::{items, operations, search, streams, tables, tags};

/// Converts the fields of a request.
pub(super) fn read(kind: OperationKind, mut fields: Fields<'_>) -> Result<Request> {
    use OperationKind as Kind;
    Ok(match kind {
        Kind::PutItem => items::put_item(fields)?.into(),
        Kind::GetItem => items::get_item(fields)?.into(),
        Kind::UpdateItem => items::update_item(fields)?.into(),
        Kind::DeleteItem => items::delete_item(fields)?.into(),
        Kind::Query => items::query(fields)?.into(),
        Kind::Scan => items::scan(fields)?.into(),
        Kind::SearchVectors => search::read(fields)?.into(),
        Kind::BatchGetItem => items::batch_get_item(fields)?.into(),
        Kind::BatchWriteItem => items::batch_write_item(fields)?.into(),
        Kind::TransactGetItems => transactions::transact_get_items(fields)?.into(),
        Kind::TransactWriteItems => transactions::transact_write_items(fields)?.into(),
        Kind::ListTables => tables::list_tables(fields).into(),
        Kind::UpdateTimeToLive => update_time_to_live(fields).into(),
        Kind::DescribeTimeToLive => DescribeTimeToLive { table_name: fields.table_name() }.into(),
        Kind::TagResource => tags::tag_resource(fields)?.into(),
        Kind::UntagResource => tags::untag_resource(fields)?.into(),
        Kind::ListTagsOfResource => tags::list_tags(fields)?.into(),
        Kind::ListStreams => streams::list_streams(fields).into(),
        Kind::DescribeStream => streams::describe_stream(fields)?.into(),
        Kind::GetShardIterator => streams::get_shard_iterator(fields)?.into(),
        Kind::GetRecords => streams::get_records(fields).into(),
        _ => return Err(operations::refused(kind.name())),
    })
}

fn update_time_to_live(mut fields: Fields<'_>) -> UpdateTimeToLive {
    let mut specification = fields.structure("TimeToLiveSpecification").unwrap_or_default();
    UpdateTimeToLive {
        table_name: fields.table_name(),
        attribute_name: specification.text("AttributeName").unwrap_or_default(),
        enabled: specification.boolean("Enabled").unwrap_or_default(),
        hide_expired: false,
    }
}

/// Writes the answer to a request. `streams` writes that of GetRecords, which needs the stream's
/// view, and `search` that of SearchVectors.
pub(super) fn write(
    request: &Request,
    answer: &Answer,
    consumed: &[ConsumedCapacity],
) -> serde_json::Result<Vec<u8>> {
    let body = match answer {
        Answer::GetItem(it) => return write_got(it, consumed),
        Answer::PutItem(PutItemAnswer { attributes, item_collection_metrics })
        | Answer::UpdateItem(UpdateItemAnswer { attributes, item_collection_metrics })
        | Answer::DeleteItem(DeleteItemAnswer { attributes, item_collection_metrics }) => {
            return write_item(attributes.as_ref(), item_collection_metrics.as_ref(), consumed);
        }
        Answer::Query(QueryAnswer { items, count, scanned_count, last_evaluated_key })
        | Answer::Scan(ScanAnswer { items, count, scanned_count, last_evaluated_key }) => {
            let counts = [*count, *scanned_count];
            return write_page(request, items, counts, last_evaluated_key.as_ref(), consumed);
        }
        Answer::BatchGetItem(it) => return write_batch_get(it, consumed),
        Answer::BatchWriteItem(it) => return write_batch_write(it, consumed),
        Answer::TransactGetItems(it) => {
            // An item that its projection leaves empty looks like a missing one.
            let items = it.items.iter().map(Option::as_ref);
            let items = items.map(|item| item.filter(|item| !item.as_bytes().is_empty()));
            return to_json(&TransactionBody::of_read(items, consumed));
        }
        Answer::TransactWriteItems(it) => {
            return serde_json::to_vec(&TransactionBody::of_write(it, consumed));
        }
        Answer::ListStreams(it) => streams::write_list(it),
        Answer::DescribeStream(it) => streams::write_description(&it.stream),
        Answer::GetShardIterator(it) => json!({"ShardIterator": it.shard_iterator}),
        Answer::ListTables(it) => without_nulls(json!({
            "TableNames": it.table_names,
            "LastEvaluatedTableName": it.last_evaluated_table_name,
        })),
        Answer::TagResource(_) | Answer::UntagResource(_) => return Ok(Vec::new()),
        Answer::ListTagsOfResource(it) => {
            let tags = it.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value}));
            json!({"Tags": Vec::from_iter(tags)})
        }
        Answer::UpdateTimeToLive(it) => json!({
            "TimeToLiveSpecification": {"AttributeName": it.attribute_name, "Enabled": it.enabled},
        }),
        Answer::DescribeTimeToLive(it) => {
            let ttl =
                json!({"TimeToLiveStatus": it.status.name(), "AttributeName": it.attribute_name});
            json!({"TimeToLiveDescription": without_nulls(ttl)})
        }
        _ => {
            let operation = request.operation();
            return Err(serde::ser::Error::custom(format_args!("{operation} has no answer here")));
        }
    };
    serde_json::to_vec(&body)
}
