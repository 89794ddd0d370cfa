use serde_json::{Value, json};
use stator_model::api::Request;
use stator_model::stream::ShardId;

use super::super::{Call, Refusal, Work};

const ARN: &str = "arn:aws:dynamodb:local:000000000000:table/music/stream/2026-01-31T08:00:00.000";

fn read(operation: &str, body: &Value) -> Result<Request, Refusal> {
    let target = format!("DynamoDBStreams_20120810.{operation}");
    match Call::read(Some(&target), body.to_string().as_bytes())?.work {
        Work::Request(request) => Ok(request),
        work => panic!("{work:?}"),
    }
}

/// The message of the error that a request gets from parsing or validation.
fn refusal(operation: &str, body: &Value) -> String {
    let refusal = match read(operation, body) {
        Ok(request) => request.validate().expect_err("invalid").into(),
        Err(refusal) => refusal,
    };
    let error: Value = serde_json::from_slice(&refusal.body()).expect("JSON");
    error["message"].as_str().expect("a message").to_owned()
}

#[test]
fn nothing_follows_an_invalid_shard_id() {
    let [last, first] = [u64::MAX, 1].map(|number| ShardId(number).to_string());
    for (id, start) in [("x".repeat(30), last), (first.clone(), first)] {
        let body = json!({"StreamArn": ARN, "ExclusiveStartShardId": id});
        let Ok(Request::DescribeStream(request)) = read("DescribeStream", &body) else {
            panic!("{body}");
        };
        assert_eq!(request.exclusive_start_shard_id, Some(start));
    }
}

#[test]
fn a_filter_asks_for_the_children_of_a_shard() {
    let [parent, after] = [1, 2].map(|number| ShardId(number).to_string());
    let filter = json!({"Type": "CHILD_SHARDS", "ShardId": parent});
    let body = json!({"StreamArn": ARN, "ShardFilter": filter, "ExclusiveStartShardId": after});
    let Ok(Request::DescribeStream(request)) = read("DescribeStream", &body) else {
        panic!("{body}");
    };
    request.validate().expect("valid");
    assert_eq!(request.exclusive_start_shard_id, Some(format!("{parent}/{after}")));
}

#[test]
fn invalid_requests() {
    const CLAUSE: &str = "failed to satisfy constraint: Member must";
    let invalid = |problem: &str| format!("One or more parameter values were invalid: {problem}");
    let one = |problem: &str| format!("1 validation error detected: Value at {problem}");
    let name = "TableName must be at least 3 characters long and at most 255 characters long";
    for (operation, body, text) in [
        ("ListStreams", json!({"TableName": "ab"}), name.to_owned()),
        ("ListStreams", json!({"TableName": "a b c"}), name.to_owned()),
        (
            "ListStreams",
            json!({"Limit": 0}),
            one(&format!("'limit' {CLAUSE} have value greater than or equal to 1")),
        ),
        ("DescribeStream", json!({"Limit": 0}), "Invalid StreamArn".to_owned()),
        ("DescribeStream", json!({"StreamArn": "x".repeat(40)}), "Invalid StreamArn".to_owned()),
        (
            "DescribeStream",
            json!({"StreamArn": ARN, "Limit": 101}),
            invalid("Limit cannot be greater than the maximum: 100"),
        ),
        (
            "DescribeStream",
            json!({"StreamArn": ARN, "ShardFilter": {"Type": "CHILD_SHARDS"}}),
            invalid("ShardId of ShardFilter cannot be null"),
        ),
        (
            "DescribeStream",
            json!({"StreamArn": ARN, "ShardFilter": {"ShardId": ShardId(1).to_string()}}),
            invalid("Type of ShardFilter cannot be null"),
        ),
        (
            "GetRecords",
            json!({"ShardIterator": "a", "Limit": 1001}),
            invalid("Limit should be less than or equal to 1000"),
        ),
    ] {
        assert_eq!(refusal(operation, &body), text, "{operation} {body}");
    }
}

#[test]
fn each_type_of_iterator_has_its_parameters() {
    let number = "1".repeat(31);
    let no_number = "SequenceNumber should not be passed for this iterator type";
    let no_time = "Timestamp should not be passed for this iterator type";
    let a_time = "Valid timestamp must be provided when the iterator type is AT_TIMESTAMP";
    for (kind, more, problem) in [
        ("AT_TIMESTAMP", json!({}), a_time),
        ("AT_TIMESTAMP", json!({"Timestamp": 0, "SequenceNumber": number}), a_time),
        ("AT_TIMESTAMP", json!({"Timestamp": 5, "SequenceNumber": number}), no_number),
        ("AT_SEQUENCE_NUMBER", json!({"Timestamp": 5}), "SequenceNumber cannot be null"),
        ("AFTER_SEQUENCE_NUMBER", json!({"Timestamp": 5, "SequenceNumber": number}), no_time),
        ("LATEST", json!({"Timestamp": 5}), no_time),
        ("TRIM_HORIZON", json!({"SequenceNumber": number}), no_number),
    ] {
        let mut body = more;
        body["StreamArn"] = ARN.into();
        body["ShardId"] = ShardId(1).to_string().into();
        body["ShardIteratorType"] = kind.into();
        let text = format!("One or more parameter values were invalid: {problem}");
        assert_eq!(refusal("GetShardIterator", &body), text, "{body}");
        body["StreamArn"] = "arn:aws:dynamodb:local:000000000000:table/music".into();
        assert_eq!(refusal("GetShardIterator", &body), "Invalid StreamArn");
    }
}
