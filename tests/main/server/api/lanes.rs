//! Lanes as a client sees them: invalid input, limits and shutdown.

use bytes::BytesMut;
use stator_model::api::{GetItem, PutItem, Scan};
use stator_model::{AttributeValue, EncodedItem, Item, Request};
use stator_proto::lane::{self, CALLS_MAX, FRAME_BYTES_MAX, HELLO, Kind, Next, Reply};
use stator_server::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::in_process::{Cluster, TEST_TIMEOUT, call_patiently, get, put};
use crate::server::hostile::calls::one_node;
use crate::server::support::baseline::{Baseline, Rng};
use crate::server::support::raw_client::tcp;

/// Longer than the wait for a reply, so that no call ends by its timeout.
const CALL_TIMEOUT_MS: u32 = 2 * TEST_TIMEOUT.as_millis() as u32;

/// The client's end of a lane.
struct Lane {
    stream: TcpStream,
    input: BytesMut,
}

impl Lane {
    async fn to(node: &Node) -> Self {
        let mut stream = tcp(node).await;
        stream.write_all(&HELLO).await.expect("written");
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await.expect("a greeting");
        assert_eq!(hello, HELLO);
        Self { stream, input: BytesMut::new() }
    }

    async fn send(&mut self, number: u32, request: impl Into<Request>) {
        let mut out = BytesMut::new();
        assert_eq!(lane::put_call(&mut out, number, CALL_TIMEOUT_MS, "", request.into()), Ok(true));
        self.stream.write_all(&out).await.expect("written");
    }

    /// The next reply, or `None` once the node has closed the lane.
    async fn next(&mut self) -> Option<Reply> {
        loop {
            if let Next::Frame(frame) = lane::next(&mut self.input) {
                return Some(Reply::read(frame).expect("an answer"));
            }
            let read = timeout(TEST_TIMEOUT, self.stream.read_buf(&mut self.input)).await;
            if !matches!(read.expect("in time"), Ok(1..)) {
                return None;
            }
        }
    }
}

fn song(bytes: usize) -> PutItem {
    let value = AttributeValue::from("x".repeat(bytes));
    let item = Item::from([("id".to_owned(), "long".into()), ("text".to_owned(), value)]);
    let item = EncodedItem::encode(&item);
    PutItem { table_name: "music".into(), item, ..PutItem::default() }
}

fn read(id: &str) -> GetItem {
    let key = Item::from([("id".to_owned(), id.into())]);
    GetItem { table_name: "music".into(), key, consistent_read: true, ..GetItem::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_bytes_on_a_lane_do_no_harm() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let baseline = Baseline::of(&node);
    let mut rng = Rng(7);
    for round in 0..60_u32 {
        let mut lane = Lane::to(&node).await;
        let garbage = rng.bytes(1 << (round % 17));
        let mut bytes = garbage.clone();
        if round % 2 == 0 {
            // A frame with a valid length and random content.
            let length = garbage.len().min(FRAME_BYTES_MAX) as u32;
            bytes = [&length.to_le_bytes()[..], &garbage].concat();
        }
        // The node may close before it has read everything.
        let _ = lane.stream.write_all(&bytes).await;
        let _ = lane.stream.shutdown().await;
        while lane.next().await.is_some() {}
    }
    let mut halves = tcp(&node).await;
    halves.write_all(&HELLO[..4]).await.expect("written");
    drop(halves);
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lane_serves_small_requests_and_refuses_others() {
    let cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let mut lane = Lane::to(&node).await;
    lane.send(1, song(50_000)).await;
    assert_eq!(lane.next().await.map(|it| (it.number, it.kind)), Some((1, Kind::Answer)));
    lane.send(2, Scan { table_name: "music".into(), ..Scan::default() }).await;
    assert_eq!(lane.next().await.map(|it| (it.number, it.kind)), Some((2, Kind::Error)));
    // Write an item that is larger than a frame, then read it over the lane.
    call_patiently(&node, song(300_000)).await.expect("written");
    lane.send(3, read("long")).await;
    assert_eq!(lane.next().await.map(|it| (it.number, it.kind)), Some((3, Kind::TooLarge)));
    let mut ping = BytesMut::new();
    lane::put_ping(&mut ping, 4);
    lane.stream.write_all(&ping).await.expect("written");
    assert_eq!(lane.next().await.map(|it| (it.number, it.kind)), Some((4, Kind::Pong)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_says_goodbye_on_its_lanes() {
    let mut cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    let mut lane = Lane::to(&node).await;
    lane.send(1, read("song")).await;
    assert_eq!(lane.next().await.map(|it| it.kind), Some(Kind::Answer));
    drop(node);
    let stopped = tokio::spawn(async move { cluster.stop(0).await });
    assert_eq!(lane.next().await.map(|it| it.kind), Some(Kind::Goodbye));
    assert_eq!(lane.next().await, None);
    drop(lane);
    timeout(TEST_TIMEOUT, stopped).await.expect("in time").expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lane_over_the_connection_limit_gets_no_hello() {
    let cluster = one_node(|config| config.max_connections = 1).await;
    let node = cluster.node(0);
    let first = Lane::to(&node).await;
    let mut second = tcp(&node).await;
    second.write_all(&HELLO).await.expect("written");
    assert!(!matches!(second.read(&mut [0]).await, Ok(1..)), "the second lane must be closed");
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pings_are_answered_however_many_calls_wait() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    cluster.crash(1).await;
    cluster.crash(2).await;
    let node = cluster.node(0);
    let mut lane = Lane::to(&node).await;
    // Without a quorum, these writes stay pending.
    for number in 1..=CALLS_MAX as u32 + 10 {
        lane.send(number, song(10)).await;
    }
    let mut ping = BytesMut::new();
    lane::put_ping(&mut ping, 7_777);
    lane.stream.write_all(&ping).await.expect("written");
    let mut refused = 0;
    loop {
        let reply = lane.next().await.expect("still open");
        match reply.kind {
            Kind::Pong => break,
            Kind::Error => refused += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(refused >= 10, "calls over the limit must be refused: {refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_reads_nothing_does_not_keep_a_node_from_stopping() {
    let mut cluster = one_node(|_| {}).await;
    let node = cluster.node(0);
    call_patiently(&node, song(50_000)).await.expect("written");
    let mut lane = Lane::to(&node).await;
    for number in 1..=CALLS_MAX as u32 {
        lane.send(number, read("long")).await;
    }
    drop(node);
    cluster.stop_without_warnings(0).await;
    drop(lane);
}
