//! Converts DynamoDB's item operations, such as PutItem and Query, to requests of the typed API.

use std::collections::BTreeMap;

use stator_model::api::{
    BatchGetItem, BatchWriteItem, DeleteItem, GetItem, KeysAndAttributes, PutItem, Query,
    ReturnValues, Scan, Segment, Select, UpdateItem, WriteRequest,
};
use stator_model::shape::Document;
use stator_model::{Error, Result};

use super::fields::Fields;
use super::legacy;
use super::order::check_placeholders;
use super::value::unreadable;

pub(super) fn put_item(mut fields: Fields<'_>) -> Result<PutItem> {
    Ok(PutItem {
        table_name: fields.table_name(),
        item: fields.item_to_put()?,
        condition_expression: fields.text("ConditionExpression"),
        expression_attribute_names: fields.names()?,
        expression_attribute_values: fields.values()?,
        return_values: return_values(&mut fields),
        return_old_on_condition_failure: returns_old(&mut fields),
        return_item_collection_metrics: returns_metrics(&mut fields),
    })
}

pub(super) fn update_item(mut fields: Fields<'_>) -> Result<UpdateItem> {
    Ok(UpdateItem {
        table_name: fields.table_name(),
        key: fields.item("Key")?.unwrap_or_default(),
        update_expression: fields.text("UpdateExpression"),
        condition_expression: fields.text("ConditionExpression"),
        expression_attribute_names: fields.names()?,
        expression_attribute_values: fields.values()?,
        return_values: return_values(&mut fields),
        return_old_on_condition_failure: returns_old(&mut fields),
        return_item_collection_metrics: returns_metrics(&mut fields),
    })
}

pub(super) fn delete_item(mut fields: Fields<'_>) -> Result<DeleteItem> {
    Ok(DeleteItem {
        table_name: fields.table_name(),
        key: fields.item("Key")?.unwrap_or_default(),
        condition_expression: fields.text("ConditionExpression"),
        expression_attribute_names: fields.names()?,
        expression_attribute_values: fields.values()?,
        return_values: return_values(&mut fields),
        return_old_on_condition_failure: returns_old(&mut fields),
        return_item_collection_metrics: returns_metrics(&mut fields),
    })
}

pub(super) fn get_item(mut fields: Fields<'_>) -> Result<GetItem> {
    Ok(GetItem {
        table_name: fields.table_name(),
        key: fields.item("Key")?.unwrap_or_default(),
        projection_expression: fields.text("ProjectionExpression"),
        expression_attribute_names: fields.names()?,
        consistent_read: fields.boolean("ConsistentRead").unwrap_or_default(),
    })
}

pub(super) fn query(mut fields: Fields<'_>) -> Result<Query> {
    let key_condition_expression = fields.text("KeyConditionExpression");
    if key_condition_expression.as_deref() == Some("") {
        let text = "Invalid KeyConditionExpression: The expression can not be empty;";
        return Err(Error::validation(text));
    }
    Ok(Query {
        table_name: fields.table_name(),
        index_name: fields.text("IndexName"),
        key_condition_expression: key_condition_expression.unwrap_or_default(),
        filter_expression: fields.text("FilterExpression"),
        projection_expression: fields.text("ProjectionExpression"),
        expression_attribute_names: fields.names()?,
        expression_attribute_values: fields.values()?,
        select: select(&mut fields),
        limit: fields.number("Limit"),
        exclusive_start_key: fields.item("ExclusiveStartKey")?,
        scan_index_forward: fields.boolean("ScanIndexForward").unwrap_or(true),
        consistent_read: Some(fields.boolean("ConsistentRead").unwrap_or_default()),
    })
}

pub(super) fn scan(mut fields: Fields<'_>) -> Result<Scan> {
    let segment = fields.number("Segment");
    let total_segments = fields.number("TotalSegments");
    Ok(Scan {
        table_name: fields.table_name(),
        index_name: fields.text("IndexName"),
        filter_expression: fields.text("FilterExpression"),
        projection_expression: fields.text("ProjectionExpression"),
        expression_attribute_names: fields.names()?,
        expression_attribute_values: fields.values()?,
        select: select(&mut fields),
        limit: fields.number("Limit"),
        exclusive_start_key: fields.item("ExclusiveStartKey")?,
        segment: Some(Segment { segment, total_segments }),
        consistent_read: Some(fields.boolean("ConsistentRead").unwrap_or_default()),
    })
}

pub(super) fn batch_get_item(mut fields: Fields<'_>) -> Result<BatchGetItem> {
    let tables = fields.map("RequestItems").into_iter();
    let tables: Vec<_> = tables.map(|(table, get)| (table, Fields::of(get))).collect();
    let has = |name| (name, tables.iter().any(|(_, get)| get.has(name)));
    // DynamoDB refuses `AttributesToGet` and `ProjectionExpression` in one call, even for different
    // tables.
    stator_model::legacy::refuse_mixing(&[has("AttributesToGet")], &[has("ProjectionExpression")])?;
    let mut request_items: BTreeMap<String, KeysAndAttributes> = BTreeMap::new();
    for (table, mut fields) in tables {
        check_placeholders(&fields)?;
        let legacy = legacy::take(&mut fields);
        let keys = fields.list("Keys").into_iter().map(|key| match key {
            Document::Item(key) => key.map_err(|invalid| invalid.error),
            _ => Err(Error::validation(format!(
                "The list of keys in RequestItems for BatchGetItem may not contain null or empty values: \
                 {table} has one or more empty keys"
            ))),
        });
        let mut get = KeysAndAttributes {
            keys: keys.collect::<Result<_>>()?,
            projection_expression: fields.text("ProjectionExpression"),
            expression_attribute_names: fields.names()?,
            consistent_read: fields.boolean("ConsistentRead").unwrap_or_default(),
        };
        get.convert_legacy(&legacy?)?;
        request_items.insert(table.into_owned(), get);
    }
    Ok(BatchGetItem { request_items })
}

pub(super) fn batch_write_item(mut fields: Fields<'_>) -> Result<BatchWriteItem> {
    let mut request_items: BTreeMap<String, Vec<WriteRequest>> = BTreeMap::new();
    for (table, writes) in fields.map("RequestItems") {
        let writes = if let Document::List(writes) = writes { writes } else { Vec::new() };
        let writes = writes.into_iter().map(|write| write_request(Fields::of(write)));
        let writes = writes.collect::<Result<_>>()?;
        request_items.insert(table.into_owned(), writes);
    }
    let return_item_collection_metrics = returns_metrics(&mut fields);
    Ok(BatchWriteItem { request_items, return_item_collection_metrics })
}

fn write_request(mut fields: Fields<'_>) -> Result<WriteRequest> {
    match (fields.structure("PutRequest"), fields.structure("DeleteRequest")) {
        (Some(mut put), None) => put.item_to_put().map(WriteRequest::Put),
        (None, Some(mut delete)) => {
            Ok(WriteRequest::Delete(delete.item("Key")?.unwrap_or_default()))
        }
        _ => Err(unreadable(
            "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes",
        )),
    }
}

fn return_values(fields: &mut Fields<'_>) -> ReturnValues {
    fields.text("ReturnValues").and_then(|name| ReturnValues::from_name(&name)).unwrap_or_default()
}

pub(super) fn returns_old(fields: &mut Fields<'_>) -> bool {
    fields.is("ReturnValuesOnConditionCheckFailure", "ALL_OLD")
}

pub(super) fn returns_metrics(fields: &mut Fields<'_>) -> bool {
    fields.is("ReturnItemCollectionMetrics", "SIZE")
}

fn select(fields: &mut Fields<'_>) -> Option<Select> {
    Some(match fields.text("Select")?.as_str() {
        "ALL_ATTRIBUTES" => Select::AllAttributes,
        "ALL_PROJECTED_ATTRIBUTES" => Select::AllProjectedAttributes,
        "COUNT" => Select::Count,
        _ => Select::SpecificAttributes,
    })
}
