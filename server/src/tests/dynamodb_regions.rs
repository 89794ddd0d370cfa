//! The regions in ARNs, and the replicas in other regions.

use serde_json::{Value, json};

use super::dynamodb_reads::{empty_node, send_from, wait_active};

/// All texts in an answer that start like an ARN.
fn arns(answer: &Value) -> Vec<&str> {
    match answer {
        Value::String(text) if text.starts_with("arn:") => vec![text],
        Value::Array(values) => values.iter().flat_map(arns).collect(),
        Value::Object(members) => members.values().flat_map(arns).collect(),
        _ => Vec::new(),
    }
}

#[tokio::test]
async fn arns_have_the_region_of_the_signature() {
    let node = empty_node().await;
    let key = |name, kind| json!({"AttributeName": name, "KeyType": kind});
    let index = |name, keys| json!([{"IndexName": name, "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}]);
    let table = json!({
        "TableName": "events",
        "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
        "AttributeDefinitions": (["id", "at", "by"].map(|name| json!({"AttributeName": name, "AttributeType": "S"}))),
        "KeySchema": [key("id", "HASH"), key("at", "RANGE")],
        "LocalSecondaryIndexes": index("local", json!([key("id", "HASH"), key("by", "RANGE")])),
        "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"},
        "SSESpecification": {"Enabled": true},
    });
    let call = async |operation: &str, body: Value| {
        send_from(Some("eu-west-1"), &node, operation, &body).await
    };
    let created = call("CreateTable", table).await.expect("a table");
    wait_active(&node, "events").await;
    let name = json!({"TableName": "events"});
    let item = json!({"id": {"S": "a"}, "at": {"S": "b"}});
    call("PutItem", json!({"TableName": "events", "Item": item})).await.expect("written");
    let stream = created["TableDescription"]["LatestStreamArn"].as_str().expect("an ARN");
    let described = call("DescribeStream", json!({"StreamArn": stream})).await.expect("a stream");
    let listed = call("ListStreams", name.clone()).await.expect("streams");
    assert_eq!([arns(&described), arns(&listed)], [[stream]; 2]);
    assert_eq!(arns(&created).len(), 4, "{created}");
    assert!(arns(&created).iter().all(|arn| arn.contains(":eu-west-1:000000000000:")), "{created}");

    // A stream has the ARNs of all regions and accounts, including the one that gRPC reports.
    let shard = &described["StreamDescription"]["Shards"][0]["ShardId"];
    for account in ["eu-west-1:000000000000", "local:000000000000", "us-west-2:123456789012"] {
        let arn = stream.replace("eu-west-1:000000000000", account);
        assert_eq!(
            call("DescribeStream", json!({"StreamArn": arn})).await.as_ref(),
            Ok(&described)
        );
        let after = call("ListStreams", json!({"ExclusiveStartStreamArn": arn})).await;
        assert_eq!(after, Ok(json!({"Streams": []})));
        let start =
            json!({"StreamArn": arn, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"});
        let iterator = call("GetShardIterator", start).await.expect("an iterator");
        let page = call("GetRecords", iterator).await.expect("records");
        assert_eq!(page["Records"][0]["awsRegion"], "eu-west-1");
        assert_eq!(page["Records"][0]["dynamodb"]["StreamViewType"], "KEYS_ONLY");
        assert!(arns(&page)[0].starts_with(&arn), "{page}");
        let missing = arn.replace("events", "others");
        let text = format!("Requested resource not found: Stream: {missing} not found");
        assert_eq!(call("DescribeStream", json!({"StreamArn": missing})).await, Err(text));
    }
    for (signed, start) in [
        (None, "arn:aws:dynamodb:us-east-1"),
        (Some(""), "arn:aws:dynamodb:us-east-1"),
        (Some("a:b"), "arn:aws:dynamodb:us-east-1"),
        (Some("cn-north-1"), "arn:aws-cn:dynamodb:cn-north-1"),
        (Some("localhost"), "arn:aws:dynamodb:us-east-1"),
        (Some("local-env"), "arn:aws:dynamodb:us-east-1"),
    ] {
        let table = send_from(signed, &node, "DescribeTable", &name).await.expect("a table");
        let arn = &table["Table"]["TableArn"];
        assert_eq!(*arn, format!("{start}:000000000000:table/events"));
        let tags = call("ListTagsOfResource", json!({"ResourceArn": arn})).await;
        assert_eq!(tags, Ok(json!({"Tags": []})));
    }
    node.shutdown().await;
}
