//! Seeds that are created by the code that writes the formats.

use bytes::{Bytes, BytesMut};
use stator_model::api::{
    BatchGetItem, BatchWriteItem, CreateTable, GetItem, GetItemAnswer, KeysAndAttributes, PutItem,
    Query, QueryAnswer, Scan, UpdateItem, WriteRequest,
};
use stator_model::key::Key;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, StreamView};
use stator_model::{Answer, AttributeValue, EncodedItem, Item, Number, Request};
use stator_proto::lane;
use stator_proto::operation::{encode_answer, encode_request};
use stator_storage::configuration::{Change, NodeId};
use stator_storage::item::{Region, Stamp, StoredItem};
use stator_storage::key::EngineKey;
use stator_storage::machine::{AppliedMark, GroupId};
use stator_storage::partition::transactions::records::Record as _;
use stator_storage::partition::transactions::{AttemptId, Intent, Lock, Owner};
use stator_storage::partition::trigger::TableTrigger;
use stator_storage::partition::{
    AppliedRecord, ChangePosition, Counters, Expiry, ItemChange, Member, PartitionSpec,
    ReplicaState, Settings, SnapshotHeader, Stream, TableSettings,
};

pub(super) type Seed = (&'static str, &'static str, Vec<u8>);

fn item() -> Item {
    let text = |text: &str| AttributeValue::from(text);
    let inner =
        Item::from([("x".to_owned(), AttributeValue::L(vec![text("y"), AttributeValue::Null]))]);
    Item::from([
        ("p".to_owned(), text("key")),
        ("s".to_owned(), "-12.5e-3".parse::<Number>().expect("a number").into()),
        ("b".to_owned(), Bytes::from_static(&[0, 255]).into()),
        ("t".to_owned(), true.into()),
        ("ss".to_owned(), AttributeValue::Ss(["a".to_owned(), "b".to_owned()].into())),
        ("ns".to_owned(), AttributeValue::Ns([Number::from(1u64), Number::from(2u64)].into())),
        ("bs".to_owned(), AttributeValue::Bs([Bytes::from_static(b"z")].into())),
        ("m".to_owned(), inner.into()),
    ])
}

fn schema() -> KeySchema {
    let attribute = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
    KeySchema::new(attribute("p", KeyType::S), Some(attribute("s", KeyType::N)))
}

/// Removes the checksum of a record, because the target adds it.
fn without_checksum(record: &Bytes) -> Vec<u8> {
    record[..record.len() - 4].to_vec()
}

/// Encodes a change with the key that the target uses.
fn change(item: &Bytes, image: &EncodedItem) -> Bytes {
    let change = ItemChange {
        key: item.clone(),
        existed: true,
        exists: true,
        by_itself: false,
        is_conflict: false,
        beats: false,
        is_silent: false,
        wall_ms: 1 << 40,
        stamp: Stamp { time: 1 << 39, region: Region::new("eu-1").expect("a name") },
        old: Some(image.clone()),
        new: Some(image.clone()),
        commit: None,
    };
    change.encode(&ChangePosition { index: 7, ordinal: 1 }.key(GroupId(7)))
}

fn settings() -> Settings {
    let stream = |label, last| Stream { label, view: StreamView::NewImage, first: 3, last };
    let expiry = Expiry { attribute: "ends".to_owned(), is_queued: false };
    Settings {
        version: 3,
        streams: vec![stream(1, Some(9)), stream(2, None)],
        expiry: Some(expiry),
        ..Settings::default()
    }
}

fn with_trigger() -> Settings {
    let triggers = vec![TableTrigger { id: 4, stream: Some(2), starts_at_oldest: true }];
    settings().take_up(&TableSettings { version: 4, triggers, ..TableSettings::default() }, 9, 0)
}

pub(super) fn all() -> Vec<Seed> {
    let encoded = EncodedItem::encode(&item());
    let key = Key::of_item(&schema(), &item()).expect("a key");
    let value = stator_model::codec::value_to_bytes(&AttributeValue::M(item()));
    let group = GroupId(1);
    let engine_key = EngineKey::Item { table_id: 7, hash: key.hash(), key: key.bytes().clone() };
    let stamp = Stamp { time: 1 << 40, region: Region::new("eu-1").expect("a name") };
    let stored = StoredItem { stamp, serialized: Some(9), item: encoded.clone() };
    let sealed = stored.seal(b"fuzz");
    let spec = PartitionSpec {
        group,
        table_id: 7,
        table_name: "music".to_owned(),
        generation: 3,
        hash_start: 0,
        hash_end: u64::MAX / 2,
        key_schema: schema(),
        region: Region::default(),
        members: (1..=3).map(|id| Member { replica: id, node: id }).collect(),
        replica: 2,
        vectors: None,
    };
    let mark = AppliedMark::new(12, 3, vec![1, 2, 3]);
    let counters = Counters { item_count: 5, size_bytes: 500 };
    let record = AppliedRecord {
        state: ReplicaState::Serving,
        mark: mark.clone(),
        generation: 3,
        highest_stamp: 1 << 40,
        counters,
        complete_from: 0,
        install_steps: 0,
    };
    let header = SnapshotHeader {
        id: 1,
        group,
        table_id: 7,
        hash_start: 0,
        hash_end: u64::MAX,
        generation: 3,
        mark,
        highest_stamp: 1 << 40,
        counters,
    };
    let grown = spec.first_configuration().changed(&Change::SetLearners(vec![NodeId(9)]), 20);
    let joint = grown.and_then(|it| it.changed(&Change::SetVoters(vec![NodeId(9)]), 21));
    let mut seeds = vec![
        ("configurations", "joint", joint.expect("possible changes").encode().to_vec()),
        ("items", "every-type", encoded.as_bytes().to_vec()),
        ("values", "map", value.to_vec()),
        ("keys", "text-number", key.bytes().to_vec()),
        ("engine_keys", "item", engine_key.encode().to_vec()),
        ("engine_keys", "replica", EngineKey::Replica { group }.encode().to_vec()),
        ("stored_items", "with-region", sealed.to_vec()),
        // The target corrects the checksum.
        ("stored_items", "with-size", [&[2], &sealed[1..14], &[0, 0, 99], &sealed[14..]].concat()),
        ("specs", "spec", without_checksum(&spec.encode())),
        ("applied_records", "serving", without_checksum(&record.encode(group))),
        ("transaction_records", "lock", without_checksum(&lock(&encoded).seal(b"fuzz"))),
        ("changes", "modified", without_checksum(&change(&engine_key.encode(), &encoded))),
        ("settings", "stream", without_checksum(&settings().encode(GroupId(7)))),
        ("settings", "trigger", without_checksum(&with_trigger().encode(GroupId(7)))),
        ("snapshot_frames", "header", without_checksum(&header.encode())),
        ("snapshot_frames", "chunk", chunk(&engine_key.encode(), &stored.seal(b"fuzz"))),
        ("entries", "put-and-delete", entry(&engine_key.encode(), &stored.seal(b"fuzz"))),
        ("log_segments", "records", frames()),
        ("lanes", "put-and-ping", calls(&encoded)),
    ];
    seeds.extend(requests(&encoded));
    seeds.extend(answers(&encoded));
    seeds.extend(super::node_seeds::all());
    seeds.extend(super::replica_seeds::all());
    seeds
}

/// The frames that a client sends on a lane.
fn calls(item: &EncodedItem) -> Vec<u8> {
    let put = PutItem { table_name: "music".into(), item: item.clone(), ..PutItem::default() };
    let mut calls = BytesMut::new();
    assert_eq!(lane::put_call(&mut calls, 1, 250, "fuzz", put.into()), Ok(true));
    lane::put_ping(&mut calls, 2);
    calls.to_vec()
}

/// A chunk with one item, without its checksum.
fn chunk(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut chunk = vec![1, 2];
    chunk.extend(0u32.to_be_bytes());
    chunk.extend(1u32.to_be_bytes());
    for part in [key, value] {
        chunk.extend((part.len() as u32).to_be_bytes());
        chunk.extend(part);
    }
    chunk
}

/// An entry that puts one item and deletes another.
fn entry(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut entry = vec![1, 0];
    entry.extend(2u32.to_be_bytes());
    for number in [3u64, 1, 1 << 40, 1, 100] {
        entry.extend(number.to_be_bytes());
    }
    for (kind, parts) in [(1u8, vec![key, value]), (2, vec![key])] {
        entry.push(kind);
        for part in parts {
            entry.extend((part.len() as u32).to_be_bytes());
            entry.extend(part);
        }
    }
    entry
}

/// Log records of one group, after a page for the header: a hard state, two entries, a truncation,
/// a reset and a tombstone. They have no valid checksums, because the target ignores them.
fn frames() -> Vec<u8> {
    let mut bytes = vec![0; 4096];
    let entry = |index: u64| [&numbers(&[index, 1])[..], &[0], b"data"].concat();
    let bodies = [
        (3, numbers(&[1, 2, 0])),
        (2, entry(11)),
        (2, entry(12)),
        (4, numbers(&[11, 1])),
        (5, numbers(&[20, 2])),
        (6, Vec::new()),
    ];
    for (kind, fields) in bodies {
        bytes.extend([0; 4]);
        bytes.extend((9 + fields.len() as u32).to_le_bytes());
        bytes.push(kind);
        bytes.extend(numbers(&[7]));
        bytes.extend(fields);
    }
    bytes
}

fn numbers(numbers: &[u64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn requests(encoded: &EncodedItem) -> Vec<Seed> {
    let names = || [("#a".to_owned(), "a".to_owned())].into();
    let values = || [(":v".to_owned(), AttributeValue::M(item()))].into();
    let key = || Item::from([("p".to_owned(), "key".into()), ("s".to_owned(), 1.into())]);
    let requests: Vec<(&str, Request)> = vec![
        (
            "create-table",
            CreateTable {
                table_name: "music".into(),
                key_schema: schema(),
                partitions: Some(3),
                deletion_protection: true,
                stream: None,
                global_indexes: Vec::new(),
            }
            .into(),
        ),
        (
            "put-item",
            PutItem {
                table_name: "music".into(),
                item: encoded.clone(),
                condition_expression: Some("#a = :v".into()),
                expression_attribute_names: names(),
                expression_attribute_values: values(),
                ..PutItem::default()
            }
            .into(),
        ),
        (
            "update-item",
            UpdateItem {
                table_name: "music".into(),
                key: key(),
                update_expression: Some("SET #a = :v".into()),
                expression_attribute_names: names(),
                expression_attribute_values: values(),
                ..UpdateItem::default()
            }
            .into(),
        ),
        (
            "get-item",
            GetItem {
                table_name: "music".into(),
                key: key(),
                projection_expression: Some("m.x[0], p".into()),
                ..GetItem::default()
            }
            .into(),
        ),
        (
            "query",
            Query {
                table_name: "music".into(),
                key_condition_expression: "p = :p AND s > :s".into(),
                expression_attribute_values: [
                    (":p".to_owned(), "key".into()),
                    (":s".to_owned(), 1.into()),
                ]
                .into(),
                exclusive_start_key: Some(key()),
                limit: Some(3),
                ..Query::default()
            }
            .into(),
        ),
        ("scan", Scan { table_name: "music".into(), ..Scan::default() }.into()),
        (
            "batch-get",
            BatchGetItem {
                request_items: [(
                    "music".to_owned(),
                    KeysAndAttributes { keys: vec![key()], ..KeysAndAttributes::default() },
                )]
                .into(),
            }
            .into(),
        ),
        (
            "batch-write",
            BatchWriteItem {
                request_items: [(
                    "music".to_owned(),
                    vec![WriteRequest::Put(encoded.clone()), WriteRequest::Delete(key())],
                )]
                .into(),
                ..BatchWriteItem::default()
            }
            .into(),
        ),
    ];
    let seed = |(name, request)| {
        let (operation, bytes) = encode_request(request).expect("a request");
        ("requests", name, [&[operation as u8][..], &bytes].concat())
    };
    requests.into_iter().map(seed).collect()
}

fn answers(encoded: &EncodedItem) -> Vec<Seed> {
    use stator_proto::peer::v1::Operation;
    let page = QueryAnswer {
        items: vec![encoded.clone(); 2],
        count: 2,
        scanned_count: 3,
        last_evaluated_key: Some(item()),
    };
    let answers = [
        (
            "get-item",
            Operation::GetItem,
            Answer::GetItem(GetItemAnswer { item: Some(encoded.clone()) }),
        ),
        ("query", Operation::Query, Answer::Query(page)),
    ];
    let seed = |(name, operation, answer)| {
        let bytes = encode_answer(answer).expect("an answer");
        ("answers", name, [&[operation as u8][..], &bytes].concat())
    };
    answers.into_iter().map(seed).collect()
}

fn lock(item: &EncodedItem) -> Lock {
    let attempt = AttemptId { table_id: 3, hash: 7, term: 2, serial: 9 };
    let owner = Owner { attempt, table_name: "music".into(), begun_ms: 1000 };
    Lock { owner, prepared: 1000 << 16, intent: Intent::Write(Some(item.clone())), token: None }
}
