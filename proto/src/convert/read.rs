//! Converts GetItem, Query and Scan. The messages have a field `eventually_consistent`, the
//! opposite of the model's `consistent_read`, so that reads are strongly consistent if a client
//! does not set it.

use bytes::Bytes;
use stator_model::Item;
use stator_model::api::{self, Segment, Select};
use stator_model::error::{Error, Result};

use super::{
    answered_key, decoded, encoded, item_from_wire, item_to_wire, items_from_wire, items_to_wire,
    optional_key, present_key, required_key, unknown_value,
};
use crate::v1;

fn select_to_wire(select: Option<Select>) -> i32 {
    match select {
        None => v1::Select::Unspecified,
        Some(Select::AllAttributes) => v1::Select::AllAttributes,
        Some(Select::AllProjectedAttributes) => v1::Select::AllProjectedAttributes,
        Some(Select::SpecificAttributes) => v1::Select::SpecificAttributes,
        Some(Select::Count) => v1::Select::Count,
    }
    .into()
}

fn select_from_wire(value: i32) -> Result<Option<Select>> {
    Ok(match v1::Select::try_from(value) {
        Ok(v1::Select::Unspecified) => None,
        Ok(v1::Select::AllAttributes) => Some(Select::AllAttributes),
        Ok(v1::Select::AllProjectedAttributes) => Some(Select::AllProjectedAttributes),
        Ok(v1::Select::SpecificAttributes) => Some(Select::SpecificAttributes),
        Ok(v1::Select::Count) => Some(Select::Count),
        Err(_) => {
            let known = "SPECIFIC_ATTRIBUTES, COUNT, ALL_ATTRIBUTES, ALL_PROJECTED_ATTRIBUTES";
            return Err(unknown_value(value, "select", known));
        }
    })
}

impl From<api::GetItem> for v1::GetItemRequest {
    fn from(request: api::GetItem) -> Self {
        Self {
            table_name: request.table_name,
            key: present_key(request.key),
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            eventually_consistent: !request.consistent_read,
            return_consumed_capacity: 0,
        }
    }
}

impl TryFrom<v1::GetItemRequest> for api::GetItem {
    type Error = Error;

    fn try_from(request: v1::GetItemRequest) -> Result<Self> {
        Ok(Self {
            table_name: request.table_name,
            key: required_key(request.key, "key")?,
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            consistent_read: !request.eventually_consistent,
        })
    }
}

impl From<api::Query> for v1::QueryRequest {
    fn from(request: api::Query) -> Self {
        Self {
            table_name: request.table_name,
            index_name: request.index_name,
            key_condition_expression: request.key_condition_expression,
            filter_expression: request.filter_expression,
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            expression_attribute_values: encoded(request.expression_attribute_values),
            select: select_to_wire(request.select),
            limit: request.limit,
            // An empty key is kept, because the server must refuse it and not start at the first
            // item.
            exclusive_start_key: request.exclusive_start_key.and_then(present_key),
            scan_index_forward: (!request.scan_index_forward).then_some(false),
            eventually_consistent: request.consistent_read.map(|it| !it),
            return_consumed_capacity: 0,
        }
    }
}

impl TryFrom<v1::QueryRequest> for api::Query {
    type Error = Error;

    fn try_from(request: v1::QueryRequest) -> Result<Self> {
        Ok(Self {
            table_name: request.table_name,
            index_name: request.index_name,
            key_condition_expression: request.key_condition_expression,
            filter_expression: request.filter_expression,
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            expression_attribute_values: decoded(request.expression_attribute_values)?,
            select: select_from_wire(request.select)?,
            limit: request.limit,
            exclusive_start_key: optional_key(request.exclusive_start_key)?,
            scan_index_forward: request.scan_index_forward.unwrap_or(true),
            consistent_read: request.eventually_consistent.map(|it| !it),
        })
    }
}

impl From<api::Scan> for v1::ScanRequest {
    fn from(request: api::Scan) -> Self {
        let segment = request.segment.unwrap_or_default();
        Self {
            table_name: request.table_name,
            index_name: request.index_name,
            filter_expression: request.filter_expression,
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            expression_attribute_values: encoded(request.expression_attribute_values),
            select: select_to_wire(request.select),
            limit: request.limit,
            exclusive_start_key: request.exclusive_start_key.and_then(present_key),
            segment: segment.segment,
            total_segments: segment.total_segments,
            eventually_consistent: request.consistent_read.map(|it| !it),
            return_consumed_capacity: 0,
        }
    }
}

impl TryFrom<v1::ScanRequest> for api::Scan {
    type Error = Error;

    fn try_from(request: v1::ScanRequest) -> Result<Self> {
        let segment = Segment { segment: request.segment, total_segments: request.total_segments };
        Ok(Self {
            table_name: request.table_name,
            index_name: request.index_name,
            filter_expression: request.filter_expression,
            projection_expression: request.projection_expression,
            expression_attribute_names: request.expression_attribute_names,
            expression_attribute_values: decoded(request.expression_attribute_values)?,
            select: select_from_wire(request.select)?,
            limit: request.limit,
            exclusive_start_key: optional_key(request.exclusive_start_key)?,
            segment: (segment != Segment::default()).then_some(segment),
            consistent_read: request.eventually_consistent.map(|it| !it),
        })
    }
}

fn last_key_to_wire(key: Option<Item>) -> Option<Bytes> {
    key.and_then(encoded)
}

convert_same_fields! {
    api::GetItemAnswer <-> GetItemResponse {
        item: item_to_wire / item_from_wire
    } + consumed_capacity;
    api::QueryAnswer <-> QueryResponse {
        count, scanned_count,
        items: items_to_wire / items_from_wire,
        last_evaluated_key: last_key_to_wire / answered_key
    } + consumed_capacity;
    api::ScanAnswer <-> ScanResponse {
        count, scanned_count,
        items: items_to_wire / items_from_wire,
        last_evaluated_key: last_key_to_wire / answered_key
    } + consumed_capacity;
}
