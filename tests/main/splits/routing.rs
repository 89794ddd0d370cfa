//! Requests follow splits, and tables split by size.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use futures::TryStreamExt as _;
use stator::{Client, GrpcTransport, Item};
use stator_server::config::ByteSize;
use stator_test_support::wait::{PATIENCE, Wait};

use super::{client_of, client_with, describe, split, start, steady};
use crate::in_process::{get, put};
use crate::server::membership::joining::describe_cluster;

const TABLE: &str = "songs";
const ITEMS: u64 = 20;

fn key(id: u64) -> Item {
    Item::from([("id".to_owned(), id.to_string().into())])
}

async fn write_batch(client: &Client, first: u64) {
    let ids = || first..first + ITEMS;
    let batch = || ids().fold(client.batch_write_item(), |batch, id| batch.put(TABLE, key(id)));
    let wait = Wait::start();
    while !batch().send().await.expect("a batch").unprocessed_items.is_empty() {
        wait.again("the batch has unprocessed items").await;
    }
}

/// Adds 1 to all counters in one transaction, whose token is the round.
async fn add_to_all(client: &Client, round: u64) {
    let mut transaction = client.transact_write_items().client_request_token(round.to_string());
    for id in 0..ITEMS {
        let update = client.update_item().table_name(TABLE).key("id", id.to_string());
        let update = update.update_expression("ADD n :one").expression_attribute_values(":one", 1);
        transaction = transaction.update(update);
    }
    transaction.send().await.expect("a transaction");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_through_any_node_are_applied_once_while_a_table_splits() {
    let cluster = start(3, steady).await;
    cluster.create_table(TABLE).await;
    let clients = [0, 1, 2].map(|number| {
        let transport = GrpcTransport::builder().endpoint(cluster.endpoint(number)).direct(false);
        client_with(transport.build().expect("an endpoint"))
    });
    add_to_all(&clients[0], 1).await;
    let is_done = AtomicBool::new(false);
    let splits = async {
        split(&cluster.any(), TABLE, 8).await;
        is_done.store(true, SeqCst);
    };
    let rounds = async {
        for round in 2_u64.. {
            let (is_last, number) = (is_done.load(SeqCst), round as usize % 3);
            let (client, node, text) = (&clients[number], cluster.node(number), round.to_string());
            add_to_all(client, round).await;
            add_to_all(client, 1).await;
            write_batch(client, ITEMS).await;
            put(&node, TABLE, "single", &text).await;
            assert_eq!(get(&node, TABLE, "single").await, Some(text));
            let scan = client.scan().table_name(TABLE).consistent_read(true);
            let items: Vec<Item> =
                scan.into_paginator().items().send().try_collect().await.expect("a scan");
            assert_eq!(items.len() as u64, 2 * ITEMS + 1);
            let counters = items.iter().filter_map(|it| it.get("n")?.as_n()?.to_u64());
            assert_eq!(counters.collect::<Vec<_>>(), [round; ITEMS as usize]);
            if is_last {
                break;
            }
        }
    };
    tokio::join!(splits, rounds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_in_progress_continue_after_one_partition_has_become_64() {
    let cluster = start(1, steady).await;
    cluster.create_table(TABLE).await;
    let client = client_of(&cluster).await;
    write_batch(&client, 0).await;
    let scan =
        |segment| client.scan().table_name(TABLE).segment(segment).total_segments(3).limit(2);
    let (mut pages, mut items) = (Vec::new(), Vec::new());
    for segment in 0..3 {
        pages.push((segment, scan(segment).send().await.expect("a first page")));
    }
    split(&cluster.any(), TABLE, 64).await;
    while let Some((segment, page)) = pages.pop() {
        items.extend(page.items);
        if let Some(last) = page.last_evaluated_key {
            let next = scan(segment).set_exclusive_start_key(Some(last));
            pages.push((segment, next.send().await.expect("a page")));
        }
    }
    let has_all = (0..ITEMS).all(|id| items.contains(&key(id)));
    assert!(has_all && items.len() as u64 == ITEMS, "{items:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_partition_above_the_split_size_splits() {
    let cluster = start(1, steady).await;
    let node = cluster.any();
    node.set_split_size(ByteSize::new(19_000));
    for (table, items) in [("small", 10), (TABLE, 20)] {
        cluster.create_table(table).await;
        for id in 0..items {
            put(&node, table, &id.to_string(), &"x".repeat(1000)).await;
        }
    }
    let wait = Wait::start();
    while describe(&node, TABLE).await.partitions < 2 {
        wait.again(format!("{:?}", describe(&node, TABLE).await)).await;
    }
    assert_eq!(describe(&node, "small").await.partitions, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_few_large_keys_get_one_partition_each() {
    let cluster = start(1, steady).await;
    let node = cluster.any();
    cluster.create_table(TABLE).await;
    for id in 0..7 {
        put(&node, TABLE, &id.to_string(), &"x".repeat(20_000)).await;
    }
    node.set_split_size(ByteSize::new(19_000));
    let wait = Wait::at_most(3 * PATIENCE);
    while describe(&node, TABLE).await.partitions < 7 {
        wait.again(format!("{:?}", describe(&node, TABLE).await)).await;
    }
    loop {
        let described = describe_cluster(&cluster, 0).await;
        if format!("{described:?}").contains("makes its partition too large") {
            break;
        }
        wait.again("the large keys are not reported").await;
    }
    let state = describe(&node, TABLE).await;
    assert_eq!((state.partitions, state.splitting), (7, 0));
    // A partition without items would leave two keys in another one.
    let checksums = node.checksums().await.expect("read");
    let counts = checksums.iter().filter_map(|it| Some(it.checksum.as_ref()?.counted.item_count));
    assert_eq!(counts.filter(|count| *count == 1).count(), 7, "{checksums:?}");
}
