//! Tests of request parsing and error texts. The texts were recorded from DynamoDB, except those
//! that name Stator.

mod arns;
mod changing;
mod definitions;
mod encryption;
mod items;
mod legacy;
mod order;
mod regions;
mod search;
mod streams;
pub(super) mod tables;
mod transactions;
mod translation;

use serde_json::{Value, json};
use stator_model::Item;
use stator_model::api::Request;
use stator_proto::json::TypedItem;

use super::{Call, Refusal, TableCall, Work};

fn read(operation: &str, body: &str) -> Result<Request, Refusal> {
    let target = format!("DynamoDB_20120810.{operation}");
    Call::read(Some(&target), body.as_bytes()).map(|call| match call.work {
        Work::Request(request) | Work::Table(TableCall { request, .. }) => request,
        work => panic!("{work:?}"),
    })
}

/// Returns the exception type and message with which a request is refused.
#[track_caller]
fn refusal(operation: &str, body: &str) -> (String, Option<String>) {
    let refusal = read(operation, body).expect_err(body);
    assert_eq!(refusal.status(), 400);
    let body: Value = serde_json::from_slice(&refusal.body()).expect("JSON");
    let message = body.get("message").or_else(|| body.get("Message"));
    (
        body["__type"].as_str().expect("a type").to_owned(),
        message.and_then(Value::as_str).map(str::to_owned),
    )
}

fn put(item: &str) -> String {
    format!(r#"{{"TableName":"abc","Item":{item}}}"#)
}

#[test]
fn values_of_the_wrong_json_type() {
    let cases = [
        (r#"{"S":5}"#, "NUMBER_VALUE cannot be converted to String"),
        (r#"{"S":1e400}"#, "DECIMAL_VALUE cannot be converted to String"),
        (r#"{"S":true}"#, "TRUE_VALUE cannot be converted to String"),
        (r#"{"S":{}}"#, "Start of structure or map found where not expected"),
        (r#"{"S":[]}"#, ""),
        (r#"{"N":-0}"#, "NUMBER_VALUE cannot be converted to String"),
        (r#"{"B":5}"#, "only base-64-encoded strings are convertible to bytes"),
        (r#"{"B":"a"}"#, "Buffer is too short for base64 encoding"),
        (r#"{"B":"!!"}"#, "Base64 encoded length is expected a multiple of 4 bytes but found: 2"),
        (r#"{"B":"QQ"}"#, "Base64 encoded length is expected a multiple of 4 bytes but found: 2"),
        (r#"{"B":"!!!!"}"#, ""),
        (r#"{"B":"+/+="}"#, "Invalid last non-pad Base64 character dectected"),
        (r#"{"B":"=+/="}"#, "Invalid last non-pad Base64 character dectected"),
        (r#"{"SS":"a"}"#, "Unexpected field type"),
        (r#"{"SS":{}}"#, "Start of structure or map found where not expected"),
        (r#"{"NS":[1.5]}"#, "DECIMAL_VALUE cannot be converted to String"),
        (r#"{"BS":[true]}"#, "only base-64-encoded strings are convertible to bytes"),
        (r#"{"L":["a"]}"#, "Unexpected value type in payload"),
        (r#"{"L":[[]]}"#, ""),
        (r#"{"L":{}}"#, "Start of structure or map found where not expected"),
        (r#"{"M":5}"#, "Unexpected field type"),
        (r#"{"M":{"a":5}}"#, "Unexpected value type in payload"),
        (r#"{"BOOL":"abc"}"#, "Unexpected token received from parser"),
        (r#"{"S":"a","N":5}"#, "NUMBER_VALUE cannot be converted to String"),
        (r#"5"#, "Unexpected value type in payload"),
        (r#"{"S":"a","S":"b"}"#, "Duplicate key found in payload"),
    ];
    for (value, text) in cases {
        let expected = (!text.is_empty()).then(|| text.to_owned());
        let kind = "com.amazon.coral.service#SerializationException".to_owned();
        assert_eq!(
            refusal("PutItem", &put(&format!(r#"{{"a":{value}}}"#))),
            (kind, expected),
            "{value}"
        );
    }
}

#[test]
fn members_of_the_wrong_json_type() {
    for (operation, body, text) in [
        (
            "Scan",
            r#"{"TableName":"abc","Limit":"5"}"#,
            "STRING_VALUE cannot be converted to Integer",
        ),
        (
            "Scan",
            r#"{"TableName":"abc","ConsistentRead":0}"#,
            "NUMBER_VALUE cannot be converted to Boolean",
        ),
        ("Scan", r#"{"TableName":"abc","ExpressionAttributeNames":5}"#, "Unexpected field type"),
        ("BatchGetItem", r#"{"RequestItems":{"abc":{"Keys":"x"}}}"#, "Unexpected field type"),
        ("BatchGetItem", r#"{"RequestItems":{"abc":{"Keys":[5]}}}"#, ""),
        ("BatchWriteItem", r#"{"RequestItems":{"abc":5}}"#, ""),
        ("GetItem", r#"{"TableName":"abc","TableName":"abd"}"#, "Duplicate key found in payload"),
        ("GetItem", "{", ""),
        ("GetItem", "", ""),
        ("GetItem", "{} {}", ""),
        ("GetItem", "[]", ""),
        ("GetItem", "\u{feff}{}", ""),
    ] {
        let expected = (!text.is_empty()).then(|| text.to_owned());
        let kind = "com.amazon.coral.service#SerializationException".to_owned();
        assert_eq!(refusal(operation, body), (kind, expected), "{body}");
    }
}

#[test]
fn invalid_values_come_after_violations_of_the_shape() {
    let kind = "com.amazon.coral.validate#ValidationException";
    let null = "Value null at 'tableName' failed to satisfy constraint: Member must not be null";
    for (operation, body, text) in [
        ("PutItem", r#"{"Item":{"a":{"N":"x"}}}"#.to_owned(), format!("1 validation error detected: {null}")),
        (
            "PutItem",
            put(r#"{"a":{"N":"x"}}"#),
            "1 validation error detected: The parameter cannot be converted to a numeric value: x".to_owned(),
        ),
        (
            "PutItem",
            put(r#"{"a":{}}"#),
            "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes".to_owned(),
        ),
        (
            "PutItem",
            put(r#"{"a":{"L":[{"S":"b","N":"1"}]}}"#),
            "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported datatypes"
                .to_owned(),
        ),
        (
            "PutItem",
            put(r#"{"a":null}"#),
            "The supplied Item contains a null AttributeValue: a is null".to_owned(),
        ),
        (
            "DeleteItem",
            r#"{"TableName":"abc","Key":{},"ConditionExpression":"a = :a","ExpressionAttributeValues":{":a":{"NS":[]}}}"#
                .to_owned(),
            "1 validation error detected: One or more parameter values were invalid: An number set  may not be empty"
                .to_owned(),
        ),
    ] {
        assert_eq!(refusal(operation, &body), (kind.to_owned(), Some(text)), "{body}");
    }
}

#[test]
fn nesting_is_bounded() {
    let nested = |depth: usize| {
        put(&format!(r#"{{"a":{}{{"S":""}}{}}}"#, r#"{"L":["#.repeat(depth), "]}".repeat(depth)))
    };
    assert!(read("PutItem", &nested(31)).is_ok());
    let (_, text) = refusal("PutItem", &nested(32));
    assert!(text.is_some_and(|text| text.contains(" detected: Nesting Levels have exceeded")));
    let kind = "com.amazon.coral.service#SerializationException".to_owned();
    assert_eq!(refusal("PutItem", &nested(1_000_000)), (kind.clone(), None));
    let many =
        format!(r#"{{"RequestItems":{{"abc":{{"Keys":[{}{{}}]}}}}}}"#, "{},".repeat(100_000));
    let text = "The request has too many elements".to_owned();
    assert_eq!(refusal("BatchGetItem", &many), (kind, Some(text)));
}

#[test]
fn items_may_have_long_lists() {
    let numbers = vec![r#"{"N":"1"}"#; 130_000].join(",");
    assert!(read("PutItem", &put(&format!(r#"{{"a":{{"L":[{numbers}]}}}}"#))).is_ok());
    let texts = vec![r#""""#; 1_000_001].join(",");
    let (_, text) = refusal("PutItem", &put(&format!(r#"{{"a":{{"SS":[{texts}]}}}}"#)));
    assert_eq!(text.as_deref(), Some("The request has too many elements"));
}

#[test]
fn every_value_round_trips() {
    let item = r#"{"b":{"B":"AAH/"},"bs":{"BS":["AA==","AQ=="]},"l":{"L":[{"BOOL":false},{"NULL":true}]},"m":{"M":{"\n":{"S":"é\""}}},"n":{"N":"-0.5"},"ns":{"NS":["1","2"]},"ss":{"SS":["a","b"]}}"#;
    let Ok(Request::PutItem(request)) = read("PutItem", &put(item)) else { panic!("refused") };
    let read = request.item.decode().expect("an item");
    assert_eq!(serde_json::to_string(&TypedItem(&read)).expect("JSON"), item);
    // Numbers are normalized: `1.50e1` becomes `15`.
    let Ok(Request::PutItem(request)) = self::read("PutItem", &put(r#"{"n":{"N":"1.50e1"}}"#))
    else {
        panic!("refused")
    };
    assert_eq!(request.item.decode().expect("an item"), Item::from([("n".to_owned(), 15.into())]));
}

#[test]
fn tables_are_checked_before_they_are_created() {
    let body = |more: Value| {
        let mut body = json!({
            "TableName": "abc",
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{"AttributeName": "a", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "a", "KeyType": "HASH"}],
        });
        for (name, value) in more.as_object().expect("an object") {
            body[name] = value.clone();
        }
        body.to_string()
    };
    assert!(read("CreateTable", &body(json!({}))).is_ok());
    let invalid = |problem: &str| format!("One or more parameter values were invalid: {problem}");
    let capacity = json!({"ReadCapacityUnits": 1, "WriteCapacityUnits": 1});
    let two = json!([{"AttributeName": "a", "AttributeType": "S"}, {"AttributeName": "b", "AttributeType": "N"}]);
    let index = json!([{
        "IndexName": "by-b",
        "KeySchema": [{"AttributeName": "c", "KeyType": "HASH"}],
        "Projection": {"ProjectionType": "ALL"},
    }]);
    for (more, text) in [
        (
            json!({"ProvisionedThroughput": capacity}),
            invalid(
                "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST",
            ),
        ),
        (
            json!({"BillingMode": null}),
            invalid(
                "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED",
            ),
        ),
        (
            json!({"AttributeDefinitions": []}),
            "Invalid KeySchema: Some index key attribute have no definition".to_owned(),
        ),
        (
            json!({"KeySchema": [{"AttributeName": "a", "KeyType": "RANGE"}]}),
            "Invalid KeySchema: The first KeySchemaElement is not a HASH key type".to_owned(),
        ),
        (
            json!({"AttributeDefinitions": two}),
            invalid(
                "Number of attributes in KeySchema does not exactly match number of attributes defined in AttributeDefinitions",
            ),
        ),
        (
            json!({"AttributeDefinitions": two, "GlobalSecondaryIndexes": index}),
            invalid(
                "Some index key attributes are not defined in AttributeDefinitions. Keys: [c], AttributeDefinitions: [a, b]",
            ),
        ),
        (json!({"GlobalSecondaryIndexes": []}), invalid("List of GlobalSecondaryIndexes is empty")),
        (json!({"VectorIndexes": []}), invalid("List of VectorIndexes is empty")),
    ] {
        assert_eq!(refusal("CreateTable", &body(more.clone())).1, Some(text), "{more}");
    }
}

#[test]
fn unknown_operations_are_named() {
    let kind = "com.amazon.coral.service#UnknownOperationException".to_owned();
    let text = "Stator does not support the operation UpdateTableReplicaAutoScaling".to_owned();
    assert_eq!(refusal("UpdateTableReplicaAutoScaling", "{}"), (kind, Some(text)));
    assert!(Call::read(None, b"{}").is_err());
    assert!(Call::read(Some("Other.GetItem"), b"{}").is_err());
}
