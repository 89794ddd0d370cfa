//! Transactions on three nodes, with a coordinator that stops after each step.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{join, join_all};
use stator_catalog::reconcile::Records as _;
use stator_model::api::{
    BatchWriteItem, DeleteTable, GetItem, GetRecords, GetShardIterator, Operation, PutItem, Query,
    Scan, ShardIteratorType, StreamSwitch, TransactAction, TransactGetItems, TransactWriteItems,
    TruncateTable, UpdateItem, UpdateTable, WriteRequest,
};
use stator_model::error::ErrorCode;
use stator_model::key::Key;
use stator_model::schema::StreamView;
use stator_model::stream::ShardId;
use stator_model::{EncodedItem, ErrorKind, Item, Result};
use stator_replicas::Replica;
use stator_replicas::lifecycle::ReplicaName;
use stator_replicas::transactions::{Call, Reply, TransactionService, Work};
use stator_server_base::config::NodeConfig;
use stator_storage::partition::transactions::{
    Commit, Owner, Part, Place, Running, Step, StepOutcome,
};
use stator_storage::partition::{PartitionOutcome, PartitionRequest};
use stator_test_support::wait::until;

use crate::Node;
use crate::testing::{metric, new_table, post, start_cluster_with};

const PATIENCE: Duration = Duration::from_secs(60);

/// A cluster with the tables `home` and `other`, of one partition each.
struct Cluster {
    nodes: Vec<Node>,
    _directory: tempfile::TempDir,
}

fn key(id: &str) -> Item {
    Item::from([("id".to_owned(), id.into())])
}

fn add(table: &str, id: &str, amount: i64) -> UpdateItem {
    UpdateItem {
        table_name: table.into(),
        key: key(id),
        update_expression: Some("ADD v :v".into()),
        expression_attribute_values: [(":v".to_owned(), amount.into())].into(),
        ..UpdateItem::default()
    }
}

fn get(table: &str, id: &str) -> GetItem {
    GetItem { table_name: table.into(), key: key(id), consistent_read: true, ..GetItem::default() }
}

fn value(item: Option<&EncodedItem>) -> i64 {
    let item = item.map(|item| item.decode().expect("an item"));
    item.map_or(0, |item| item["v"].as_n().and_then(|it| it.to_i64()).expect("a number"))
}

async fn call<O: Operation>(node: &Node, request: O) -> Result<O::Answer> {
    let answer = node.call(&request.into(), "test".into(), Some(PATIENCE)).await?;
    Ok(O::answer(answer).expect("its answer"))
}

/// Sends a request of DynamoDB's API, and returns all of the answer.
async fn http(node: &Node, operation: &str, body: String) -> String {
    let target = format!("DynamoDB_20120810.{operation}");
    post(node.inner.config.listen, &target, &body).await
}

impl Cluster {
    async fn start() -> Self {
        Self::start_with(NodeConfig::default()).await
    }

    async fn start_with(config: NodeConfig) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let format = config.newest_format;
        let nodes = start_cluster_with(directory.path(), config).await;
        for name in ["home", "other"] {
            call(&nodes[0], new_table(name)).await.expect("created");
        }
        until("the newest format", async || {
            nodes.iter().all(|it| it.inner.catalog.written_format() == format)
        })
        .await;
        for dir in nodes.iter().map(|node| node.inner.membership.dir.as_ref().expect("on disk")) {
            assert!(dir.identity().format >= 4, "older programs must refuse the directory");
        }
        Self { nodes, _directory: directory }
    }

    /// The leader of a table, with its replica and a place in it.
    async fn leader(&self, name: &str) -> (&Node, Arc<Replica>, Place) {
        call(&self.nodes[0], get(name, "none")).await.expect("a leader");
        let leads = |node: &'_ Node| {
            let mut found = node.inner.resources.replicas.matching(|it| it.view.serves());
            found.retain(|replica| replica.spec.table_name == name);
            found.pop()
        };
        let (node, replica) =
            self.nodes.iter().find_map(|node| Some((node, leads(node)?))).expect("a leader");
        let hash =
            Key::of_key_attributes(&replica.spec.key_schema, &key("a")).expect("a key").hash();
        let place = Place { table_id: replica.spec.table_id, table_name: name.into(), hash };
        (node, replica, place)
    }

    /// Begins an attempt at `home`, which locks the items of these actions in `other`.
    async fn prepare<'a>(&self, home: &'a Replica, actions: Vec<TransactAction>) -> Running<'a> {
        let running = home.locks.begin(home.spec.table_id, 0, None).expect("it leads");
        let owner = Owner { attempt: running.attempt(), table_name: "home".into(), begun_ms: 1 };
        let work = Work::Writes {
            actions: actions.into(),
            prepared: None,
            is_metered: false,
            with_collections: false,
        };
        let (service, place) = (&self.nodes[0].inner.service, self.leader("other").await.2);
        let (prepare, cx) =
            (Call::Prepare(Some(owner), work, None), service.background_context(PATIENCE));
        match service.call_leader(&place, &prepare, &cx).await {
            Ok(Some(Reply::Prepared(results, _))) => assert!(results.iter().all(Result::is_ok)),
            other => panic!("{other:?}"),
        }
        running
    }

    /// Commits an attempt, and does not finish it.
    async fn commit(&self, running: Running<'_>) {
        let ((node, home, _), (_, _, other)) =
            (self.leader("home").await, self.leader("other").await);
        let (attempt, places, part) = (running.attempt(), vec![other], Part::default());
        let commit = Commit { places, ..Commit::new(attempt, part) };
        let request = PartitionRequest::Transaction(Box::new(Step::Commit(commit)));
        let cx = node.inner.service.background_context(PATIENCE);
        let outcome = node.inner.service.submit(&home, request, cx.deadline_ns).await;
        assert!(matches!(outcome, Ok(PartitionOutcome::Transaction(StepOutcome::Evaluated(_)))));
    }

    async fn value(&self, table: &str, id: &str) -> i64 {
        value(call(&self.nodes[1], get(table, id)).await.expect("read").item.as_ref())
    }

    async fn stop(self) {
        join_all(self.nodes.into_iter().map(Node::shutdown)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_ends_as_its_home_has_decided_whoever_meets_its_lock() {
    let cluster = Cluster::start().await;
    let (node, home) = (&cluster.nodes[2], cluster.leader("home").await.1);
    let lock = |id| cluster.prepare(&home, vec![add("other", id, 5).into()]);

    drop(lock("aborted").await);
    call(node, add("other", "aborted", 1)).await.expect("no conflict");
    assert_eq!(cluster.value("other", "aborted").await, 1);

    cluster.commit(lock("write").await).await;
    call(node, add("other", "write", 1)).await.expect("no conflict");
    assert_eq!(cluster.value("other", "write").await, 6);

    cluster.commit(lock("get").await).await;
    assert_eq!(cluster.value("other", "get").await, 5);

    cluster.commit(lock("query").await).await;
    let query = Query {
        table_name: "other".into(),
        key_condition_expression: "id = :id".into(),
        expression_attribute_values: [(":id".to_owned(), "query".into())].into(),
        consistent_read: Some(true),
        ..Query::default()
    };
    assert_eq!(value(call(node, query).await.expect("a page").items.first()), 5);

    cluster.commit(lock("scan").await).await;
    let scan = Scan { table_name: "other".into(), consistent_read: Some(true), ..Scan::default() };
    assert_eq!(call(node, scan).await.expect("a page").count, 5);

    // Nobody meets these locks.
    drop(lock("left").await);
    cluster.commit(lock("swept").await).await;
    let other = cluster.leader("other").await.1;
    until("the release of the locks", async || {
        !other.locks.has_records() && !home.locks.has_records()
    })
    .await;
    assert_eq!(
        [cluster.value("other", "left").await, cluster.value("other", "swept").await],
        [0, 5]
    );

    cluster.commit(lock("orphan").await).await;
    call(node, DeleteTable { table_name: "home".into() }).await.expect("deleted");
    assert_eq!(cluster.value("other", "orphan").await, 5, "the home was closed first");
    cluster.stop().await;
}

/// Continues after a controller that has stopped when it had removed replicas of `home`. It has
/// stored no mark, as before format 8.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_truncation_or_deletion_ends_and_releases_its_locks() {
    let cluster = Cluster::start().await;
    let (node, service) = (&cluster.nodes[0], &cluster.nodes[0].inner.service);
    let records = || service.records(&service.background_context(PATIENCE));
    for (is_truncated, removed) in [(true, 3), (false, 2)] {
        let (home, other) = (cluster.leader("home").await.1, cluster.leader("other").await.1);
        let old = records().table("home").await.expect("read").expect("a table");
        let running = cluster.prepare(&home, vec![add("other", "a", 5).into()]).await;
        for node in &cluster.nodes[..removed] {
            let name = ReplicaName { group: home.spec.group, added_at: 0 };
            node.inner.lifecycle.remove_replicas(vec![name]).await.expect("removed");
        }
        assert!(other.locks.has_records());
        drop(running);
        match is_truncated {
            true => drop(call(node, TruncateTable::new("home")).await.expect("begun")),
            false => drop(call(node, DeleteTable { table_name: "home".into() }).await),
        }
        until("the end", async || match records().table("home").await {
            Ok(Some(new)) => is_truncated && new.id != old.id && !new.is_truncating(),
            found => found.is_ok() && !is_truncated,
        })
        .await;
        assert_eq!(cluster.value("other", "a").await, 0);
        // A successor keeps the mark of its predecessor.
        assert_eq!(records().is_closed(&old).await, Ok(is_truncated));
    }
    for node in &cluster.nodes {
        node.wait_ready(PATIENCE).await.expect("ready");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_attempt_causes_conflicts_and_shows_in_the_status() {
    let cluster = Cluster::start().await;
    let (home, (node, ..)) = (cluster.leader("home").await.1, cluster.leader("other").await);
    let running = cluster.prepare(&home, vec![add("other", "a", 5).into()]).await;

    let eventual = GetItem { consistent_read: false, ..get("other", "a") };
    assert_eq!(call(node, eventual).await.expect("the old item").item, None);
    let transaction =
        TransactWriteItems::new(vec![add("home", "a", 1).into(), add("other", "a", 1).into()]);
    let delete = |table: &str| (table.to_owned(), vec![WriteRequest::Delete(key("a"))]);
    let request_items = [delete("home"), delete("other")].into();
    let batch = BatchWriteItem { request_items, return_item_collection_metrics: false };
    let statement = r#"{"Statement": "DELETE FROM other WHERE id = 'a'"}"#;
    let with_token = r#"{"ClientRequestToken": "t", "TransactItems": [
        {"Delete": {"TableName": "other", "Key": {"id": {"S": "a"}}}}]}"#;
    let (write, transaction, batch, statements, twins) = tokio::join!(
        call(node, add("other", "a", 1)),
        call(node, transaction),
        call(node, batch),
        http(node, "BatchExecuteStatement", format!(r#"{{"Statements": [{statement}]}}"#)),
        join_all([0, 1].map(|_| http(node, "TransactWriteItems", with_token.to_owned()))),
    );
    assert!(statements.contains(r#""Code":"TransactionConflict""#), "{statements}");
    for text in ["TransactionInProgressException", "[TransactionConflict]"] {
        assert!(twins.iter().any(|answer| answer.contains(text)), "{twins:?}");
    }
    assert_eq!(write.expect_err("locked").kind(), ErrorKind::TransactionConflict);
    assert!(transaction.expect_err("locked").message().ends_with("[None, TransactionConflict]"));
    assert_eq!(batch.expect("partly done").unprocessed_items, [delete("other")].into());
    assert_eq!(cluster.value("home", "a").await, 0);

    until("an old lock", async || metric(node, "stator_old_locks") == 1).await;
    let counts = node.inner.status.report_here(&[]).await.transactions.expect("counted");
    assert!(counts.old_locks == 1 && counts.conflicts >= 2 && counts.aborts > 0, "{counts:?}");
    let mut groups = node.inner.status.report_here(&[]).await.groups;
    groups.retain(|status| !status.lock_homes.is_empty());
    assert!(groups.len() == 1 && groups[0].lock_homes == [home.spec.table_id], "{groups:?}");
    drop(running);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_begins_after_the_prepare_does_not_stop_four_megabytes() {
    let cluster = Cluster::start().await;
    let (node, home) = (&cluster.nodes[0], cluster.leader("home").await.1);
    let puts = |v: i64| -> Vec<TransactAction> {
        let put = |id: u8| {
            let mut item = key(&id.to_string());
            item.extend([("v".to_owned(), v.into()), ("w".to_owned(), "w".repeat(400_000).into())]);
            PutItem {
                table_name: "other".into(),
                item: EncodedItem::encode(&item),
                ..PutItem::default()
            }
        };
        (0..10).map(|id| put(id).into()).collect()
    };
    call(node, TransactWriteItems::new(puts(1))).await.expect("too much for one entry");
    let running = cluster.prepare(&home, puts(2)).await;
    let stream = Some(StreamSwitch::On(StreamView::NewAndOldImages));
    let update = UpdateTable { table_name: "other".into(), stream, ..UpdateTable::default() };
    call(node, update).await.expect("enabled");
    cluster.commit(running).await;

    let gets = (0..10).map(|id| get("other", &id.to_string()));
    let read = TransactGetItems::new(std::iter::once(get("home", "a")).chain(gets).collect());
    let items = call(node, read).await.expect("read").items;
    assert_eq!(items.iter().map(|item| value(item.as_ref())).sum::<i64>(), 20);
    let (leader, other, _) = cluster.leader("other").await;
    let engine = leader.inner.resources.engine.as_ref();
    let log = stator_storage::partition::ChangeLog::read(engine, other.spec.group).expect("read");
    assert_eq!(log.changes, 10);
    cluster.stop().await;
}

/// `stator copy --finish` relies on this.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_shard_is_not_before_a_locked_write() {
    let cluster = Cluster::start().await;
    let node = &cluster.nodes[0];
    let stream = Some(StreamSwitch::On(StreamView::NewImage));
    let update = UpdateTable { table_name: "other".into(), stream, ..UpdateTable::default() };
    let table = call(node, update).await.expect("enabled").table;
    let latest = GetShardIterator {
        stream_arn: table.latest_stream.expect("a stream").stream_arn,
        shard_id: ShardId(cluster.leader("other").await.1.spec.group.0).to_string(),
        shard_iterator_type: ShardIteratorType::Latest,
        sequence_number: None,
    };
    until("the stream", async || call(node, latest.clone()).await.is_ok()).await;

    // A participant cannot know whether the home has answered.
    let home = cluster.leader("home").await.1;
    let running = cluster.prepare(&home, vec![add("other", "a", 5).into()]).await;
    let timeout = Some(Duration::from_secs(1));
    assert!(node.call(&latest.clone().into(), "test".into(), timeout).await.is_err());

    cluster.commit(running).await;
    let shard_iterator = call(node, latest).await.expect("the end").shard_iterator;
    assert_eq!(cluster.value("other", "a").await, 5);
    let page = call(node, GetRecords { shard_iterator, limit: None }).await.expect("read");
    assert_eq!(page.records, []);
    cluster.stop().await;
}

/// R45.
#[cfg(feature = "faults")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_refuse_new_transactions_but_let_a_prepared_one_finish() {
    let faults = tempfile::NamedTempFile::new().expect("a file");
    let config = NodeConfig { faults: Some(faults.path().into()), ..NodeConfig::default() };
    let cluster = Cluster::start_with(config).await;
    let home = cluster.leader("home").await.1;
    let running = cluster.prepare(&home, vec![add("other", "a", 5).into()]).await;
    let full = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&full, "disk_full = true").expect("written");
    full.persist(&faults).expect("replaced");
    until("full disks", async || {
        cluster.nodes.iter().all(|it| it.inner.resources.disk_space.refusal().is_some())
    })
    .await;

    let both = vec![add("home", "b", 1).into(), add("other", "b", 1).into()];
    for actions in [both[..1].to_vec(), both] {
        let refused = call(&cluster.nodes[0], TransactWriteItems::new(actions)).await;
        assert_eq!(refused.expect_err("no space").code(), Some(ErrorCode::StorageFull));
    }
    let (service, place) = (&cluster.nodes[0].inner.service, cluster.leader("other").await.2);
    let (finish, cx) =
        (Call::Finish(running.attempt(), Some(1)), service.background_context(PATIENCE));
    assert_eq!(service.call_leader(&place, &finish, &cx).await, Ok(Some(Reply::Finished)));
    assert_eq!(cluster.value("other", "a").await, 5);
    drop(running);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_that_are_read_take_memory_until_they_are_answered() {
    let cluster = Cluster::start().await;
    let (node, _, place) = cluster.leader("other").await;
    let mut item = key("a");
    item.insert("w".to_owned(), "w".repeat(400_000).into());
    let item = EncodedItem::encode(&item);
    call(node, PutItem { table_name: "other".into(), item, ..PutItem::default() })
        .await
        .expect("put");
    let too_many = node.inner.config.memory_plan().in_flight_requests / 400_000 + 1;

    let mut answers = Vec::new();
    for _ in 0..too_many {
        let read = TransactGetItems::new(vec![get("other", "a")]);
        answers.push(call(node, read).await.expect("an answer holds no reservation"));
    }
    let schema = new_table("other").key_schema;
    let keys = [Key::of_key_attributes(&schema, &key("a")).expect("a key").bytes().clone()];
    let read = Call::Prepare(None, Work::Reads(keys.into()), None);
    for service in cluster.nodes.iter().map(|node| &node.inner.service) {
        let (cx, mut replies) = (service.background_context(PATIENCE), Vec::new());
        let refusal = loop {
            match service.call_leader(&place, &read, &cx).await {
                Ok(reply) => replies.push(reply),
                Err(error) => break error,
            }
            assert!(replies.len() as u64 <= too_many, "the replies are not counted");
        };
        assert_eq!(refusal.kind(), ErrorKind::Throttling);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hot_items_starve_neither_readers_nor_single_writes() {
    let cluster = Cluster::start().await;
    let account = |number: u64| (["home", "other"][number as usize % 2], (number % 20).to_string());
    let (is_done, next) = (&AtomicBool::new(false), &AtomicU64::new(0));
    let movers = cluster.nodes.iter().cycle().take(4).map(|node| async move {
        while !is_done.load(Ordering::Relaxed) {
            // Every transfer uses the account 0, as its first item or as its last.
            let number = next.fetch_add(1, Ordering::Relaxed);
            let (table, id) = account(1 + number % 19);
            let mut actions = vec![add("home", "0", -1).into(), add(table, &id, 1).into()];
            actions.rotate_left(number as usize / 19 % 2);
            call(node, TransactWriteItems::new(actions)).await.expect("no conflict");
        }
    });
    let others = async {
        for node in cluster.nodes.iter().cycle().take(30) {
            let gets = (0..20).map(account).map(|(table, id)| get(table, &id));
            let read = call(node, TransactGetItems::new(gets.collect())).await.expect("one state");
            assert_eq!(read.items.iter().map(|item| value(item.as_ref())).sum::<i64>(), 0);
            call(node, add("home", "0", 0)).await.expect("no conflict");
        }
        is_done.store(true, Ordering::Relaxed);
    };
    join(join_all(movers), others).await;
    let moved = i64::try_from(next.load(Ordering::Relaxed)).expect("a small number");
    assert_eq!(cluster.value("home", "0").await, -moved);
    cluster.stop().await;
}
