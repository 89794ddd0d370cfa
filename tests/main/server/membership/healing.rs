//! The cluster gives every partition its copies: after nodes join, die or are drained, and after
//! the number of copies changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::v1::{self, DescribeClusterResponse, NodeState, PartitionDescription};
use stator_server::config::{ByteSize, NodeConfig};
use stator_server::{Node, Sockets};
use stator_storage::item::StoredItem;
use stator_test_support::wait::Wait;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::joining::{client, describe_cluster};
use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::faults::disk::change;

const TABLE: &str = "music";

/// Adds a node with the settings of the first one.
pub(crate) async fn join(cluster: &mut Cluster, name: &str) {
    let first = cluster.config(0);
    let mut config = NodeConfig {
        data_dir: first.data_dir.with_file_name(name),
        listen: ([127, 0, 0, 1], 0).into(),
        initial_nodes: Vec::new(),
        join: vec![first.listen.to_string()],
        ..first.clone()
    };
    let sockets = Sockets::bind(&config).await.expect("a port");
    config.listen = sockets.address().expect("an address");
    let node = Node::serve(config.clone(), sockets).await.expect("joins");
    node.wait_ready(TEST_TIMEOUT).await.expect("ready");
    cluster.add(config, node);
}

/// Polls the node with this number until its description of the cluster satisfies `is_reached`.
pub(crate) async fn wait_until(
    cluster: &Cluster,
    number: usize,
    what: &str,
    is_reached: impl Fn(&DescribeClusterResponse) -> bool,
) {
    let wait = Wait::start().every_ms(50);
    loop {
        let seen = describe_cluster(cluster, number).await;
        // Without the catalog, the description has no tables.
        if seen.partitions.len() > 1 && is_reached(&seen) {
            return;
        }
        wait.again(format!("not {what}: {:#?}", seen.partitions)).await;
    }
}

/// The nodes of a partition's voters, once it has a leader and no learners.
pub(crate) fn voters(partition: &PartitionDescription) -> BTreeSet<u64> {
    let is_at_rest = partition.learners.is_empty() && partition.leader_node_id.is_some();
    partition.replicas.iter().filter(|_| is_at_rest).map(|replica| replica.node_id).collect()
}

/// Waits until the catalog and all other partitions are on exactly these nodes.
pub(super) async fn wait_until_on(cluster: &Cluster, number: usize, nodes: [u64; 3]) {
    let is_on = |seen: &DescribeClusterResponse| {
        seen.partitions.iter().all(|partition| voters(partition) == nodes.into())
    };
    wait_until(cluster, number, &format!("on {nodes:?}"), is_on).await;
}

/// Waits until a node has deleted all its replicas.
async fn wait_until_empty(node: &Node) {
    let wait = Wait::start().every_ms(50);
    loop {
        match node.checksums().await {
            Ok(replicas) if replicas.is_empty() => return,
            other => wait.again(format!("{other:?}")).await,
        }
    }
}

pub(crate) async fn set_state(cluster: &Cluster, node_id: u64, state: NodeState) {
    let request = v1::SetNodeStateRequest { node_id, state: state.into() };
    let wait = Wait::start().every_ms(50);
    // Ask another node, because this one may be down.
    let asked = usize::from(node_id == 1);
    // The catalog may be between two leaders.
    while let Err(status) = client(cluster, asked).await.set_node_state(request).await {
        wait.again(status.to_string()).await;
    }
}

pub(crate) async fn set_table_copies(cluster: &Cluster, copies: u32) {
    let request = v1::SetTableCopiesRequest { table_name: TABLE.into(), copies: Some(copies) };
    let wait = Wait::start().every_ms(50);
    while let Err(status) = client(cluster, 0).await.set_table_copies(request.clone()).await {
        wait.again(status.to_string()).await;
    }
}

/// Puts new items through a node, while the cluster changes.
struct Writer {
    stop: Arc<AtomicBool>,
    /// Returns the number of items.
    task: JoinHandle<usize>,
}

impl Writer {
    /// Creates the table with some items, and goes on writing.
    async fn start(cluster: &Cluster, number: usize) -> Self {
        const FIRST_ITEMS: usize = 20;
        cluster.create_table(TABLE).await;
        let (node, stop) = (cluster.node(number), Arc::new(AtomicBool::new(false)));
        for n in 0..FIRST_ITEMS {
            put(&node, TABLE, &n.to_string(), "kept").await;
        }
        let is_stopped = stop.clone();
        let task = tokio::spawn(async move {
            let mut count = FIRST_ITEMS;
            while !is_stopped.load(Ordering::Relaxed) {
                put(&node, TABLE, &count.to_string(), "kept").await;
                count += 1;
                sleep(Duration::from_millis(20)).await;
            }
            count
        });
        Self { stop, task }
    }

    /// Stops writing, and returns the number of items.
    async fn stop(self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("every put succeeds")
    }
}

async fn assert_intact(node: &Node, items: usize) {
    for n in 0..items {
        assert_eq!(get(node, TABLE, &n.to_string()).await.as_deref(), Some("kept"), "item {n}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_founder_and_two_joins_give_everything_three_copies() {
    let mut cluster = Cluster::start(1, |config| config.table_partitions = 3).await;
    let writer = Writer::start(&cluster, 0).await;
    join(&mut cluster, "second").await;
    join(&mut cluster, "third").await;
    wait_until_on(&cluster, 0, [1, 2, 3]).await;
    let items = writer.stop().await;
    cluster.wait_equal().await;

    cluster.crash(0).await;
    assert_intact(&cluster.node(1), items).await;
    cluster.create_table("later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_replaced_and_deletes_its_replicas_when_it_returns() {
    let mut cluster = Cluster::start(3, |config| {
        config.table_partitions = 1;
        config.replace_after = Some(Duration::from_secs(3));
    })
    .await;
    let writer = Writer::start(&cluster, 1).await;
    join(&mut cluster, "spare").await;
    // Members change only after all nodes have reported that they support it.
    wait_until(&cluster, 0, "upgraded", |seen| seen.upgrade.is_none()).await;

    cluster.crash(0).await;
    wait_until_on(&cluster, 1, [2, 3, 4]).await;
    let items = writer.stop().await;
    cluster.wait_equal().await;

    // Otherwise the node would get its share of replicas again.
    set_state(&cluster, 1, NodeState::Draining).await;
    cluster.restart(0).await;
    wait_until_empty(&cluster.node(0)).await;
    assert_intact(&cluster.node(0), items).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_leave_a_drained_node_and_return_after_the_drain_is_cancelled() {
    let mut cluster = Cluster::start(3, |config| config.table_partitions = 2).await;
    let writer = Writer::start(&cluster, 0).await;
    join(&mut cluster, "spare").await;
    // Node 1 leads the catalog, so the controller moves itself away.
    set_state(&cluster, 1, NodeState::Draining).await;
    wait_until_on(&cluster, 0, [2, 3, 4]).await;
    wait_until_empty(&cluster.node(0)).await;

    set_state(&cluster, 1, NodeState::Active).await;
    set_state(&cluster, 2, NodeState::Draining).await;
    wait_until_on(&cluster, 0, [1, 3, 4]).await;
    let items = writer.stop().await;
    cluster.crash(1).await;
    cluster.wait_equal().await;
    assert_intact(&cluster.node(0), items).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copies_of_a_table_in_use_are_lowered_and_raised() {
    let cluster = Cluster::start(3, |config| config.table_partitions = 3).await;
    let writer = Writer::start(&cluster, 0).await;
    set_table_copies(&cluster, 1).await;
    // The catalog keeps its copies.
    wait_until(&cluster, 0, "one partition on each node", |seen| {
        seen.nodes.iter().all(|node| node.replicas == 2)
            && seen.partitions.iter().all(|it| it.group == 0 || voters(it).len() == 1)
    })
    .await;

    set_table_copies(&cluster, 3).await;
    wait_until_on(&cluster, 0, [1, 2, 3]).await;
    let items = writer.stop().await;
    cluster.wait_equal().await;
    assert_intact(&cluster.node(2), items).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_takes_its_share_of_replicas_and_leaders() {
    // All leaders must be in place at once, and a displaced one returns only after seconds. So a
    // busy machine must not cause elections.
    let set_up = |config: &mut NodeConfig| {
        (config.table_partitions, config.timing.tick) = (8, Duration::from_millis(60));
    };
    let mut cluster = Cluster::start(3, set_up).await;
    let writer = Writer::start(&cluster, 0).await;
    join(&mut cluster, "fourth").await;
    wait_until(&cluster, 0, "six replicas and two leaders on each node", |seen| {
        let partitions = || seen.partitions.iter().filter(|partition| partition.group != 0);
        (1..=4).all(|node| {
            partitions().filter(|it| voters(it).contains(&node)).count() == 6
                && partitions().filter(|it| it.leader_node_id == Some(node)).count() == 2
        })
    })
    .await;
    assert_intact(&cluster.node(3), writer.stop().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_replica_is_replaced_instead_of_copied() {
    // Without background comparisons, only the controller can find the difference.
    let mut cluster = Cluster::start(3, |config| config.scrub_rate = ByteSize::new(0)).await;
    let items = Writer::start(&cluster, 0).await.stop().await;
    cluster.wait_equal().await;
    cluster.crash(0).await;
    change(&cluster, 0, TABLE, "7", |key, value| {
        let stored = StoredItem::open(&value, key).expect("an item");
        let mut item: Item = stored.item.decode().expect("an item");
        item.insert("value".into(), AttributeValue::from("altered"));
        StoredItem { item: EncodedItem::encode(&item), ..stored }.seal(key)
    });
    cluster.restart(0).await;
    let leads_again = |seen: &DescribeClusterResponse| seen.partitions[1].leader_node_id == Some(1);
    wait_until(&cluster, 0, "led by the altered replica", leads_again).await;

    join(&mut cluster, "spare").await;
    set_state(&cluster, 3, NodeState::Draining).await;
    wait_until_on(&cluster, 0, [1, 2, 4]).await;
    wait_until(&cluster, 0, "equal", |seen| seen.partitions[1].differs_at == 0).await;
    cluster.crash(2).await;
    cluster.wait_equal().await;
    assert_intact(&cluster.node(0), items).await;
}
