//! A call over HTTP takes effect once, however many of its attempts arrive.

use serde_json::{Value, json};
use stator::{Fault, FaultKind, LocalOptions};
use stator_proto::v1::NodeState;
use stator_test_support::http::{self, Answer};
use stator_test_support::keys::key_per_partition;
use stator_test_support::process::{Running, directory, serve};
use stator_test_support::secure::{Signed, write_secret};
use stator_test_support::wait::{Wait, eventually};

use crate::in_process::Cluster;
use crate::server::membership::healing::{join, set_state, set_table_copies, voters, wait_until};
use crate::server::membership::joining::describe_with_tables;
use crate::server::support::baseline::metric;
use crate::splits::{client_of, split, start, steady};

/// A table with the key `id`.
const TABLE: &str = "music";

/// A call of an SDK.
pub(crate) struct Call {
    id: String,
    operation: &'static str,
    body: String,
}

impl Call {
    fn new(operation: &'static str, body: &Value) -> Self {
        Self { id: "a-call".to_owned(), operation, body: body.to_string() }
    }

    /// Adds 1 to the attribute `n` of an item in `music`, and returns the item.
    pub(crate) fn add(key: &str) -> Self {
        let body = json!({
            "TableName": TABLE, "Key": {"id": {"S": key}},
            "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW", "ReturnConsumedCapacity": "TOTAL",
        });
        Self::new("UpdateItem", &body)
    }

    fn put_if(condition: &str, item: &Value) -> Self {
        let body = json!({"TableName": TABLE, "Item": item, "ConditionExpression": condition});
        Self::new("PutItem", &body)
    }

    fn with_id(self, id: impl Into<String>) -> Self {
        Self { id: id.into(), ..self }
    }

    fn headers(&self, number: u32) -> [String; 2] {
        [
            format!("amz-sdk-invocation-id: {}", self.id),
            format!("amz-sdk-request: attempt={number}; max=3"),
        ]
    }

    pub(crate) fn attempt(&self, server: &str, number: u32) -> Answer {
        http::call(server, self.operation, &self.headers(number), &self.body)
    }

    /// Sends the second attempt, and further ones while the server cannot answer.
    pub(crate) fn retry(&self, server: &str) -> Answer {
        let (mut number, mut last) = (1, None);
        eventually(|| {
            number += 1;
            last.insert(self.attempt(server, number)).status < 500
        });
        last.expect("at least one attempt")
    }
}

#[track_caller]
fn ok(answer: &Answer) -> Value {
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

#[track_caller]
pub(crate) fn expect_exception(answer: &Answer, name: &str) {
    assert_eq!(answer.status, 400, "{answer:?}");
    assert_eq!(answer.json()["__type"], format!("com.amazonaws.dynamodb.v20120810#{name}"));
}

#[track_caller]
fn n_of(item: &Value) -> u32 {
    item["n"]["N"].as_str().and_then(|it| it.parse().ok()).expect("a number")
}

/// The counter in the answer of [`Call::add`].
#[track_caller]
pub(crate) fn count(answer: &Answer) -> u32 {
    n_of(&ok(answer)["Attributes"])
}

fn item(key: &str, n: u32) -> Value {
    json!({"id": {"S": key}, "n": {"N": n.to_string()}})
}

/// Sends a request without an id, which must succeed.
#[track_caller]
fn send(server: &str, operation: &str, body: &Value) -> Value {
    ok(&http::call(server, operation, &[], &body.to_string()))
}

#[track_caller]
fn put(server: &str, item: &Value) {
    send(server, "PutItem", &json!({"TableName": TABLE, "Item": item}));
}

/// The attribute `n` of an item.
#[track_caller]
fn stored(server: &str, key: &str) -> u32 {
    let get = json!({"TableName": TABLE, "Key": {"id": {"S": key}}, "ConsistentRead": true});
    n_of(&send(server, "GetItem", &get)["Item"])
}

/// The CreateTable request for a table whose keys are strings.
fn definition(table: &str, keys: &[&str]) -> Value {
    let key = |(name, kind): (&&str, &str)| json!({"AttributeName": name, "KeyType": kind});
    let schema: Value = keys.iter().zip(["HASH", "RANGE"]).map(key).collect();
    let types: Value =
        keys.iter().map(|name| json!({"AttributeName": name, "AttributeType": "S"})).collect();
    json!({
        "TableName": table, "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": schema, "AttributeDefinitions": types,
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_through_any_node_gets_the_first_answer() {
    let cluster = start(3, steady).await;
    cluster.create_table(TABLE).await;
    an_add_counts_once_through_each_node(&cluster);
    let (one, other) = (cluster.endpoint(0), cluster.endpoint(1));
    a_conditional_put_does_not_fail_because_of_itself(&one, &other);
    only_the_same_request_with_a_later_number_is_a_retry(&one, &other);
    an_invalid_id_is_ignored(&one, &other);
    a_first_attempt_after_its_retry_does_nothing(&one, &other);
    a_batch_replaces_no_newer_value(&one, &other);
    statements_are_applied_once(&one, &other);
    a_large_answer_is_rebuilt_until_its_item_changes(&one, &other);
}

fn an_add_counts_once_through_each_node(cluster: &Cluster) {
    let recognized = || -> u64 {
        (0..3).map(|it| metric(&cluster.node(it), "stator_recognized_retries_total")).sum()
    };
    let (call, server) = (Call::add("add"), cluster.endpoint(0));
    let first = ok(&call.attempt(&server, 1));
    assert_eq!(first["Attributes"], item("add", 1));
    assert_eq!(first["ConsumedCapacity"]["CapacityUnits"], 1.0);
    // This retry finds no earlier attempt, and makes the item differ from the first answer.
    assert_eq!(count(&Call::add("add").with_id("another").retry(&server)), 2);
    assert_eq!(recognized(), 0);
    for server in cluster.endpoints() {
        assert_eq!(ok(&call.attempt(&server, 2)), first);
    }
    assert_eq!((stored(&server, "add"), recognized()), (2, 3));
}

fn a_conditional_put_does_not_fail_because_of_itself(one: &str, other: &str) {
    let call = Call::put_if("attribute_not_exists(id)", &item("new", 1));
    assert_eq!(ok(&call.attempt(one, 1)), ok(&call.retry(other)));
    expect_exception(&call.with_id("another").retry(other), "ConditionalCheckFailedException");
}

fn only_the_same_request_with_a_later_number_is_a_retry(one: &str, other: &str) {
    let call = Call::add("twice");
    assert_eq!([count(&call.attempt(one, 1)), count(&call.attempt(other, 1))], [1, 2]);

    let call = Call::add("same");
    assert_eq!(count(&call.attempt(one, 1)), 1);
    let [id, _] = call.headers(1);
    assert_eq!(count(&http::call(other, call.operation, &[id], &call.body)), 1, "no number");
    let another_body = Call { body: call.body.replace("TOTAL", "NONE"), ..call };
    assert_eq!(count(&another_body.retry(other)), 2);
}

fn an_invalid_id_is_ignored(one: &str, other: &str) {
    for (key, id, expected) in [
        ("longest", "x".repeat(128), 1),
        ("too-long", "x".repeat(129), 2),
        ("malformed", "two words".to_owned(), 2),
    ] {
        let call = Call::add(key).with_id(id);
        assert_eq!(
            [count(&call.attempt(one, 1)), count(&call.retry(other))],
            [1, expected],
            "{key}"
        );
    }
}

fn a_first_attempt_after_its_retry_does_nothing(one: &str, other: &str) {
    let call = Call::add("late");
    assert_eq!(count(&call.retry(other)), 1);
    call.attempt(one, 1);
    assert_eq!(stored(one, "late"), 1);

    // The caller believes that the call has failed, and then makes its condition true.
    let call = Call::put_if("attribute_exists(id)", &item("refused", 1));
    expect_exception(&call.retry(other), "ConditionalCheckFailedException");
    put(other, &item("refused", 7));
    call.attempt(one, 1);
    assert_eq!(stored(one, "refused"), 7);
}

fn a_batch_replaces_no_newer_value(one: &str, other: &str) {
    put(one, &item("deleted", 0));
    let writes = json!([
        {"PutRequest": {"Item": item("kept", 1)}},
        {"PutRequest": {"Item": item("replaced", 1)}},
        {"DeleteRequest": {"Key": {"id": {"S": "deleted"}}}},
    ]);
    let call = Call::new("BatchWriteItem", &json!({"RequestItems": {"music": writes}}));
    let first = ok(&call.attempt(one, 1));
    assert_eq!(first["UnprocessedItems"], json!({}));
    put(one, &item("replaced", 7));
    put(one, &item("deleted", 8));
    assert_eq!(ok(&call.retry(other)), first);
    assert_eq!(["kept", "replaced", "deleted"].map(|key| stored(one, key)), [1, 7, 8]);
}

fn statements_are_applied_once(one: &str, other: &str) {
    send(one, "CreateTable", &definition("tracks", &["id", "track"]));
    let scan = json!({"TableName": "tracks", "ConsistentRead": true});
    for server in [one, other] {
        assert!(eventually(|| http::call(server, "Scan", &[], &scan.to_string()).status == 200));
    }
    let tracks = ["a", "b"];
    let insert = |track: &str| {
        let text = format!("INSERT INTO tracks VALUE {{'id': 'x', 'track': '{track}', 'n': 0}}");
        json!({"Statement": text})
    };
    let update = |track: &str| {
        let key = format!("id = 'x' AND track = '{track}'");
        json!({"Statement": format!("UPDATE tracks SET n = n + 1 WHERE {key} RETURNING ALL NEW *")})
    };
    for call in [
        Call::new("BatchExecuteStatement", &json!({"Statements": tracks.map(insert)})),
        Call::new("ExecuteStatement", &update("a")),
        Call::new("BatchExecuteStatement", &json!({"Statements": tracks.map(update)})),
    ] {
        assert_eq!(ok(&call.attempt(one, 1)), ok(&call.retry(other)), "{}", call.body);
    }
    // Without a first attempt, neither statement may take the other one for it.
    let call = Call::new("BatchExecuteStatement", &json!({"Statements": tracks.map(update)}));
    ok(&call.with_id("another").retry(other));
    let page = send(one, "Scan", &scan);
    assert_eq!([n_of(&page["Items"][0]), n_of(&page["Items"][1])], [3, 2], "{page}");
}

fn a_large_answer_is_rebuilt_until_its_item_changes(one: &str, other: &str) {
    put(one, &json!({"id": {"S": "large"}, "text": {"S": "x".repeat(2000)}}));
    let call = Call::add("large");
    assert_eq!(ok(&call.attempt(one, 1)), ok(&call.retry(other)));
    assert_eq!(count(&Call::add("large").with_id("another").attempt(one, 1)), 2);
    expect_exception(&call.retry(other), "AnswerLostException");
    assert_eq!(stored(one, "large"), 2);
}

#[test]
fn the_same_id_of_another_access_key_is_another_call() {
    let dir = directory();
    let section =
        |id: &str| format!("[{id}]\naws_access_key_id = {id}\naws_secret_access_key = dummy\n");
    write_secret(&dir.path().join("keys"), ["ann", "bob"].map(section).concat());
    let mut command = serve(dir.path(), "data");
    command.arg("--access-keys=keys");
    let node = Running::start(command);
    let attempt = |key: &str, call: &Call, number: u32| {
        let target = format!("DynamoDB_20120810.{}", call.operation);
        let signed =
            Signed { key: (key, "dummy"), target: &target, body: &call.body, covers_body: true };
        let headers = format!("\r\n{}\r\n", call.headers(number).join("\r\n"));
        http::send_text(node.endpoint(), &signed.text("close").replacen("\r\n", &headers, 1))
    };
    ok(&attempt("ann", &Call::new("CreateTable", &definition(TABLE, &["id"])), 1));
    let scan = Call::new("Scan", &json!({"TableName": TABLE, "ConsistentRead": true}));
    assert!(eventually(|| attempt("ann", &scan, 1).status == 200));

    let call = Call::add("a");
    let attempts = [("ann", 1), ("bob", 2), ("ann", 2), ("bob", 3)];
    assert_eq!(attempts.map(|(key, number)| count(&attempt(key, &call, number))), [1, 2, 1, 2]);
}

/// The call that raises the counter of an item to `n`.
fn raise_to(n: u32, key: &str) -> Call {
    Call::add(key).with_id(format!("call-{n}"))
}

/// Retries the calls that have raised each counter, and the call for `last`, which has had no
/// attempt yet.
fn expect_answers(server: &str, keys: &[String], last: u32) {
    for key in keys {
        for n in 1..=last {
            assert_eq!(count(&raise_to(n, key).retry(server)), n, "{key}, up to {last}");
        }
    }
}

/// The number of the node that leads the table's only partition.
async fn leader(cluster: &Cluster) -> usize {
    let wait = Wait::start().every_ms(50);
    loop {
        let partitions = describe_with_tables(cluster, 0).await.partitions;
        match partitions.iter().find(|it| it.table_name == TABLE).and_then(|it| it.leader_node_id) {
            Some(id) => return id as usize - 1,
            None => wait.again(format!("no leader: {partitions:?}")).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_remembered_through_a_failover_a_restart_a_split_a_move_and_truncations() {
    let mut cluster = start(3, steady).await;
    cluster.create_table(TABLE).await;
    // Both children get some of these items.
    let keys = key_per_partition(4);
    for key in &keys {
        assert_eq!(count(&raise_to(1, key).attempt(&cluster.endpoint(0), 1)), 1);
    }

    let crashed = leader(&cluster).await;
    let others = [(crashed + 1) % 3, (crashed + 2) % 3];
    cluster.crash(crashed).await;
    expect_answers(&cluster.endpoint(others[0]), &keys, 2);

    for number in others {
        cluster.crash(number).await;
    }
    for number in 0..3 {
        cluster.restart(number).await;
    }
    cluster.wait_ready().await;
    expect_answers(&cluster.endpoint(crashed), &keys, 3);

    split(&cluster.any(), TABLE, 2).await;
    expect_answers(&cluster.endpoint(others[1]), &keys, 4);

    // With the only copy, the new node must answer from the data that it has received.
    join(&mut cluster, "new").await;
    set_table_copies(&cluster, 1).await;
    for node_id in 1..=3 {
        set_state(&cluster, node_id, NodeState::Draining).await;
    }
    wait_until(&cluster, 3, "moved", |seen| {
        let children = seen.partitions.iter().filter(|it| it.table_name == TABLE && !it.is_parent);
        children.filter(|it| voters(it).into_iter().eq([4_u64])).count() == 2
    })
    .await;
    expect_answers(&cluster.endpoint(3), &keys, 5);

    let update = json!({
        "TableName": TABLE, "Key": {"id": {"S": "paid"}},
        "UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}},
    });
    let transaction = json!({"TransactItems": [{"Update": update}], "ClientRequestToken": "once"});
    let (server, client) = (cluster.endpoint(3), client_of(&cluster).await);
    send(&server, "TransactWriteItems", &transaction);
    for partitions in [3, 1] {
        let truncate = client.truncate_table().table_name(TABLE).partitions(partitions);
        truncate.send().await.expect("truncated");
        client.wait_until_active(TABLE).await.expect("active");
        expect_answers(&server, &keys, 5);
        send(&server, "TransactWriteItems", &transaction);
        // This call was overtaken by its retry before the truncation.
        assert_eq!(raise_to(5, &keys[0]).attempt(&server, 1).status, 500);
        let scan = json!({"TableName": TABLE, "ConsistentRead": true});
        assert_eq!(send(&server, "Scan", &scan)["Count"], 0);
        assert_eq!(count(&Call::add(&format!("new-{partitions}")).retry(&server)), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_batch_lists_nothing_as_unprocessed() {
    let local = LocalOptions::new().extensions(true).start().await.expect("started");
    let (server, keys) = (local.endpoint(), ["a", "b", "c", "d"]);
    send(server, "CreateTable", &definition(TABLE, &["id"]));
    let writes = keys.map(|key| json!({"PutRequest": {"Item": item(key, 1)}}));
    let call = Call::new("BatchWriteItem", &json!({"RequestItems": {"music": writes}}));
    assert_eq!(ok(&call.attempt(server, 1))["UnprocessedItems"], json!({}));
    keys.iter().for_each(|key| put(server, &item(key, 7)));

    // The SDK would send unprocessed writes under a new id.
    local.add_fault(Fault::new(FaultKind::Unprocessed)).expect("valid");
    assert_eq!(ok(&call.retry(server))["UnprocessedItems"], json!({}));
    assert_eq!(keys.map(|key| stored(server, key)), [7; 4]);
    assert_ne!(ok(&call.with_id("another").attempt(server, 1))["UnprocessedItems"], json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_for_tests_repeats_a_write_whose_answer_was_lost_unless_it_has_extensions() {
    for (options, expected) in [(LocalOptions::new(), 2), (LocalOptions::new().extensions(true), 1)]
    {
        let local = options.start().await.expect("started");
        let (server, call) = (local.endpoint(), Call::add("a"));
        send(server, "CreateTable", &definition(TABLE, &["id"]));
        local.add_fault(Fault::new(FaultKind::ErrorAfter).count(1)).expect("valid");
        assert_eq!(call.attempt(server, 1).status, 500);
        assert_eq!(stored(server, "a"), 1);

        // An attempt that fails before it runs says nothing about the earlier one.
        local.add_fault(Fault::new(FaultKind::ErrorBefore).count(1)).expect("valid");
        assert_eq!(call.attempt(server, 2).status, 500);
        assert_eq!([count(&call.attempt(server, 3)), stored(server, "a")], [expected; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn extensions_move_the_folder_of_an_older_version_to_the_newest_format() {
    let dir = directory();
    let mut older = LocalOptions::new().dir(dir.path());
    older.config_mut().newest_format = 8;
    let local = older.start().await.expect("started");
    send(local.endpoint(), "CreateTable", &definition(TABLE, &["id"]));
    assert!(local.close().await);

    let options = LocalOptions::new().dir(dir.path()).extensions(true);
    let local = options.start().await.expect("started");
    let (server, call) = (local.endpoint(), Call::add("a"));
    assert_eq!([count(&call.attempt(server, 1)), count(&call.retry(server))], [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncation_keeps_the_tokens_in_the_folder_of_an_older_version() {
    let dir = directory();
    let mut older = LocalOptions::new().dir(dir.path());
    older.config_mut().newest_format = 8;
    let local = older.start().await.expect("started");
    send(local.endpoint(), "CreateTable", &definition(TABLE, &["id"]));
    assert!(local.close().await);

    let database = stator::open(dir.path().join("stator-local")).await.expect("opened");
    let client = database.client();
    let write = async || {
        let put = client.put_item().table_name(TABLE).item("id", "a");
        let transaction = client.transact_write_items().client_request_token("once").put(put);
        transaction.send().await.expect("committed");
        client.scan().table_name(TABLE).send().await.expect("scanned").count
    };
    assert_eq!(write().await, 1);
    client.truncate_table().table_name(TABLE).send().await.expect("truncated");
    assert_eq!(write().await, 0);
    drop(client);
    assert!(database.close().await);
}
