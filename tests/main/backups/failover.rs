//! Jobs that outlive the node that has begun them.

use rustix::process::Signal;
use serde_json::json;
use stator_test_support::process::{Database, Running, directory, signal};

use super::bucket::Bucket;
use super::disaster::{HEAVY_TEST, run, start};
use super::http::{ARN, Node, has_ended, table};
use super::*;

const ITEMS: usize = 1200;
/// In a folder with the same name as the items of backups, so that the store holds both.
const INPUT: &str = "a/b/items/in";

/// The process that leads the catalog, and another node.
fn leader_and_other(supervisor: &Running, database: &Database, store: &Bucket) -> (u64, Node) {
    let status = database.run(&["status", "--output", "json"]).json();
    let leader = status["catalog_leader"].as_u64().expect("a leader") as usize - 1;
    let other = &supervisor.endpoints()[(leader + 1) % 3];
    let process = supervisor.ready["pids"][leader].as_u64().expect("a process");
    (process, Node::at(other, store.root.path()))
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_restores_imports_and_exports_go_on_without_the_catalogs_leader() {
    let _alone = HEAVY_TEST.lock().await;
    let (dir, store) = (directory(), Bucket::start().await);
    let (supervisor, database, _) = start(dir.path(), &store.url).await;
    let (_, node) = leader_and_other(&supervisor, &database, &store);
    let line = |id| json!({"Item": {"id": {"N": format!("{id}")}}}).to_string() + "\n";
    std::fs::create_dir_all(node.bucket.join("a/b/items")).expect("created");
    std::fs::write(node.bucket.join(INPUT), (0..ITEMS).map(line).collect::<String>())
        .expect("written");
    for name in ["music", "plain"] {
        node.import(name, INPUT, json!({})).await;
    }
    run(&database, "table update music --recovery 1");
    run(&database, "backup create music --name first");

    let (leader, node) = leader_and_other(&supervisor, &database, &store);
    let client = &node.client;
    let import = json!({
        "S3BucketSource": {"S3Bucket": "files", "S3KeyPrefix": INPUT},
        "InputFormat": "DYNAMODB_JSON",
        "TableCreationParameters": table("imported"),
    });
    let export = json!({"TableArn": ARN, "S3Bucket": "files", "S3Prefix": "a/b/out"});
    let backup = client.create_backup().table_name("plain").backup_name("second");
    let restore = client.restore_table_to_point_in_time().source_table_name("music");
    store.hold.send_replace(Some("/items/"));
    let (import, export, backup, restore) = tokio::join!(
        node.call("ImportTable", &import),
        node.call("ExportTableToPointInTime", &export),
        backup.timeout(PATIENCE).send(),
        restore.target_table_name("restored").timeout(PATIENCE).send(),
    );
    restore.expect("begun");
    let backup = backup.expect("begun");
    assert!(!backup.is_available);
    for (kind, job) in [("Import", &import), ("Export", &export)] {
        assert_eq!(node.wait(kind, job, |_| true).await[format!("{kind}Status")], "IN_PROGRESS");
    }
    let restored = node.call("DescribeTable", &json!({"TableName": "restored"})).await;
    assert_eq!(restored["Table"]["TableStatus"], "CREATING");
    signal(leader, Signal::KILL);
    store.hold.send_replace(None);

    await_backup(client, &backup.backup_arn).await;
    assert_eq!(node.lines_of(&node.wait("Export", &export, has_ended).await).len(), ITEMS);
    assert_eq!(node.wait("Import", &import, has_ended).await["ImportedItemCount"], ITEMS);
    let copy = client.restore_table_from_backup().backup_arn(backup.backup_arn);
    copy.target_table_name("copy").timeout(PATIENCE).send().await.expect("begun");
    let expected = items(client, "music").await;
    for name in ["imported", "restored", "copy"] {
        client.wait_until_active(name).await.expect("active");
        assert_eq!(items(client, name).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_continues_in_the_middle_of_a_partition() {
    let (dir, store) = (directory(), Bucket::start().await);
    let (supervisor, database, client) = start(dir.path(), &store.url).await;
    run(&database, "table create music --key id:N --partitions 1 --wait");
    // These are more than one file holds.
    for id in 0..24 {
        let put = client.put_item().table_name("music").item("id", id).timeout(PATIENCE);
        put.item("text", "x".repeat(390_000)).send().await.expect("written");
    }
    run(&database, "table update music --recovery 1");
    let (leader, node) = leader_and_other(&supervisor, &database, &store);
    store.hold.send_replace(Some("00000001.json.gz"));
    let export = json!({"TableArn": ARN, "S3Bucket": "files", "S3Prefix": "a/b/out"});
    let export = node.call("ExportTableToPointInTime", &export).await;
    tokio::task::block_in_place(|| store.held.recv_timeout(PATIENCE)).expect("a second file");
    signal(leader, Signal::KILL);
    store.hold.send_replace(None);

    let lines = node.lines_of(&node.wait("Export", &export, has_ended).await);
    let id = |line: &serde_json::Value| line["Item"]["id"]["N"].as_str()?.parse().ok();
    let mut ids: Vec<i64> = lines.iter().filter_map(id).collect();
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter(0..24));
}
