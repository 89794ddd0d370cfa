//! Leaders slow bulk writes down while the merges of a node lag.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use stator_model::api::{BatchWriteItem, PutItem, WriteRequest};
use stator_model::{AttributeValue, EncodedItem, ErrorKind};
use stator_server::Node;
use stator_test_support::faults::FaultFile;
use stator_test_support::process::Database;
use stator_test_support::wait::until;

use super::unresponsive_node::{key, leader};
use crate::in_process::{Cluster, call_patiently, get, put};
use crate::server::support::baseline::metric;

fn item(id: &str, bytes: usize) -> EncodedItem {
    let mut item = key(id);
    item.insert("value".into(), AttributeValue::from("x".repeat(bytes)));
    EncodedItem::encode(&item)
}

/// Writes a batch of 300 KB. Returns whether it was throttled.
async fn is_batch_throttled(node: &Node, id: &str) -> bool {
    let writes = vec![WriteRequest::Put(item(id, 300_000))];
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
        let delayed = || metric(&cluster.node(leader), "stator_writes_delayed_total");
        let (before, begun) = (delayed(), Instant::now());
        let puts = ["a", "b", "c"].map(|id| {
            let put =
                PutItem { table_name: "music".into(), item: item(id, 2_000), ..Default::default() };
            call_patiently(&node, put)
        });
        try_join_all(puts).await.expect("not throttled");
        if lagging == leader {
            assert!(begun.elapsed() > Duration::from_millis(80), "they keep to the rate");
        } else {
            assert_eq!(delayed(), before, "small writes ignore the limit of a follower");
        }
        files[lagging].set("");
        until("two batches in a row", async || {
            !is_batch_throttled(&node, "a").await && !is_batch_throttled(&node, "b").await
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_outlasts_a_throttle_that_is_longer_than_its_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let faults = FaultFile::in_dir(dir.path(), "write_limit = 50000");
    let cluster = Cluster::start(1, |config| config.faults = Some(faults.path())).await;
    cluster.create_table("music").await;
    let node = cluster.node(0);
    assert!(!is_batch_throttled(&node, "first").await);
    let load = ["load", "music", "-", "--timeout", "2"];
    let (database, input) = (Database::at(cluster.endpoint(0)), r#"{"id": "a", "value": "1"}"#);
    let mut loaded = None;
    // A busy machine can exceed that timeout.
    until("an answer", async || {
        let result = loaded.insert(database.run_with(&load, input));
        !matches!(result.code, Some(3 | 4)) || result.err.contains("overloaded")
    })
    .await;
    loaded.expect("it has run").ok();
    assert_eq!(get(&node, "music", "a").await.as_deref(), Some("1"));
}
