//! The features of backups and placement wait for their formats.

use stator::{GrpcTransport, KeyType, RetryPolicy};
use stator_model::api::{
    CreateBackup, RestoreTableFromBackup, UpdateBackupSchedule, UpdateContinuousBackups,
    UpdatePlacement, VerifyBackup,
};
use stator_model::{Answer, Request};
use stator_server::Node;
use stator_test_support::process::Database;
use stator_test_support::wait::{PATIENCE, Wait, until};

use crate::backups::{files, moment};
use crate::in_process::{Cluster, TEST_TIMEOUT, call, get, patient_client, put};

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

/// Starts a node that knows only this format, with the table `music`.
async fn start_in_format(format: u32, store: &std::path::Path) -> Cluster {
    let cluster = Cluster::start(1, |config| {
        (config.newest_format, config.zone) = (format, Some("a".to_owned()));
        config.backup_store = Some(store.display().to_string());
        config.request_timeout = TEST_TIMEOUT;
    })
    .await;
    cluster.create_table("music").await;
    assert!(cluster.node(0).upgrade_format(PATIENCE).await);
    cluster
}

async fn upgrade(cluster: &mut Cluster, format: u32) {
    cluster.stop(0).await;
    cluster.set_up(0, |config| config.newest_format = format);
    cluster.restart(0).await;
    cluster.wait_ready().await;
    assert!(cluster.node(0).upgrade_format(PATIENCE).await);
}

fn client_of(cluster: &Cluster) -> (stator::Client, GrpcTransport) {
    let transport = GrpcTransport::builder().endpoint(cluster.endpoint(0)).build().expect("valid");
    (patient_client(transport.clone(), RetryPolicy::default()), transport)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn placement_and_schedules_wait_for_format_7() {
    let store = tempfile::tempdir().expect("a directory");
    let mut cluster = start_in_format(6, store.path()).await;
    let mut placement = UpdatePlacement::new("music");
    placement.leader_zone = Some("a".to_owned());
    let mut schedule = UpdateBackupSchedule::new("music");
    (schedule.interval_ms, schedule.retention_ms) = (Some(3_600_000), Some(3_600_000));
    let attempts = async |cluster: &Cluster| {
        let (client, transport) = client_of(cluster);
        let create = client.create_table().table_name("led").partition_key("id", KeyType::S);
        let results = tokio::join!(
            client.execute(placement.clone()),
            create.leader_zone("a").send(),
            transport.set_strict_zones(false),
            client.execute(schedule.clone()),
        );
        let strict = results.2.map_err(stator::Error::from);
        [results.0.map(drop), results.1.map(drop), strict, results.3.map(drop)]
    };
    for result in attempts(&cluster).await {
        let error = result.expect_err("refused");
        assert!(error.message().contains("need all nodes to run version 0.1.3"), "{error}");
    }
    upgrade(&mut cluster, 7).await;
    for result in attempts(&cluster).await {
        result.expect("accepted");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_settings_of_tables_are_saved_and_restored_only_in_format_8() {
    let store = tempfile::tempdir().expect("a directory");
    let mut old = start_in_format(7, store.path()).await;
    let (client, _) = client_of(&old);
    retry(&old.node(0), UpdateContinuousBackups::new("music", true)).await;
    let before = moment().await;
    let expiry = client.update_time_to_live().table_name("music").attribute_name("ends");
    expiry.enabled(true).send().await.expect("enabled");
    back_up(&old.node(0), "first").await;
    let has = |file: &str, text: &str| {
        let named =
            files(store.path()).into_iter().filter(|it| it.to_string_lossy().ends_with(file));
        named.filter_map(|it| std::fs::read_to_string(it).ok()).any(|it| it.contains(text))
    };
    until("the upload", async || has("settings.json", r#"has_recovery\":true"#)).await;
    assert!(!has(".json", "table_settings") && !has(".json", "earlier_expiry"));

    // A folder of format 7 is restored with a warning.
    let new = start_in_format(7, store.path()).await;
    let (client, _) = client_of(&new);
    let folders = client.list_stored_clusters().send().await.expect("listed").clusters;
    let request = client.restore_stored_table().store_url(&folders[0].url).omits_recovery(true);
    let request = request.source_table_name("music").moment_ms(before);
    let restored = request.clone().target_table_name("early").send().await.expect("restored");
    assert!(restored.notes.concat().contains("may be out of date"), "{restored:?}");

    upgrade(&mut old, 8).await;
    until("the upload", async || has("settings.json", "table_settings")).await;
    let refused = request.target_table_name("late").send().await.expect_err("refused");
    assert!(refused.message().contains("version 0.1.4"), "{refused}");
}

/// No request shows these fields, and some exist only briefly. The log has every written record.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_records_of_backups_and_imports_get_new_fields_only_in_format_8() {
    for format in [7, 8] {
        let store = tempfile::tempdir().expect("a directory");
        let cluster = start_in_format(format, store.path()).await;
        let arn = back_up(&cluster.node(0), "first").await;
        retry(&cluster.node(0), RestoreTableFromBackup::new(arn, "copy")).await;
        let import = ["import", "other", "--from", "none", "--key", "id:N", "--wait"];
        let failed = Database::at(cluster.endpoint(0)).run(&import).refused(1);
        assert!(failed.contains("has failed"), "{failed}");
        let segments = files(&cluster.config(0).data_dir.join("log"));
        let read = segments.iter().filter_map(|it| std::fs::read(it).ok());
        let log = Vec::from_iter(read.map(|it| String::from_utf8_lossy(&it).into_owned()));
        for field in ["holds_ms", "final_state", "has_saved_settings"] {
            assert_eq!(log.iter().any(|it| it.contains(field)), format == 8, "{field} in {format}");
        }
    }
}
