//! PutItem, UpdateItem and DeleteItem.

use stator_model::api::ReturnValues;
use stator_model::error::Result;

use super::{
    WireEnum as _, decoded, encoded, enum_to_wire, item_from_wire, item_to_wire, option_from_wire,
    option_to_wire, present_item, present_key, required_item, required_key, unknown_value,
};
use crate::v1;

convert_same_variants! {
    ReturnValues { None, AllOld, UpdatedOld, AllNew, UpdatedNew }
}

convert_same_fields! {
    api::PutItem <-> PutItemRequest {
        table_name, condition_expression, expression_attribute_names,
        return_old_on_condition_failure, return_item_collection_metrics,
        item: present_item / required_item("item"),
        expression_attribute_values: encoded / decoded,
        return_values: enum_to_wire / return_values_from_wire
    } + return_consumed_capacity;
    api::PutItemAnswer <-> PutItemResponse {
        attributes: item_to_wire / item_from_wire,
        item_collection_metrics: option_to_wire / option_from_wire
    } + consumed_capacity;
    api::UpdateItem <-> UpdateItemRequest {
        table_name, update_expression, condition_expression, expression_attribute_names,
        return_old_on_condition_failure, return_item_collection_metrics,
        key: present_key / required_key("key"),
        expression_attribute_values: encoded / decoded,
        return_values: enum_to_wire / return_values_from_wire
    } + return_consumed_capacity;
    api::UpdateItemAnswer <-> UpdateItemResponse {
        attributes: item_to_wire / item_from_wire,
        item_collection_metrics: option_to_wire / option_from_wire
    } + consumed_capacity;
    api::DeleteItem <-> DeleteItemRequest {
        table_name, condition_expression, expression_attribute_names,
        return_old_on_condition_failure, return_item_collection_metrics,
        key: present_key / required_key("key"),
        expression_attribute_values: encoded / decoded,
        return_values: enum_to_wire / return_values_from_wire
    } + return_consumed_capacity;
    api::DeleteItemAnswer <-> DeleteItemResponse {
        attributes: item_to_wire / item_from_wire,
        item_collection_metrics: option_to_wire / option_from_wire
    } + consumed_capacity;
    api::ItemCollectionMetrics <-> ItemCollectionMetrics {
        size_bytes,
        item_collection_key: present_key / decoded
    };
}

fn return_values_from_wire(number: i32) -> Result<ReturnValues> {
    if number == i32::from(v1::ReturnValues::Unspecified) {
        return Ok(ReturnValues::None);
    }
    let known = "ALL_NEW, UPDATED_OLD, ALL_OLD, NONE, UPDATED_NEW";
    ReturnValues::from_number(number).ok_or_else(|| unknown_value(number, "returnValues", known))
}
