//! All nodes are restored from backups of different moments. Nothing that was lost shares a
//! position or an id with something new (R35).

use stator_model::api::{
    DescribeTable, GlobalIndexUpdate, ReplicaUpdate, Scan, ShardIteratorType, StreamSwitch,
    UpdateTable,
};
use stator_model::schema::{GlobalIndex, KeyType, StreamView, TableDescription, TableStatus};
use stator_server::Node;
use stator_test_support::wait::Wait;
use tempfile::TempDir;

use super::joining::describe_cluster;
use super::stale::{accept_loss, back_up, keep_one_copy, restore};
use crate::in_process::{Cluster, get, put, serve};
use crate::server::tables::changes::{call_with_retry, describe, id, iterator, read_all, records};
use crate::server::tables::regions::{add_region, region};

const TABLE: &str = "music";
const INDEX: &str = "by-value";
/// More writes than the elections and feeds after a restore add to a log.
const LOST_WRITES: usize = 40;

/// Starts three nodes with a table that has a stream.
async fn start() -> Cluster {
    let cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table(TABLE).await;
    let stream = Some(StreamSwitch::On(StreamView::NewImage));
    update(&cluster.any(), UpdateTable { stream, ..UpdateTable::default() }).await;
    cluster
}

/// Updates the table, and waits until it is active.
pub(crate) async fn update(node: &Node, request: UpdateTable) {
    call_with_retry(node, UpdateTable { table_name: TABLE.into(), ..request })
        .await
        .expect("updated");
    let wait = Wait::start();
    loop {
        match table(node).await {
            table if table.status == TableStatus::Active => break,
            table => wait.again(format!("{table:?}")).await,
        }
    }
}

async fn table(node: &Node) -> TableDescription {
    call_with_retry(node, DescribeTable { table_name: TABLE.into() })
        .await
        .expect("described")
        .table
}

/// Backs up the nodes in this order. Each backup has a write that the earlier ones lack.
async fn back_up_in_turn(cluster: &mut Cluster, order: [usize; 3]) -> Vec<(usize, TempDir)> {
    let mut backups = Vec::new();
    for number in order {
        put(&cluster.any(), TABLE, &format!("kept-{number}"), "old").await;
        let [backup] = back_up(cluster, [number]).await;
        backups.push((number, backup));
        wait_until_run_is_known(cluster, number).await;
    }
    backups
}

/// Waits until the other nodes have stored the current run of a node. Only then do their backups
/// show that its backup is old. A node can be ready before all others have heard from it.
async fn wait_until_run_is_known(cluster: &Cluster, number: usize) {
    let read = |node, file| std::fs::read_to_string(cluster.config(node).data_dir.join(file));
    let runs = read(number, "runs.toml").expect("the node's runs");
    let id = runs.lines().rfind(|line| line.starts_with("id = ")).expect("the current run");
    let wait = Wait::start();
    for other in (0..3).filter(|other| *other != number) {
        while !read(other, "peer-runs.toml").is_ok_and(|known| known.contains(id)) {
            wait.again(format!("node {other} does not know the run with {id}")).await;
        }
    }
}

/// Restores all nodes. The one with the newest backup refuses the others, which accept the loss.
async fn restore_all(cluster: &mut Cluster, backups: &[(usize, TempDir)]) {
    for (number, backup) in backups {
        restore(cluster, *number, backup).await;
    }
    let [first, second, newest] = [0, 1, 2].map(|at| backups[at].0);
    cluster.restart(newest).await;
    accept_loss(cluster, first).await;
    accept_loss(cluster, second).await;
    let nodes = tokio::join!(serve(cluster.config(first)), serve(cluster.config(second)));
    cluster.put_back(first, nodes.0);
    cluster.put_back(second, nodes.1);
    cluster.wait_ready().await;
}

/// A consumer that has read the whole stream.
struct Consumer {
    stream_arn: String,
    sequence_number: String,
}

impl Consumer {
    async fn after_lost_writes(node: &Node) -> Self {
        for n in 0..LOST_WRITES {
            put(node, TABLE, &format!("lost-{n}"), "lost").await;
        }
        let stream_arn = table(node).await.latest_stream.expect("a stream").stream_arn;
        let last = read_all(node, &stream_arn).await.pop().expect("a record");
        Self { stream_arn, sequence_number: last.sequence_number }
    }

    /// The ids of the items in the records after its position.
    async fn resume(&self, node: &Node) -> Vec<String> {
        let shards = describe(node, &self.stream_arn).await.stream.shards;
        let kind = ShardIteratorType::AfterSequenceNumber;
        let next = iterator(
            node,
            &self.stream_arn,
            &shards[0].shard_id,
            kind,
            Some(&self.sequence_number),
        );
        let page = records(node, next.await.expect("an iterator"), None).await.expect("records");
        page.records.iter().map(id).collect()
    }
}

async fn wait_for_item(node: &Node, id: &str) {
    let wait = Wait::start();
    while get(node, TABLE, id).await.is_none() {
        wait.again(format!("{id} does not arrive")).await;
    }
}

async fn wait_for_index_entry(node: &Node, id: &str) {
    let wait = Wait::start();
    let scan = Scan { table_name: TABLE.into(), index_name: Some(INDEX.into()), ..Scan::default() };
    loop {
        let items = call_with_retry(node, scan.clone()).await.map(|page| page.items);
        if items.iter().flatten().any(|item| item.decode().expect("an item")["id"] == id.into()) {
            return;
        }
        wait.again(format!("{items:?}")).await;
    }
}

/// Creates a table, and returns its id.
async fn create_table(cluster: &Cluster, name: &str) -> u64 {
    cluster.create_table(name).await;
    let wait = Wait::start();
    loop {
        let partitions = describe_cluster(cluster, 0).await.partitions;
        if let Some(partition) = partitions.iter().find(|it| it.table_name == name) {
            return partition.group >> 32;
        }
        wait.again(format!("{partitions:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_indexes_and_regions_get_all_new_writes_and_tables_get_new_ids() {
    let (mut cluster, us) = (start().await, region("us", 1, 1).await);
    add_region(&cluster, "us", &us).await.expect("added");
    let replica_update = Some(ReplicaUpdate::Create("us".into()));
    update(&cluster.any(), UpdateTable { replica_update, ..UpdateTable::default() }).await;
    let global_index_update =
        Some(GlobalIndexUpdate::Create(GlobalIndex::new(INDEX, "value", KeyType::S)));
    update(&cluster.any(), UpdateTable { global_index_update, ..UpdateTable::default() }).await;
    let backups = back_up_in_turn(&mut cluster, [0, 1, 2]).await;
    let consumer = Consumer::after_lost_writes(&cluster.any()).await;
    let lost_id = create_table(&cluster, "lost").await;
    put(&us.any(), TABLE, "from-us", "lost here").await;
    wait_for_item(&cluster.any(), "from-us").await;
    wait_for_item(&us.any(), &format!("lost-{}", LOST_WRITES - 1)).await;

    restore_all(&mut cluster, &backups).await;
    put(&cluster.any(), TABLE, "new", "new").await;
    assert!(consumer.resume(&cluster.any()).await.contains(&"new".to_owned()));
    wait_for_item(&us.any(), "new").await;
    wait_for_index_entry(&cluster.any(), "new").await;
    wait_for_item(&cluster.any(), "from-us").await;
    assert!(get(&cluster.any(), TABLE, "kept-2").await.is_some());
    let new_id = create_table(&cluster, "first").await;
    assert!(new_id > lost_id, "{new_id}");
    assert_eq!(create_table(&cluster, "second").await, new_id + 1);
    cluster.wait_equal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_on_the_node_that_nobody_refuses_reuses_no_position() {
    let mut cluster = start().await;
    let holder = keep_one_copy(&cluster).await;
    let backups = back_up_in_turn(&mut cluster, [(holder + 1) % 3, (holder + 2) % 3, holder]).await;
    let consumer = Consumer::after_lost_writes(&cluster.any()).await;
    restore_all(&mut cluster, &backups).await;
    put(&cluster.any(), TABLE, "new", "new").await;
    assert_eq!(consumer.resume(&cluster.any()).await, ["new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_position_is_reused_if_every_node_is_refused() {
    let mut cluster = start().await;
    let backups = back_up_in_turn(&mut cluster, [0, 1, 2]).await;
    // A later backup of the first node refuses the third one, and is then replaced by the earlier
    // backup.
    let [witness] = back_up(&mut cluster, [0]).await;
    let consumer = Consumer::after_lost_writes(&cluster.any()).await;
    for (number, backup) in &backups {
        restore(&mut cluster, *number, backup).await;
    }
    cluster.restart(2).await;
    accept_loss(&mut cluster, 0).await;
    accept_loss(&mut cluster, 1).await;
    cluster.stop(2).await;
    cluster.set_up(0, |config| config.data_dir = witness.path().to_owned());
    cluster.restart(0).await;
    accept_loss(&mut cluster, 2).await;
    restore(&mut cluster, 0, &backups[0].1).await;

    let nodes = futures::future::join_all((0..3).map(|number| serve(cluster.config(number)))).await;
    nodes.into_iter().enumerate().for_each(|(number, node)| cluster.put_back(number, node));
    put(&cluster.any(), TABLE, "new", "new").await;
    assert_eq!(consumer.resume(&cluster.any()).await, ["new"]);
    assert!(get(&cluster.any(), TABLE, "kept-2").await.is_some());
    cluster.wait_equal().await;
}
