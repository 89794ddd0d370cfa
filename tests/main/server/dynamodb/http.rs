//! The HTTP layer of the DynamoDB API: authentication, CORS, compression and connections.

use std::time::Duration;

use serde_json::json;
use stator_server::Node;
use stator_server::config::{MemoryDefaults, Source, load};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::in_process::{Cluster, TEST_TIMEOUT};
use crate::server::dynamodb::Client;
use crate::server::hostile::calls::one_node;
use crate::server::support::raw_client::tcp;

const LIST: &str = "POST / HTTP/1.1\r\nx-amz-target: DynamoDB_20120810.ListTables\r\ncontent-type: application/json";
const DESCRIBE: &str = "POST / HTTP/1.1\r\nx-amz-target: DynamoDB_20120810.DescribeTable";

/// `{"TableName":"music"}`, compressed.
const GZIPPED: &str =
    "1f8b0800000000000203ab560a494cca49f54bcc4d55b252ca2d2dce4c56aa05006673371f15000000";

fn unhex(digits: &str) -> Vec<u8> {
    let pairs = digits.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).expect("digits"));
    pairs.map(|pair| u8::from_str_radix(pair, 16).expect("a byte")).collect()
}

async fn client_at(address: std::net::SocketAddr) -> Client {
    Client::on(TcpStream::connect(address).await.expect("connects"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_api_requests_get_the_same_errors_as_from_dynamodb() {
    const PLAIN: &str = "application/json";
    const JSON: &str = "application/x-amz-json-1.0";
    let cluster = one_node(|_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    let error = |name: &str| {
        let kind = format!("com.amazon.coral.service#{name}");
        json!({ "__type": kind }).to_string()
    };
    let no_request = (404, "application/xml", "<UnknownOperationException/>\n".to_owned());
    let unknown = |kind| (400, kind, error("UnknownOperationException"));
    let not_json = |kind| (400, kind, error("SerializationException"));
    let tables = |kind| (200, kind, json!({"TableNames": ["music"]}).to_string());
    for (target, content_type, body, expected) in [
        ("DynamoDB_20120810.ListTables", "", "{}", no_request.clone()),
        ("DynamoDB_20120810.ListTables", "text/plain", "{}", no_request.clone()),
        ("DynamoDB_20120810.ListTables", "application/x-amz-json-1.1", "{}", no_request.clone()),
        ("DynamoDB_20120810.ListTables", "application/jsonasdf", "{}", no_request),
        ("DynamoDB_20120810.ListTables", PLAIN, "{}", tables(PLAIN)),
        ("DynamoDB_20120810.ListTables", "application/json;charset=utf-8", "{}", tables(PLAIN)),
        ("DynamoDB_20120810.ListTables", "application/x-amz-json-1.0 ; a", "{}", tables(JSON)),
        ("DynamoDB_20120810.ListTables", JSON, "list", not_json(JSON)),
        ("DynamoDB_20120810.ListTable", JSON, "{}", unknown(JSON)),
        ("DynamoDBStreams_20120810.ListTables", JSON, "{}", unknown(JSON)),
        ("ListTables", PLAIN, "{}", unknown(PLAIN)),
        ("ListTables", PLAIN, "list", not_json(PLAIN)),
        ("", "", "", unknown(PLAIN)),
    ] {
        let head =
            format!("POST / HTTP/1.1\r\nx-amz-target: {target}\r\ncontent-type: {content_type}");
        let answer = client.send(&head, body.as_bytes()).await;
        let kind = answer.header("content-type").expect("a type");
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        assert_eq!((answer.status, kind, text), expected, "{head} {body}");
        let id = answer.header("x-amzn-requestid").expect("an id");
        let is_id_char = |c: char| c.is_ascii_digit() || c.is_ascii_uppercase();
        assert!(id.len() == 52 && id.chars().all(is_id_char), "{id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_access_keys_requests_have_to_be_signed() {
    let key = [("STATOR_ACCESS_KEY_ID", "AKIDEXAMPLE"), ("STATOR_SECRET_ACCESS_KEY", "secret")];
    let key = key.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let keys =
        load(None, key, &Source::default(), MemoryDefaults::default()).expect("valid").access_keys;
    let cluster = one_node(|config| config.access_keys = keys.clone()).await;
    let mut client = Client::to(&cluster.node(0)).await;
    let refused = client.send(LIST, b"{}").await;
    let error = json!({
        "__type": "com.amazon.coral.service#MissingAuthenticationTokenException",
        "message": "Request is missing Authentication Token",
    });
    assert_eq!((refused.status, refused.json()), (400, error));
    let signed = format!(
        "{LIST}\r\nx-amz-date: 20261222T180000Z\r\nauthorization: AWS4-HMAC-SHA256 \
         Credential=AKIDEXAMPLE/20261222/a/dynamodb/aws4_request, SignedHeaders=host;x-amz-date;x-amz-target, Signature=00"
    );
    let refused = client.send(&signed, b"{}").await.json();
    assert_eq!(refused["__type"], "com.amazon.coral.service#InvalidSignatureException");
    // A large body is hashed on a separate thread.
    let refused = client.send(&signed, &vec![b' '; 1 << 20]).await.json();
    assert_eq!(refused["__type"], "com.amazon.coral.service#InvalidSignatureException");
    // Health checks need no key.
    assert_eq!(client.send("GET / HTTP/1.1", b"").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_are_compressed_in_both_directions() {
    let cluster = one_node(|_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    let head = format!("{DESCRIBE}\r\ncontent-encoding: gzip");
    let answer = client.send(&head, &unhex(GZIPPED)).await;
    assert_eq!(answer.json()["Table"]["TableName"], "music");
    assert_eq!(client.send(&head, b"{}").await.status, 400);

    let deflated = unhex("789cabae0500017500f9");
    let answer = client.send(&format!("{LIST}\r\ncontent-encoding: deflate"), &deflated).await;
    assert_eq!(answer.json(), json!({"TableNames": ["music"]}));

    let long = json!({"id": {"S": "long"}, "text": {"S": "a".repeat(100_000)}});
    client.ok("PutItem", json!({"TableName": "music", "Item": long})).await;
    let get = json!({"TableName": "music", "Key": {"id": {"S": "long"}}, "ConsistentRead": true});
    let head = "POST / HTTP/1.1\r\nx-amz-target: DynamoDB_20120810.GetItem";
    let plain = client.send(head, get.to_string().as_bytes()).await;
    assert_eq!((plain.header("content-encoding"), plain.json()), (None, json!({"Item": long})));
    let deflate = format!("{head}\r\naccept-encoding: deflate, gzip");
    let answer = client.send(&deflate, get.to_string().as_bytes()).await;
    assert_eq!((answer.header("content-encoding"), answer.body[0]), (Some("deflate"), 0x78));
    let head = format!("{head}\r\naccept-encoding: gzip");
    let answer = client.send(&head, get.to_string().as_bytes()).await;
    assert_eq!(answer.header("content-encoding"), Some("gzip"));
    assert!(answer.body.starts_with(&[0x1f, 0x8b]) && answer.body.len() < 10_000);
    let crc = crc32fast::hash(&answer.body).to_string();
    assert_eq!(
        answer.header("x-amz-crc32"),
        Some(crc.as_str()),
        "the CRC covers the compressed body"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_port_serves_only_http_and_shares_the_limits() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = stator_server::config::NodeConfig {
        data_dir: directory.path().join("data"),
        listen: ([127, 0, 0, 1], 0).into(),
        admin_listen: None,
        http_listen: Some(([127, 0, 0, 1], 0).into()),
        max_connections: 2,
        ..Default::default()
    };
    let sockets = stator_server::Sockets::bind(&config).await.expect("free ports");
    let node = Node::serve(config, sockets).await.expect("starts");
    node.wait_ready(TEST_TIMEOUT).await.expect("ready");
    let address = node.http().expect("it listens");
    let mut client = client_at(address).await;
    assert_eq!(client.ok("ListTables", json!({})).await, json!({"TableNames": []}));

    let mut grpc = TcpStream::connect(address).await.expect("connects");
    grpc.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("written");
    let mut answer = Vec::new();
    let _ = timeout(TEST_TIMEOUT, grpc.read_to_end(&mut answer)).await.expect("it closes");
    assert!(!answer.windows(3).any(|bytes| bytes == b"\0\0\0"), "no frames: {answer:?}");

    // The limit of two connections applies to both ports together.
    let mut second = Client::to(&node).await;
    assert_eq!(second.call("ListTables", &json!({})).await.status, 200);
    let mut third = client_at(address).await;
    let refused = third.call("ListTables", &json!({})).await;
    // On a slow machine, the first has become idle, and is closed for the third.
    if !refused.json()["__type"].as_str().is_some_and(|it| it.ends_with("#ThrottlingException")) {
        let read = timeout(TEST_TIMEOUT, client.stream.read(&mut [0])).await.expect("it closes");
        assert_eq!(read.ok(), Some(0));
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn allowed_origins_may_use_the_api() {
    let cluster = one_node(|config| config.cors = vec!["http://localhost:3000".to_owned()]).await;
    let mut client = Client::to(&cluster.node(0)).await;
    let origin = "origin: http://localhost:3000";
    let preflight = format!(
        "OPTIONS / HTTP/1.1\r\n{origin}\r\naccess-control-request-method: POST\r\n\
         access-control-request-headers: authorization,x-amz-target"
    );
    let answer = client.send(&preflight, b"").await;
    assert_eq!((answer.status, answer.body.len()), (200, 0));
    assert_eq!(answer.header("access-control-allow-origin"), Some("http://localhost:3000"));
    assert_eq!(answer.header("access-control-allow-headers"), Some("authorization,x-amz-target"));
    let answer = client.send(&format!("{LIST}\r\n{origin}"), b"{}").await;
    assert_eq!(answer.json(), json!({"TableNames": ["music"]}));
    assert_eq!(answer.header("access-control-allow-origin"), Some("http://localhost:3000"));
    for other in ["http://localhost:3001", "http://localhost:3000.example.com", "null"] {
        for head in [LIST, "OPTIONS / HTTP/1.1"] {
            // The node may close a connection whose request it has not read.
            let mut client = Client::to(&cluster.node(0)).await;
            let refused = client.send(&format!("{head}\r\norigin: {other}"), b"{}").await;
            assert_eq!(
                (refused.status, refused.header("access-control-allow-origin")),
                (400, None)
            );
        }
    }
}

/// Sends a text, closes the sending side, and returns all that the node answers.
async fn send_and_close(node: &Node, text: &str) -> String {
    let mut stream = tcp(node).await;
    stream.write_all(text.as_bytes()).await.expect("written");
    stream.shutdown().await.expect("closed");
    let mut answer = String::new();
    timeout(TEST_TIMEOUT, stream.read_to_string(&mut answer))
        .await
        .expect("in time")
        .expect("read");
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_sdks_do_not_send_are_answered() {
    let cluster = one_node(|config| config.cors = vec!["*".to_owned()]).await;
    let node = cluster.node(0);
    let get = r#"{"TableName":"music","Key":{"id":{"S":"absent"}}}"#;
    let head = LIST.replace("ListTables", "GetItem");
    let text = format!("{head}\r\nhost: node\r\ncontent-length: {}\r\n\r\n{get}", get.len());
    let answer = send_and_close(&node, &text).await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\n\r\n{}"), "{answer}");

    let answer = send_and_close(&node, "HEAD / HTTP/1.1\r\nhost: node\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\n\r\n"), "{answer}");

    for (length, status) in [(16 << 20, "100"), ((16 << 20) + 1, "413")] {
        let mut client = Client::to(&node).await;
        let text = format!("{head}\r\nexpect: 100-continue\r\ncontent-length: {length}\r\n\r\n");
        client.stream.write_all(text.as_bytes()).await.expect("written");
        let mut start = [0; 12];
        timeout(TEST_TIMEOUT, client.stream.read_exact(&mut start))
            .await
            .expect("in time")
            .expect("read");
        assert_eq!(String::from_utf8_lossy(&start), format!("HTTP/1.1 {status}"));
    }

    let from_page = format!("{LIST}\r\norigin: https://any.example");
    let answer = Client::to(&node).await.send(&from_page, b"{}").await;
    let allowed = answer.header("access-control-allow-origin");
    assert_eq!((answer.status, allowed), (200, Some("*")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_without_its_peers_is_not_healthy() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut config = stator_server::config::NodeConfig {
        data_dir: directory.path().join("data"),
        listen: ([127, 0, 0, 1], 0).into(),
        admin_listen: None,
        ..Default::default()
    };
    let sockets = stator_server::Sockets::bind(&config).await.expect("a free port");
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    config.listen = sockets.address().expect("bound");
    let founders = [config.listen, silent.local_addr().expect("bound")];
    config.initial_nodes = founders.iter().map(ToString::to_string).collect();
    let node = Node::serve(config, sockets).await.expect("starts");
    for method in ["GET", "HEAD"] {
        let answer = send_and_close(&node, &format!("{method} / HTTP/1.1\r\n\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    }
    drop(silent);
    node.shutdown().await;
}

/// The node parks an idle connection, and resumes it for the next request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_are_kept_while_they_are_idle() {
    let cluster = one_node(|_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    for _ in 0..2 {
        assert_eq!(client.send(LIST, b"{}").await.status, 200);
        sleep(Duration::from_millis(2500)).await;
    }
    // A request arrives in two parts, with a pause long enough to park the connection.
    assert_eq!(client.send(LIST, b"{}").await.status, 200);
    let text = format!("{LIST}\r\nhost: node\r\ncontent-length: 2\r\n\r\n{{}}");
    let (begin, end) = text.split_at(20);
    client.stream.write_all(begin.as_bytes()).await.expect("written");
    sleep(Duration::from_millis(2500)).await;
    client.stream.write_all(end.as_bytes()).await.expect("written");
    let answer = timeout(TEST_TIMEOUT, client.read()).await.expect("in time");
    assert_eq!(answer.json(), json!({"TableNames": ["music"]}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_and_endless_headers_are_cut_off() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let mut client = Client::to(&node).await;
    // Send byte by byte: at first, the request looks like the HTTP/2 preface.
    let text = format!("{LIST}\r\nhost: node\r\ncontent-length: 2\r\n\r\n{{}}");
    for letter in text.bytes() {
        client.stream.write_all(&[letter]).await.expect("written");
        client.stream.flush().await.expect("written");
    }
    assert_eq!(timeout(TEST_TIMEOUT, client.read()).await.expect("in time").status, 200);

    let endless = format!("{LIST}\r\nx: {}", "y".repeat(20_000));
    assert_eq!(Client::to(&node).await.send(&endless, b"").await.status, 431);

    let mut slow = tcp(&node).await;
    slow.write_all(LIST.as_bytes()).await.expect("written");
    let mut answer = Vec::new();
    let _ = timeout(TEST_TIMEOUT, slow.read_to_end(&mut answer)).await.expect("it closes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_do_not_keep_a_node_from_stopping() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let mut client = Client::to(&cluster.node(0)).await;
    assert_eq!(client.send(LIST, b"{}").await.status, 200);
    cluster.stop_without_warnings(0).await;
    let mut rest = Vec::new();
    assert_eq!(client.stream.read_to_end(&mut rest).await.ok(), Some(0), "closed gracefully");
}
