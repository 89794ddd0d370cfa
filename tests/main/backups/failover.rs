//! Jobs that outlive the node that has begun them.

use rustix::process::Signal;
use serde_json::json;
use stator_test_support::process::{PATIENCE, directory, signal, texts};

use super::disaster::{run, start};
use super::http::{ARN, Node, has_ended, table};
use super::*;

/// The answers for a table of this size do not wait for their jobs. Which of them still run at the
/// kill varies.
const ITEMS: usize = 1200;

#[tokio::test(flavor = "multi_thread")]
async fn backups_restores_imports_and_exports_go_on_without_the_catalogs_leader() {
    let (dir, store) = (directory(), directory());
    let (supervisor, database, _) = start(dir.path(), &store.path().to_string_lossy()).await;
    let endpoints = texts(&supervisor.ready["endpoints"]);
    let node = Node::at(&endpoints[0], store.path());
    let line = |id| json!({"Item": {"id": {"N": format!("{id}")}}}).to_string() + "\n";
    std::fs::write(node.bucket.join("in"), (0..ITEMS).map(line).collect::<String>())
        .expect("written");
    node.import("music", "in", json!({})).await;
    run(&database, "table update music --recovery 1");
    run(&database, "backup create music --name first");

    let status = database.run(&["status", "--output", "json"]).json();
    let leader = status["catalog_leader"].as_u64().expect("a leader") as usize - 1;
    let node = Node::at(&endpoints[(leader + 1) % 3], store.path());
    let client = &node.client;
    let import = json!({
        "S3BucketSource": {"S3Bucket": "files", "S3KeyPrefix": "in"},
        "InputFormat": "DYNAMODB_JSON",
        "TableCreationParameters": table("imported"),
    });
    let export = json!({"TableArn": ARN, "S3Bucket": "files", "S3Prefix": "out"});
    let restore = client.restore_table_to_point_in_time().source_table_name("music");
    let (import, export, backup, restore) = tokio::join!(
        node.call("ImportTable", &import),
        node.call("ExportTableToPointInTime", &export),
        client.create_backup().table_name("music").backup_name("second").send(),
        restore.target_table_name("restored").send(),
    );
    signal(supervisor.ready["pids"][leader].as_u64().expect("a process"), Signal::KILL);
    restore.expect("begun");

    let arn = backup.expect("begun").backup_arn;
    let begun = std::time::Instant::now();
    while client.verify_backup().backup_arn(&arn).send().await.is_err() {
        assert!(begun.elapsed() < PATIENCE, "the backup is not complete");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(node.lines_of(&node.wait("Export", &export, has_ended).await).len(), ITEMS);
    assert_eq!(node.wait("Import", &import, has_ended).await["ImportedItemCount"], ITEMS);
    let expected = items(client, "music").await;
    for name in ["imported", "restored"] {
        client.wait_until_active(name).await.expect("active");
        assert_eq!(items(client, name).await, expected);
    }
}
