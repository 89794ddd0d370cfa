//! The parameters of backups and restores in DynamoDB's API.

use serde_json::{Value, json};
use stator_test_support::process::directory;

use super::http::{Node, table, with};
use super::*;
use crate::security::exception;

/// A node with the table `music` of one item.
async fn music(dir: &Path) -> Node {
    let node = Node::start(dir).await;
    node.call("CreateTable", &table("music")).await;
    node.client.wait_until_active("music").await.expect("active");
    let put = node.client.put_item().table_name("music").item("id", 1).item("year", 1999);
    put.send().await.expect("written");
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_overrides_indexes_and_capacity() {
    let dir = directory();
    let node = &music(dir.path()).await;
    let enable = node.client.update_continuous_backups().table_name("music").enabled(true);
    enable.send().await.expect("enabled");
    let restore = async |target: &str, more: &Value| {
        let request = json!({
            "SourceTableName": "music",
            "TargetTableName": target,
            "UseLatestRestorableTime": true,
        });
        node.call("RestoreTableToPointInTime", &with(request, more)).await
    };
    let units = json!({"ReadCapacityUnits": 3, "WriteCapacityUnits": 4});
    let provisioned =
        json!({"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": units});
    let index = |more: Value| {
        let index = with(table("music")["GlobalSecondaryIndexes"][0].clone(), &more);
        with(provisioned.clone(), &json!({"GlobalSecondaryIndexOverride": [index]}))
    };
    for (more, text) in [
        (json!({"UseLatestRestorableTime": false}), "Either one of RestoreDateTime"),
        (json!({"RestoreDateTime": 1}), "Both RestoreDateTime and UseLatestRestorableTime"),
        (json!({"ProvisionedThroughputOverride": units}), "unless BillingMode is PROVISIONED"),
        (json!({"BillingModeOverride": "PROVISIONED"}), "Must override ProvisionedThroughput"),
        (provisioned.clone(), "Must specify provisioned throughput for index by-year"),
        (index(json!({"Projection": {"ProjectionType": "KEYS_ONLY"}})), "by-year does not match"),
    ] {
        let answer = restore("refused", &more).await;
        assert!(answer.to_string().contains(text), "{text}: {answer}");
        assert_eq!(exception(&answer), "ValidationException");
    }

    let restored = async |target, more: Value| {
        let answer = restore(target, &more).await;
        assert_eq!(
            answer["TableDescription"]["RestoreSummary"]["RestoreInProgress"], true,
            "{answer}"
        );
        node.client.wait_until_active(target).await.expect("restored");
        assert_eq!(items(&node.client, target).await, items(&node.client, "music").await);
        node.call("DescribeTable", &json!({"TableName": target})).await["Table"].take()
    };
    let bare = restored("bare", json!({"GlobalSecondaryIndexOverride": []})).await;
    assert_eq!(bare.get("GlobalSecondaryIndexes"), None);
    let renamed = json!({"IndexName": "years", "ProvisionedThroughput": units});
    let renamed = restored("renamed", index(renamed)).await;
    assert_eq!(renamed["ProvisionedThroughput"]["WriteCapacityUnits"], 4);
    let indexed = node.client.scan().table_name("renamed").index_name("years").send().await;
    assert_eq!(indexed.expect("scanned").items.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_listed_by_page_and_by_time() {
    let dir = directory();
    let node = &music(dir.path()).await;
    let mut times = Vec::new();
    for name in ["first", "second"] {
        let request = json!({"TableName": "music", "BackupName": name});
        let created = node.call("CreateBackup", &request).await;
        times.push(created["BackupDetails"]["BackupCreationDateTime"].clone());
    }
    let list = async |request: Value| {
        let mut page = node.call("ListBackups", &request).await;
        let backups = page["BackupSummaries"].as_array().expect("a list").iter();
        let names: Value = backups.map(|backup| backup["BackupName"].clone()).collect();
        (names, page["LastEvaluatedBackupArn"].take())
    };
    let (names, last) = list(json!({"Limit": 1})).await;
    assert_eq!(names, json!(["first"]));
    for (request, names) in [
        (json!({"ExclusiveStartBackupArn": last}), json!(["second"])),
        (json!({"TimeRangeLowerBound": times[1]}), json!(["second"])),
        (json!({"TimeRangeUpperBound": times[1]}), json!(["first"])),
        (json!({"TableName": "other"}), json!([])),
    ] {
        assert_eq!(list(request).await, (names, Value::Null));
    }
}
