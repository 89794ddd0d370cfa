//! A cluster truncates a table beside splits, indexes, transactions and crashes.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use futures::TryStreamExt as _;
use stator::{Client, GlobalIndex, Item, KeyType};

use super::{begin_split, client_of, split, start};
use crate::in_process::{get, put};

async fn truncate(client: &Client) {
    client.truncate_table().table_name("music").send().await.expect("truncated");
    client.wait_until_active("music").await.expect("active");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_table_and_its_index_become_empty_on_every_node() {
    let mut cluster = start(3, |_| {}).await;
    cluster.create_table("music").await;
    let client = client_of(&cluster).await;
    let update = || client.update_table().table_name("music");
    let index = GlobalIndex::new("by-value", "value", KeyType::S);
    update().add_global_index(index).send().await.expect("added");
    client.wait_until_indexed("music", "by-value").await.expect("indexed");
    put(&cluster.any(), "music", "a", "old").await;
    split(&cluster.any(), "music", 2).await;

    update().deletion_protection(true).send().await.expect("protected");
    let refused = client.truncate_table().table_name("music").send().await.expect_err("refused");
    assert!(refused.message().contains("deletion protection"), "{refused}");
    update().deletion_protection(false).send().await.expect("unprotected");

    cluster.crash(2).await;
    begin_split(&cluster.any(), "music", 4).await;
    truncate(&client).await;
    cluster.restart(2).await;
    for number in 0..3 {
        assert_eq!(get(&cluster.node(number), "music", "a").await, None, "node {number}");
    }
    put(&cluster.node(2), "music", "b", "new").await;
    split(&cluster.any(), "music", 5).await;
    let scan = client.scan().table_name("music").index_name("by-value").consistent_read(true);
    let items: Vec<Item> = scan.into_paginator().items().send().try_collect().await.expect("read");
    assert_eq!(items.iter().map(|it| it["value"].as_s()).collect::<Vec<_>>(), [Some("new")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_stay_atomic_and_never_find_the_table_missing() {
    const TABLES: [&str; 3] = ["music", "left", "right"];
    let cluster = start(3, |_| {}).await;
    for table in TABLES {
        cluster.create_table(table).await;
    }
    let (client, is_done) = (client_of(&cluster).await, AtomicBool::new(false));
    let truncations = async {
        for _ in 0..3 {
            truncate(&client).await;
        }
        is_done.store(true, SeqCst);
    };
    let writes = async {
        let mut ids: Vec<String> = Vec::new();
        while !is_done.load(SeqCst) {
            let (id, mut transaction) = (ids.len().to_string(), client.transact_write_items());
            for table in TABLES {
                let put = client.put_item().table_name(table).item("id", id.as_str());
                transaction = transaction.put(put.item("value", "x"));
            }
            if let Err(error) = transaction.send().await {
                assert!(!error.is_resource_not_found(), "{error}");
            }
            ids.push(id);
        }
        ids
    };
    let (((), ids), node) = (tokio::join!(truncations, writes), cluster.any());
    for id in ids {
        assert_eq!(get(&node, "left", &id).await, get(&node, "right", &id).await, "item {id}");
    }
}
