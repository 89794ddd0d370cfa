//! Malformed and abusive client traffic: the node refuses it, keeps serving and leaks nothing.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{BufMut, Bytes};
use prost::Message;
use stator_model::api::PutItem;
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::v1;
use stator_server::config::NodeConfig;
use stator_test_support::wait::Wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep, timeout};

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::support::baseline::{Baseline, Rng, metric};
use crate::server::support::raw_client::{RawClient, grpc_frame, raw_grpc_frame, status, tcp};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const PUT: &str = "/stator.v1.Stator/PutItem";

/// Writes `bytes`, then returns everything received until the node closes the connection.
async fn exchange(mut stream: TcpStream, bytes: &[u8]) -> Vec<u8> {
    // The node may close before it has read everything.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    read_until_closed(&mut stream).await
}

/// Reads until the node closes the connection.
async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut answer = Vec::new();
    let _ = timeout(TEST_TIMEOUT, stream.read_to_end(&mut answer)).await.expect("it closes");
    answer
}

fn put_request(id: &str) -> PutItem {
    let item = Item::from([("id".to_owned(), AttributeValue::from(id))]);
    let item = EncodedItem::encode(&item);
    PutItem { table_name: "music".into(), item, ..PutItem::default() }
}

pub(crate) async fn one_node(set_up: impl Fn(&mut NodeConfig)) -> Cluster {
    let cluster = Cluster::start(1, set_up).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_http2_does_no_harm() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let mut rng = Rng(1);
    for round in 0..40 {
        let garbage = rng.bytes(1 << (round % 14));
        exchange(tcp(&node).await, &garbage).await;
        exchange(tcp(&node).await, &[PREFACE, &garbage].concat()).await;
        // A valid SETTINGS frame, then frames of every type with random payloads.
        let mut frames = [PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat();
        for kind in 0..12 {
            let payload = rng.bytes(1 + (rng.0 % 40) as usize);
            frames.put_uint(payload.len() as u64, 3);
            frames.extend([kind, rng.bytes(1)[0]]);
            frames.put_u32(1 + 2 * (round as u32 % 4));
            frames.extend(payload);
        }
        exchange(tcp(&node).await, &frames).await;
        // A frame whose declared length exceeds the limit.
        exchange(tcp(&node).await, &[PREFACE, &[0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1]].concat())
            .await;
    }
    exchange(tcp(&node).await, b"GET / HTTP/1.1\r\nhost: node\r\n\r\n").await;
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_grpc_messages_are_refused() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let valid = v1::PutItemRequest::from(put_request("sound")).encode_to_vec();
    let raw_client = RawClient::to(&node).await;
    assert_eq!(raw_client.call(PUT, grpc_frame(&valid)).await.as_deref(), Some("0"));
    let length = u32::try_from(valid.len()).expect("short");
    let bodies = [
        ("nothing", Bytes::new()),
        ("half a frame", Bytes::from_static(&[0, 0, 0])),
        ("shorter than declared", raw_grpc_frame(0, length + 1, &valid)),
        ("the largest declared length", raw_grpc_frame(0, u32::MAX, &valid)),
        ("over the size limit", raw_grpc_frame(0, 21 << 20, &valid)),
        ("falsely flagged as compressed", raw_grpc_frame(1, length, &valid)),
        ("an unknown flag", raw_grpc_frame(7, length, &valid)),
        ("no protobuf", grpc_frame(&[0xff; 32])),
        ("half a message", grpc_frame(&valid[..valid.len() / 2])),
        ("two messages", [grpc_frame(&valid), grpc_frame(&valid)].concat().into()),
    ];
    for (what, body) in bodies {
        let status = raw_client.call(PUT, body).await;
        let refused = status.as_deref() != Some("0");
        assert!(refused || what == "two messages", "{what}: {status:?}");
    }
    for path in ["/stator.v1.Stator/Nothing", "/nothing", "//", "/stator.v1.Stator/PutItem/"] {
        assert_eq!(
            raw_client.call(path, grpc_frame(&valid)).await.as_deref(),
            Some("12"),
            "{path}"
        );
    }
    let mut rng = Rng(2);
    let methods = ["PutItem", "Query", "Scan", "BatchWriteItem", "CreateTable", "UpdateItem"];
    for round in 0..300 {
        let mut message = valid.clone();
        for _ in 0..1 + round % 4 {
            let position = (rng.next() % message.len() as u64) as usize;
            message[position] = rng.bytes(1)[0];
        }
        let path = format!("/stator.v1.Stator/{}", methods[round % methods.len()]);
        assert!(
            raw_client.call(&path, grpc_frame(&message)).await.is_some(),
            "an answer of some kind"
        );
        let garbage = rng.bytes(round);
        assert!(raw_client.call(&path, grpc_frame(&garbage)).await.is_some());
    }
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    raw_client.disconnect().await;
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_calls_use_bounded_memory() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let raw_client = RawClient::to(&node).await;
    // Each call declares 19 MB and sends 1 MB: 60 MB in total.
    let mut streams = Vec::new();
    for _ in 0..60 {
        let (answer, mut stream) = raw_client.open(PUT).await.expect("open");
        let _ = stream.send_data(raw_grpc_frame(0, 19 << 20, &vec![0; 1 << 20]), false);
        streams.push((tokio::spawn(answer), stream));
    }
    let wait = Wait::at_most(TEST_TIMEOUT);
    while !streams.iter().any(|(answer, _)| answer.is_finished()) {
        wait.again("nothing is refused").await;
    }
    assert!(metric(&node, "stator_reading_bytes") <= (20 << 20) + 64);
    // Others are served meanwhile.
    for n in 0..20 {
        let valid = v1::PutItemRequest::from(put_request(&format!("other-{n}"))).encode_to_vec();
        let other = RawClient::to(&node).await;
        assert_eq!(other.call(PUT, grpc_frame(&valid)).await.as_deref(), Some("0"));
        other.disconnect().await;
    }
    let mut refused = 0;
    for (answer, _stream) in streams {
        if answer.is_finished() {
            let answer = answer.await.expect("it ran").expect("an answer");
            assert_eq!(status(answer).await.as_deref(), Some("8"), "RESOURCE_EXHAUSTED");
            refused += 1;
        }
    }
    assert!(refused > 0);
    raw_client.disconnect().await;
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_slow_writers_do_not_block_a_small_put() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    // Each call declares 19 MB and sends 60 KB: 36 MB in total.
    let (mut raw_clients, mut streams) = (Vec::new(), Vec::new());
    let piece = raw_grpc_frame(0, 19 << 20, &vec![0; 60 << 10]);
    for _ in 0..200 {
        let raw_client = RawClient::to(&node).await;
        for _ in 0..3 {
            let (answer, mut stream) = raw_client.open(PUT).await.expect("open");
            let _ = stream.send_data(piece.clone(), false);
            streams.push((tokio::spawn(answer), stream));
        }
        raw_clients.push(raw_client);
    }
    // Small calls use up the budget that refused calls have released.
    let piece = raw_grpc_frame(0, 19 << 20, &[0; 1 << 10]);
    for raw_client in &raw_clients {
        let (answer, mut stream) = raw_client.open(PUT).await.expect("open");
        let _ = stream.send_data(piece.clone(), false);
        streams.push((tokio::spawn(answer), stream));
    }
    let wait = Wait::at_most(TEST_TIMEOUT);
    while !streams.iter().any(|(answer, _)| answer.is_finished()) {
        wait.again("no call was refused").await;
    }
    let full = metric(&node, "stator_reading_bytes");
    let other = RawClient::to(&node).await;
    for n in 0..20 {
        let item = Item::from([
            ("id".to_owned(), AttributeValue::from(n.to_string())),
            ("value".to_owned(), AttributeValue::from("x".repeat(40_000))),
        ]);
        let item = EncodedItem::encode(&item);
        let put = PutItem { table_name: "music".into(), item, ..PutItem::default() };
        let put = v1::PutItemRequest::from(put).encode_to_vec();
        let status = loop {
            let status = other.call(PUT, grpc_frame(&put)).await;
            if status.as_deref() != Some("8") {
                break status;
            }
            sleep(Duration::from_millis(5)).await;
        };
        assert_eq!(status.as_deref(), Some("0"));
        // The put must succeed before the slow calls time out.
        assert!(metric(&node, "stator_reading_bytes") > full / 2, "the put was delayed");
    }
    drop(streams);
    for raw_client in raw_clients.into_iter().chain([other]) {
        raw_client.disconnect().await;
    }
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn describe_calls_are_throttled_too() {
    let cluster = one_node(|config| config.max_in_flight_requests = 1).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let raw_clients =
        [RawClient::to(&node).await, RawClient::to(&node).await, RawClient::to(&node).await];
    for path in ["/stator.v1.Stator/DescribeRoutes", "/stator.v1.Stator/DescribeCluster"] {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let is_refused = async || {
            let calls =
                (0..600).map(|n| raw_clients[n % raw_clients.len()].call(path, grpc_frame(&[])));
            let answers = futures::future::join_all(calls).await;
            answers.iter().any(|status| status.as_deref() == Some("8"))
        };
        while !is_refused().await {
            assert!(Instant::now() < deadline, "{path} is never throttled");
        }
    }
    for raw_client in raw_clients {
        raw_client.disconnect().await;
    }
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_disconnect_during_calls_leak_nothing() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    for round in 0..5 {
        let raw_client = RawClient::to(&node).await;
        for n in 0..400 {
            // The node closes a connection that resets too many streams.
            let Some((_answer, mut stream)) = raw_client.open(PUT).await else { break };
            let id = format!("gone-{round}-{n}");
            let valid = grpc_frame(&v1::PutItemRequest::from(put_request(&id)).encode_to_vec());
            // Complete, truncated and cancelled calls in turn.
            let _ = match n % 3 {
                0 => stream.send_data(valid, true),
                1 => stream.send_data(valid.slice(..valid.len() / 2), false),
                _ => {
                    stream.send_reset(h2::Reason::CANCEL);
                    Ok(())
                }
            };
        }
        sleep(Duration::from_millis(2 * round)).await;
        raw_client.disconnect().await;
    }
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_throttled_and_others_are_served() {
    let cluster = one_node(|config| config.max_in_flight_requests = 4).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let throttled = metric(&node, "stator_throttled_total");
    let mut floods = Vec::new();
    for number in 0..4 {
        let raw_client = RawClient::to(&node).await;
        floods.push(tokio::spawn(async move {
            for round in 0..4 {
                let calls = (0..300).map(|n| {
                    let id = format!("flood-{number}-{round}-{n}");
                    let valid = v1::PutItemRequest::from(put_request(&id)).encode_to_vec();
                    raw_client.call(PUT, grpc_frame(&valid))
                });
                for status in futures::future::join_all(calls).await {
                    assert!(matches!(status.as_deref(), Some("0" | "8")), "{status:?}");
                }
            }
            raw_client.disconnect().await;
        }));
    }
    for n in 0..10 {
        put(&node, "music", &format!("beside-{n}"), "there").await;
    }
    for flood in floods {
        flood.await.expect("it ended");
    }
    assert!(metric(&node, "stator_throttled_total") > throttled, "nothing was refused");
    assert_eq!(get(&node, "music", "beside-9").await.as_deref(), Some("there"));
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_connections_does_not_lock_out_peers() {
    let mut cluster = Cluster::start(3, |config| config.max_connections = 3).await;
    cluster.create_table("music").await;
    let path = "/stator.v1.Stator/ListTables";
    let mut held = Vec::new();
    for number in 0..2 {
        let node = cluster.node(number);
        let (mut served, mut refused) = (0, 0);
        for _ in 0..40 {
            let raw_client = RawClient::to(&node).await;
            match raw_client.call(path, grpc_frame(&[])).await.as_deref() {
                Some("0") => served += 1,
                Some("8") => refused += 1,
                other => panic!("{other:?}"),
            }
            held.push(raw_client);
        }
        assert_eq!((served, refused), (3, 37));
        // Add many connections that never send a request.
        for _ in 0..300 {
            let mut stream = tcp(&node).await;
            let _ = stream.write_all(PREFACE).await;
            held.push(RawClient {
                send: held[0].send.clone(),
                task: tokio::spawn(hold_open(stream)),
            });
        }
    }
    cluster.crash(2).await;
    put(&cluster.node(0), "music", "song", "while one is away").await;
    cluster.restart(2).await;
    cluster.wait_ready().await;
    let late = get(&cluster.node(2), "music", "song").await;
    assert_eq!(late.as_deref(), Some("while one is away"));
    for raw_client in held {
        raw_client.disconnect().await;
    }
    cluster.wait_equal().await;
}

/// Holds a connection until the other side closes it.
async fn hold_open(mut stream: TcpStream) {
    let mut received = Vec::new();
    let _ = stream.read_to_end(&mut received).await;
}

/// Sends pings without reading the replies, until the node closes. Counts the bytes sent in
/// `written`.
async fn ping_without_reading(stream: TcpStream, written: &AtomicUsize) {
    let mut pending = [PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat();
    loop {
        let Ok(()) = stream.writable().await else { return };
        match stream.try_write(&pending) {
            Ok(taken) => {
                written.fetch_add(taken, Ordering::Relaxed);
                pending.drain(..taken);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
        while pending.len() < 64 << 10 {
            // A PING frame, which requires a reply.
            pending.extend([0, 0, 8, 6, 0, 0, 0, 0, 0]);
            pending.extend([7; 8]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_reads_nothing_can_still_be_evicted() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(1).expect("the smallest buffer");
    let stream = socket.connect(node.listening().expect("it listens")).await.expect("connects");
    let written = Arc::new(AtomicUsize::new(0));
    let count = written.clone();
    let hostile = tokio::spawn(async move { ping_without_reading(stream, &count).await });
    // Wait until the node stops reading because its send buffer is full.
    let mut previous = 0;
    loop {
        sleep(Duration::from_millis(200)).await;
        let now = written.load(Ordering::Relaxed);
        if now > 0 && now == previous {
            break;
        }
        previous = now;
    }
    assert!(!hostile.is_finished(), "it was not closed yet");
    // The connection has sent no request yet, so new connections evict it.
    let mut others = Vec::new();
    for _ in 0..300 {
        others.push(tcp(&node).await);
    }
    timeout(TEST_TIMEOUT, hostile).await.expect("it is closed").expect("it ran");
    drop(others);
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_port_survives_malformed_requests() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let admin = node.admin().expect("an admin port");
    let connect = || async { TcpStream::connect(admin).await.expect("connects") };
    let mut rng = Rng(3);
    let long = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(1 << 20));
    let header = format!("GET /livez HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(1 << 20));
    let many = format!("GET /livez HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(10_000));
    let requests: [&[u8]; 10] = [
        b"",
        b"\0\0\0\0",
        PREFACE,
        b"GET\r\n\r\n",
        b"GET /livez HTTP/9.9\r\n\r\n",
        b"POST /metrics HTTP/1.1\r\ncontent-length: 18446744073709551616\r\n\r\n",
        b"POST /livez HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\nffffffffffffffff\r\n",
        long.as_bytes(),
        header.as_bytes(),
        many.as_bytes(),
    ];
    for request in requests {
        let answer = exchange(connect().await, request).await;
        assert!(!answer.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(request));
        let garbage = rng.bytes(3000);
        exchange(connect().await, &garbage).await;
        let mut valid = connect().await;
        valid.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("written");
        let answer = read_until_closed(&mut valid).await;
        assert!(answer.starts_with(b"HTTP/1.1 200"));
    }
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    baseline.assert_restored(&node).await;
}
