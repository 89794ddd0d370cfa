//! Tables with global indexes split, and so do the indexes.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use stator::{Client, GlobalIndex, Item, KeyType};
use tokio::time::sleep;

use super::{client_of, split, split_index, start, steady};
use crate::in_process::{Cluster, put};

const TABLE: &str = "songs";
const INDEX: &str = "by-value";
const ITEMS: usize = 12;

async fn add_index(client: &Client) {
    let index = GlobalIndex::new(INDEX, "value", KeyType::S);
    client.update_table().table_name(TABLE).add_global_index(index).send().await.expect("added");
    client.wait_until_indexed(TABLE, INDEX).await.expect("indexed");
}

/// Gives each item a new key in the index. Returns these keys in order.
async fn write_round(cluster: &Cluster, round: usize) -> Vec<String> {
    let values: Vec<_> = (0..ITEMS).map(|id| format!("{id:02} in round {round}")).collect();
    for (id, value) in values.iter().enumerate() {
        put(&cluster.any(), TABLE, &id.to_string(), value).await;
    }
    values
}

/// Returns all keys of the index in order, from a strong read.
async fn index_keys(client: &Client) -> Vec<String> {
    let scan = client.scan().table_name(TABLE).index_name(INDEX).consistent_read(true);
    let items: Vec<Item> = scan.into_paginator().items().send().try_collect().await.expect("read");
    let mut keys: Vec<_> =
        items.iter().map(|it| it["value"].as_s().expect("a text").to_owned()).collect();
    keys.sort();
    keys
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strong_reads_are_exact_while_a_table_and_its_index_split() {
    let cluster = start(3, steady).await;
    cluster.create_table(TABLE).await;
    let (client, is_done) = (client_of(&cluster).await, AtomicBool::new(false));
    add_index(&client).await;
    let splits = async {
        let node = cluster.any();
        split(&node, TABLE, 2).await;
        tokio::join!(split_index(&node, TABLE, INDEX, 3), split(&node, TABLE, 4));
        is_done.store(true, SeqCst);
    };
    let rounds = async {
        for round in 0.. {
            let is_last = is_done.load(SeqCst);
            let written = write_round(&cluster, round).await;
            assert_eq!(index_keys(&client).await, written);
            if is_last {
                break;
            }
        }
    };
    tokio::join!(splits, rounds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_waits_for_its_write_through_a_split_of_the_index() {
    const WAIT: Duration = Duration::from_secs(1);
    let cluster = start(1, steady).await;
    cluster.create_table(TABLE).await;
    let (node, client) = (cluster.any(), client_of(&cluster).await);
    add_index(&client).await;
    let failed_waits = || {
        let metrics = node.metrics().encode();
        let count =
            metrics.lines().find_map(|it| it.strip_prefix("stator_failed_index_waits_total"));
        count.expect("the metric").to_owned()
    };
    for (round, partitions) in [2, 4, 8].into_iter().enumerate() {
        // The other partitions of the index store no position behind the last write, which ages.
        sleep(WAIT * 5 / 4).await;
        split_index(&node, TABLE, INDEX, partitions).await;
        let (before, begun) = (failed_waits(), Instant::now());
        put(&node, TABLE, &round.to_string(), "same").await;
        let scan = client.scan().table_name(TABLE).index_name(INDEX).consistent_read(false);
        let found = scan.send().await.expect("read").count as usize;
        let has_waited = found == round + 1 && failed_waits() == before;
        // A busy machine can use up the whole wait.
        assert!(has_waited || begun.elapsed() >= WAIT, "{found} items, {partitions} partitions");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_backfill_an_index_that_their_parent_did_not_have() {
    let cluster = start(1, steady).await;
    cluster.create_table(TABLE).await;
    let (client, written) = (client_of(&cluster).await, write_round(&cluster, 0).await);
    split(&cluster.any(), TABLE, 2).await;
    add_index(&client).await;
    assert_eq!(index_keys(&client).await, written);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_gets_all_writes_up_to_its_limit_of_partitions() {
    let cluster = start(1, steady).await;
    cluster.create_table(TABLE).await;
    let client = client_of(&cluster).await;
    add_index(&client).await;
    // Each split fails the feed to its parent. Joins of futures change their order above 30.
    for (round, partitions) in [32, 34, 64].into_iter().enumerate() {
        split_index(&cluster.any(), TABLE, INDEX, partitions).await;
        let written = write_round(&cluster, round).await;
        assert_eq!(index_keys(&client).await, written, "{partitions} partitions");
    }
}
