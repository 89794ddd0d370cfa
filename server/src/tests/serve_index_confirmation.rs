//! A strong read of a global index shows every answered write, or fails.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use serde_json::{Value, json};
use stator_catalog::archives::Filling;
use stator_catalog::records::TableRecord;
use stator_model::api::{
    CreateTable, GlobalIndexUpdate, PutItem, Query, Scan, TransactAction, TransactWriteItems,
    UpdateTable,
};
use stator_model::error::ErrorCode;
use stator_model::schema::{GlobalIndex, KeyType};
use stator_model::{EncodedItem, Error, ErrorKind, Item, Result, api};
use stator_proto::peer::v1::ConfirmIndexRequest;
use stator_replicas::Replica;
use stator_replicas::mailbox::mailbox;
use stator_replicas::transactions::{Call, Reply, Work};
use stator_server_base::config::NodeConfig;
use stator_server_data::catalog::table::Table;
use stator_server_data::routing::Attempt;
use stator_storage::partition::PartitionRequest;
use stator_storage::partition::transactions::{Commit, Owner, Part, Place, Step};
use tokio::time::{sleep, timeout};

use crate::Node;
use crate::testing::{metric, new_table, post, replace_host, start_cluster};

const PATIENCE: Duration = Duration::from_secs(60);

/// The timeout of a read that cannot succeed.
const BRIEFLY: Duration = Duration::from_millis(300);
const INDEX: &str = "by-label";

async fn call<O: api::Operation>(node: &Node, request: O) -> Result<O::Answer> {
    let answer = node.call(&request.into(), "test".into(), Some(PATIENCE)).await?;
    Ok(O::answer(answer).expect("its answer"))
}

fn put(id: u32, label: &str) -> PutItem {
    let id = ("id".to_owned(), id.to_string().as_str().into());
    let item = EncodedItem::encode(&Item::from([id, ("label".to_owned(), label.into())]));
    PutItem { table_name: "songs".into(), item, ..PutItem::default() }
}

fn scan() -> Scan {
    let (table_name, index_name) = ("songs".into(), Some(INDEX.into()));
    Scan { table_name, index_name, consistent_read: Some(true), ..Scan::default() }
}

fn query(label: &str) -> Query {
    Query {
        table_name: "songs".into(),
        index_name: Some(INDEX.into()),
        key_condition_expression: "label = :l".into(),
        expression_attribute_values: [(":l".to_owned(), label.into())].into(),
        consistent_read: Some(true),
        ..Query::default()
    }
}

/// Counts the entries of the index, as soon as it can be read.
async fn count_when_active(node: &Node) -> u32 {
    let is_early = |error: &Error| {
        matches!(error.code(), Some(ErrorCode::IndexNotReady | ErrorCode::TableNotFound))
    };
    let count = async {
        loop {
            match call(node, scan()).await {
                Err(error) if is_early(&error) => sleep(Duration::from_millis(1)).await,
                page => return page.expect("read").count,
            }
        }
    };
    timeout(PATIENCE, count).await.expect("in time")
}

async fn create_songs(nodes: &[Node], partitions: u32) {
    let global_indexes = vec![GlobalIndex::new(INDEX, "label", KeyType::S)];
    let create = CreateTable { partitions: Some(partitions), global_indexes, ..new_table("songs") };
    call(&nodes[0], create).await.expect("created");
    assert_eq!(count_when_active(&nodes[0]).await, 0);
}

async fn single_node() -> Node {
    single_node_with(NodeConfig::default()).await
}

async fn single_node_with(config: NodeConfig) -> Node {
    let node = Node::embedded(config, true).await.expect("a node in memory");
    node.wait_ready(PATIENCE).await.expect("ready");
    create_songs(std::slice::from_ref(&node), 1).await;
    node
}

async fn find(node: &Node, name: &str) -> (Arc<Table>, Arc<Replica>) {
    let service = &node.inner.service;
    let table =
        service.records.table(name, &service.background_context(PATIENCE)).await.expect(name);
    let replica = service.replicas.get(table.partitions()[0].group).expect("a replica");
    (table, replica)
}

async fn assert_unconfirmed(node: &Node) {
    let service = &node.inner.service;
    let read = service.scan(&scan(), &service.background_context(BRIEFLY)).await;
    assert_eq!(read.expect_err("the index may be stale").kind(), ErrorKind::Unavailable);
    assert_eq!(metric(node, "stator_failed_strong_index_reads_total"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_shows_writes_and_transactions_at_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = start_cluster(directory.path()).await;
    create_songs(&nodes, 3).await;
    for id in 0..12_u32 {
        let (writer, reader) = (&nodes[id as usize % 3], &nodes[(id as usize + 1) % 3]);
        call(writer, put(id, "new")).await.expect("written");
        assert_eq!(call(reader, query("new")).await.expect("read").count, 1);
        let label = format!("label {id}");
        let actions = (0..=id).map(|id| TransactAction::from(put(id, &label))).collect();
        call(writer, TransactWriteItems::new(actions)).await.expect("committed");
        let (moved, all) = join(call(reader, query(&label)), call(reader, scan())).await;
        assert_eq!([moved.expect("read").count, all.expect("read").count], [id + 1; 2]);
    }
    assert_eq!(metric(&nodes[1], "stator_index_waits_total"), 0);
    assert!(metric(&nodes[1], "stator_strong_index_reads_total") >= 12);
    assert!(metric(&nodes[1], "stator_strong_index_rounds_total") >= 8);
    join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test]
async fn an_index_gets_its_writes_while_scans_have_all_query_threads() {
    let node = single_node_with(NodeConfig { query_threads: 1, ..NodeConfig::default() }).await;
    let _thread = node.inner.admission.block_long_reads(1).await;
    call(&node, put(1, "new")).await.expect("written");
    assert_eq!(call(&node, query("new")).await.expect("read").count, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn over_http_an_index_opts_in_by_a_tag() {
    let directory = tempfile::tempdir().expect("a directory");
    let nodes = start_cluster(directory.path()).await;
    create_songs(&nodes, 1).await;
    let address = nodes[0].inner.config.listen;
    let http = |operation: &str, body: &Value| {
        let (target, body) = (format!("DynamoDB_20120810.{operation}"), body.to_string());
        async move { post(address, &target, &body).await }
    };
    // An operation ignores the members that it does not have.
    let read = json!({
        "TableName": "songs",
        "IndexName": INDEX,
        "Statement": r#"SELECT * FROM "songs"."by-label" WHERE label = 'new'"#,
        "KeyConditions": {"label": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "new"}]}},
        "ConsistentRead": true,
        "ReturnConsumedCapacity": "INDEXES",
    });
    let mut count = 0;
    for (key, value, is_allowed) in [
        ("stator:consistent-read:other", "true", false),
        ("stator:consistent-read", "true", true),
        ("stator:consistent-read:by-label", "false", false),
        ("stator:consistent-read:by-label", "true", true),
    ] {
        let arn = "arn:aws:dynamodb:local:000000000000:table/songs";
        let tag = json!({"ResourceArn": arn, "Tags": [{"Key": key, "Value": value}]});
        assert!(http("TagResource", &tag).await.starts_with("HTTP/1.1 200"));
        assert_eq!(http("DescribeTable", &read).await.contains("StatorConsistentRead"), is_allowed);
        for (operation, refusal) in [
            ("Query", "Consistent reads are not supported"),
            ("Scan", "Consistent reads are not supported"),
            ("ExecuteStatement", "Strongly consistent read is not supported"),
        ] {
            count += 1;
            call(&nodes[1], put(count, "new")).await.expect("written");
            let answer = http(operation, &read).await;
            assert_eq!(answer.contains(refusal), !is_allowed, "{key}: {answer}");
            if is_allowed {
                let body = answer.split_once("\r\n\r\n").expect("a body").1;
                let page: Value = serde_json::from_str(body).expect("JSON");
                assert_eq!(page["Items"].as_array().map(Vec::len), Some(count as usize), "{page}");
                let consumed = &page["ConsumedCapacity"]["GlobalSecondaryIndexes"][INDEX];
                assert_eq!(consumed["CapacityUnits"].as_f64(), Some(1.0), "{page}");
            }
        }
    }
    join_all(nodes.into_iter().map(Node::shutdown)).await;
}

#[tokio::test]
async fn a_held_back_feed_fails_the_read() {
    let node = single_node().await;
    let entries = find(&node, "songs:by-label").await.1;
    let deliveries = replace_host(&node, entries.spec.group, entries.view.clone());
    call(&node, put(1, "new")).await.expect("written");
    assert_unconfirmed(&node).await;
    node.inner.resources.replicas.insert(entries);
    drop(deliveries);
    assert_eq!(call(&node, scan()).await.expect("read").count, 1);
    node.shutdown().await;
}

#[tokio::test]
async fn a_read_waits_for_locked_items() {
    let node = single_node().await;
    call(&node, new_table("home")).await.expect("created");
    call(&node, PutItem { table_name: "home".into(), ..put(1, "any") }).await.expect("a leader");
    let (home, songs) = (find(&node, "home").await.1, find(&node, "songs").await.1);
    let (service, cx) = (&node.inner.service, node.inner.service.background_context(PATIENCE));
    let running = home.locks.begin(home.spec.table_id, 0, None).expect("it leads");
    let owner = Owner { attempt: running.attempt(), table_name: "home".into(), begun_ms: 1 };
    let actions = vec![TransactAction::from(put(1, "new"))].into();
    let work = Work::Writes { actions, prepared: None, is_metered: false, with_collections: false };
    let place = Place { table_id: songs.spec.table_id, table_name: "songs".into(), hash: 0 };
    let locked = service.call_leader(&place, &Call::Prepare(Some(owner), work, None), &cx).await;
    assert!(matches!(locked, Ok(Some(Reply::Prepared(..)))), "{locked:?}");
    assert_unconfirmed(&node).await;

    // The coordinator commits, and does not release the lock.
    let commit = Commit { places: vec![place], ..Commit::new(running.attempt(), Part::default()) };
    let commit = PartitionRequest::Transaction(Box::new(Step::Commit(commit)));
    assert!(matches!(service.submit_here(&home, commit, &cx).await, Attempt::Done(Ok(_))));
    drop(running);
    assert_eq!(call(&node, scan()).await.expect("read").count, 1);
    node.shutdown().await;
}

#[tokio::test]
async fn only_a_confirmed_leader_of_the_same_index_answers() {
    let node = single_node().await;
    let (service, (table, leader)) = (&node.inner.service, find(&node, "songs").await);
    let epoch = table.record.settings.indexes[0].begun_ms;
    // Its data and its feeds are current, but it has no lease, and no majority confirms it.
    let (host, _unanswered) = mailbox(10);
    let deposed = Replica {
        spec: leader.spec.clone(),
        view: Arc::default(),
        data: leader.data.clone(),
        host,
        compared: Default::default(),
        deferred: Default::default(),
        calls: Default::default(),
        feeds: Default::default(),
        locks: leader.locks.clone(),
    };
    for (replica, epoch, time, expected) in [
        (&*leader, epoch, PATIENCE, true),
        (&*leader, epoch + 1, PATIENCE, false),
        (&deposed, epoch, BRIEFLY, false),
    ] {
        let request = ConfirmIndexRequest { index_name: INDEX.into(), epoch };
        let cx = service.background_context(time);
        let answer = service.index_confirmations.confirm_here(replica, &request, &cx).await;
        assert_eq!(matches!(answer, Attempt::Done(Ok(_))), expected, "{request:?}");
    }
    node.shutdown().await;
}

#[tokio::test]
async fn an_index_is_not_read_during_its_backfill() {
    let node = single_node().await;
    for id in 0..50 {
        call(&node, put(id, "old")).await.expect("written");
    }
    let (service, cx) = (&node.inner.service, node.inner.service.background_context(PATIENCE));
    let before = service.read_source(&(&scan()).into(), &cx).await.expect("confirmed");
    let rebuild = UpdateTable {
        table_name: "songs".into(),
        global_index_update: Some(GlobalIndexUpdate::Rebuild(INDEX.into())),
        ..UpdateTable::default()
    };
    // Unlike UpdateTable, this does not wait for the backfill.
    node.inner
        .tables
        .change_table(&rebuild.into(), |new| Ok(new.options.clone()), &cx)
        .await
        .expect("begun");
    service.catalog.tables.remove("songs");
    for id in 50..60 {
        call(&node, put(id, "new")).await.expect("written");
        assert_eq!(count_when_active(&node).await, id + 1);
    }
    let late = service.prepare_for_source(&before, &cx, |_| Ok(())).await;
    assert!(late.is_err(), "the confirmation was for the old entries");
    node.shutdown().await;
}

#[tokio::test]
async fn a_closed_table_refuses_the_read() {
    let node = single_node().await;
    let cx = node.inner.service.background_context(PATIENCE);
    // The version of the settings stays, so the index remains active, as in a region that joins.
    let close = |record: &TableRecord| {
        let mut closed = record.clone();
        closed.settings.filling = Some(Filling { job: "{}".into(), manifest: None });
        Ok(closed)
    };
    node.inner.tables.change_record("songs", "closed", &cx, close).await.expect("closed");
    node.inner.catalog.tables.invalidate("songs");
    let refused = call(&node, scan()).await.expect_err("the items are incomplete");
    assert_eq!(refused.code(), Some(ErrorCode::TableNotFound));
    node.shutdown().await;
}
