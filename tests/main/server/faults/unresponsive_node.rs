//! A node accepts connections but never answers, as after SIGSTOP or when the network drops its
//! packets.

use std::net::SocketAddr;
use std::time::Duration;

use stator_model::api::{
    BatchGetItem, DeleteTable, DescribeTable, GetItem, KeysAndAttributes, PutItem, Query,
    QueryAnswer, Scan,
};
use stator_model::error::Applied;
use stator_model::sync::Mutex;
use stator_model::{Answer, AttributeValue, EncodedItem, ErrorKind, Item, Request};
use stator_proto::peer::v1 as wire;
use stator_server::config::NodeConfig;
use stator_test_support::wait::Wait;
use tokio::sync::watch;

use crate::in_process::{Cluster, TEST_TIMEOUT, call, get, put};
use crate::server::membership::joining::describe_cluster;
use crate::server::membership::peers::Sender;
use stator_test_support::relay::{Relay, Way};

/// The timeout of each request. It is below the 10 s that it takes to detect a dead connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(9);

/// A proxy in front of a node, which can hold back all its traffic.
pub(super) struct Proxy {
    relay: Relay,
    pub(super) link: Way,
}

impl Proxy {
    fn in_front_of(node: SocketAddr) -> Self {
        let link = Way::default();
        let node = watch::channel(Some(node)).1;
        Self { relay: Relay::start(node, link.clone(), link.clone()), link }
    }
}

/// Starts a cluster whose nodes reach each other through proxies.
pub(super) async fn start_with_proxies() -> (Cluster, Vec<Proxy>) {
    start_in_format(NodeConfig::default().newest_format).await
}

/// Like [`start_with_proxies`], with nodes that know no newer format than this one.
pub(super) async fn start_in_format(format: u32) -> (Cluster, Vec<Proxy>) {
    let proxies: Mutex<Vec<Proxy>> = Mutex::default();
    let set_up = |config: &mut NodeConfig| {
        config.newest_format = format;
        let mut proxies = proxies.lock();
        if proxies.is_empty() {
            let nodes = config.initial_nodes.iter().map(|node| node.parse().expect("an address"));
            proxies.extend(nodes.map(Proxy::in_front_of));
        }
        let position =
            config.initial_nodes.iter().position(|node| *node == config.listen.to_string());
        config.advertise = Some(proxies[position.expect("a founder")].relay.address.to_string());
        config.initial_nodes =
            proxies.iter().map(|proxy| proxy.relay.address.to_string()).collect();
    };
    let cluster = Cluster::start(3, set_up).await;
    (cluster, proxies.into_inner())
}

pub(super) fn key(id: &str) -> Item {
    Item::from([("id".to_owned(), AttributeValue::from(id))])
}

fn reads() -> Vec<Request> {
    let wanted = KeysAndAttributes {
        keys: vec![key("song")],
        consistent_read: true,
        ..KeysAndAttributes::default()
    };
    vec![
        Query {
            table_name: "music".into(),
            key_condition_expression: "id = :id".into(),
            expression_attribute_values: [(":id".to_owned(), "song".into())].into(),
            consistent_read: Some(true),
            ..Query::default()
        }
        .into(),
        Scan { table_name: "music".into(), consistent_read: Some(true), ..Scan::default() }.into(),
        BatchGetItem { request_items: [("music".to_owned(), wanted)].into() }.into(),
        GetItem {
            table_name: "music".into(),
            key: key("song"),
            consistent_read: true,
            ..GetItem::default()
        }
        .into(),
    ]
}

/// Which node leads the only partition of the table.
pub(crate) async fn leader(cluster: &Cluster) -> usize {
    for number in 0..3 {
        let mut client = Sender::of(cluster, (number + 1) % 3).client(&cluster.node(number)).await;
        let reported = client.replica_status(wire::ReplicaStatusRequest::default()).await;
        let groups = reported.expect("an answer").into_inner().groups;
        if groups.iter().any(|status| status.group != 0 && status.serves) {
            return number;
        }
    }
    panic!("there is no leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_find_the_new_leader_and_writes_report_an_unknown_outcome() {
    for round in 0..2 {
        let (cluster, proxies) = start_with_proxies().await;
        cluster.create_table("music").await;
        put(&cluster.node(0), "music", "song", "kept").await;
        let leader = leader(&cluster).await;
        let others: Vec<_> = (0..3).filter(|n| *n != leader).map(|n| cluster.node(n)).collect();
        for node in &others {
            assert_eq!(get(node, "music", "song").await.as_deref(), Some("kept"));
        }
        proxies[leader].link.hold();
        if round == 0 {
            let calls = reads().into_iter().flat_map(|read| {
                others.iter().map(move |node| {
                    let (node, read) = (node.clone(), read.clone());
                    // The timeout leaves enough time for an election.
                    async move { node.call(&read, "test".into(), Some(CALL_TIMEOUT)).await }
                })
            });
            for answer in futures::future::join_all(calls).await {
                let found = match answer.expect("the new leader answers") {
                    Answer::Query(QueryAnswer { count, .. }) => count as usize,
                    Answer::Scan(answer) => answer.count as usize,
                    Answer::BatchGetItem(answer) => answer.responses["music"].len(),
                    Answer::GetItem(answer) => usize::from(answer.item.is_some()),
                    other => panic!("{other:?}"),
                };
                assert_eq!(found, 1);
            }
        } else {
            let item = EncodedItem::encode(&key("late"));
            let request = PutItem { table_name: "music".into(), item, ..PutItem::default() };
            let request = Request::from(request);
            let writes =
                others.iter().map(|node| node.call(&request, "test".into(), Some(CALL_TIMEOUT)));
            for error in futures::future::join_all(writes).await.into_iter().filter_map(Result::err)
            {
                // The write was sent, so its outcome is unknown. The node reports this before the
                // deadline.
                assert_eq!(error.kind(), ErrorKind::Uncertain, "{error}");
                assert_eq!(error.applied(), Applied::Unknown);
            }
            for node in &others {
                let brief = Some(Duration::from_secs(5));
                let again = node.call(&request, "test".into(), brief).await;
                again.expect("the new leader is known");
            }
        }
        proxies[leader].link.release();
        drop(others);
        cluster.wait_equal().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_are_created_and_deleted_while_a_node_is_unresponsive() {
    let (cluster, proxies) = start_with_proxies().await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "old").await;
    let leader = describe_cluster(&cluster, 0).await.catalog_leader_node_id.expect("a leader");
    let leader = usize::try_from(leader).expect("a number") - 1;
    let (silent, other) = ((leader + 1) % 3, (leader + 2) % 3);
    proxies[silent].link.hold();
    cluster.create_table_on("films", &[leader, other]).await;

    let node = cluster.node(leader);
    call(&node, DeleteTable { table_name: "music".into() }).await.expect("deleted");
    let wait = Wait::at_most(TEST_TIMEOUT);
    while let Ok(described) = call(&node, DescribeTable { table_name: "music".into() }).await {
        wait.again(format!("its name is not free: {described:?}")).await;
    }
    cluster.create_table_on("music", &[leader, other]).await;
    assert_eq!(get(&node, "music", "song").await, None);

    proxies[silent].link.release();
    drop(node);
    let replicas = cluster.wait_equal().await;
    assert_eq!(replicas.len(), 3, "the catalog and two partitions: {replicas:?}");
}
