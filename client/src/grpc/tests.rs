//! The transport against real servers of the generated service, with scripted answers.

mod abandoned_calls;
mod connecting;
mod fake;
mod large_requests;
mod moving_nodes;
mod repeats;
mod routing;

use std::time::Instant as StdInstant;

use stator_model::api::*;
use stator_model::key::{HASH_NAME, hash64, partition_prefix};
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::metadata::{DETAIL_BYTES_MAX, EXCEPTION, REQUEST_ID};
use stator_test_support::wait::{PATIENCE, Wait};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::time;
use tonic::Status;

use self::fake::{Fake, Reply, answers, table};
use super::*;
use crate::Client;

fn transport(endpoints: &[&str]) -> GrpcTransport {
    GrpcTransport::builder().endpoints(endpoints.iter().copied()).build().unwrap()
}

fn options(timeout: Duration) -> CallOptions {
    CallOptions { deadline: StdInstant::now() + timeout, request_id: "the-id".into() }
}

async fn call(transport: &GrpcTransport, request: impl Into<Request>) -> Result<Answer> {
    transport.call(&request.into(), options(Duration::from_secs(5))).await
}

fn key(name: &str) -> Item {
    Item::from([("p".to_owned(), AttributeValue::from(name))])
}

fn put(name: &str) -> PutItem {
    let item = EncodedItem::encode(&key(name));
    PutItem { table_name: "t".to_owned(), item, ..PutItem::default() }
}

fn get(name: &str, consistent_read: bool) -> GetItem {
    let key = key(name);
    GetItem { table_name: "t".to_owned(), key, consistent_read, ..GetItem::default() }
}

/// The endpoint of a node that does not exist.
async fn unreachable() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    format!("http://{}", listener.local_addr().unwrap())
}

/// A server that accepts a connection, and closes it when a request begins to arrive.
async fn resetting_endpoint() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            // HTTP/2 sends fewer bytes before its first request.
            tokio::spawn(async move { stream.read_exact(&mut [0; 128]).await });
        }
    });
    endpoint
}

const MIDDLE: u64 = 1 << 63;

fn is_low(name: &str) -> bool {
    let schema = table().key_schema;
    hash64(&partition_prefix(&schema, &[AttributeValue::from(name)]).unwrap()) < MIDDLE
}

/// A key in the lower half of the hash space, and one in the upper half.
fn low_and_high() -> (String, String) {
    let names = || (0..).map(|i| format!("key {i}"));
    (names().find(|name| is_low(name)).unwrap(), names().find(|name| !is_low(name)).unwrap())
}

/// Routes with two nodes: `low` leads the lower half, `high` the upper one, and both have replicas
/// of both.
fn routes(low: &str, high: &str, generation: u64) -> v1::DescribeRoutesResponse {
    let node = |node_id, endpoint: &str| {
        let endpoint = endpoint.to_owned();
        v1::NodeEndpoint { node_id, endpoint, zone: String::new() }
    };
    let partition = |group, first_hash, last_hash, leader| v1::PartitionRoute {
        group,
        first_hash,
        last_hash,
        leader_node_id: Some(leader),
        replica_node_ids: vec![1, 2],
    };
    v1::DescribeRoutesResponse {
        table_id: 7,
        key_schema: Some(table().key_schema.into()),
        hash_name: HASH_NAME.to_owned(),
        generation,
        nodes: vec![node(1, low), node(2, high)],
        partitions: vec![partition(1, 0, MIDDLE - 1, 1), partition(2, MIDDLE, u64::MAX, 2)],
    }
}

/// Starts two fake nodes that each lead half of the table, and a transport that has loaded their
/// routes.
async fn two_nodes() -> (Arc<Fake>, Arc<Fake>, GrpcTransport) {
    let (one, two) = (Fake::start().await, Fake::start().await);
    for node in [&one, &two] {
        node.set_routes(routes(&one.endpoint, &two.endpoint, 1));
    }
    let transport = transport(&[&one.endpoint, &two.endpoint]);
    transport.load_routes("t").await.unwrap();
    (one, two, transport)
}

/// Polls until `what` returns true. Panics after [`PATIENCE`].
async fn until(mut what: impl FnMut() -> bool) {
    let wait = Wait::start().every_ms(2);
    while !what() {
        wait.again("the condition never became true").await;
    }
}

#[tokio::test]
async fn every_operation_is_answered() {
    let node = Fake::start().await;
    let transport = transport(&[&node.endpoint]);
    let table_name = "t".to_owned();
    let requests: [Request; 13] = [
        CreateTable {
            table_name: table_name.clone(),
            key_schema: table().key_schema,
            partitions: None,
            deletion_protection: false,
            stream: None,
            global_indexes: Vec::new(),
        }
        .into(),
        DescribeTable { table_name: table_name.clone() }.into(),
        ListTables::default().into(),
        UpdateTable { table_name: table_name.clone(), ..UpdateTable::default() }.into(),
        DeleteTable { table_name }.into(),
        put("a").into(),
        get("a", true).into(),
        UpdateItem::default().into(),
        DeleteItem::default().into(),
        Query::default().into(),
        Scan::default().into(),
        BatchGetItem::default().into(),
        BatchWriteItem::default().into(),
    ];
    for (request, answer) in requests.into_iter().zip(answers()) {
        assert_eq!(call(&transport, request.clone()).await.unwrap(), answer);
        let (got, metadata) = node.take_calls().pop().unwrap();
        assert_eq!(got, request);
        assert_eq!(metadata.get(REQUEST_ID).unwrap(), "the-id");
        assert!(metadata.contains_key(DETAIL_BYTES_MAX) && metadata.contains_key("grpc-timeout"));
    }
    assert_eq!(transport.describe_cluster().await.unwrap().cluster_id, "c");
}

#[tokio::test]
async fn complete_errors_arrive_even_with_the_largest_item() {
    let node = Fake::start().await;
    let transport = transport(&[&node.endpoint]);
    let text = AttributeValue::from("x".repeat(400 * 1024));
    let item = EncodedItem::encode(&Item::from([("text".to_owned(), text)]));
    let error = Error::conditional_check_failed(Some(item.clone()));
    node.then(Reply::Refuse(error.clone(), None));
    let received = call(&transport, put("a")).await.unwrap_err();
    assert_eq!(received, error);
    assert_eq!(received.item(), Some(&item));
    // The connection still works.
    call(&transport, put("a")).await.unwrap();
}

#[tokio::test]
async fn an_unsent_request_goes_to_another_node() {
    let node = Fake::start().await;
    let dead = unreachable().await;
    let transport = transport(&[&dead, &node.endpoint]);
    for _ in 0..4 {
        call(&transport, put("a")).await.unwrap();
    }
    assert_eq!(node.take_calls().len(), 4);
}

#[tokio::test]
async fn without_any_node_nothing_is_applied() {
    let (one, two) = (unreachable().await, unreachable().await);
    let error = call(&transport(&[&one, &two]), put("a")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(error.applied(), Applied::No);
    assert!(error.message().contains(&one) && error.message().contains(&two), "{error}");
}

#[tokio::test]
async fn a_connection_that_breaks_makes_a_write_uncertain() {
    let node = Fake::start().await;
    let broken = resetting_endpoint().await;
    let transport = transport(&[&broken, &node.endpoint]);
    transport.shared.nodes.assume_probed(false);
    let error = call(&transport, put("a")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Uncertain, "{error}");
    assert_eq!(node.take_calls().len(), 0, "it must not be sent again");
}

#[tokio::test]
async fn a_connection_that_breaks_sends_a_read_to_another_node() {
    let node = Fake::start().await;
    let broken = resetting_endpoint().await;
    let client = Client::new(transport(&[&broken, &node.endpoint]));
    client.get_item().table_name("t").key("p", "a").send().await.unwrap();
    assert_eq!(node.take_calls().len(), 1);
}

#[tokio::test]
async fn a_call_to_a_silent_node_ends_at_the_deadline() {
    for (request, kind, applied) in [
        (Request::from(put("a")), ErrorKind::Uncertain, Applied::Unknown),
        (get("a", true).into(), ErrorKind::DeadlineExceeded, Applied::No),
    ] {
        let node = Fake::start().await;
        let transport = transport(&[&node.endpoint]);
        node.then(Reply::Silence);
        let deadline = time::Instant::now() + PATIENCE;
        let options = CallOptions { deadline: deadline.into_std(), request_id: "the-id".into() };
        let call =
            time::timeout_at(deadline + Duration::from_secs(1), transport.call(&request, options));
        // The request needs real time to arrive. From then on, the time is virtual.
        let reach_deadline = async {
            until(|| !node.take_calls().is_empty()).await;
            time::pause();
            time::advance(deadline - time::Instant::now()).await;
        };
        let (ended, ()) = tokio::join!(call, reach_deadline);
        time::resume();
        let error = ended.expect("the call ends at its deadline").unwrap_err();
        assert_eq!((error.kind(), error.applied()), (kind, applied));
    }
}

#[tokio::test]
async fn a_call_to_any_node_passes_over_a_frozen_one() {
    let (frozen, node) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Fake::start().await);
    let frozen = format!("http://{}", frozen.local_addr().unwrap());
    let describe = async |seconds| {
        let transport = transport(&[&frozen, &node.endpoint]);
        let mut rpc = transport.shared.rpc(Duration::from_secs(60));
        // The request's own timeout comes first.
        rpc.request_timeout = Some(Duration::from_secs(seconds));
        rpc.send(v1::DescribeClusterRequest {}).await
    };
    let mut cluster = describe(2).await;
    if cluster.as_ref().is_err_and(|error| error.kind() == ErrorKind::DeadlineExceeded) {
        // On a busy machine, the other node can time out, too.
        cluster = describe(30).await;
    }
    assert_eq!(cluster.unwrap().cluster_id, "c");
}

#[tokio::test]
async fn statuses_without_detail_do_not_rule_out_a_write() {
    let node = Fake::start().await;
    let transport = transport(&[&node.endpoint]);
    node.then(Reply::Status(Status::unavailable("a proxy")));
    assert_eq!(call(&transport, put("a")).await.unwrap_err().kind(), ErrorKind::Uncertain);
    node.then(Reply::Status(Status::unavailable("a proxy")));
    let error = call(&transport, get("a", true)).await.unwrap_err();
    assert_eq!((error.kind(), error.retry()), (ErrorKind::Unavailable, Retry::Elsewhere));
    let mut named = Status::unavailable("a proxy");
    named.metadata_mut().insert(EXCEPTION, "ThrottlingException".parse().unwrap());
    node.then(Reply::Status(named));
    assert_eq!(call(&transport, put("a")).await.unwrap_err().kind(), ErrorKind::Uncertain);
}

/// A channel dies when the tokio runtime that created it shuts down. The transport must create a
/// new channel on the next runtime.
#[test]
fn a_transport_outlives_the_runtime_that_it_was_first_used_on() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let servers = runtime();
    let node = servers.block_on(Fake::start());
    let transport = transport(&[&node.endpoint]);
    for _ in 0..2 {
        runtime().block_on(call(&transport, put("a"))).unwrap();
    }
}

#[test]
fn routes_are_refreshed_after_a_runtime_ended() {
    let servers = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let node = servers.block_on(Fake::start());
    node.set_routes(routes(&node.endpoint, &node.endpoint, 1));
    let transport = transport(&[&node.endpoint]);
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    // This runtime is dropped right after the call, so the background task that loads the routes
    // never runs.
    runtime().block_on(call(&transport, put("a"))).unwrap();
    assert_eq!(node.route_requests(), 0);
    let caller_retries = async {
        while !transport.shared.routes.knows("t") {
            call(&transport, put("a")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let time_limit = Duration::from_secs(60);
    runtime().block_on(async { tokio::time::timeout(time_limit, caller_retries).await }).unwrap();
}

#[tokio::test]
async fn unreachable_nodes_have_their_own_error() {
    let unreachable = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
    let client =
        Client::builder(transport(&unreachable)).retry(crate::RetryPolicy::never()).build();
    let error = client.get_item().table_name("t").key("p", "a").send().await.unwrap_err();
    assert!(error.is_unreachable(), "{error}");
    assert!(unreachable.iter().all(|endpoint| error.message().contains(endpoint)), "{error}");
    let error = transport(&unreachable).describe_cluster().await.unwrap_err();
    assert!(crate::Error::from(error.clone()).is_unreachable(), "{error}");
    assert!(unreachable.iter().all(|endpoint| error.message().contains(endpoint)), "{error}");

    let node = Fake::start().await;
    for _ in 0..2 {
        let lost = Error::new(ErrorKind::Unavailable, "nobody leads the partition");
        node.then(Reply::Refuse(lost, None));
    }
    let client = Client::builder(transport(&[unreachable[0], &node.endpoint]))
        .retry(crate::RetryPolicy::default().with_attempts_max(2))
        .build();
    let error = client.get_item().table_name("t").key("p", "a").send().await.unwrap_err();
    assert!(error.is_unavailable() && !error.is_unreachable(), "{error}");
    assert!(error.message().contains("nobody leads"), "{error}");
}

#[test]
fn endpoints_are_checked() {
    assert!(GrpcTransport::builder().build().is_err());
    for endpoint in ["", "127.0.0.1", "ftp://a:1", "https://", "http://", "h ttp://a", "a b:1", ":"]
    {
        let built = GrpcTransport::builder().endpoint(endpoint).build();
        assert!(built.is_err(), "{endpoint:?} was accepted");
    }
    // An endpoint that is configured without `http://` must match the same endpoint in a route,
    // which has the scheme.
    let transport = transport(&["127.0.0.1:7400", "http://127.0.0.1:7401/"]);
    let preferred = ["http://127.0.0.1:7400".into()];
    let nodes: Vec<_> = transport.shared.nodes.candidates(&preferred).collect();
    let names: Vec<_> = nodes.iter().map(|node| node.endpoint()).collect();
    assert_eq!(names, ["http://127.0.0.1:7400", "http://127.0.0.1:7401"]);
}

#[test]
fn a_client_takes_one_endpoint_or_several() {
    let [a, b] = ["127.0.0.1:7400", "http://127.0.0.1:7401"];
    let owned = vec![a.to_owned(), b.to_owned()];
    let clients = [
        Client::connect(a),
        Client::connect(b.to_owned()),
        Client::connect(&owned[0]),
        Client::connect([a, b]),
        Client::connect(&[a, b][..]),
        Client::connect(&owned),
        Client::connect(owned.as_slice()),
        Client::connect(owned.clone()),
    ];
    assert!(clients.iter().all(Result::is_ok));
    assert!(Client::connect(Vec::<String>::new()).is_err());
}
