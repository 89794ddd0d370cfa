//! Request ids across nodes, and the leaders and replica lag that nodes report.

use std::collections::BTreeSet;
use std::io;
use std::process::Command;
use std::time::Duration;

use stator_model::api::GetItem;
use stator_model::sync::Mutex;
use stator_model::{AttributeValue, Item};
use stator_proto::metadata::{FORWARDED_TO, REQUEST_ID};
use stator_proto::v1;
use stator_proto::v1::stator_client::StatorClient;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::own_process::{is_rerun, rerun};

/// The captured log output of all nodes.
static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Writer;

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn capture_log() {
    let subscriber = tracing_subscriber::fmt()
        .json()
        .flatten_event(true)
        .with_max_level(tracing::Level::WARN)
        .with_writer(|| Writer);
    subscriber.init();
}

/// The nodes that have logged a slow request with this id.
fn nodes_that_logged(id: &str) -> BTreeSet<u64> {
    let captured_log = LOG.lock().clone();
    let text = String::from_utf8_lossy(&captured_log).into_owned();
    let lines = text.lines().filter_map(|line| serde_json::from_str(line).ok());
    lines
        .filter(|line: &serde_json::Value| {
            line["request_id"] == id && line["message"] == "slow request"
        })
        .filter_map(|line| line["node"].as_u64())
        .collect()
}

async fn client(node: &Node) -> StatorClient<Channel> {
    let address = format!("http://{}", node.listening().expect("it listens"));
    StatorClient::connect(address).await.expect("connects")
}

fn with_id<T>(message: T, id: &str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(REQUEST_ID, id.parse().expect("a request id"));
    request
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_has_the_same_id_on_all_nodes() {
    // A process has only one subscriber.
    if !is_rerun() {
        rerun(Command::new("env"));
        return;
    }
    capture_log();
    // Log every request as slow.
    let set_up = |config: &mut stator_server::config::NodeConfig| {
        config.slow_request = Duration::from_nanos(1);
    };
    let cluster = Cluster::start(3, set_up).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    let key = Item::from([("id".to_owned(), AttributeValue::from("song"))]);
    let request =
        GetItem { table_name: "music".into(), key, consistent_read: true, ..GetItem::default() };
    let (mut forwarded, mut fresh) = (0, 0u32..);
    for number in 0..3 {
        let mut client = client(&cluster.node(number)).await;
        let deadline = Instant::now() + TEST_TIMEOUT;
        // The slow-request log is rate-limited, so retry until the lines appear.
        let (id, is_forwarded) = loop {
            assert!(Instant::now() < deadline, "no line of node {} is found", number + 1);
            let id = format!("follow-me-{number}-{}", fresh.next().expect("endless"));
            let message = v1::GetItemRequest::from(request.clone());
            let answer = client.get_item(with_id(message, &id)).await.expect("an answer");
            assert_eq!(answer.metadata().get(REQUEST_ID).expect("the request id"), id.as_str());
            let is_forwarded = answer.metadata().contains_key(FORWARDED_TO);
            let nodes_that_logged = nodes_that_logged(&id);
            if nodes_that_logged.contains(&(number as u64 + 1))
                && nodes_that_logged.len() == 1 + usize::from(is_forwarded)
            {
                break (id, is_forwarded);
            }
            sleep(Duration::from_millis(200)).await;
        };
        forwarded += usize::from(is_forwarded);

        // Errors carry the id too. A request with a missing or invalid id gets a generated one.
        let invalid = || v1::GetItemRequest { table_name: "n".into(), ..Default::default() };
        let error =
            client.get_item(with_id(invalid(), &id)).await.expect_err("an invalid table name");
        assert_eq!(error.metadata().get(REQUEST_ID).expect("the request id"), id.as_str());
        for odd in [tonic::Request::new(invalid()), with_id(invalid(), "not a name")] {
            let error = client.get_item(odd).await.expect_err("an invalid table name");
            let generated =
                error.metadata().get(REQUEST_ID).expect("a request id").to_str().expect("plain");
            assert!(generated.contains('-') && generated.len() <= 64, "{generated}");
        }
    }
    assert_eq!(forwarded, 2, "two of three do not lead");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reports_leaders_and_replica_lag() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    cluster.wait_equal().await;
    cluster.crash(2).await;
    for n in 0..30 {
        put(&cluster.node(n % 2), "music", &format!("song-{n}"), "while one is away").await;
    }
    for number in 0..2 {
        let mut client = client(&cluster.node(number)).await;
        wait_for_partitions(&mut client, |description| {
            description.leader_node_id.is_some_and(|leader| leader != 3)
                && description.replicas.iter().all(|replica| match replica.node_id {
                    3 => replica.behind.is_none(),
                    _ => replica.behind == Some(0),
                })
        })
        .await;
    }
    cluster.restart(2).await;
    cluster.wait_ready().await;
    cluster.wait_equal().await;
    for number in 0..3 {
        let mut client = client(&cluster.node(number)).await;
        wait_for_partitions(&mut client, |description| {
            description.leader_node_id.is_some()
                && description.replicas.iter().all(|replica| replica.behind == Some(0))
        })
        .await;
    }
    assert_eq!(get(&cluster.node(2), "music", "song").await.as_deref(), Some("kept"));
}

/// Waits until the description of every partition satisfies `predicate`.
async fn wait_for_partitions(
    client: &mut StatorClient<Channel>,
    predicate: impl Fn(&v1::PartitionDescription) -> bool,
) {
    let wait = Wait::start().every_ms(50);
    loop {
        let cluster = client.describe_cluster(v1::DescribeClusterRequest {}).await;
        let partitions =
            cluster.map(|description| description.into_inner().partitions).unwrap_or_default();
        if partitions.len() == 2 && partitions.iter().all(&predicate) {
            assert_eq!(partitions[1].table_name, "music");
            return;
        }
        wait.again(format!("unexpected partitions: {partitions:?}")).await;
    }
}
