//! Helpers for the tests of this crate.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use stator_consensus::{GroupId, ReplicaView};
use stator_machine::socket::Dialer;
use stator_model::api::CreateTable;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_replicas::comparison::Compared;
use stator_replicas::mailbox::{Inbox, mailbox};
use stator_replicas::{HostEvent, Replica};
use stator_server_base::config::NodeConfig;
use stator_server_data::catalog::table::Table;
use stator_storage::item::Region;
use stator_storage::partition::{Member, PartitionSpec};
use stator_test_support::http;
use stator_test_support::wait::{PATIENCE, Wait, until};

use crate::node::Node;
use crate::node::founders::{Founder, bind_founders};

pub(crate) const TERM: u64 = 5;

/// A partition of three members, as one of its replicas knows it.
pub(crate) fn spec(replica: u64) -> Arc<PartitionSpec> {
    Arc::new(PartitionSpec {
        group: GroupId(7),
        table_id: 3,
        table_name: "songs".into(),
        generation: 1,
        hash_start: 0,
        hash_end: u64::MAX,
        key_schema: KeySchema::new(KeyAttribute { name: "p".into(), key_type: KeyType::S }, None),
        region: Region::default(),
        members: (1..=3).map(|id| Member { replica: id, node: id }).collect(),
        replica,
        vectors: None,
    })
}

/// Starts a cluster of three nodes, with their data in a directory.
pub(crate) async fn start_cluster(directory: &Path) -> Vec<Node> {
    start_cluster_with(directory, NodeConfig::default()).await
}

/// Like [`start_cluster`], but takes the other settings from `config`.
pub(crate) async fn start_cluster_with(directory: &Path, config: NodeConfig) -> Vec<Node> {
    let port = ([127, 0, 0, 1], 0).into();
    let any = NodeConfig { listen: port, admin_listen: Some(port), ..config };
    let mut nodes = Vec::new();
    for Founder { config, sockets } in bind_founders(directory, &any, 3).await.expect("ports") {
        nodes.push(Node::serve(config, sockets).await.expect("starts"));
    }
    for node in &nodes {
        node.wait_ready(Duration::from_secs(600)).await.expect("ready");
    }
    nodes
}

/// Replaces the host of a group's replica by one that never answers. Its events arrive in the
/// returned inbox.
pub(crate) fn replace_host(
    node: &Node,
    group: GroupId,
    view: Arc<ReplicaView>,
) -> Inbox<HostEvent> {
    let real = node.inner.resources.replicas.get(group).expect("a replica of the group");
    let (host, inbox) = mailbox(1000);
    let (spec, data) = (real.spec.clone(), real.data.clone());
    let compared = Compared::default();
    let replica = Replica {
        spec,
        view,
        data,
        host,
        compared,
        deferred: Default::default(),
        calls: Default::default(),
        feeds: Default::default(),
        locks: Arc::default(),
    };
    node.inner.resources.replicas.insert(Arc::new(replica));
    inbox
}

/// A request for a table with one partition and the partition key `id`.
pub(crate) fn new_table(name: &str) -> CreateTable {
    let id = KeyAttribute { name: "id".into(), key_type: KeyType::S };
    CreateTable {
        table_name: name.to_owned(),
        key_schema: KeySchema::new(id, None),
        partitions: Some(1),
        deletion_protection: false,
        stream: None,
        global_indexes: Vec::new(),
    }
}

/// Waits until a node can use a new table. On a busy machine, CreateTable answers before that.
pub(crate) async fn usable_table(node: &Node, name: &str) -> Arc<Table> {
    let service = &node.inner.service;
    let wait = Wait::start();
    loop {
        match service.records.table(name, &service.background_context(PATIENCE)).await {
            Ok(table) => return table,
            Err(error) => wait.again(error.to_string()).await,
        }
    }
}

/// Sends one request of DynamoDB's API. Returns all of the answer.
pub(crate) async fn post(to: SocketAddr, target: &str, body: &str) -> String {
    let headers =
        format!("host: a\r\ncontent-type: application/json\r\nx-amz-target: {target}\r\n");
    let request = http::request("POST /", &headers, body);
    http::exchange(&Dialer::default(), &to.to_string(), &request).await
}

/// The sum of all series of a metric.
pub(crate) fn metric(node: &Node, name: &str) -> u64 {
    let text = node.inner.metrics.encode();
    let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
    let values = series.map(|line| line.rsplit(' ').next().and_then(|it| it.parse::<u64>().ok()));
    values.map(|value| value.expect("a number")).reduce(|sum, value| sum + value).expect(name)
}

/// Polls a condition, and fails the test after a minute.
pub(crate) async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    until(what, async || condition()).await;
}

/// Whether a request has failed only because its time has ended.
pub(crate) fn is_timeout(error: &stator_model::Error) -> bool {
    use stator_model::ErrorKind::{DeadlineExceeded, Unavailable, Uncertain};
    matches!(error.kind(), DeadlineExceeded | Unavailable | Uncertain)
}
