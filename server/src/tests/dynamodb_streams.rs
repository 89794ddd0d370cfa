//! Requests of DynamoDB Streams. The texts are DynamoDB's.

use serde_json::json;

use super::dynamodb_reads::{empty_node, send, wait_active};

#[tokio::test]
async fn a_small_provisioned_table_has_one_shard() {
    let node = empty_node().await;
    for (name, billing, shards) in [
        (
            "small",
            json!({"ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}}),
            1,
        ),
        (
            "large",
            json!({"ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 40_000}}),
            4,
        ),
        ("on-demand", json!({"BillingMode": "PAY_PER_REQUEST"}), 4),
    ] {
        let mut table = json!({
            "TableName": name,
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"},
        });
        table
            .as_object_mut()
            .expect("members")
            .extend(billing.as_object().expect("members").clone());
        let created = send(&node, "CreateTable", &table).await.expect("a table");
        wait_active(&node, name).await;
        let stream = json!({"StreamArn": created["TableDescription"]["LatestStreamArn"]});
        let described = send(&node, "DescribeStream", &stream).await.expect("a stream");
        let found = described["StreamDescription"]["Shards"].as_array().map(Vec::len);
        assert_eq!(found, Some(shards), "{name}");
    }
    node.shutdown().await;
}
