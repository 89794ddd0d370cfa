//! Leaders slow bulk writes down while the merges of a node lag.

use stator_model::api::{BatchWriteItem, PutItem, WriteRequest};
use stator_model::{AttributeValue, EncodedItem, ErrorKind};
use stator_server::Node;
use stator_test_support::faults::FaultFile;
use stator_test_support::wait::until;

use super::unresponsive_node::{key, leader};
use crate::in_process::{Cluster, call_patiently, get, put};

/// Writes a batch of 300 KB. Returns whether it was throttled.
async fn is_batch_throttled(node: &Node, id: &str) -> bool {
    let mut item = key(id);
    item.insert("value".into(), AttributeValue::from("x".repeat(300_000)));
    let writes = vec![WriteRequest::Put(EncodedItem::encode(&item))];
    let request_items = [("music".to_owned(), writes)].into();
    let answer = call_patiently(node, BatchWriteItem { request_items, ..Default::default() }).await;
    answer.inspect_err(|error| assert_eq!(error.kind(), ErrorKind::Throttling, "{error}")).is_err()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_any_voter_throttles_a_bulk_load_and_no_small_write() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = [0, 1, 2].map(|node| FaultFile::write(dir.path().join(node.to_string()), ""));
    let cluster = Cluster::start(3, |config| {
        let own = config.initial_nodes.iter().position(|it| *it == config.listen.to_string());
        config.faults = Some(files[own.expect("a founder")].path());
    })
    .await;
    cluster.create_table("music").await;
    let node = cluster.node(0);
    put(&node, "music", "small", "0").await;
    let leader = leader(&cluster).await;
    let mut id = 0;
    for lagging in [(leader + 1) % 3, leader] {
        files[lagging].set("write_limit = 50000");
        until("a throttled batch", async || {
            id += 1;
            is_batch_throttled(&node, &id.to_string()).await
        })
        .await;
        assert_eq!(get(&node, "music", &id.to_string()).await, None);
        let item = EncodedItem::encode(&key("small"));
        let small = PutItem { table_name: "music".into(), item, ..Default::default() };
        call_patiently(&node, small).await.expect("not throttled");
        files[lagging].set("");
        until("two batches in a row", async || {
            !is_batch_throttled(&node, "a").await && !is_batch_throttled(&node, "b").await
        })
        .await;
    }
}
