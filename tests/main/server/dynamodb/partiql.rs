//! PartiQL statements, single and in batches.

use serde_json::{Value, json};

use super::Client;
use crate::in_process::Cluster;

const TYPE: &str = "com.amazonaws.dynamodb.v20120810#";

impl Client {
    /// A table of albums' tracks, which has an index by genre.
    async fn create_tracks(&mut self) {
        let attribute = |name, kind| json!({"AttributeName": name, "AttributeType": kind});
        let key = |name, kind| json!({"AttributeName": name, "KeyType": kind});
        let table = json!({
            "TableName": "tracks",
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [attribute("album", "S"), attribute("track", "N"), attribute("genre", "S")],
            "KeySchema": [key("album", "HASH"), key("track", "RANGE")],
            "GlobalSecondaryIndexes": [{
                "IndexName": "by-genre",
                "KeySchema": [key("genre", "HASH")],
                "Projection": {"ProjectionType": "ALL"},
            }],
        });
        self.ok("CreateTable", table).await;
        self.wait_active("tracks").await;
    }

    /// Runs a statement that must succeed, and returns the answer.
    async fn execute(&mut self, text: &str, parameters: Value) -> Value {
        let mut body = json!({"Statement": text, "ConsistentRead": true});
        if parameters != json!([]) {
            body["Parameters"] = parameters;
        }
        self.ok("ExecuteStatement", body).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_read_and_write_items() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    client.create_tracks().await;
    let insert = "INSERT INTO tracks VALUE {'album': ?, 'track': ?, 'genre': 'folk'}";
    for track in 1..=5 {
        let parameters = json!([{"S": "Tides"}, {"N": track.to_string()}]);
        assert_eq!(client.execute(insert, parameters).await, json!({"Items": []}));
    }
    let again = json!({"Statement": insert, "Parameters": [{"S": "Tides"}, {"N": "1"}]});
    let again = client.call("ExecuteStatement", &again).await.json();
    assert_eq!(again["__type"], format!("{TYPE}DuplicateItemException"));

    let update = "UPDATE tracks SET title = 'Ebb' WHERE album = 'Tides' AND track = 1 RETURNING MODIFIED NEW *";
    assert_eq!(
        client.execute(update, json!([])).await,
        json!({"Items": [{"title": {"S": "Ebb"}}]})
    );
    let delete = json!({
        "Statement": "DELETE FROM tracks WHERE album = 'Tides' AND track = 1 AND title = 'Flow'",
        "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
    });
    let failed = client.call("ExecuteStatement", &delete).await.json();
    assert_eq!(failed["__type"], format!("{TYPE}ConditionalCheckFailedException"));
    assert_eq!(failed["Item"]["title"], json!({"S": "Ebb"}));
    let missing = client.refused("ExecuteStatement", json!({"Statement": "SELECT * FROM none"}));
    assert_eq!(missing.await, "Requested resource not found");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_select_continues_after_its_token() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    client.create_tracks().await;
    for track in 1..=5 {
        let text = format!("INSERT INTO tracks VALUE {{'album': 'Tides', 'track': {track}}}");
        client.execute(&text, json!([])).await;
    }
    let select = json!({
        "Statement": "SELECT track FROM tracks WHERE album = ?",
        "Parameters": [{"S": "Tides"}],
        "ConsistentRead": true,
    });
    let mut tracks = Vec::new();
    let mut body = select.clone();
    body["Limit"] = json!(2);
    let mut pages = 0;
    loop {
        let page = client.ok("ExecuteStatement", body.clone()).await;
        tracks.extend(page["Items"].as_array().expect("items").clone());
        pages += 1;
        let Some(token) = page.get("NextToken") else { break };
        assert_eq!(page["LastEvaluatedKey"]["track"], tracks[tracks.len() - 1]["track"]);
        body["NextToken"] = token.clone();
    }
    let expected: Vec<_> =
        (1..=5).map(|track| json!({"track": {"N": track.to_string()}})).collect();
    assert_eq!((tracks, pages), (expected, 3));

    // The token of another statement.
    body["Parameters"] = json!([{"S": "Moon"}]);
    let refused = client.refused("ExecuteStatement", body).await;
    assert_eq!(refused, "NextToken does not match request");
    let albums: Vec<_> = (1..100).map(|album| format!("'{album}'")).collect();
    let many_keys = format!("track = 1 AND album IN ['Tides', {}]", albums.join(","));
    // Several keys are read one after the other, and pages may end between them.
    for (condition, limit, counts) in [
        ("album IN ['Moon', 'Tides'] AND track IN [2, 4]", 3, &[1, 1][..]),
        (&many_keys, 1000, &[1]),
        (&many_keys, 60, &[0, 1]),
        ("album = 'Tides' AND track = 1 OR album = 'Moon' AND track = 1", 1, &[0, 1]),
    ] {
        let text = format!("SELECT track FROM tracks WHERE {condition}");
        let mut body = json!({"Statement": text, "ConsistentRead": true, "Limit": limit});
        let mut pages = Vec::new();
        loop {
            let page = client.ok("ExecuteStatement", body.clone()).await;
            pages.push(page["Items"].as_array().expect("items").len());
            let Some(token) = page.get("NextToken") else { break };
            body["NextToken"] = token.clone();
        }
        assert_eq!(pages, counts, "{condition}");
    }
    // One item has no second page.
    let one =
        "SELECT * FROM tracks WHERE album = 'Tides' AND track = 1 AND attribute_exists(album)";
    let one = client
        .ok("ExecuteStatement", json!({"Statement": one, "Limit": 1, "ConsistentRead": true}));
    assert_eq!(one.await, json!({"Items": [{"album": {"S": "Tides"}, "track": {"N": "1"}}]}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_of_a_batch_fail_independently() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    client.create_tracks().await;
    client.execute("INSERT INTO tracks VALUE {'album': 'Tides', 'track': 1}", json!([])).await;
    let batch = |texts: &[&str]| {
        let statements = texts.iter().map(|text| {
            json!({
                "Statement": text,
                "ConsistentRead": text.starts_with("SELECT"),
                "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
            })
        });
        json!({"Statements": statements.collect::<Vec<_>>()})
    };
    let error = |code: &str, message: &str| json!({"Code": code, "Message": message});
    let item = json!({"album": {"S": "Tides"}, "track": {"N": "1"}});

    let writes = batch(&[
        "INSERT INTO tracks VALUE {'album': 'Tides', 'track': 1}",
        "INSERT INTO tracks VALUE {'album': 'Tides', 'track': 2}",
        "INSERT INTO none VALUE {'album': 'Tides', 'track': 2}",
        "DELETE FROM tracks WHERE album = 'Tides'",
        "UPDATE tracks SET title = 'Ebb' WHERE album = 'Tides' AND track = 9",
    ]);
    let failed = error("ConditionalCheckFailed", "The conditional request failed");
    let no_key = "Where clause does not contain a mandatory equality on all key attributes";
    let expected = json!({"Responses": [
        {"Error": error("DuplicateItem", "Duplicate primary key exists in table"), "TableName": "tracks"},
        {"TableName": "tracks"},
        {"Error": error("ResourceNotFound", "Requested resource not found")},
        {"Error": error("ValidationError", no_key)},
        {"Error": failed, "TableName": "tracks"},
    ]});
    assert_eq!(client.ok("BatchExecuteStatement", writes).await, expected);
    let stale =
        batch(&["DELETE FROM tracks WHERE album = 'Tides' AND track = 1 AND title = 'Ebb'"]);
    let stale = client.ok("BatchExecuteStatement", stale).await;
    assert_eq!(stale["Responses"][0]["Error"]["Item"], item);

    let reads = batch(&[
        "SELECT * FROM tracks WHERE album = 'Tides' AND track = 1",
        "SELECT * FROM tracks WHERE album = 'Tides' AND track = 9",
        "SELECT * FROM tracks WHERE album = 'Tides'",
        "SELECT",
    ]);
    let answer = client.ok("BatchExecuteStatement", reads).await;
    let no_key = "Select statements within BatchExecuteStatement must specify the primary key in the where clause.";
    assert_eq!(answer["Responses"][0], json!({"Item": item, "TableName": "tracks"}));
    assert_eq!(answer["Responses"][1], json!({"TableName": "tracks"}));
    assert_eq!(answer["Responses"][2], json!({"Error": error("ValidationError", no_key)}));
    assert_eq!(answer["Responses"][3]["Error"]["Code"], "ValidationError");

    let twice = batch(&["DELETE FROM tracks WHERE album = 'Tides' AND track = 1"; 2]);
    let refused = client.refused("BatchExecuteStatement", twice).await;
    assert_eq!(refused, "Provided list of item keys contains duplicates");
}
