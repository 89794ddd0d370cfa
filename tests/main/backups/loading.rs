//! How a restore loads its items.

use stator_test_support::process::directory;

use super::bucket::Bucket;
use super::disaster::{run, start, start_with};
use super::*;

/// In any other order, the engines rewrite the items several times.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_restored_in_the_order_of_their_keys() {
    let (dir, Bucket { url, reads, root: _root, .. }) = (directory(), Bucket::start().await);
    // The background scans would read the same objects, in another order.
    let no_scans = [("STATOR_SCRUB_RATE", "0")];
    let (_supervisor, database, client) = start_with(dir.path(), &url, &no_scans).await;
    run(&database, "table create notes --key id:N --partitions 9 --wait");
    for id in 0..100 {
        client.put_item().table_name("notes").item("id", id).send().await.expect("written");
    }
    run(&database, "backup create notes --name first");
    reads.try_iter().for_each(drop);
    run(&database, "restore --backup first --as copy");
    assert_eq!(items(&client, "copy").await, items(&client, "notes").await);

    // The folder of a partition is named by its hashes.
    let mut folders: Vec<_> = reads
        .try_iter()
        .filter_map(|path| Some(path.split_once("/items/")?.0.to_owned()))
        .collect();
    folders.dedup();
    assert!(folders.len() == 9 && folders.is_sorted(), "{folders:#?}");
}

/// A local index makes the entries of a restore hold few items.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_many_entries_fills_the_local_index() {
    let (dir, store) = (directory(), directory());
    let (_supervisor, database, client) = start(dir.path(), &store.path().to_string_lossy()).await;
    run(&database, "table create songs --key a:N --sort id:N --local-index late=year:N --wait");
    let put = |id: i64| {
        let put = client.put_item().table_name("songs").item("a", 1).item("id", id);
        put.item("year", -id).send()
    };
    for first in (0..1500).step_by(50) {
        futures::future::try_join_all((first..first + 50).map(put)).await.expect("written");
    }
    run(&database, "backup create songs --name first");
    run(&database, "restore --backup first --as copy");
    let scan = client.scan().table_name("copy").index_name("late").consistent_read(true);
    let found: Vec<Item> = scan.into_paginator().items().send().try_collect().await.expect("read");
    assert!(found.iter().map(|item| number(item, "id")).eq((0..1500).rev()));
}
