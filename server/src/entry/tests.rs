//! Every operation of every protocol meets the authorizer, with its own name and all its tables.

mod samples;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use stator_catalog::records::TableRecord;
use stator_model::ErrorKind;
use stator_model::api::{GetItem, ListTables, PutItem};
use stator_model::shape::{OPERATIONS, STREAMS_OPERATIONS, Shape};
use stator_proto::lane::caller::Lane;
use stator_proto::operation::encode_request;
use stator_proto::peer::v1 as wire;
use tokio::net::TcpStream;

use super::*;
use crate::node::{Node, Sockets};
use crate::testing::{new_table, post};

const DENIED: &str = "denied";
const PATIENCE: Duration = Duration::from_secs(60);

/// What the authorizer was asked.
#[derive(Debug)]
struct Asked {
    caller: String,
    kind: OperationKind,
    access: Access,
    tables: Vec<String>,
}

/// A node with one item, whose authorizer denies everything.
struct Guarded {
    node: Node,
    address: SocketAddr,
    asked: Arc<Mutex<Vec<Asked>>>,
    denies: Arc<AtomicBool>,
    before: (Vec<Answer>, Option<TableRecord>),
    _directory: tempfile::TempDir,
}

impl Guarded {
    async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let (port, data_dir) = (([127, 0, 0, 1], 0).into(), directory.path().join("node"));
        let config = NodeConfig {
            listen: port,
            admin_listen: Some(port),
            data_dir,
            ..NodeConfig::default()
        };
        let sockets = Sockets::bind(&config).await.expect("ports");
        let address = sockets.address().expect("an address");
        let node = Node::serve(config, sockets).await.expect("starts");
        node.wait_ready(PATIENCE).await.expect("ready");
        let item = stator_model::EncodedItem::encode(&samples::item("kept"));
        let put = PutItem { table_name: "songs".into(), item, ..PutItem::default() };
        for request in [Request::from(new_table("songs")), put.into()] {
            node.call(&request, "test".into(), Some(PATIENCE)).await.expect("done");
        }
        let before = contents(&node).await;
        let (asked, denies) = (Arc::<Mutex<Vec<_>>>::default(), Arc::new(AtomicBool::new(true)));
        let (list, is_on) = (asked.clone(), denies.clone());
        let authorizer: Authorizer = Box::new(move |caller, action| {
            if !is_on.load(Ordering::SeqCst) {
                return Ok(());
            }
            let tables = action.table_names().into_iter().map(str::to_owned).collect();
            let (caller, Action { kind, access, .. }) = (caller.to_string(), action);
            list.lock().expect("no panic").push(Asked {
                caller,
                kind: *kind,
                access: *access,
                tables,
            });
            Err(Error::new(ErrorKind::Validation, DENIED))
        });
        assert!(node.entry.authorizer.set(authorizer).is_ok());
        Self { node, address, asked, denies, before, _directory: directory }
    }

    /// Checks that the authorizer was asked exactly once since the last call.
    #[track_caller]
    fn was_asked(&self, caller: &str, operation: &str) -> Access {
        let asked = std::mem::take(&mut *self.asked.lock().expect("no panic"));
        let [asked] = &asked[..] else { panic!("{operation}: {asked:?}") };
        assert_eq!((&*asked.caller, asked.kind.name()), (caller, operation));
        assert_eq!(asked.tables, samples::tables_of(asked.kind), "{operation}");
        asked.access
    }

    async fn assert_unchanged(self) {
        self.denies.store(false, Ordering::SeqCst);
        assert_eq!(contents(&self.node).await, self.before);
        self.node.shutdown().await;
    }

    /// Sends a request of DynamoDB's API, and returns all of the answer.
    async fn http(&self, operation: &str, body: &str, is_plain: bool) -> String {
        let api =
            if STREAMS_OPERATIONS.contains(&operation) { "DynamoDBStreams" } else { "DynamoDB" };
        let connection = if is_plain { "keep-alive" } else { "close" };
        post(self.address, &format!("{api}_20120810.{operation}"), body, connection).await
    }

    /// Calls a gRPC method that must send no message, and returns the text of its status.
    async fn grpc(&self, path: &str, message: &[u8]) -> String {
        let stream = TcpStream::connect(self.address).await.expect("connected");
        let (mut client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
        tokio::spawn(connection);
        let request = axum::http::Request::post(format!("http://node{path}"));
        let request = request.header("content-type", "application/grpc").body(()).expect("valid");
        let (response, mut body) = client.send_request(request, false).expect("sent");
        let length = u32::try_from(message.len()).expect("short").to_be_bytes();
        body.send_data(Bytes::from([&[0][..], &length, message].concat()), true).expect("sent");
        let (head, mut body) = response.await.expect("a response").into_parts();
        while let Some(data) = body.data().await {
            assert!(data.expect("read").is_empty(), "{path}");
        }
        let headers = body.trailers().await.expect("read").unwrap_or(head.headers);
        headers["grpc-message"].to_str().expect("a text").to_owned()
    }
}

/// The names of the tables, the item, and the settings and tags of its table.
async fn contents(node: &Node) -> (Vec<Answer>, Option<TableRecord>) {
    let get = GetItem { table_name: "songs".into(), key: samples::key(), ..GetItem::default() };
    let mut answers = Vec::new();
    for request in [Request::from(ListTables::default()), get.into()] {
        answers.push(node.call(&request, "test".into(), Some(PATIENCE)).await.expect("read"));
    }
    let service = &node.inner.service;
    let cx = service.background_context(PATIENCE);
    (answers, service.table_record("songs", &cx).await.expect("read"))
}

#[tokio::test]
async fn every_operation_over_http_is_denied() {
    let guarded = Guarded::start().await;
    let mut denied = BTreeSet::new();
    for (operation, is_plain) in OPERATIONS.iter().flat_map(|name| [(*name, true), (*name, false)])
    {
        let answer = guarded.http(operation, &samples::json(operation), is_plain).await;
        if OperationKind::from_name(operation).is_some() {
            assert!(answer.ends_with(r#""message":"denied"}"#), "{operation}: {answer}");
            guarded.was_asked("client", operation);
            denied.insert(operation);
        } else {
            assert!(Shape::of_request(operation).is_none(), "{operation} is not in the table");
            assert!(answer.contains("UnknownOperationException"), "{operation}: {answer}");
        }
    }
    assert!(denied.contains("TagResource") && denied.contains("GetRecords"));
    for (statement, access) in
        [("SELECT * FROM songs", Access::ReadItems), (samples::DELETE, Access::WriteItems)]
    {
        let body = serde_json::json!({"Statement": statement}).to_string();
        guarded.http("ExecuteStatement", &body, true).await;
        assert_eq!(guarded.was_asked("client", "ExecuteStatement"), access);
        let both = [statement.replace("songs", "more"), statement.to_owned()];
        let both = both.map(|text| serde_json::json!({"Statement": text}));
        let body = serde_json::json!({"TransactStatements": both}).to_string();
        guarded.http("ExecuteTransaction", &body, true).await;
        assert_eq!(guarded.was_asked("client", "ExecuteTransaction"), access);
    }
    guarded.assert_unchanged().await;
}

#[tokio::test]
async fn every_method_of_grpc_is_denied() {
    let guarded = Guarded::start().await;
    let files = FileDescriptorSet::decode(stator_proto::FILE_DESCRIPTOR_SET).expect("valid").file;
    let mut called = 0;
    // The service for nodes checks their identity instead.
    for service in files.iter().flat_map(|file| &file.service).filter(|it| it.name() != "Peer") {
        let caller = if service.name() == "Region" { "region" } else { "client" };
        for method in service.method.iter().map(|method| method.name()) {
            let operation = method.trim_end_matches("Pages").trim_end_matches("Once");
            let path = format!("/stator.v1.{}/{method}", service.name());
            assert_eq!(guarded.grpc(&path, &samples::message(operation)).await, DENIED, "{path}");
            guarded.was_asked(caller, operation);
            called += 1;
        }
    }
    assert!(called >= 37, "{called}");
    guarded.assert_unchanged().await;
}

#[tokio::test]
async fn every_request_on_a_lane_or_in_the_process_is_denied() {
    let guarded = Guarded::start().await;
    let lane = Lane::open("127.0.0.1", guarded.address.port()).await.expect("a lane");
    let mut on_lane = 0;
    for request in samples::typed() {
        let operation = request.kind().name();
        let error = guarded.node.call(&request, "test".into(), None).await.expect_err(operation);
        assert_eq!(error.message(), DENIED);
        guarded.was_asked("embedder", operation);
        let reply = lane.call(request, PATIENCE, "test").await.expect("an answer");
        let text = reply.map(|reply| String::from_utf8_lossy(&reply.message).into_owned());
        if let Some(text) = text.filter(|text| !text.contains("UnknownOperationException")) {
            assert!(text.contains(DENIED), "{text}");
            guarded.was_asked("client", operation);
            on_lane += 1;
        }
    }
    assert!(on_lane >= 4, "{on_lane}");
    guarded.assert_unchanged().await;
}

#[tokio::test]
async fn a_forwarded_request_is_denied_and_needs_the_ticket_of_a_member() {
    let guarded = Guarded::start().await;
    let (peers, sender) = (guarded.node.inner.peers.clone().expect("it listens"), NodeId(2));
    let partition = &guarded.before.1.as_ref().expect("a table").partitions[0];
    let (address, ticket) = (guarded.address.to_string(), peers.tickets.give(sender, 7));
    assert!(Lane::open_for_node(&address, !ticket.name).await.is_err());
    let lane = Lane::open_for_node(&address, ticket.name).await.expect("a lane");
    let forward = async |request: Request| {
        let (operation, request) = encode_request(request).expect("an id");
        let (group, generation) = (partition.group.0, partition.generation);
        let message = wire::ForwardRequest {
            operation: operation.into(),
            request,
            deadline_ms: 60_000,
            target: Some(wire::PartitionTarget { group, generation }),
            ..Default::default()
        };
        let reply = lane.forward(&message).await.expect("an answer").expect("a small request");
        wire::ForwardResponse::decode(reply.message).expect("valid").result
    };
    let is_refused = async || {
        let result = forward(GetItem::default().into()).await;
        matches!(result, Some(wire::forward_response::Result::NotHere(_)))
    };

    peers.set_incarnation(sender, 8);
    assert!(is_refused().await, "the sender has another data directory");
    peers.set_incarnation(sender, 7);
    for request in samples::typed().into_iter().filter(|it| it.kind().is_forwarded()) {
        let operation = request.kind().name();
        let result = format!("{:?}", forward(request).await);
        assert!(result.contains(DENIED), "{operation}: {result}");
        guarded.was_asked("node:2", operation);
    }
    peers.revoke(sender);
    assert!(is_refused().await, "the sender is removed");
    guarded.assert_unchanged().await;
}
