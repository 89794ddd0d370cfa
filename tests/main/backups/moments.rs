//! What a restored table contains, in the embedded database.

use stator::api::RestoreDescription;
use stator::{ErrorCode, KeyType};
use stator_test_support::process::{directory, eventually};

use super::*;

async fn music(client: &Client) {
    let create = client.create_table().table_name("music").partition_key("id", KeyType::N);
    create.partitions(3).send().await.expect("created");
    client.wait_until_active("music").await.expect("active");
    write(client, 0).await;
}

/// Replaces some items, and deletes one.
async fn write(client: &Client, round: i64) {
    for id in round..round + 12 {
        let put = client.put_item().table_name("music").item("id", id).item("round", round);
        put.send().await.expect("written");
    }
    client.delete_item().table_name("music").key("id", round + 3).send().await.expect("deleted");
}

async fn restored(client: &Client, started: stator::Result<RestoreDescription>) -> Vec<Item> {
    let name = started.expect("started").table_name;
    client.wait_until_active(&name).await.expect("restored");
    items(client, &name).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_moment_comes_back_also_after_the_table_is_deleted() {
    let database = stator::in_memory().await.expect("opens");
    let client = &database.client();
    music(client).await;
    let restore = |target: &str, moment_ms| {
        let request = client.restore_table_to_point_in_time().source_table_name("music");
        request.target_table_name(target).moment_ms(moment_ms).send()
    };
    let before_ms = moment().await;
    let refused = restore("early", before_ms).await.expect_err("no recovery");
    assert_eq!(refused.code(), Some(ErrorCode::RecoveryNotEnabled));

    let enable = client.update_continuous_backups().table_name("music").enabled(true);
    assert_eq!(enable.recovery_days(7).send().await.expect("enabled").recovery_days, Some(7));
    let mut states = Vec::new();
    for round in 1..4 {
        states.push((moment().await, items(client, "music").await));
        write(client, round).await;
    }
    let last = items(client, "music").await;
    client.delete_table().table_name("music").send().await.expect("deleted");
    client.wait_until_deleted("music").await.expect("gone");

    for (moment_ms, expected) in states {
        let started = restore(&format!("at-{moment_ms}"), moment_ms).await;
        assert_eq!(restored(client, started).await, expected);
    }
    let refused = restore("early", before_ms).await.expect_err("before the recovery");
    assert_eq!(refused.code(), Some(ErrorCode::InvalidRestoreTime));
    let backups = client.list_backups().is_system(true).send().await.expect("listed").backups;
    assert_eq!(backups[0].backup_name, "music$DeletedTableBackup");
    let request = client.restore_table_from_backup().backup_arn(&backups[0].backup_arn);
    assert_eq!(restored(client, request.target_table_name("last").send().await).await, last);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_moment_of_its_request_until_it_is_deleted_with_its_objects() {
    let dir = directory();
    let database = stator::open(dir.path()).await.expect("opens");
    let client = database.client();
    music(&client).await;
    let expected = items(&client, "music").await;
    let backup = client.create_backup().table_name("music").backup_name("first").send().await;
    let (arn, shares_disk) = backup.map(|it| (it.backup_arn, it.shares_disk)).expect("created");
    assert!(shares_disk);
    write(&client, 1).await;
    client.delete_table().table_name("music").send().await.expect("deleted");
    client.wait_until_deleted("music").await.expect("gone");
    drop(client);
    assert!(database.close().await);

    let database = stator::open(dir.path()).await.expect("opens");
    let client = &database.client();
    let restore = client.restore_table_from_backup().backup_arn(&arn).target_table_name("music");
    assert_eq!(restored(client, restore.clone().send().await).await, expected);
    assert_eq!(
        restore.send().await.expect_err("exists").code(),
        Some(ErrorCode::TableAlreadyExists)
    );
    client.delete_backup().backup_arn(&arn).send().await.expect("deleted");
    let gone = client.describe_backup().backup_arn(&arn).send().await.expect_err("deleted");
    assert_eq!(gone.code(), Some(ErrorCode::BackupNotFound));
    let left = || files(&dir.path().join("backups"));
    assert!(eventually(|| left().is_empty()), "{:?}", left());
}

/// A busy machine cannot break a lower bound.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_to_its_rate() {
    let database =
        stator::OpenOptions::new().backup_rate(1 << 20).in_memory().await.expect("opens");
    let client = &database.client();
    music(client).await;
    for id in 0..24 {
        let put = client.put_item().table_name("music").item("id", id);
        put.item("text", "x".repeat(256 << 10)).send().await.expect("written");
    }
    let begun = std::time::Instant::now();
    let backup = client.create_backup().table_name("music").backup_name("first").timeout(PATIENCE);
    await_backup(client, &backup.send().await.expect("begun").backup_arn).await;
    // Each object waits for the turns of the earlier ones. The last has at most 2.25 of the 6 MiB.
    assert!(begun.elapsed() >= Duration::from_secs(3));
}
