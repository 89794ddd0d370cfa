//! Backups, recovery and exports of a table that splits (R74, R75).

use std::path::Path;

use futures::future::join_all;
use serde_json::json;
use stator::{Client, Item, KeyType};
use stator_test_support::process::directory;
use stator_test_support::wait::Wait;

use super::{begin_split, client_of, describe, split, start, steady};
use crate::backups::http::{ARN, Node};
use crate::backups::{await_backup, files, items, moment, object_in};
use crate::in_process::Cluster;

/// A cluster with the table `music`, whose only partition has a base in the store.
async fn archived(nodes: usize, store: &Path) -> (Cluster, Client) {
    let cluster = start(nodes, |config| {
        steady(config);
        config.backup_store = Some(store.display().to_string());
    })
    .await;
    let client = client_of(&cluster).await;
    let create = client.create_table().table_name("music").partition_key("id", KeyType::N);
    create.partitions(1).send().await.expect("created");
    client.wait_until_active("music").await.expect("active");
    write(&client, 0).await;
    let enable = client.update_continuous_backups().table_name("music").enabled(true);
    enable.send().await.expect("enabled");
    await_backup(&client, &begin_backup(&client).await).await;
    (cluster, client)
}

/// Replaces some items, and deletes one. Returns a moment after that, and its items.
async fn write(client: &Client, round: i64) -> (u64, Vec<Item>) {
    let put = |id: i64| client.put_item().table_name("music").item("id", id).item("round", round);
    for written in join_all((round..round + 16).map(|id| put(id).send())).await {
        written.expect("written");
    }
    client.delete_item().table_name("music").key("id", round + 3).send().await.expect("deleted");
    (moment().await, items(client, "music").await)
}

async fn begin_backup(client: &Client) -> String {
    let backup = client.create_backup().table_name("music").backup_name("music");
    backup.send().await.expect("begun").backup_arn
}

async fn restore_backup(client: &Client, arn: &str) -> Vec<Item> {
    await_backup(client, arn).await;
    let restore = client.restore_table_from_backup().backup_arn(arn).target_table_name("copy");
    restore.send().await.expect("begun");
    client.wait_until_active("copy").await.expect("restored");
    items(client, "copy").await
}

fn bases(store: &Path) -> usize {
    files(store).iter().filter(|it| it.parent().is_some_and(|it| it.ends_with("bases"))).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn moments_before_during_and_after_splits_are_restored_exactly() {
    let store = directory();
    let (cluster, client) = archived(3, store.path()).await;
    let first_bases = bases(store.path());
    let mut states = vec![write(&client, 1).await];
    // Three equal ranges do not match the source's, so restored partitions read several parts.
    begin_split(&cluster.any(), "music", 3).await;
    let (arn, backed_up) = (begin_backup(&client).await, states[0].1.clone());
    states.push(write(&client, 2).await);
    split(&cluster.any(), "music", 3).await;
    states.push(write(&client, 3).await);
    // A backup makes all partitions upload at once.
    await_backup(&client, &begin_backup(&client).await).await;

    let window = || client.describe_continuous_backups().table_name("music").send();
    for (moment_ms, expected) in states {
        let wait = Wait::start();
        while window().await.expect("described").latest_ms < moment_ms {
            wait.again(format!("{moment_ms} is not uploaded: {:#?}", files(store.path()))).await;
        }
        let name = format!("at-{moment_ms}");
        let restore = client.restore_table_to_point_in_time().source_table_name("music");
        restore.target_table_name(&name).moment_ms(moment_ms).send().await.expect("begun");
        let active = client.wait_until_active(&name).await;
        assert!(active.is_ok(), "{name}: {active:?}: {:#?}", files(store.path()));
        assert_eq!(items(&client, &name).await, expected, "{name}: {:#?}", files(store.path()));
        assert_eq!(describe(&cluster.any(), &name).await.partitions, 3);
    }
    assert_eq!(restore_backup(&client, &arn).await, backed_up);
    assert_eq!(
        bases(store.path()),
        first_bases,
        "a split copies no items: {:#?}",
        files(store.path())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_during_splits_has_each_item_once() {
    let store = directory();
    let (cluster, client) = archived(1, store.path()).await;
    split(&cluster.any(), "music", 2).await;
    let (_, expected) = write(&client, 1).await;
    begin_split(&cluster.any(), "music", 4).await;
    let http = Node::at(&cluster.endpoint(0), store.path());
    let export = json!({"TableArn": ARN, "S3Bucket": "files"});
    let export = http.finish("Export", "ExportTableToPointInTime", &export).await;
    assert_eq!(export["ExportStatus"], "COMPLETED", "{export}");

    let number = |line: &serde_json::Value, name: &str| -> Option<i64> {
        line["Item"][name]["N"].as_str()?.parse().ok()
    };
    let (lines, names) = (http.lines_of(&export), ["id", "round"]);
    let mut exported = Vec::from_iter(lines.iter().map(|it| names.map(|name| number(it, name))));
    exported.sort_unstable();
    let numbers = |it: &Item| names.map(|name| it[name].as_n().and_then(stator::Number::to_i64));
    assert_eq!(exported, Vec::from_iter(expected.iter().map(numbers)));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_children_are_copied_again_if_their_parents_base_is_lost() {
    let store = directory();
    let (cluster, client) = archived(1, store.path()).await;
    split(&cluster.any(), "music", 2).await;
    let (_, expected) = write(&client, 1).await;
    let arn = begin_backup(&client).await;
    await_backup(&client, &arn).await;

    std::fs::remove_file(object_in(store.path(), "bases")).expect("removed");
    client.verify_backup().backup_arn(&arn).send().await.expect_err("damaged");
    let wait = Wait::start();
    while bases(store.path()) < 2 {
        wait.again(format!("no new copies: {:#?}", files(store.path()))).await;
    }
    assert_eq!(restore_backup(&client, &begin_backup(&client).await).await, expected);
}
