//! Expiry of items by their time to live.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use stator_model::api::{
    DescribeTimeToLive, EventName, PutItem, Scan, StreamSwitch, TimeToLiveStatus, UpdateTimeToLive,
};
use stator_model::schema::StreamView;
use stator_model::{AttributeValue, EncodedItem, Item};
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::sleep;

use crate::in_process::Cluster;
use crate::server::tables::changes::{call_with_retry, id, read_all, set_stream};

fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    i64::try_from(now.as_secs()).expect("fits in i64")
}

async fn put_expiring(node: &Node, id: &str, ends: impl Into<AttributeValue>) {
    let item: Item =
        [("id".to_owned(), AttributeValue::from(id)), ("ends".to_owned(), ends.into())].into();
    let item = EncodedItem::encode(&item);
    let put = PutItem { table_name: "orders".into(), item, ..PutItem::default() };
    call_with_retry(node, put).await.expect("put");
}

async fn set_ttl(node: &Node, attribute_name: &str, enabled: bool) -> Result<(), String> {
    let attribute_name = attribute_name.to_owned();
    let table_name = "orders".to_owned();
    let update = UpdateTimeToLive { table_name, attribute_name, enabled, hide_expired: false };
    call_with_retry(node, update).await.map_err(|error| error.message().to_owned())?;
    let wait = Wait::start();
    loop {
        let reported =
            call_with_retry(node, DescribeTimeToLive { table_name: "orders".into() }).await;
        let status = reported.expect("described").status;
        let is_settled = matches!(status, TimeToLiveStatus::Enabled | TimeToLiveStatus::Disabled);
        let changes = !is_settled || (status == TimeToLiveStatus::Enabled) != enabled;
        if !changes {
            return Ok(());
        }
        wait.again(format!("{status:?}")).await;
    }
}

async fn remaining_ids(node: &Node) -> Vec<String> {
    let scan = Scan { table_name: "orders".into(), consistent_read: Some(true), ..Scan::default() };
    let found = call_with_retry(node, scan).await.expect("a page").items;
    let ids = found.iter().map(|item| item.decode().expect("an item")["id"].clone());
    let mut ids: Vec<String> = ids.map(|id| id.as_s().expect("a text").to_owned()).collect();
    ids.sort_unstable();
    ids
}

async fn wait_for_ids(node: &Node, expected: &[&str]) {
    let wait = Wait::start().every_ms(100);
    loop {
        match remaining_ids(node).await {
            ids if ids == expected => return,
            ids => wait.again(format!("{ids:?} instead of {expected:?}")).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_and_new_items_expire_across_leader_changes() {
    let mut cluster = Cluster::start(3, |config| config.table_partitions = 2).await;
    cluster.create_table("orders").await;
    let node = cluster.node(0);
    // Before expiry is enabled, write more items than one Raft entry can add to the expiry queue.
    for number in 0..300 {
        put_expiring(&node, &format!("old-{number}"), now() - 10).await;
    }
    put_expiring(&node, "for-ever", "never").await;
    put_expiring(&node, "a-mistake", 1).await;
    put_expiring(&node, "later", now() + 3600).await;
    set_ttl(&node, "ends", true).await.expect("expiry is enabled");
    wait_for_ids(&node, &["a-mistake", "for-ever", "later"]).await;
    let stream = set_stream(&node, StreamSwitch::On(StreamView::KeysOnly)).await;
    let stream = stream.latest_stream.expect("a stream").stream_arn;
    put_expiring(&node, "soon", now() + 2).await;
    put_expiring(&node, "put-off", now() + 2).await;
    put_expiring(&node, "put-off", now() + 3600).await;
    drop(node);
    // The items must also expire under a new leader.
    cluster.crash(0).await;
    let kept = ["a-mistake", "for-ever", "later", "put-off"];
    wait_for_ids(&cluster.node(1), &kept).await;
    cluster.restart(0).await;
    let reported = read_all(&cluster.node(1), &stream).await;
    let removed: Vec<_> = reported.iter().filter(|it| it.event_name == EventName::Remove).collect();
    assert_eq!(
        removed.iter().map(|it| (id(it), it.by_expiry)).collect::<Vec<_>>(),
        [("soon".into(), true)]
    );
    // With expiry disabled, an expired item stays.
    let node = cluster.node(1);
    set_ttl(&node, "ends", false).await.expect("expiry is disabled");
    put_expiring(&node, "soon", now() - 1).await;
    sleep(Duration::from_millis(2500)).await;
    assert!(remaining_ids(&node).await.contains(&"soon".to_owned()));
    drop(node);
    cluster.wait_equal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redundant_or_conflicting_ttl_updates_are_refused() {
    let cluster = Cluster::start(1, |_| {}).await;
    cluster.create_table("orders").await;
    let node = cluster.node(0);
    let refused = set_ttl(&node, "ends", false).await;
    assert_eq!(refused, Err("TimeToLive is already disabled".into()));
    set_ttl(&node, "ends", true).await.expect("expiry is enabled");
    let refused = set_ttl(&node, "ends", true).await;
    assert_eq!(refused, Err("TimeToLive is already enabled".into()));
    let refused = set_ttl(&node, "other", true).await.expect_err("a different attribute");
    let expected =
        "TimeToLive is active on a different AttributeName: current AttributeName is ends";
    assert_eq!(refused, expected);
}
