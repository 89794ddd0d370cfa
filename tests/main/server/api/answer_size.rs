//! Answers fit into 4 MB, the default message limit of gRPC clients.

use std::sync::Arc;

use stator_model::api::{
    BatchGetItem, BatchGetItemAnswer, CreateTable, KeysAndAttributes, PutItem, Query, QueryAnswer,
    Scan, ScanAnswer, Watch, WatchAnswer, WatchFrom,
};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, StreamView};
use stator_model::{EncodedItem, Item};
use stator_proto::v1;
use stator_proto::v1::stator_client::StatorClient;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tonic::transport::Channel;

use crate::in_process::{Cluster, call, call_patiently};

const TABLE: &str = "large";

/// A node with a table, and a client with the default settings.
async fn start_with_items(
    items: impl IntoIterator<Item = Item>,
) -> (Cluster, Arc<Node>, StatorClient<Channel>) {
    let cluster = Cluster::start(1, |config| config.table_partitions = 4).await;
    let node = cluster.node(0);
    let key = |name: &str| KeyAttribute { name: name.into(), key_type: KeyType::S };
    let create = CreateTable {
        table_name: TABLE.into(),
        key_schema: KeySchema::new(key("p"), Some(key("s"))),
        partitions: None,
        deletion_protection: false,
        stream: Some(StreamView::NewAndOldImages),
        global_indexes: Vec::new(),
    };
    call_patiently(&node, create).await.expect("created");
    for item in items {
        let item = EncodedItem::encode(&item);
        let put = PutItem { table_name: TABLE.into(), item, ..PutItem::default() };
        let wait = Wait::start();
        while let Err(error) = call(&node, put.clone()).await {
            wait.again(error.to_string()).await;
        }
    }
    let address = format!("http://{}", node.listening().expect("it listens"));
    let client = StatorClient::connect(address).await.expect("connects");
    (cluster, node, client)
}

fn key(p: &str, s: usize) -> Item {
    Item::from([("p".to_owned(), p.into()), ("s".to_owned(), s.to_string().into())])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_batch_is_read_in_parts() {
    let items = (0..20).map(|n| {
        let mut item = key(&format!("p{n}"), n);
        item.insert("text".to_owned(), "x".repeat(390 << 10).into());
        item
    });
    let (_cluster, _node, mut client) = start_with_items(items).await;
    let keys = (0..20).map(|n| key(&format!("p{n}"), n)).collect();
    let wanted = KeysAndAttributes { keys, consistent_read: true, ..KeysAndAttributes::default() };
    let mut left = BatchGetItem { request_items: [(TABLE.to_owned(), wanted)].into() };
    let (mut found, mut answers) = (0, 0);
    while !left.request_items.is_empty() {
        let answer = client.batch_get_item(v1::BatchGetItemRequest::from(left)).await;
        let answer = answer.expect("a message that the client accepts").into_inner();
        let answer = BatchGetItemAnswer::try_from(answer).expect("well-formed");
        let count: usize = answer.responses.values().map(Vec::len).sum();
        assert!(count > 0, "every answer must contain an item");
        (found, answers) = (found + count, answers + 1);
        left = BatchGetItem { request_items: answer.unprocessed_keys };
    }
    assert_eq!(found, 20);
    assert!(answers >= 2, "7.6 MB are more than one answer");
}

/// Items whose names and values are so short that they take many times their size on the wire.
fn many_short_attributes() -> Vec<Item> {
    let item = |s| {
        let mut item = key("p", s);
        item.extend((0..40_000).map(|n| (format!("{n:x}"), "".into())));
        item
    };
    (0..16).map(item).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_end_before_the_client_refuses_them() {
    let items = many_short_attributes();
    let encoded: usize = items.iter().map(|item| EncodedItem::encode(item).as_bytes().len()).sum();
    let (_cluster, _node, mut client) = start_with_items(items).await;
    assert!(encoded > 6 << 20, "{encoded}");

    let (mut found, mut start) = (0, None);
    loop {
        let query = Query {
            table_name: TABLE.into(),
            key_condition_expression: "p = :p".into(),
            expression_attribute_values: [(":p".to_owned(), "p".into())].into(),
            exclusive_start_key: start,
            ..Query::default()
        };
        let page = client.query(v1::QueryRequest::from(query)).await.expect("a page").into_inner();
        let page = QueryAnswer::try_from(page).expect("well-formed");
        found += page.items.len();
        start = page.last_evaluated_key;
        if start.is_none() {
            break;
        }
    }
    assert_eq!(found, 16);

    let (mut found, mut start) = (0, None);
    loop {
        let scan = Scan { table_name: TABLE.into(), exclusive_start_key: start, ..Scan::default() };
        let page = client.scan(v1::ScanRequest::from(scan)).await.expect("a page").into_inner();
        let page = ScanAnswer::try_from(page).expect("well-formed");
        found += page.items.len();
        start = page.last_evaluated_key;
        if start.is_none() {
            break;
        }
    }
    assert_eq!(found, 16);

    let watch = Watch { table_name: TABLE.into(), from: WatchFrom::Items, place: None };
    let mut pages = client.watch(v1::WatchRequest::from(watch)).await.expect("begun").into_inner();
    let mut found = 0;
    while found < 16 {
        let page = pages.message().await.expect("a page").expect("more");
        found += WatchAnswer::try_from(page).expect("well-formed").items.len();
    }
}
