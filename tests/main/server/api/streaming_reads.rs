//! Streaming reads: `QueryPages`, `ScanPages` and `Watch`.

use std::sync::Arc;

use stator_model::api::{
    CreateTable, DeleteItem, DeleteTable, DescribeTable, PutItem, Query, Scan, Segment,
    StreamSwitch, UpdateTable,
};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, StreamView};
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_proto::operation::Effect;
use stator_proto::status::from_status;
use stator_proto::v1;
use stator_proto::v1::stator_client::StatorClient;
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::in_process::{Cluster, TEST_TIMEOUT, call, call_patiently};
use crate::server::support::baseline::Baseline;

const ITEMS: usize = 10;
/// Larger than the flow-control window, so that the node cannot send pages far ahead of the reader.
const VALUE_BYTES: usize = 100_000;
const WINDOW: u32 = 65_535;

/// Starts a node whose table `songs` has large items under one partition key.
async fn songs() -> (Cluster, Arc<Node>, StatorClient<Channel>) {
    let cluster = Cluster::start(1, |config| config.table_partitions = 2).await;
    let node = cluster.node(0);
    let key = |name: &str| KeyAttribute { name: name.into(), key_type: KeyType::S };
    let create = CreateTable {
        table_name: "songs".into(),
        key_schema: KeySchema::new(key("artist"), Some(key("song"))),
        partitions: None,
        deletion_protection: false,
        stream: None,
        global_indexes: Vec::new(),
    };
    call_patiently(&node, create).await.expect("created");
    for n in 0..ITEMS {
        let item: Item = [
            ("artist".to_owned(), AttributeValue::from("a")),
            ("song".to_owned(), AttributeValue::from(format!("s{n}").as_str())),
            ("value".to_owned(), AttributeValue::from("x".repeat(VALUE_BYTES).as_str())),
        ]
        .into();
        let put = PutItem {
            table_name: "songs".into(),
            item: EncodedItem::encode(&item),
            ..PutItem::default()
        };
        let wait = Wait::start();
        while let Err(error) = call(&node, put.clone()).await {
            wait.again(error.to_string()).await;
        }
    }
    let address = format!("http://{}", node.listening().expect("it listens"));
    let endpoint = Channel::from_shared(address).expect("an address");
    let endpoint = endpoint.initial_stream_window_size(WINDOW);
    let channel = endpoint.connect().await;
    let client = StatorClient::new(channel.expect("connects"));
    (cluster, node, client.max_decoding_message_size(4 << 20))
}

fn query(change: impl FnOnce(&mut Query)) -> v1::QueryRequest {
    let mut query = Query {
        table_name: "songs".into(),
        key_condition_expression: "artist = :a".into(),
        expression_attribute_values: [(":a".to_owned(), AttributeValue::from("a"))].into(),
        consistent_read: Some(true),
        ..Query::default()
    };
    change(&mut query);
    query.into()
}

fn scan(change: impl FnOnce(&mut Scan)) -> v1::ScanRequest {
    let mut scan =
        Scan { table_name: "songs".into(), consistent_read: Some(true), ..Scan::default() };
    change(&mut scan);
    scan.into()
}

/// Requests pages one by one, each starting at the last key of the previous page.
async fn paginate<K, P>(mut fetch: impl AsyncFnMut(Option<K>) -> (Option<K>, P)) -> Vec<P> {
    let mut pages = Vec::new();
    let mut start = None;
    loop {
        let (end, page) = fetch(start).await;
        pages.push(page);
        if end.is_none() {
            return pages;
        }
        start = end;
    }
}

/// Reads a stream to its end. Returns its messages and final status.
async fn drain<T>(mut stream: Streaming<T>) -> (Vec<T>, Result<(), Status>) {
    let mut pages = Vec::new();
    loop {
        match timeout(TEST_TIMEOUT, stream.message()).await.expect("in time") {
            Ok(Some(page)) => pages.push(page),
            Ok(None) => return (pages, Ok(())),
            Err(status) => return (pages, Err(status)),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_returns_the_same_pages_as_pagination() {
    let (_cluster, _node, mut client) = songs().await;
    for (request, pages) in [
        (query(|_| {}), 1),
        (query(|query| query.limit = Some(3)), 4),
        (query(|query| (query.limit, query.scan_index_forward) = (Some(4), false)), 3),
        (query(|query| query.key_condition_expression += " AND song > :a"), 1),
        (query(|query| query.key_condition_expression += " AND song < :a"), 1),
    ] {
        let paged = paginate(async |exclusive_start_key| {
            let next = v1::QueryRequest { exclusive_start_key, ..request.clone() };
            let page = client.query(next).await.expect("a page").into_inner();
            (page.last_evaluated_key.clone(), page)
        });
        let paged = paged.await;
        assert_eq!(paged.len(), pages, "{request:?}");
        let stream = client.query_pages(request.clone()).await.expect("begun").into_inner();
        let (streamed, end) = drain(stream).await;
        end.expect("ends without an error");
        assert_eq!(streamed, paged, "{request:?}");
    }
    for (request, items) in [
        (scan(|_| {}), ITEMS),
        (scan(|scan| scan.limit = Some(3)), ITEMS),
        (
            scan(|scan| scan.segment = Some(Segment { segment: Some(0), total_segments: Some(1) })),
            ITEMS,
        ),
    ] {
        let paged = paginate(async |exclusive_start_key| {
            let next = v1::ScanRequest { exclusive_start_key, ..request.clone() };
            let page = client.scan(next).await.expect("a page").into_inner();
            (page.last_evaluated_key.clone(), page)
        });
        let paged = paged.await;
        let stream = client.scan_pages(request.clone()).await.expect("begun").into_inner();
        let (streamed, end) = drain(stream).await;
        end.expect("ends without an error");
        assert_eq!(streamed, paged, "{request:?}");
        assert_eq!(paged.iter().map(|page| page.items.len()).sum::<usize>(), items);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_ends_a_stream_and_earlier_pages_stay_valid() {
    let (_cluster, node, mut client) = songs().await;
    // An invalid request fails before the first page.
    let refused = client.query_pages(query(|query| query.limit = Some(0))).await;
    let refused = match refused {
        Ok(stream) => drain(stream.into_inner()).await.1.expect_err("refused"),
        Err(refused) => refused,
    };
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);

    let begun = client.query_pages(query(|query| query.limit = Some(1))).await;
    let mut stream = begun.expect("begun").into_inner();
    let first = stream.message().await.expect("a page").expect("the first");
    assert_eq!(first.items.len(), 1);
    call_patiently(&node, DeleteTable { table_name: "songs".into() }).await.expect("deleted");
    let wait = Wait::start();
    while call(&node, DescribeTable { table_name: "songs".into() }).await.is_ok() {
        wait.again("the table was not deleted").await;
    }
    let (rest, end) = drain(stream).await;
    let error = from_status(&end.expect_err("the table is gone"), Effect::Read).error;
    assert!(error.to_string().contains("ResourceNotFound"), "{error}");
    assert!(rest.len() + 1 < ITEMS, "{} pages of {ITEMS}", rest.len() + 1);
    assert!(rest.iter().all(|page| page.items.len() == 1 && page.last_evaluated_key.is_some()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_streams_leak_nothing() {
    let (_cluster, node, mut client) = songs().await;
    // The node may not have accepted the connection yet. After this call it has, so the baseline
    // counts it.
    client.describe_cluster(v1::DescribeClusterRequest {}).await.expect("described");
    let baseline = Baseline::of(&node);
    // In total, this opens more streams than the limits per connection and per node allow at once.
    for round in 0..5 {
        let mut streams = Vec::new();
        for _ in 0..60 {
            let begun = client.clone().query_pages(query(|query| query.limit = Some(1))).await;
            streams.push(begun.unwrap_or_else(|status| panic!("round {round}: {status}")));
        }
        drop(streams);
        baseline.assert_restored(&node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_sends_the_items_and_then_their_changes() {
    let (_cluster, node, mut client) = songs().await;
    let stream = Some(StreamSwitch::On(StreamView::NewImage));
    let update = UpdateTable { table_name: "songs".into(), stream, ..UpdateTable::default() };
    call_patiently(&node, update).await.expect("switched on");
    let request = v1::WatchRequest { table_name: "songs".into(), ..v1::WatchRequest::default() };
    let mut events = client.watch(request.clone()).await.expect("begun").into_inner();
    let mut next = async || {
        let events = timeout(TEST_TIMEOUT, events.message()).await.expect("in time");
        events.expect("an answer").expect("it continues")
    };
    let (mut items, mut place) = (0, None);
    while items < ITEMS {
        let event = next().await;
        items += event.items.len();
        assert!(event.records.is_empty() && event.has_all_items == (items == ITEMS));
        place = event.place;
    }
    // The node pushes the next message only when an item changes.
    let deletes = paginate(async |exclusive_start_key| {
        let next = v1::ScanRequest { exclusive_start_key, ..scan(|_| {}) };
        let page = client.scan(next).await.expect("a page").into_inner();
        (page.last_evaluated_key.clone(), page)
    });
    let first = deletes.await.remove(0).items.remove(0);
    let first = EncodedItem::from_bytes(first).decode().expect("an item");
    let key = first.into_iter().filter(|(name, _)| ["artist", "song"].contains(&&**name)).collect();
    let delete = DeleteItem { table_name: "songs".into(), key, ..DeleteItem::default() };
    call_patiently(&node, delete).await.expect("deleted");
    let event = next().await;
    assert_eq!((event.items.len(), event.records.len()), (0, 1));
    assert!(event.place.is_some() && event.place != place);
    // A new watch resumes from a saved position.
    let from_there = v1::WatchRequest { place, ..request };
    let mut again = client.watch(from_there).await.expect("begun").into_inner();
    let again = timeout(TEST_TIMEOUT, again.message()).await.expect("in time").expect("an answer");
    assert_eq!(again.expect("it continues").records, event.records);
}
