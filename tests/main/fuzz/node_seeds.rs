//! Seeds of the targets that run a node: sequences of calls by clients and nodes.

use bytes::{Bytes, BytesMut};
use prost::Message;
use stator_model::api::{
    BatchGetItem, BatchWriteItem, CreateTable, DeleteItem, DeleteTable, DescribeTable, GetItem,
    KeysAndAttributes, ListTables, PutItem, Query, Scan, UpdateItem, WriteRequest,
};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::{AttributeValue, EncodedItem, Item, Request};
use stator_proto::lane::{put_call, put_ping};
use stator_proto::operation::encode_request;
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::{peer_frame, snapshot_frame};
use stator_proto::v1;
use stator_storage::machine::{AppliedMark, GroupId};
use stator_storage::partition::{Counters, SnapshotHeader};

use super::format_seeds::Seed;
use super::replica_seeds::{HEARTBEAT, RaftMessage, snapshot_message};
use super::targets::calls::{Call, Calls, Header};
use super::targets::peers::GROUP;

const TABLE: &str = "music";

fn key(number: i32) -> Item {
    Item::from([("p".to_owned(), "key".into()), ("s".to_owned(), number.into())])
}

fn item(number: i32) -> EncodedItem {
    let mut item = key(number);
    item.insert("l".into(), AttributeValue::L(vec!["x".into(), 1.into()]));
    EncodedItem::encode(&item)
}

fn call(method: u32, messages: Vec<Vec<u8>>) -> Call {
    Call { method, headers: Vec::new(), messages: messages.into_iter().map(Bytes::from).collect() }
}

/// Returns the call of an operation. The operations are the first methods, in order.
fn operation(request: impl Into<Request>) -> Call {
    let (operation, bytes) = encode_request(request.into()).expect("a request");
    call(operation as u32 - 1, vec![bytes.to_vec()])
}

fn with_headers(mut call: Call, headers: &[(u32, &str)]) -> Call {
    let header = |(name, value): &(u32, &str)| Header {
        name: *name,
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    call.headers = headers.iter().map(header).collect();
    call
}

pub(super) fn all() -> Vec<Seed> {
    let seed = |target| {
        move |(name, calls): (&'static str, Vec<Call>)| {
            (target, name, Calls { calls }.encode_to_vec())
        }
    };
    let clients = clients().into_iter().map(seed("clients"));
    clients.chain(peers().into_iter().map(seed("peers"))).collect()
}

fn clients() -> Vec<(&'static str, Vec<Call>)> {
    let id = KeyAttribute { name: "id".into(), key_type: KeyType::S };
    let put =
        |number| PutItem { table_name: TABLE.into(), item: item(number), ..PutItem::default() };
    let query = Query {
        table_name: TABLE.into(),
        key_condition_expression: "p = :p AND s > :s".into(),
        expression_attribute_values: [(":p".to_owned(), "key".into()), (":s".to_owned(), 0.into())]
            .into(),
        limit: Some(1),
        ..Query::default()
    };
    let scan = Scan { table_name: TABLE.into(), limit: Some(2), ..Scan::default() };
    let get = GetItem {
        table_name: TABLE.into(),
        key: key(1),
        consistent_read: true,
        projection_expression: Some("l[0]".into()),
        ..GetItem::default()
    };
    let update = UpdateItem {
        table_name: TABLE.into(),
        key: key(1),
        update_expression: Some("SET n = :n".into()),
        expression_attribute_values: [(":n".to_owned(), 7.into())].into(),
        ..UpdateItem::default()
    };
    let delete = DeleteItem {
        table_name: TABLE.into(),
        key: key(1),
        condition_expression: Some("attribute_exists(p)".into()),
        ..DeleteItem::default()
    };
    let writes = vec![WriteRequest::Put(item(3)), WriteRequest::Delete(key(4))];
    let keys = KeysAndAttributes { keys: vec![key(3)], ..KeysAndAttributes::default() };
    let (_, pages) = encode_request(query.clone().into()).expect("a request");
    let routes = v1::DescribeRoutesRequest { table_name: TABLE.into() };
    vec![
        (
            "tables",
            vec![
                operation(CreateTable {
                    table_name: "films".into(),
                    key_schema: KeySchema::new(id, None),
                    partitions: Some(1),
                    deletion_protection: false,
                    stream: None,
                    global_indexes: Vec::new(),
                }),
                operation(DescribeTable { table_name: "films".into() }),
                operation(ListTables::default()),
            ],
        ),
        ("protected", vec![operation(DeleteTable { table_name: TABLE.into() })]),
        (
            "items",
            vec![operation(put(1)), operation(get.clone()), operation(update), operation(delete)],
        ),
        ("pages", vec![operation(put(1)), operation(put(2)), operation(query), operation(scan)]),
        ("streams", vec![operation(put(1)), operation(put(2)), call(13, vec![pages.to_vec()])]),
        (
            "batches",
            vec![
                operation(BatchWriteItem {
                    request_items: [(TABLE.to_owned(), writes)].into(),
                    ..BatchWriteItem::default()
                }),
                operation(BatchGetItem { request_items: [(TABLE.to_owned(), keys)].into() }),
            ],
        ),
        (
            "cluster",
            vec![
                call(15, vec![routes.encode_to_vec()]),
                call(16, vec![Vec::new()]),
                call(17, vec![v1::VerifyPartitionRequest { group: 1 << 32 }.encode_to_vec()]),
            ],
        ),
        ("lane", vec![call(18, lane(get.clone()))]),
        (
            "headers",
            vec![with_headers(
                operation(get),
                &[(0, "name"), (1, "100"), (2, "50m"), (3, "nothing")],
            )],
        ),
    ]
}

/// A read and a ping, split in the middle of a frame.
fn lane(get: GetItem) -> Vec<Vec<u8>> {
    let mut frames = BytesMut::new();
    assert_eq!(put_call(&mut frames, 1, 250, "fuzz", get.into()), Ok(true));
    put_ping(&mut frames, 2);
    let rest = frames.split_off(9);
    vec![frames.to_vec(), rest.to_vec()]
}

fn peers() -> Vec<(&'static str, Vec<Call>)> {
    let hello = wire::Hello { format_version: 1, node_id: 2, incarnation: 7, ..Default::default() };
    let heartbeat =
        RaftMessage { kind: HEARTBEAT, to: 1, from: 2, term: 6, commit: 10, ..Default::default() };
    let message = wire::GroupMessage {
        group: GROUP,
        from_replica: 2,
        to_replica: 1,
        message: heartbeat.encode_to_vec().into(),
        message_class: wire::MessageClass::Control.into(),
    };
    let batch = wire::MessageBatch { messages: vec![message], ..Default::default() };
    let on_a_lane = call(10, vec![batch.encode_to_vec()]);
    let frame = |frame| wire::PeerFrame { frame: Some(frame) }.encode_to_vec();
    let get = GetItem {
        table_name: "films".into(),
        key: [("id".to_owned(), "song".into())].into(),
        ..GetItem::default()
    };
    let (operation, request) = encode_request(get.into()).expect("a request");
    let forward = wire::ForwardRequest {
        needs_leader: false,
        allows_stale: false,
        operation: operation.into(),
        request,
        request_id: "name".into(),
        deadline_ms: 100,
        target: Some(wire::PartitionTarget { group: GROUP, generation: 1 }),
        page_bytes_max: 0,
        leader_node_id: 0,
        returns_usage: true,
        trace_parent: String::new(),
        call: Default::default(),
        sender_term: None,
    };
    let join = wire::JoinRequest {
        address: "127.0.0.1:2".into(),
        zone: "a".into(),
        version: "1".into(),
        incarnation: 8,
        ..Default::default()
    };
    let sum =
        wire::SumReplicaRequest { group: GROUP, index: 10, last_hash: 9, ..Default::default() };
    let report =
        wire::TellComparisonRequest { group: GROUP, compared_at: 10, ..Default::default() };
    let compare = wire::ComparePartitionRequest { group: GROUP, deadline_ms: 10 };
    let status = || wire::ReplicaStatusRequest { groups: vec![GROUP] }.encode_to_vec();
    let removed = vec![wire::ReplicaName { group: 5 << 32, replica_id: 1 }];
    let remove = wire::RemoveReplicasRequest { replicas: removed };
    vec![
        (
            "messages",
            vec![call(
                0,
                vec![
                    frame(peer_frame::Frame::Hello(hello)),
                    frame(peer_frame::Frame::Batch(batch)),
                ],
            )],
        ),
        ("lane", vec![on_a_lane]),
        ("forward", vec![call(1, vec![forward.encode_to_vec()])]),
        (
            "replicas",
            vec![call(2, vec![ensure().encode_to_vec()]), call(3, vec![remove.encode_to_vec()])],
        ),
        ("join", vec![call(4, vec![join.encode_to_vec()])]),
        ("status", vec![call(5, vec![status()])]),
        ("snapshot", vec![call(6, snapshot())]),
        (
            "comparison",
            vec![
                call(7, vec![compare.encode_to_vec()]),
                call(8, vec![sum.encode_to_vec()]),
                call(9, vec![report.encode_to_vec()]),
            ],
        ),
        ("stranger", vec![with_headers(call(5, vec![status()]), &[(1, "3"), (4, "1"), (5, "ff")])]),
    ]
}

/// A group that does not exist yet.
fn ensure() -> wire::EnsureReplicasRequest {
    let id = KeyAttribute { name: "id".into(), key_type: KeyType::S };
    let spec = wire::ReplicaSpec {
        group: 5 << 32,
        replica_id: 1,
        table_name: "books".into(),
        key_schema: Some(KeySchema::new(id, None).into()),
        table_id: 5,
        first_hash: 0,
        last_hash: u64::MAX,
        generation: 1,
        members: vec![wire::Member { replica_id: 1, node_id: 1, rank: 0 }],
        learners: Vec::new(),
        version: 0,
        is_split: false,
    };
    wire::EnsureReplicasRequest { specs: vec![spec] }
}

/// A snapshot without items. The target adds the checksums.
fn snapshot() -> Vec<Vec<u8>> {
    let first = SnapshotHeader {
        id: 7,
        group: GroupId(GROUP),
        table_id: 1000,
        hash_start: 0,
        hash_end: u64::MAX,
        generation: 1,
        mark: AppliedMark::new(100, 9, vec![2, 1]),
        highest_stamp: 0,
        counters: Counters::default(),
    };
    let first = first.encode();
    let header = wire::SnapshotHeader {
        snapshot_id: format!("{GROUP:016x}-{:016x}", 7),
        format_version: 1,
        group: GROUP,
        from_replica: 2,
        to_replica: 1,
        index: 100,
        term: 9,
        generation: 1,
        message: RaftMessage { to: 1, from: 2, term: 9, ..snapshot_message(&[2, 1], &first) }
            .encode_to_vec()
            .into(),
    };
    let chunk = wire::SnapshotChunk { number: 0, data: first.slice(..first.len() - 4), crc32: 0 };
    let end = wire::SnapshotEnd { chunks: 1, applied_index: 100 };
    let frames = [
        snapshot_frame::Frame::Header(header),
        snapshot_frame::Frame::Chunk(chunk),
        snapshot_frame::Frame::End(end),
    ];
    frames.map(|frame| wire::SnapshotFrame { frame: Some(frame) }.encode_to_vec()).into()
}
