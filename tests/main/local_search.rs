//! SearchVectors in DynamoDB's JSON, and its faults.

use serde_json::{Value, json};
use stator::{Fault, FaultKind, LocalOptions, LocalServer};

use crate::console::Port;

/// Starts a server whose table `shops` has the vector index `nearby`.
async fn start() -> (LocalServer, Port) {
    let local = LocalOptions::new().start().await.expect("started");
    let port = Port(local.endpoint().replace("http://", ""));
    let attributes = ["id", "city"].map(|it| json!({"AttributeName": it, "AttributeType": "S"}));
    let table = json!({
        "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        "AttributeDefinitions": attributes,
        "VectorIndexes": [{
            "IndexName": "nearby", "VectorAttribute": {"AttributeName": "v"}, "Dimensions": 1,
            "DistanceFunction": "EUCLIDEAN", "Projection": {"ProjectionType": "ALL"},
            "SearchSchema": [{"AttributeName": "city", "SearchSchemaElementType": "HASH"}],
        }],
    });
    let created = call(&port, "CreateTable", table);
    assert!(created["__type"].is_null(), "{created}");
    (local, port)
}

/// Adds the names of the table and the index. An operation ignores those that it does not have.
fn call(port: &Port, operation: &str, mut body: Value) -> Value {
    body["TableName"] = "shops".into();
    body["IndexName"] = "nearby".into();
    port.call(operation, "", &body)
}

fn put(port: &Port, id: &str, city: &str, place: &str) -> Value {
    let item = json!({"id": {"S": id}, "city": {"S": city}, "v": {"L": [{"N": place}]}});
    call(port, "PutItem", json!({"Item": item, "ReturnConsumedCapacity": "INDEXES"}))
}

fn search(port: &Port, mut body: Value) -> Value {
    body["SearchVector"] = json!([{"N": "0"}]);
    body["TopK"] = 2.into();
    body["SearchConditionExpression"] = "city = :c".into();
    body["ExpressionAttributeValues"] = json!({":c": {"S": "Oslo"}});
    call(port, "SearchVectors", body)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_returns_items_scores_and_capacity() {
    let (_local, port) = start().await;
    let written = put(&port, "a", "Oslo", "0.50000000001");
    let bytes = json!({"nearby": {"VectorWriteRequestBytes": 1024.0}});
    assert_eq!(written["ConsumedCapacity"]["VectorIndexes"], bytes, "{written}");
    let item = json!({"id": {"S": "a"}, "city": {"S": "Oslo"}});
    assert_eq!(search(&port, json!({})), json!({"SearchResults": [{"Item": item, "Score": 0.5}]}));
    assert_eq!(
        search(&port, json!({"ProjectionExpression": "v", "ReturnConsumedCapacity": "TOTAL"})),
        json!({
            "SearchResults": [{"Item": {"v": {"L": [{"N": "0.5"}]}}, "Score": 0.5}],
            "ConsumedCapacity": {"VectorSearchRequestBytes": 1024.0},
        })
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_other_operation_reads_a_vector_index() {
    let (_local, port) = start().await;
    let values = json!({":c": {"S": "Oslo"}});
    let query = json!({"KeyConditionExpression": "city = :c", "ExpressionAttributeValues": values});
    let mut strong = query.clone();
    strong["ConsistentRead"] = true.into();
    let of_scan = "Scan operation not supported on this index type";
    for (operation, body, expected) in [
        ("Query", query, "Query operation not supported on this index type."),
        ("Query", strong, "Consistent reads are not supported on global secondary indexes"),
        ("Scan", json!({"Select": "ALL_PROJECTED_ATTRIBUTES"}), of_scan),
        ("ExecuteStatement", json!({"Statement": "SELECT * FROM shops.nearby"}), of_scan),
    ] {
        assert_eq!(call(&port, operation, body)["message"], expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_null_or_missing_member_is_reported_before_any_other_mistake() {
    let (_local, port) = start().await;
    for (name, is_null, kind, text) in [
        ("TableName", true, "Serialization", "invalid type: null, expected a string"),
        ("IndexName", true, "Serialization", "invalid type: null, expected a string"),
        ("SearchVector", true, "Serialization", "invalid type: null, expected a sequence"),
        ("TopK", true, "Serialization", "invalid type: null, expected i32"),
        ("TableName", false, "Validation", "missing field `TableName`"),
        ("TopK", false, "Validation", "missing field `TopK`"),
    ] {
        let mut body =
            json!({"TableName": "shops", "IndexName": "a", "SearchVector": [], "TopK": 0});
        body[name] = Value::Null;
        body.as_object_mut().expect("an object").retain(|_, it| is_null || !it.is_null());
        let sent = body.to_string();
        let column = sent.find("null").map_or(sent.len(), |at| at + "null".len());
        let answer = port.call("SearchVectors", "", &body);
        assert!(answer["__type"].to_string().contains(kind), "{answer}");
        let message = answer.get("Message").unwrap_or(&answer["message"]);
        assert_eq!(*message, format!("{text} at line 1 column {column}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_is_throttled_or_lags() {
    let (local, port) = start().await;
    for (id, city, place) in [("a", "Oslo", "3"), ("b", "Oslo", "4"), ("c", "Rome", "1")] {
        put(&port, id, city, place);
    }
    let places = json!({"ProjectionExpression": "#v", "ExpressionAttributeNames": {"#v": "v"}});
    let before = search(&port, places.clone());
    local.add_fault(Fault::new(FaultKind::Throttle).count(1)).expect("valid");
    let throttled = search(&port, json!({}));
    assert!(throttled["throttlingReasons"].to_string().contains("index/nearby"), "{throttled}");

    local.add_fault(Fault::new(FaultKind::IndexLag)).expect("valid");
    call(&port, "DeleteItem", json!({"Key": {"id": {"S": "a"}}}));
    put(&port, "c", "Oslo", "1");
    put(&port, "d", "Oslo", "2");
    assert_eq!(search(&port, places.clone()), before);
    local.clear_faults();
    assert_ne!(search(&port, places), before);
}
