//! Answers that are translated on other threads.

use serde_json::json;
use stator_model::EncodedItem;
use stator_proto::json::item_from_dynamodb_json;
use stator_proto::v1::ExecuteStatementRequest;
use stator_server_data::statements::ExecuteStatement;
use stator_server_protocols::dynamodb::large::translate;

use super::dynamodb_reads::{LONG, empty_node, send, wait_active};
use crate::testing::new_table;

#[tokio::test]
async fn only_a_few_large_answers_leave_the_runtime_at_once() {
    let node = empty_node().await;
    let (admission, own) = (&*node.inner.admission, std::thread::current().id());
    let thread = |bytes| translate(admission, bytes, || Ok(std::thread::current().id()));
    assert_eq!(thread(1000).await, Ok(own));
    assert_ne!(thread(1 << 20).await.expect("translated"), own);
    let _permits: Vec<_> = std::iter::from_fn(|| admission.large_answer()).collect();
    assert_eq!(thread(1 << 20).await, Ok(own));
}

#[tokio::test]
async fn large_answers_have_their_items() {
    let node = empty_node().await;
    node.call(&new_table("songs").into(), "create".into(), Some(LONG)).await.expect("created");
    wait_active(&node, "songs").await;
    let item = json!({"id": {"S": "a"}, "text": {"S": "ü\n".repeat(50_000)}});
    send(&node, "PutItem", &json!({"TableName": "songs", "Item": item})).await.expect("written");
    let text = "SELECT * FROM songs WHERE id = 'a'";
    let select = json!({"Statement": text});
    let get = json!({"Get": {"TableName": "songs", "Key": {"id": {"S": "a"}}}});
    for (operation, body, path) in [
        ("Scan", json!({"TableName": "songs"}), "/Items/0"),
        ("TransactGetItems", json!({"TransactItems": [get]}), "/Responses/0/Item"),
        ("BatchExecuteStatement", json!({"Statements": [select]}), "/Responses/0/Item"),
        ("ExecuteTransaction", json!({"TransactStatements": [select]}), "/Responses/0/Item"),
        ("ExecuteStatement", select, "/Items/0"),
    ] {
        let answer = send(&node, operation, &body).await.expect(operation);
        assert!(answer.pointer(path) == Some(&item), "{operation}");
    }
    let request = ExecuteStatementRequest { statement: text.into(), ..Default::default() };
    let cx = node.inner.service.background_context(LONG);
    let request = ExecuteStatement::try_from(request).expect("valid");
    let answer = node.entry.execute(&request, 0, &cx).await.expect("read");
    let stored = EncodedItem::encode(&item_from_dynamodb_json(&item).expect("an item"));
    assert!(answer.items == [stored]);
}
