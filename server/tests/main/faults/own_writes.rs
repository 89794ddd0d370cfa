//! Eventually consistent reads show the writes that their node has answered, although its own
//! replica lags.

use stator_model::api::{
    BatchGetItem, BatchWriteItem, GetItem, KeysAndAttributes, PutItem, Query, Scan,
    TransactWriteItems, WriteRequest,
};
use stator_model::{Answer, EncodedItem, Item, Request};
use stator_server::Node;

use super::unresponsive_node::{key, leader, start_with_proxies};
use crate::support::cluster::{TEST_TIMEOUT, call};

fn item(value: usize) -> EncodedItem {
    let mut item: Item = key("song");
    item.insert("value".into(), value.to_string().into());
    EncodedItem::encode(&item)
}

/// A put, a batch, or a transaction that is answered while the item is still locked.
fn write(value: usize) -> Request {
    let put =
        |table: &str| PutItem { table_name: table.into(), item: item(value), ..PutItem::default() };
    let request_items = [("music".to_owned(), vec![WriteRequest::Put(item(value))])].into();
    match value % 3 {
        0 => TransactWriteItems::new(vec![put("home").into(), put("music").into()]).into(),
        1 => BatchWriteItem { request_items, return_item_collection_metrics: false }.into(),
        _ => put("music").into(),
    }
}

/// Reads the item with one of four operations.
async fn read(node: &Node, kind: usize) -> Vec<EncodedItem> {
    let (table_name, consistent_read) = ("music".to_owned(), false);
    let keys = vec![key("first"), key("song"), key("last")];
    let wanted = KeysAndAttributes { keys, consistent_read, ..KeysAndAttributes::default() };
    let request: Request = match kind % 4 {
        0 => GetItem { table_name, key: key("song"), consistent_read, ..GetItem::default() }.into(),
        1 => BatchGetItem { request_items: [(table_name, wanted)].into() }.into(),
        2 => Scan { table_name, consistent_read: Some(false), ..Scan::default() }.into(),
        _ => Request::from(Query {
            table_name,
            key_condition_expression: "id = :id".into(),
            expression_attribute_values: [(":id".to_owned(), "song".into())].into(),
            consistent_read: Some(false),
            ..Query::default()
        }),
    };
    match call(node, request).await.expect("read") {
        Answer::GetItem(answer) => Vec::from_iter(answer.item),
        Answer::BatchGetItem(answer) => answer.responses.into_values().flatten().collect(),
        Answer::Scan(answer) => answer.items,
        Answer::Query(answer) => answer.items,
        other => panic!("{other:?}"),
    }
}

fn count(node: &Node, metric: &str) -> u64 {
    let text = node.metrics().encode();
    text.lines().find_map(|line| line.strip_prefix(metric)?.trim().parse().ok()).expect(metric)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_read_shows_the_writes_that_its_node_has_answered() {
    let (mut cluster, proxies) = start_with_proxies().await;
    cluster.create_table("music").await;
    let follower = (leader(&cluster).await + 1) % 3;
    cluster.create_table("home").await;
    let node = cluster.node(follower);
    // Twelve values give each pair of a write and a read.
    for value in 0..24 {
        // A transaction's other partitions must reach this node, so it lags only for the others.
        let link = (value % 3 > 0).then_some(&proxies[follower].link);
        link.inspect(|it| it.hold());
        call(&node, write(value)).await.expect("written");
        assert_eq!(read(&node, value).await, [item(value)], "{value}");
        assert_eq!(read(&node, value).await, [item(value)], "{value} again");
        link.inspect(|it| it.release());
    }

    let until_local = async {
        loop {
            let forwarded = count(&node, "stator_forwarded_total");
            assert_eq!(read(&node, 0).await, [item(23)]);
            if count(&node, "stator_forwarded_total") == forwarded {
                break;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, until_local).await.expect("the follower serves again");

    // Without a quorum, the node's own replica answers.
    call(&node, write(23)).await.expect("written");
    for other in (0..3).filter(|it| *it != follower) {
        cluster.crash(other).await;
    }
    let until_counted = async {
        while count(&node, "stator_reads_without_leader_total") == 0 {
            assert_eq!(read(&node, 0).await, [item(23)]);
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, until_counted).await.expect("a read without a leader");
}
