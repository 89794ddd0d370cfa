//! Backups, exports and logs on the data's disk leave room for the tables.

use serde_json::json;
use stator::KeyType;
use stator_test_support::cluster::cluster;
use stator_test_support::process::{Database, Running, eventually};
use stator_test_support::small_disk::SmallDisk;

use super::disaster::run;
use super::http::{ARN, Node};
use super::*;

/// It exceeds the space for merges, so it is the nodes' limit for writes, and the margin above.
const MIN_FREE: u64 = 128 << 20;

/// Creates `music` with `count` items of 256 KiB that cannot be compressed.
async fn load(client: &Client, count: i64) {
    let create = client.create_table().table_name("music").partition_key("id", KeyType::N);
    create.partitions(1).timeout(PATIENCE).send().await.expect("created");
    client.wait_until_active("music").await.expect("active");
    let noise = noise(256 << 10);
    for id in 0..count {
        let put = client.put_item().table_name("music").item("id", id).item("noise", &*noise);
        put.timeout(PATIENCE).send().await.expect("written");
    }
}

async fn put(client: &Client) -> stator::Result<()> {
    client.put_item().table_name("music").item("id", -1).send().await.map(drop)
}

fn count_in(store: &Path, folder: &str) -> usize {
    files(store).iter().filter(|it| it.iter().any(|part| part == folder)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_copy_that_cannot_fit_fails_and_leaves_no_objects() {
    let Some(disk) = SmallDisk::mount(400) else { return };
    let options = stator::OpenOptions::new().min_free_bytes(MIN_FREE).log_segment_bytes(8 << 20);
    let database =
        options.backup_rate(1 << 20).open(disk.path().join("data")).await.expect("opens");
    let (client, store) = (&database.client(), disk.path().join("data/backups"));
    load(client, 48).await;
    let recovery = client.update_continuous_backups().table_name("music").enabled(true);
    recovery.clone().send().await.expect("enabled");
    let backup = client.create_backup().table_name("music").backup_name("first").timeout(PATIENCE);
    let begun = tokio::spawn(backup.clone().send());
    assert!(eventually(|| count_in(&store, "items") > 0));
    disk.fill_to(MIN_FREE * 7 / 4);

    let arn = begun.await.expect("ends").expect("begun").backup_arn;
    assert!(eventually(|| count_in(&store, "items") == 0), "{}", disk.describe());
    let failed = client.describe_backup().backup_arn(arn).send().await.expect("described");
    assert!(failed.failure.as_ref().is_some_and(|why| why.contains("no room")), "{failed:?}");
    let state = client.describe_continuous_backups().table_name("music").send().await;
    assert_eq!(state.expect("described").recovery_days, None);
    put(client).await.expect("the tables have room");
    for refused in [backup.send().await.map(drop), recovery.send().await.map(drop)] {
        assert!(refused.expect_err("it cannot fit").to_string().contains("music cannot be copied"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_logs_of_a_local_cluster_stop_before_its_writes() {
    let Some(disk) = SmallDisk::mount(500) else { return };
    let mut command = cluster(disk.path(), &["--base-port", "0"]);
    command.env("STATOR_MIN_FREE", "128MiB").env("STATOR_LOG_REQUESTS", "true");
    let cluster = Running::start(command);
    let endpoints = cluster.endpoints();
    let logs = Vec::from_iter(files(disk.path()).into_iter().filter(|it| it.ends_with("node.log")));
    let store = logs[0].ancestors().nth(2).expect("the cluster's folder").join("backups");
    let (node, database) = (Node::at(&endpoints[0], &store), Database::at(endpoints.join(",")));
    load(&node.client, 6).await;
    run(&database, "table update music --recovery 1");
    run(&database, "backup create music");

    disk.fill_to(MIN_FREE * 7 / 4);
    let export = json!({"TableArn": ARN, "S3Bucket": "files"});
    let export = node.finish("Export", "ExportTableToPointInTime", &export).await;
    assert!(export["FailureMessage"].to_string().contains("no room"), "{export}");
    assert_eq!(count_in(&store, "AWSDynamoDB"), 0);

    let is_logged = || {
        let name = format!("table{}", stator_machine::random());
        database.run(&["scan", &name]);
        logs.iter().any(|log| std::fs::read_to_string(log).expect("read").contains(&name))
    };
    assert!(eventually(is_logged));
    disk.fill_to(MIN_FREE * 5 / 4);
    assert!(eventually(|| !is_logged() && !is_logged()));
    put(&node.client).await.expect("the tables have room");

    disk.fill_to(MIN_FREE * 3 / 4);
    let advice = "Backups and exports take 2 MiB of the disk: `stator backup delete`";
    assert!(eventually(|| database.run(&["status"]).out.contains(advice)));
    assert!(eventually(|| database
        .run(&["item", "put", "music", "--item", r#"{"id":0}"#])
        .err
        .contains(advice)));

    run(&database, "table delete music --yes");
    let way_out = "table update music --recovery off";
    assert!(eventually(|| database.run(&["status"]).out.contains(way_out)));
    run(&database, way_out);
    assert!(eventually(|| run(&database, "table list").is_empty()));
}

#[test]
fn the_audit_log_keeps_only_changes_when_space_is_short() {
    let Some(disk) = SmallDisk::mount(250) else { return };
    let mut command = stator_test_support::process::serve(disk.path(), "data");
    command.args(["--min-free=128MiB", "--audit-log=audit.log", "--audit-items"]);
    let node = Running::start(command);
    let database = node.database();
    run(&database, "table create music --key id:N --partitions 1 --wait");
    disk.fill_to(MIN_FREE * 5 / 4);
    assert!(eventually(|| {
        run(&database, r#"item put music --item {"id":1}"#);
        database.run(&["status", "-o", "json"]).json()["nodes"][0]["lost_audit_lines"] != 0
    }));
    run(&database, "table delete music --yes");
    let log = || std::fs::read_to_string(disk.path().join("audit.log")).expect("read");
    assert!(eventually(|| log().contains("DeleteTable")));
}
