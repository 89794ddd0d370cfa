//! Invalid peer traffic: the node refuses it, and its Raft groups keep working.

use bytes::{Bytes, BytesMut};
use prost::Message;
use stator_proto::lane::{PEER_HELLO, put_batch};
use stator_proto::metadata::PEER_LANE;
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::peer_frame::Frame;
use stator_server::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::membership::peers::Sender;
use crate::server::support::baseline::{Baseline, Rng};
use crate::server::support::raw_client::tcp;

/// The wire format of a Raft message.
#[derive(Clone, PartialEq, Message)]
struct RaftMessage {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(uint64, tag = "3")]
    from: u64,
    #[prost(uint64, tag = "4")]
    term: u64,
    #[prost(uint64, tag = "5")]
    log_term: u64,
    #[prost(uint64, tag = "6")]
    index: u64,
    #[prost(message, repeated, tag = "7")]
    entries: Vec<RaftEntry>,
    #[prost(uint64, tag = "8")]
    commit: u64,
    #[prost(bool, tag = "10")]
    reject: bool,
    #[prost(uint64, tag = "11")]
    reject_hint: u64,
    #[prost(bytes, tag = "12")]
    context: Vec<u8>,
    #[prost(uint64, tag = "13")]
    request_snapshot: u64,
}

#[derive(Clone, PartialEq, Message)]
struct RaftEntry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes, tag = "4")]
    data: Vec<u8>,
}

const HEARTBEAT: i32 = 8;
const APPEND: i32 = 3;

async fn statuses(node: &Node, from: &Sender) -> Vec<wire::GroupStatus> {
    let mut client = from.client(node).await;
    let all = client.replica_status(wire::ReplicaStatusRequest::default()).await;
    all.expect("statuses").into_inner().groups
}

/// Sends `hello` and the batches, and waits until the node has read them all.
pub(crate) async fn send(
    node: &Node,
    from: &Sender,
    hello: wire::Hello,
    batches: Vec<Vec<wire::GroupMessage>>,
) {
    let (frames, outgoing) = mpsc::channel(4);
    let mut client = from.client(node).await;
    let feed = tokio::spawn(async move {
        let frame = |frame| wire::PeerFrame { frame: Some(frame) };
        let _ = frames.send(frame(Frame::Hello(hello))).await;
        for messages in batches {
            let _ = frames
                .send(frame(Frame::Batch(wire::MessageBatch { messages, ..Default::default() })))
                .await;
        }
    });
    if let Ok(answer) = client.messages(ReceiverStream::new(outgoing)).await {
        // The answer stream ends once the node has read every frame.
        let _ = timeout(TEST_TIMEOUT, answer.into_inner().message()).await.expect("it ends");
    }
    feed.await.expect("fed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_raft_messages_stop_no_replica() {
    let cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    let node = cluster.node(1);
    let baseline = Baseline::of_connected(&cluster, &node).await;
    let from = Sender::of(&cluster, 0);
    let hello = from.hello();
    let statuses = statuses(&node, &from).await;
    let message = |group: u64, payload: Vec<u8>, class: i32| wire::GroupMessage {
        group,
        from_replica: 1,
        to_replica: 2,
        message: Bytes::from(payload),
        message_class: class,
    };
    let mut batches = Vec::new();
    for status in &statuses {
        let valid = RaftMessage {
            kind: APPEND,
            to: 2,
            from: 1,
            term: status.term,
            log_term: status.term,
            index: status.last_index,
            commit: status.commit_index,
            ..RaftMessage::default()
        };
        let huge = [1 << 62, (1 << 62) + 1, u64::MAX - 1, u64::MAX];
        let mut absurd = Vec::new();
        for number in huge {
            absurd.push(RaftMessage { term: number.max((1 << 62) + 1), ..valid.clone() });
            absurd.push(RaftMessage { index: number, ..valid.clone() });
            absurd.push(RaftMessage { commit: number.max((1 << 62) + 1), ..valid.clone() });
            absurd.push(RaftMessage { kind: HEARTBEAT, commit: number, ..valid.clone() });
            absurd.push(RaftMessage { log_term: number, ..valid.clone() });
            absurd.push(RaftMessage { from: number, ..valid.clone() });
            absurd.push(RaftMessage { to: number, ..valid.clone() });
            let entry = RaftEntry { term: number, index: number, ..RaftEntry::default() };
            absurd.push(RaftMessage { entries: vec![entry; 3], ..valid.clone() });
            let next = status.last_index + 1;
            let entry = RaftEntry { term: number, index: next, ..RaftEntry::default() };
            absurd.push(RaftMessage { entries: vec![entry.clone()], ..valid.clone() });
            let entry = RaftEntry { kind: 2, term: status.term, ..entry };
            absurd.push(RaftMessage { entries: vec![entry], ..valid.clone() });
        }
        absurd.extend((-1..25).map(|kind| RaftMessage { kind, term: 0, ..valid.clone() }));
        let wrapped = absurd.iter().map(|absurd| message(status.group, absurd.encode_to_vec(), 2));
        batches.push(wrapped.collect());
    }
    let mut rng = Rng(7);
    for round in 0..200 {
        let group = statuses[round % statuses.len()].group;
        let payload = rng.bytes(round);
        batches.push(vec![
            message(group, payload.clone(), (round % 5) as i32),
            message(rng.next(), payload, 1),
        ]);
    }
    send(&node, &from, hello.clone(), batches).await;

    // Invalid or missing hello frames.
    let invalid_hellos = [
        wire::Hello { cluster_id: "another".into(), ..hello.clone() },
        wire::Hello { node_id: 2, ..hello.clone() },
        wire::Hello { incarnation: 1, ..hello.clone() },
        wire::Hello { format_version: 0, ..hello.clone() },
    ];
    for invalid_hello in invalid_hellos {
        let mut client = from.client(&node).await;
        let frame = wire::PeerFrame { frame: Some(Frame::Hello(invalid_hello)) };
        client.messages(tokio_stream::once(frame)).await.expect_err("refused");
    }
    let nothing = wire::PeerFrame { frame: None };
    from.client(&node).await.messages(tokio_stream::once(nothing)).await.expect_err("no hello");
    let mut client = from.client(&node).await;
    let silent = timeout(TEST_TIMEOUT, client.messages(tokio_stream::pending())).await;
    let refused = silent.expect("the node stops waiting").expect_err("no hello");
    assert_eq!(refused.code(), Code::DeadlineExceeded, "{refused}");
    drop(client);

    for number in 0..3 {
        put(&cluster.node(number), "music", "song", "still served").await;
        assert_eq!(get(&cluster.node(number), "music", "song").await.unwrap(), "still served");
    }
    cluster.wait_equal().await;
    baseline.assert_restored(&node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_peer_calls_change_nothing() {
    let cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "song", "kept").await;
    let node = cluster.node(1);
    let baseline = Baseline::of_connected(&cluster, &node).await;
    let from = Sender::of(&cluster, 0);
    let replicas = statuses(&node, &from).await;
    let mut rng = Rng(9);
    let mut client = from.client(&node).await;
    for round in 0..200 {
        // If the random bytes happen to decode as a request, send that too.
        let bytes = rng.bytes(round);
        if let Ok(request) = wire::ForwardRequest::decode(bytes.as_slice()) {
            let _ = client.forward(request).await;
        }
        let forward = wire::ForwardRequest {
            operation: (round % 16) as i32,
            request: bytes.into(),
            request_id: "\n\u{7f}".repeat(round % 50),
            deadline_ms: if round % 2 == 0 { u32::MAX } else { 0 },
            target: Some(wire::PartitionTarget {
                group: replicas[round % replicas.len()].group,
                generation: replicas[0].generation,
            }),
            page_bytes_max: u64::MAX,
            leader_node_id: rng.next() % 5,
            returns_usage: round % 3 == 0,
            needs_leader: round % 5 == 0,
            allows_stale: round % 7 == 0,
            trace_parent: String::new(),
            call: Default::default(),
            sender_term: None,
        };
        client.forward(forward).await.expect("an answer of some kind");
    }
    let group = replicas.last().expect("a replica").group;
    let removal = |group, replica_id| wire::RemoveReplicasRequest {
        replicas: vec![wire::ReplicaName { group, replica_id }],
    };
    for replica_id in [0, 1, 3, u64::MAX] {
        let remove = removal(group, replica_id);
        client.remove_replicas(remove).await.expect_err("another node's replica");
    }
    client.remove_replicas(removal(0, 2)).await.expect_err("the catalog cannot be removed");
    let many = wire::RemoveReplicasRequest { replicas: vec![Default::default(); 257] };
    client.remove_replicas(many).await.expect_err("too many at once");
    for specs in [vec![wire::ReplicaSpec::default()], vec![Default::default(); 257]] {
        let ensure = wire::EnsureReplicasRequest { specs };
        client.ensure_replicas(ensure).await.expect_err("invalid specs");
    }
    let groups: Vec<u64> = (0..10_000).collect();
    let status = client.replica_status(wire::ReplicaStatusRequest { groups }).await;
    assert!(status.expect("the local replicas").into_inner().groups.len() <= replicas.len());
    assert_eq!(get(&node, "music", "song").await.as_deref(), Some("kept"));
    drop(client);
    cluster.wait_equal().await;
    baseline.assert_restored(&node).await;
}

/// Opens a message stream, and a lane for its batches.
async fn lane(node: &Node, from: &Sender) -> (TcpStream, Streaming<wire::PeerFrame>) {
    let hello = wire::PeerFrame { frame: Some(Frame::Hello(from.hello())) };
    let frames = tokio_stream::once(hello).chain(tokio_stream::pending());
    let answer = from.client(node).await.messages(frames).await.expect("accepted");
    let ticket = answer.metadata().get(PEER_LANE).and_then(|ticket| ticket.to_str().ok());
    let ticket = u64::from_str_radix(ticket.expect("a ticket"), 16).expect("a number");
    let mut lane = tcp(node).await;
    lane.write_all(&PEER_HELLO).await.expect("written");
    lane.write_u64_le(ticket).await.expect("written");
    (lane, answer.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_peer_lane_ends_its_stream() {
    let cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    let node = cluster.node(1);
    let from = Sender::of(&cluster, 0);
    let mut no_ticket = tcp(&node).await;
    no_ticket.write_all(&PEER_HELLO).await.expect("written");
    no_ticket.write_u64_le(1 << 40).await.expect("written");
    assert_eq!(no_ticket.read(&mut [0]).await.ok(), Some(0), "an unknown ticket closes the lane");
    let mut rng = Rng(11);
    for round in 0..20 {
        let (mut lane, mut stream) = lane(&node, &from).await;
        let valid = wire::MessageBatch::default();
        let mut bytes = BytesMut::new();
        put_batch(&mut bytes, &valid);
        let garbage = rng.bytes(1 + round);
        match round % 3 {
            0 => bytes.extend(u32::MAX.to_le_bytes()),
            1 => bytes.extend((garbage.len() as u32).to_le_bytes().iter().chain(&[0xff; 64])),
            _ => {}
        }
        lane.write_all(&bytes).await.expect("written");
        drop(lane);
        let end = timeout(TEST_TIMEOUT, stream.message()).await.expect("the stream ends with it");
        assert!(!matches!(end, Ok(Some(_))), "{end:?}");
    }
    put(&node, "music", "song", "still served").await;
    cluster.wait_equal().await;
}
