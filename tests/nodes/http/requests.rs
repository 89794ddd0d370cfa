//! Writes calls as requests in DynamoDB's JSON.

use serde_json::{Value, json};
use stator::Item;
use stator_proto::json::{item_to_dynamodb_json, value_to_dynamodb_json};
use stator_sim::history::Input;
use stator_sim::requests::{self, Write, id_of};
use stator_test_workload::call_log::{Call, Part};
use stator_test_workload::callers::TABLE;

/// Returns the operation and the body of a call. `keys` has the key of each part, and a put gets
/// `pad` bytes of padding.
pub(super) fn of_call(
    call: Call,
    parts: &[Part],
    keys: &[Item],
    pad: usize,
) -> (&'static str, Value) {
    match call {
        Call::One => of_item(&keys[0], parts[0].input, pad),
        Call::Query => {
            let id = value_to_dynamodb_json(&keys[0]["id"]);
            let body = json!({
                "TableName": TABLE,
                "KeyConditionExpression": "id = :id",
                "ExpressionAttributeValues": {":id": id},
                "ConsistentRead": true,
            });
            ("Query", body)
        }
        Call::BatchGet => {
            let keys: Vec<Value> = keys.iter().map(item_to_dynamodb_json).collect();
            let wanted = json!({"Keys": keys, "ConsistentRead": true});
            ("BatchGetItem", json!({"RequestItems": {TABLE: wanted}}))
        }
        Call::BatchWrite => {
            let writes =
                keys.iter().zip(parts).map(|(key, part)| batch_write(key, part.input, pad));
            let writes: Vec<Value> = writes.collect();
            ("BatchWriteItem", json!({"RequestItems": {TABLE: writes}}))
        }
    }
}

fn batch_write(key: &Item, input: Input, pad: usize) -> Value {
    match id_of(input) {
        Some(id) => {
            json!({"PutRequest": {"Item": item_to_dynamodb_json(&requests::item(key, id, pad))}})
        }
        None => json!({"DeleteRequest": {"Key": item_to_dynamodb_json(key)}}),
    }
}

/// The parameters that PutItem, UpdateItem and DeleteItem share.
macro_rules! write_parameters {
    ($write:ident) => {
        json!({
            "TableName": $write.table_name,
            "ConditionExpression": $write.condition_expression,
            "ExpressionAttributeNames": $write.expression_attribute_names,
            "ExpressionAttributeValues": item_to_dynamodb_json(&$write.expression_attribute_values),
            "ReturnValues": $write.return_values.name(),
            "ReturnValuesOnConditionCheckFailure":
                $write.return_old_on_condition_failure.then_some("ALL_OLD"),
        })
    };
}

fn of_item(key: &Item, input: Input, pad: usize) -> (&'static str, Value) {
    let json_key = item_to_dynamodb_json(key);
    let (operation, mut body) = match requests::write(TABLE, key, input, pad) {
        None => ("GetItem", json!({"TableName": TABLE, "Key": json_key, "ConsistentRead": true})),
        Some(Write::Put(put)) => {
            let mut body = write_parameters!(put);
            body["Item"] = item_to_dynamodb_json(&put.item.decode().expect("a valid item"));
            ("PutItem", body)
        }
        Some(Write::Update(update)) => {
            let mut body = write_parameters!(update);
            body["Key"] = json_key;
            body["UpdateExpression"] = json!(update.update_expression);
            ("UpdateItem", body)
        }
        Some(Write::Delete(delete)) => {
            let mut body = write_parameters!(delete);
            body["Key"] = json_key;
            ("DeleteItem", body)
        }
    };
    // SDKs leave out unset parameters, and DynamoDB refuses empty maps of placeholders.
    if let Some(parameters) = body.as_object_mut() {
        let empty = json!({});
        parameters.retain(|_, value| !value.is_null() && *value != empty);
    }
    (operation, body)
}
