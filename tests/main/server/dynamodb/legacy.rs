//! Requests with the legacy parameters that predate expressions.

use serde_json::json;

use super::{Client, song};
use crate::in_process::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_without_expressions() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    let key = |name, kind| json!({"AttributeName": name, "KeyType": kind});
    let table = json!({
        "TableName": "songs",
        "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5},
        "AttributeDefinitions": [
            {"AttributeName": "id", "AttributeType": "S"},
            {"AttributeName": "year", "AttributeType": "N"},
        ],
        "KeySchema": [key("id", "HASH"), key("year", "RANGE")],
    });
    client.ok("CreateTable", table).await;
    client.wait_active("songs").await;
    let absent = json!({"id": {"Exists": false}});
    let put = |year| json!({"TableName": "songs", "Item": song("x", year), "Expected": absent});
    for year in 1971..1974 {
        client.ok("PutItem", put(year)).await;
    }
    assert_eq!(client.refused("PutItem", put(1971)).await, "The conditional request failed");

    let key = json!({"id": {"S": "x"}, "year": {"N": "1971"}});
    let mut update = json!({
        "TableName": "songs",
        "Key": key,
        "AttributeUpdates": {"plays": {"Action": "ADD", "Value": {"N": "2"}}, "tags": {"Action": "DELETE"}},
        "ReturnValues": "ALL_NEW",
    });
    let updated = client.ok("UpdateItem", update.clone()).await;
    let expected = json!({"id": {"S": "x"}, "year": {"N": "1971"}, "plays": {"N": "2"}});
    assert_eq!(updated["Attributes"], expected);
    update["AttributeUpdates"] = json!({"plays": {"Action": "ADD", "Value": {"SS": ["a"]}}});
    let refused = client.refused("UpdateItem", update).await;
    assert_eq!(refused, "Type mismatch for attribute to update");

    let condition =
        |operator, values| json!({"ComparisonOperator": operator, "AttributeValueList": values});
    let mut query = json!({
        "TableName": "songs",
        "KeyConditions": {
            "id": condition("EQ", json!([{"S": "x"}])),
            "year": condition("LT", json!([{"N": "1973"}])),
        },
        "QueryFilter": {"tags": condition("CONTAINS", json!([{"S": "a"}]))},
        "AttributesToGet": ["year"],
        "ConsistentRead": true,
    });
    let found = client.ok("Query", query.clone()).await;
    let expected = json!({"Items": [{"year": {"N": "1972"}}], "Count": 1, "ScannedCount": 2});
    assert_eq!(found, expected);
    query["QueryFilter"] = json!({"year": condition("LT", json!([{"N": "1973"}]))});
    let refused = client.refused("Query", query).await;
    let text =
        "QueryFilter can only contain non-primary key attributes: Primary key attribute: year";
    assert_eq!(refused, text);

    let get = json!({"Keys": [key], "AttributesToGet": ["plays"], "ConsistentRead": true});
    let found = client.ok("BatchGetItem", json!({"RequestItems": {"songs": get}})).await;
    assert_eq!(found["Responses"]["songs"], json!([{"plays": {"N": "2"}}]));
    let scan = json!({
        "TableName": "songs",
        "ScanFilter": {"year": condition("EQ", json!([{"N": "1973"}])), "plays": {"ComparisonOperator": "NOT_NULL"}},
        "ConditionalOperator": "OR",
        "Select": "COUNT",
        "ConsistentRead": true,
    });
    assert_eq!(client.ok("Scan", scan).await["Count"], 2);
}
