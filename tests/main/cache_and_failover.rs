//! The Rust client's cache and failover, with nodes and gRPC.

use std::time::Duration;

use stator::{Client, Failover, ItemCache, KeyType, StreamView};
use stator_test_support::wait::until;

use crate::in_process::{Cluster, get, put};
use crate::splits::{client_of, split, start, steady};

const TABLE: &str = "cached";

async fn create(client: &Client) {
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    create.partitions(1).stream(StreamView::KeysOnly).send().await.expect("created");
    client.wait_until_active(TABLE).await.expect("active");
}

/// Waits until the cache itself answers with this value.
async fn await_hit(cache: &ItemCache, value: Option<&str>) {
    until(&format!("a hit with {value:?}"), async || {
        let hits = cache.stats().hits;
        let get = cache.client().get_item().table_name(TABLE).key("id", "a");
        let Ok(got) = get.consistent_read(false).send().await else { return false };
        got.item.as_ref().and_then(|it| it["value"].as_s()) == value && cache.stats().hits > hits
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_follows_splits_and_a_recreated_table() {
    let mut cluster = start(1, steady).await;
    let client = client_of(&cluster).await;
    create(&client).await;
    let cache = ItemCache::builder(TABLE, client.clone()).start().await.expect("started");
    put(&cluster.any(), TABLE, "a", "parent").await;
    await_hit(&cache, Some("parent")).await;
    split(&cluster.any(), TABLE, 2).await;
    put(&cluster.any(), TABLE, "a", "child").await;
    await_hit(&cache, Some("child")).await;

    client.delete_table().table_name(TABLE).send().await.expect("deleted");
    client.wait_until_deleted(TABLE).await.expect("deleted");
    create(&client).await;
    await_hit(&cache, None).await;
    put(&cluster.any(), TABLE, "a", "recreated").await;
    await_hit(&cache, Some("recreated")).await;

    cluster.crash(0).await;
    until("the cache stops answering", async || !cache.stats().is_fresh).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_moves_when_its_region_is_lost() {
    let (mut eu, us) = (Cluster::start(1, steady).await, Cluster::start(1, steady).await);
    us.create_table(TABLE).await;
    let first = Client::connect(eu.endpoint(0)).expect("an endpoint");
    let failover = Failover::builder("eu", first).region("us", client_of(&us).await);
    let failover = failover.delay(Duration::from_millis(200)).build();
    eu.crash(0).await;
    let write = failover.client().put_item().table_name(TABLE).item("id", "a").item("value", "b");
    until("the put succeeds", async || write.clone().send().await.is_ok()).await;
    assert_eq!(failover.current_region(), "us");
    assert_eq!(get(&us.any(), TABLE, "a").await.as_deref(), Some("b"));
}
