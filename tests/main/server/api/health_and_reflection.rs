//! The standard gRPC services: health and reflection. Reflection also checks the names in the
//! manual's client examples.

use h2::RecvStream;
use prost::Message as _;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::timeout;
use tonic::codegen::http::Response;
use tonic::transport::Channel;
use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::in_process::{Cluster, TEST_TIMEOUT};
use crate::server::hostile::calls::one_node;
use crate::server::support::baseline::Baseline;
use crate::server::support::raw_client::{RawClient, grpc_frame};

const MANUAL: &str = include_str!("../../../../docs/guide/clients.md");
const API: &str = "stator.v1.Stator";

async fn channel(node: &Node) -> Channel {
    let address = format!("http://{}", node.listening().expect("it listens"));
    Channel::from_shared(address).expect("an address").connect().await.expect("connects")
}

/// A health watch on one service of a node.
struct HealthWatch(Streaming<HealthCheckResponse>);

impl HealthWatch {
    async fn of(node: &Node, service: &str) -> Self {
        let request = HealthCheckRequest { service: service.to_owned() };
        let watched = HealthClient::new(channel(node).await).watch(request).await;
        Self(watched.expect("watched").into_inner())
    }

    /// The next reported status.
    async fn next(&mut self) -> Option<ServingStatus> {
        let reported = timeout(TEST_TIMEOUT, self.0.message()).await.expect("an answer in time");
        reported.ok().flatten().map(|reported| reported.status())
    }

    /// Waits until the node reports `status`.
    async fn wait_for(&mut self, status: ServingStatus) {
        while self.next().await.expect("the node is there") != status {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_follows_whether_the_node_serves() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let unknown = HealthCheckRequest { service: "nobody".to_owned() };
    let checked = HealthClient::new(channel(&cluster.node(0)).await).check(unknown).await;
    assert_eq!(checked.expect_err("unknown").code(), Code::NotFound);

    let mut overall = HealthWatch::of(&cluster.node(0), "").await;
    let mut api = HealthWatch::of(&cluster.node(0), API).await;
    overall.wait_for(ServingStatus::Serving).await;
    api.wait_for(ServingStatus::Serving).await;
    // Without the others its partition has no leader.
    cluster.crash(1).await;
    cluster.crash(2).await;
    overall.wait_for(ServingStatus::NotServing).await;
    api.wait_for(ServingStatus::NotServing).await;
    // Open connections would keep parts of the crashed node alive.
    drop((overall, api));
    cluster.crash(0).await;

    // The node listens before it reaches the catalog.
    cluster.restart(0).await;
    let mut api = HealthWatch::of(&cluster.node(0), API).await;
    assert_eq!(api.next().await, Some(ServingStatus::NotServing));
    let mut overall = HealthWatch::of(&cluster.node(0), "").await;
    assert_eq!(overall.next().await, Some(ServingStatus::NotServing));
    cluster.restart(1).await;
    api.wait_for(ServingStatus::Serving).await;

    // A node that is shutting down reports `NotServing`.
    let stopping = cluster.begin_shutdown(0);
    api.wait_for(ServingStatus::NotServing).await;
    overall.wait_for(ServingStatus::NotServing).await;
    stopping.await.expect("stopped");
}

/// The only field of a file descriptor that the test needs.
#[derive(Clone, PartialEq, prost::Message)]
struct FileName {
    #[prost(string, tag = "1")]
    name: String,
}

/// Looks up `symbol`, or lists the services if none is given. Returns `None` for an unknown symbol.
async fn reflected(node: &Node, symbol: Option<&str>) -> Option<MessageResponse> {
    let wanted = match symbol {
        Some(symbol) => MessageRequest::FileContainingSymbol(symbol.to_owned()),
        None => MessageRequest::ListServices(String::new()),
    };
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(wanted) };
    let mut client = ServerReflectionClient::new(channel(node).await);
    let answers = client.server_reflection_info(tokio_stream::iter([request])).await;
    match answers.expect("answered").into_inner().message().await {
        Ok(answer) => Some(answer?.message_response.expect("of some kind")),
        Err(status) => {
            assert_eq!(status.code(), Code::NotFound, "{status}");
            None
        }
    }
}

/// The symbols in the manual's examples, each with its `.proto` file if the example names one.
fn names_in_the_manual() -> Vec<(String, Option<String>)> {
    let mut names = Vec::new();
    // `grpcurl -d '{"field":...}' ... stator.v1.Stator/Method`
    let call = MANUAL.lines().find(|line| line.starts_with("grpcurl ")).expect("a call");
    let (_, method) = call.split_once("stator.v1.Stator/").expect("a method");
    names.push((format!("{API}.{method}"), None));
    let json = call.split('\'').nth(1).expect("a message");
    let message: serde_json::Value = serde_json::from_str(json).expect("JSON");
    for field in message.as_object().expect("an object").keys() {
        names.push((format!("stator.v1.{method}Request.{field}"), None));
    }
    // `stator.Method(...)`, and `file_pb2.Message(field=..., field=...)`.
    let (_, program) = MANUAL.split_once("```python\n").expect("a program");
    let (program, _) = program.split_once("\n```").expect("it ends");
    for (at, _) in program.match_indices("stator.") {
        let rest = &program[at + "stator.".len()..];
        if rest.starts_with(char::is_uppercase) {
            let (method, _) = rest.split_once('(').expect("a call");
            names.push((format!("{API}.{method}"), None));
        }
    }
    for (at, pb2) in program.match_indices("_pb2.") {
        let before = &program[..at];
        let file = before.rsplit(|letter: char| !letter.is_alphanumeric()).next().expect("a file");
        let (message, rest) = program[at + pb2.len()..].split_once('(').expect("a message");
        let file = Some(format!("stator/v1/{file}.proto"));
        names.push((format!("stator.v1.{message}"), file.clone()));
        // Collect the keyword arguments of this call, but not those of nested calls.
        let (mut depth, mut word) = (0, String::new());
        for letter in rest.chars() {
            match letter {
                '(' | '{' | '[' => depth += 1,
                ')' if depth == 0 => break,
                ')' | '}' | ']' => depth -= 1,
                '=' if depth == 0 => {
                    names.push((format!("stator.v1.{message}.{word}"), file.clone()));
                }
                _ => {}
            }
            if letter.is_alphanumeric() || letter == '_' { word.push(letter) } else { word.clear() }
        }
    }
    // `found.item.attributes["song"].s`
    assert!(program.ends_with("print(found.item.attributes[\"song\"].s)"), "{program}");
    for field in ["GetItemResponse.item", "Item.attributes", "AttributeValue.s"] {
        names.push((format!("stator.v1.{field}"), None));
    }
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reflection_knows_the_services_and_what_the_manual_calls() {
    let cluster = Cluster::start(1, |_| {}).await;
    let node = cluster.node(0);
    let Some(MessageResponse::ListServicesResponse(listed)) = reflected(&node, None).await else {
        panic!("no list of services");
    };
    let mut services: Vec<_> = listed.service.into_iter().map(|service| service.name).collect();
    services.sort_unstable();
    let listed = ["grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", API];
    for service in listed {
        assert!(services.iter().any(|name| name == service), "{service}: {services:?}");
    }

    let names = names_in_the_manual();
    let of_manual = |name: &str| names.iter().any(|(known, _)| known == name);
    assert!(of_manual("stator.v1.PutItemRequest.item") && of_manual("stator.v1.Stator.GetItem"));
    assert!(of_manual("stator.v1.AttributeValue.s") && of_manual("stator.v1.GetItemRequest.key"));
    for (name, file) in &names {
        let found = reflected(&node, Some(name)).await;
        let Some(MessageResponse::FileDescriptorResponse(found)) = found else {
            panic!("the manual names {name}, which is unknown");
        };
        // A descriptor also contains the names of its imports, so compare only its own name.
        let files = found.file_descriptor_proto.iter().map(|file| FileName::decode(&**file));
        let files: Vec<_> = files.map(|file| file.expect("a descriptor").name).collect();
        let is_there = file.as_ref().is_none_or(|file| files.contains(file));
        assert!(is_there, "the manual has {name} from {file:?}, which is in {files:?}");
    }
    for unknown in ["GetItemsRequest", "GetItemRequest.keys", "Stator.GetItems"] {
        assert_eq!(reflected(&node, Some(&format!("stator.v1.{unknown}"))).await, None);
    }
}

/// Encodes messages as the body of a streaming request.
fn stream_body(messages: &[Vec<u8>]) -> Vec<u8> {
    messages.iter().flat_map(|message| grpc_frame(message)).collect()
}

/// Starts a stream without reading it. Returns `None` if it is refused with `RESOURCE_EXHAUSTED`.
async fn begin(raw_client: &RawClient, path: &str, body: &[u8]) -> Option<Response<RecvStream>> {
    let (answer, mut stream) = raw_client.open(path).await.expect("open");
    let _ = stream.send_data(body.to_vec().into(), true);
    let answer = timeout(TEST_TIMEOUT, answer).await.expect("in time").expect("an answer");
    let status = answer.headers().get("grpc-status").map(|status| status.to_str().expect("text"));
    assert!(matches!(status, None | Some("8")), "{status:?}");
    status.is_none().then_some(answer)
}

const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const WATCH: &str = "/grpc.health.v1.Health/Watch";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reflection_streams_are_limited() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let wanted = MessageRequest::FileContainingSymbol(format!("{API}.GetItem"));
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(wanted) };
    let request = stream_body(&vec![request.encode_to_vec(); 3]);
    let (mut raw_clients, mut held) = (Vec::new(), Vec::new());
    for expected in [4, 4, 4, 4, 0] {
        let raw_client = RawClient::with_window(&node, 0).await;
        let mut begun = Vec::new();
        for _ in 0..20 {
            begun.extend(begin(&raw_client, REFLECTION, &request).await);
        }
        assert_eq!(begun.len(), expected);
        raw_clients.push(raw_client);
        held.push(begun);
    }
    // Dropping the streams of one connection frees capacity for other clients.
    let is_served = async || {
        let mut client = ServerReflectionClient::new(channel(&node).await);
        let list = MessageRequest::ListServices(String::new());
        let list = ServerReflectionRequest { host: String::new(), message_request: Some(list) };
        let answer = client.server_reflection_info(tokio_stream::iter([list])).await;
        answer.map_err(|status| assert_eq!(status.code(), Code::ResourceExhausted)).is_ok()
    };
    assert!(!is_served().await);
    held.pop();
    held.pop();
    let wait = Wait::at_most(TEST_TIMEOUT);
    while !is_served().await {
        wait.again("the streams were not released").await;
    }
    for raw_client in raw_clients {
        raw_client.disconnect().await;
    }
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_watches_are_limited_and_checks_still_work() {
    let cluster = one_node(|config| config.max_connections = 6).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let (mut raw_clients, mut held) = (Vec::new(), Vec::new());
    for expected in [4, 2, 0] {
        let raw_client = RawClient::with_window(&node, 0).await;
        let mut begun = Vec::new();
        for _ in 0..20 {
            begun.extend(begin(&raw_client, WATCH, &grpc_frame(&[])).await);
        }
        assert_eq!(begun.len(), expected);
        raw_clients.push(raw_client);
        held.push(begun);
    }
    // The node updates its health status periodically.
    let mut client = HealthClient::new(channel(&node).await);
    let wait = Wait::at_most(TEST_TIMEOUT);
    loop {
        let check = client.check(HealthCheckRequest::default()).await.expect("an answer");
        if check.into_inner().status() == ServingStatus::Serving {
            break;
        }
        wait.again("the node never reports Serving").await;
    }
    drop((client, held));
    for raw_client in raw_clients {
        raw_client.disconnect().await;
    }
    baseline.assert_restored(&node).await;
    HealthWatch::of(&node, "").await.wait_for(ServingStatus::Serving).await;
}
