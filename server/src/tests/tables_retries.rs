//! The operations on tables and backups take effect once, however many attempts arrive.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use stator_catalog::nodes::{NodeRecord, NodeState};
use stator_catalog::records::{Truncation, number, record_key};
use stator_consensus::NodeId;
use stator_model::api::{
    CreateBackup, DeleteBackup, DeleteTable, PutItem, RestoreTableFromBackup, TruncateTable,
};
use stator_model::call::CallAttempt;
use stator_model::key::Key;
use stator_model::schema::TableStatus;
use stator_model::{Answer, EncodedItem, ErrorKind, Item, Request, Result};
use stator_replicas::transactions::{Call, Reply};
use stator_server_control::membership::description::describe_cluster;
use stator_server_data::context::CallContext;
use stator_server_problems::findings;
use stator_storage::partition::calls::CallPage;
use stator_test_support::http;
use stator_test_support::wait::until;

use super::dynamodb_reads::empty_node;
use crate::node::Node;
use crate::testing::{metric, new_table, start_cluster, wait_until};

fn context(node: &Node) -> CallContext {
    node.inner.service.background_context(Duration::from_secs(60))
}

/// Sends the attempt with this number of the call with this id.
async fn attempt(node: &Node, (id, number): (u128, u8), request: &Request) -> Result<Answer> {
    let mut cx = context(node);
    cx.call = Some(CallAttempt { id, number });
    node.inner.dispatch_to_feature(request, &cx).await
}

/// Waits until a table is active or deleted, and returns its id.
async fn settled_id(node: &Node, name: &str) -> Option<u32> {
    let mut id = None;
    until("the table is settled", async || {
        let Ok(table) = node.inner.service.table_record(name, &context(node)).await else {
            return false;
        };
        id = table.as_ref().map(|it| it.id);
        table.is_none_or(|it| it.describe().status == TableStatus::Active)
    })
    .await;
    id
}

/// Sends an attempt over HTTP as an SDK does. Returns the status and the body.
async fn post(
    node: &Node,
    (id, number): (&str, u8),
    operation: &str,
    body: &Value,
) -> (u16, Value) {
    let headers = format!(
        "host: a\r\ncontent-type: application/json\r\n\
         x-amz-target: DynamoDB_20120810.{operation}\r\n\
         amz-sdk-invocation-id: {id}\r\namz-sdk-request: attempt={number}; max=3\r\n"
    );
    let request = http::request("POST /", &headers, &body.to_string());
    let address = node.inner.config.listen.to_string();
    #[expect(clippy::disallowed_methods, reason = "the test is not simulated")]
    let send = tokio::task::spawn_blocking(move || http::send_text(&address, &request));
    let answer = send.await.expect("sent");
    (answer.status, serde_json::from_str(&answer.body).expect("JSON"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_answers_the_retry_of_a_creation_or_a_deletion() {
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = start_cluster(directory.path()).await;
    wait_until("format 9", || nodes.iter().all(|it| it.inner.service.remembers_calls())).await;
    let name = json!({"TableName": "songs"});
    let table = json!({
        "TableName": "songs",
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
    });
    let table_id = |(status, body): (u16, Value)| {
        assert_eq!(status, 200, "{body}");
        body["TableDescription"]["TableId"].as_str().expect("an id").to_owned()
    };
    let first = table_id(post(&nodes[0], ("create", 1), "CreateTable", &table).await);
    for node in &nodes[1..] {
        assert_eq!(table_id(post(node, ("create", 2), "CreateTable", &table).await), first);
    }
    let (status, _) = post(&nodes[1], ("create", 1), "CreateTable", &table).await;
    assert_eq!(status, 400, "two first attempts are two calls");

    settled_id(&nodes[0], "songs").await.expect("created");
    assert_eq!(table_id(post(&nodes[0], ("delete", 1), "DeleteTable", &name).await), first);
    assert_eq!(settled_id(&nodes[0], "songs").await, None);
    assert_eq!(table_id(post(&nodes[1], ("delete", 2), "DeleteTable", &name).await), first);
    assert_ne!(table_id(post(&nodes[0], ("again", 1), "CreateTable", &table).await), first);
    let second = settled_id(&nodes[0], "songs").await.expect("created again");
    assert_eq!(table_id(post(&nodes[2], ("delete", 3), "DeleteTable", &name).await), first);
    assert_eq!(settled_id(&nodes[0], "songs").await, Some(second));

    let retries = nodes.iter().map(|node| metric(node, "stator_recognized_retries_total"));
    assert!(retries.sum::<u64>() >= 4);
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn no_attempt_changes_a_table_after_a_later_one() {
    let node = empty_node().await;
    let create: Request = new_table("songs").into();
    let delete: Request = DeleteTable { table_name: "songs".to_owned() }.into();
    let truncate: Request = TruncateTable::new("songs").into();
    attempt(&node, (1, 2), &create).await.expect("created");
    let created = settled_id(&node, "songs").await;
    let listings = metric(&node, "stator_catalog_listings_total");

    attempt(&node, (2, 1), &truncate).await.expect("truncated");
    let emptied = settled_id(&node, "songs").await;
    assert_ne!(emptied, created);
    attempt(&node, (2, 2), &truncate).await.expect("answered");
    assert_eq!(settled_id(&node, "songs").await, emptied);

    attempt(&node, (3, 2), &delete).await.expect("deleted");
    assert_eq!(settled_id(&node, "songs").await, None);
    attempt(&node, (1, 1), &create).await.expect_err("it is late");
    let lost = attempt(&node, (1, 3), &create).await.expect_err("the table is deleted");
    assert_eq!(lost.kind(), ErrorKind::AnswerLost);
    assert_eq!(settled_id(&node, "songs").await, None);

    attempt(&node, (4, 1), &create).await.expect("created again");
    let again = settled_id(&node, "songs").await.expect("it exists");
    attempt(&node, (3, 1), &delete).await.expect_err("it is late");
    let lost = attempt(&node, (1, 4), &create).await.expect_err("it is another table");
    assert_eq!(lost.kind(), ErrorKind::AnswerLost);
    assert_eq!(settled_id(&node, "songs").await, Some(again));
    assert_eq!(metric(&node, "stator_catalog_listings_total"), listings, "calls are no records");
    node.shutdown().await;
}

#[tokio::test]
async fn a_change_does_not_move_on_to_a_new_table_of_its_name() {
    let node = empty_node().await;
    let create: Request = new_table("songs").into();
    attempt(&node, (1, 1), &create).await.expect("created");
    settled_id(&node, "songs").await.expect("it exists");
    let (tables, cx) = (&node.inner.tables, context(&node));
    let old = tables.existing_table("songs", &cx).await.expect("read");
    assert_eq!(tables.reread_table(&old, &cx).await.expect("read again").id, old.id);

    let delete: Request = DeleteTable { table_name: "songs".to_owned() }.into();
    attempt(&node, (2, 1), &delete).await.expect("deleted");
    assert_eq!(settled_id(&node, "songs").await, None);
    attempt(&node, (3, 1), &create).await.expect("created again");
    let error = tables.reread_table(&old, &cx).await.expect_err("it is another table");
    assert_eq!(error.kind(), ErrorKind::ResourceNotFound);
    node.shutdown().await;
}

#[tokio::test]
async fn a_backup_is_created_restored_and_deleted_once() {
    let node = empty_node().await;
    attempt(&node, (1, 1), &new_table("songs").into()).await.expect("created");
    settled_id(&node, "songs").await.expect("it exists");
    let backup = |answer: Result<Answer>| match answer.expect("answered") {
        Answer::CreateBackup(it) | Answer::DeleteBackup(it) => it,
        other => panic!("{other:?}"),
    };
    let create: Request = CreateBackup::new("songs", "nightly").into();
    let arn = backup(attempt(&node, (2, 1), &create).await).backup_arn;
    until("the backup is available", async || {
        let retried = backup(attempt(&node, (2, 2), &create).await);
        assert_eq!(retried.backup_arn, arn);
        retried.is_available
    })
    .await;
    let records = || node.inner.service.records(&context(&node));
    assert_eq!(records().count("backup").await.expect("counted"), 1);

    let restore: Request = RestoreTableFromBackup::new(arn.as_str(), "copy").into();
    for number in [1, 2] {
        attempt(&node, (3, number), &restore).await.expect("restored");
    }
    settled_id(&node, "copy").await.expect("it exists");

    let delete: Request = DeleteBackup::new(arn.as_str()).into();
    attempt(&node, (4, 1), &delete).await.expect("deleted");
    // As the cleanup does, sooner or later.
    let (_, id) = arn.rsplit_once('/').expect("an id");
    records().delete(record_key("backup", &format!("{id}/songs"))).await.expect("removed");
    let deleted = backup(attempt(&node, (4, 2), &delete).await);
    assert_eq!((deleted.backup_arn.as_str(), deleted.backup_name.as_str()), (&*arn, "nightly"));
    attempt(&node, (2, 3), &create).await.expect_err("the backup is deleted");
    assert_eq!(records().count("backup").await.expect("counted"), 0);

    // A first attempt has only chosen its id, long ago.
    let mut cx = context(&node);
    cx.call = Some(CallAttempt { id: 5, number: 1 });
    let noted = node.inner.service.records.keep_note("00000000001000-00000007".into(), &cx).await;
    noted.expect("written");
    let arn = backup(attempt(&node, (5, 2), &create).await).backup_arn;
    assert_eq!(backup(attempt(&node, (5, 3), &create).await).backup_arn, arn);
    assert_eq!(records().count("backup").await.expect("counted"), 1);
    node.shutdown().await;
}

#[tokio::test]
async fn a_truncation_copies_all_pages_of_tokens() {
    let node = empty_node().await;
    attempt(&node, (1, 1), &new_table("songs").into()).await.expect("created");
    settled_id(&node, "songs").await.expect("it exists");
    let (service, cx) = (&node.inner.service, context(&node));
    let table = service.records.table("songs", &cx).await.expect("read");
    let mut sent = 0;
    for number in 0..40u32 {
        // The token has 64 KiB, and does not expire.
        let fields = [[0; 16].as_slice(), &[0x7f; 8], &[0; 64 << 10]].concat();
        let [text, length] = [number, fields.len() as u32].map(u32::to_be_bytes);
        let page = [[0; 28].as_slice(), &4u32.to_be_bytes(), &text, &length, &fields].concat();
        let page = CallPage::decode(page.into()).expect("a page");
        sent += page.bytes();
        let call = Call::InheritCalls(Box::new(page));
        service.call_partition(&table, 0, call, &cx).await.expect("stored");
    }
    attempt(&node, (2, 1), &TruncateTable::new("songs").into()).await.expect("truncated");
    settled_id(&node, "songs").await.expect("it exists");

    node.inner.catalog.tables.remove("songs");
    let table = service.records.table("songs", &cx).await.expect("read");
    let (mut kept, mut next) = (0, Some(Bytes::new()));
    while let Some(from) = next {
        let read = service.call_partition(&table, 0, Call::ReadCalls(from), &cx).await;
        let Ok(Reply::Calls(page, rest)) = read else { panic!("{read:?}") };
        assert_eq!(page.gap_until_ms, 0);
        (kept, next) = (kept + page.bytes(), rest);
    }
    assert_eq!(kept, sent);
    node.shutdown().await;
}

#[tokio::test]
async fn a_truncation_reports_the_calls_of_a_lost_partition() {
    let node = truncating_on_absent_node(NodeState::Removed).await;
    settled_id(&node, "lost").await.expect("it exists");
    expect_gap(&node, "lost").await;
    let all = findings(&describe_cluster(&node.inner.membership, &context(&node)).await, 0);
    let is_loss = |text: &str| text.contains("truncation of lost has lost recent calls");
    assert!(all.iter().any(|it| is_loss(&it.text)), "{all:?}");
    node.shutdown().await;
}

#[tokio::test]
async fn a_truncation_waits_for_a_silent_partition_until_its_table_is_deleted() {
    let node = truncating_on_absent_node(NodeState::Draining).await;
    let record =
        async || node.inner.service.table_record("lost", &context(&node)).await.expect("read");
    until("it has a successor", async || {
        record().await.is_some_and(|it| it.lineage.successor.is_some())
    })
    .await;
    // Longer than a step of the copy.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(record().await.and_then(|it| it.lineage.successor).is_some_and(|it| !it.has_calls));
    let delete = DeleteTable { table_name: "lost".to_owned() };
    attempt(&node, (2, 1), &delete.into()).await.expect("deleted");
    // The deletion waits for the node, too.
    assert_eq!(record().await.map(|it| it.describe().status), Some(TableStatus::Deleting));
    let records = node.inner.service.records(&context(&node));
    records.set_node_state(NodeId(9), NodeState::Removed).await.expect("removed");
    assert_eq!(settled_id(&node, "lost").await, None);
    drop(records);
    node.shutdown().await;
}

/// A node that truncates the closed table `lost`, whose partitions are on a node that never answers.
async fn truncating_on_absent_node(state: NodeState) -> Node {
    let node = empty_node().await;
    attempt(&node, (1, 1), &new_table("songs").into()).await.expect("created");
    settled_id(&node, "songs").await.expect("it exists");
    let (records, cx) = (&node.inner.service.records, context(&node));
    let (client, id) = (records.client(&cx), NodeId(9));
    let absent = NodeRecord { id, ..client.nodes().await.expect("listed").remove(0) };
    client.set_node_state(id, state).await.expect("written");
    client.put(&absent.to_item()).await.expect("written");

    let mut table = records.table("songs", &cx).await.expect("read").record.clone();
    (table.name, table.status) = ("lost".to_owned(), TableStatus::Deleting);
    table.id = records.new_table_id(&cx).await.expect("an id");
    table.lineage.truncation =
        Some(Truncation { table_id: table.id, time_ms: 0, partitions: None });
    for (number, partition) in (0..).zip(&mut table.partitions) {
        (partition.group.0, partition.members[0].node) = (u64::from(table.id) << 32 | number, id);
    }
    let mut item = table.to_item();
    item.insert("closed_id".to_owned(), number(table.id.into()));
    client.put(&item).await.expect("written");
    drop(client);
    node
}

/// A table's first partition serves first attempts and their retries, but no unknown retry.
async fn expect_gap(node: &Node, name: &str) {
    let service = &node.inner.service;
    node.inner.catalog.tables.remove(name);
    let table = service.records.table(name, &context(node)).await.expect("read");
    let mut items =
        (0..).map(|n: u32| Item::from([("id".to_owned(), n.to_string().as_str().into())]));
    let hash = |item: &Item| Key::of_key_attributes(table.schema(), item).expect("a key").hash();
    let item = items.find(|item| hash(item) <= table.record.partitions[0].last_hash);
    let item = EncodedItem::encode(&item.expect("an item"));
    let put = PutItem { table_name: name.to_owned(), item, ..PutItem::default() };
    let send = async |id, number| {
        let mut cx = context(node);
        cx.call = Some(CallAttempt { id, number });
        service.write(&put, &cx).await.map(drop).map_err(|it| it.kind())
    };
    assert_eq!([send(3, 1).await, send(3, 2).await], [Ok(()), Ok(())]);
    assert_eq!(send(4, 2).await, Err(ErrorKind::AnswerLost));
}
