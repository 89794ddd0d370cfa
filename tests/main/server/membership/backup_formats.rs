//! Backups are compressed only once the cluster writes format 7.

use stator_model::api::{
    CreateBackup, RestoreTableFromBackup, UpdateContinuousBackups, VerifyBackup,
};
use stator_model::{Answer, Request};
use stator_server::Node;
use stator_test_support::wait::Wait;

use crate::in_process::{Cluster, call, get, put};

async fn retry(node: &Node, request: impl Into<Request>) -> Answer {
    let request: Request = request.into();
    let wait = Wait::start();
    loop {
        match call(node, request.clone()).await {
            Ok(answer) => return answer,
            Err(error) => wait.again(error.to_string()).await,
        }
    }
}

/// Returns the ARN of a complete backup.
async fn back_up(node: &Node, name: &str) -> String {
    let Answer::CreateBackup(backup) = retry(node, CreateBackup::new("music", name)).await else {
        panic!("the answer belongs to another operation");
    };
    retry(node, VerifyBackup::new(backup.backup_arn.as_str())).await;
    backup.backup_arn
}

fn saved_bytes(node: &Node) -> u64 {
    let (text, series) = (node.metrics().encode(), "stator_backup_compression_saved_bytes_total ");
    text.lines().find_map(|line| line.strip_prefix(series)?.parse().ok()).expect(series)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_of_format_6_continues_with_compressed_objects() {
    let (store, value) = (tempfile::tempdir().expect("a directory"), "x".repeat(50_000));
    let mut cluster = Cluster::start(1, |config| {
        config.newest_format = 6;
        config.backup_store = Some(store.path().display().to_string());
    })
    .await;
    cluster.create_table("music").await;
    put(&cluster.node(0), "music", "old", &value).await;
    retry(&cluster.node(0), UpdateContinuousBackups::new("music", true)).await;
    back_up(&cluster.node(0), "plain").await;
    assert_eq!(saved_bytes(&cluster.node(0)), 0);

    cluster.stop(0).await;
    cluster.set_up(0, |config| config.newest_format = 7);
    cluster.restart(0).await;
    let (node, mut round) = (cluster.node(0), 0);
    let wait = Wait::start().every_ms(200);
    // The node raises the format in the background.
    let arn = loop {
        put(&node, "music", "new", &format!("{value}{round}")).await;
        let arn = back_up(&node, &format!("mixed-{round}")).await;
        if saved_bytes(&node) > 45_000 {
            break arn;
        }
        wait.again("no object is compressed").await;
        round += 1;
    };
    retry(&node, RestoreTableFromBackup::new(arn, "copy")).await;
    assert_eq!(get(&node, "copy", "new").await, Some(format!("{value}{round}")));
    assert_eq!(get(&node, "copy", "old").await, Some(value));
}
