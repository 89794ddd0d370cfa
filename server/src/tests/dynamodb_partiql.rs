//! Requests that are refused before a table is needed, and the size of answers.

use serde_json::{Value, json};
use stator_server_data::context::CallContext;
use stator_server_protocols::dynamodb::{Call, ClientInfo, Region};

use super::dynamodb_reads::{LONG, empty_node, wait_active};
use crate::node::Node;

async fn call(node: &Node, operation: &str, body: &Value, cx: &CallContext) -> Value {
    let target = format!("DynamoDB_20120810.{operation}");
    let call = Call::read(Some(&target), body.to_string().as_bytes()).expect("a request");
    let client = ClientInfo { host: "localhost", region: Region::new(None) };
    let answer = call.answer(&node.entry, client, 0, cx).await.expect("an answer");
    serde_json::from_slice(&answer).expect("JSON")
}

#[tokio::test]
async fn a_batch_of_reads_respects_the_limit_of_an_answer() {
    let node = empty_node().await;
    let cx = || node.inner.service.background_context(LONG);
    let table = json!({
        "TableName": "music",
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    });
    call(&node, "CreateTable", &table, &cx()).await;
    wait_active(&node, "music").await;
    for id in 0..5 {
        let item = json!({"id": {"S": id.to_string()}, "text": {"S": "x".repeat(5000)}});
        call(&node, "PutItem", &json!({"TableName": "music", "Item": item}), &cx()).await;
    }
    let select = |id| json!({"Statement": format!("SELECT * FROM music WHERE id = '{id}'"), "ConsistentRead": true});
    let batch = json!({"Statements": (0..5).map(select).collect::<Vec<_>>()});
    // The items of an answer may use the message size limit minus 128 KiB.
    for (kib, count) in [(0, 1), (128 + 12, 2), (128 + 40, 5)] {
        let cx = cx().with_message_bytes_max(kib << 10);
        let answer = call(&node, "BatchExecuteStatement", &batch, &cx).await;
        let responses = answer["Responses"].as_array().expect("responses");
        assert_eq!(responses.len(), 5);
        let (found, refused) = responses.split_at(count);
        assert!(found.iter().all(|it| it["Item"]["text"]["S"].is_string()), "{kib} KiB");
        let is_refused =
            |it: &Value| it["Error"]["Code"] == "ThrottlingError" && it["Item"].is_null();
        assert!(refused.iter().all(is_refused), "{kib} KiB");
    }
}

#[tokio::test]
async fn the_sort_keys_of_one_partition_key_are_on_one_page() {
    let node = empty_node().await;
    let cx = || node.inner.service.background_context(LONG);
    let attribute = |name: &str| json!({"AttributeName": name, "AttributeType": "N"});
    let key = |name: &str, kind: &str| json!({"AttributeName": name, "KeyType": kind});
    let table = json!({
        "TableName": "music",
        "KeySchema": [key("album", "HASH"), key("track", "RANGE")],
        "AttributeDefinitions": [attribute("album"), attribute("track")],
        "BillingMode": "PAY_PER_REQUEST",
    });
    call(&node, "CreateTable", &table, &cx()).await;
    wait_active(&node, "music").await;
    let numbers: Vec<_> = (0..50).map(|number| number.to_string()).collect();
    for number in &numbers {
        for (album, track) in [("0", number.as_str()), (number.as_str(), "0")] {
            let item = json!({"album": {"N": album}, "track": {"N": track}});
            call(&node, "PutItem", &json!({"TableName": "music", "Item": item}), &cx()).await;
        }
    }
    let list = numbers.join(",");
    for (condition, count, has_token) in [
        (format!("album = 0 AND track IN [{list}]"), 50, false),
        (format!("album IN [{list}] AND track = 0"), 10, true),
    ] {
        let text = format!("SELECT * FROM music WHERE {condition}");
        let body = json!({"Statement": text, "ConsistentRead": true});
        let page = call(&node, "ExecuteStatement", &body, &cx()).await;
        let items = page["Items"].as_array().expect("items");
        assert_eq!((items.len(), page["NextToken"].is_string()), (count, has_token), "{condition}");
    }
}
