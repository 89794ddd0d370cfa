//! A global index converges with its table although nodes crash.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use stator_model::api::{DescribeTable, GlobalIndexUpdate, Scan, UpdateTable};
use stator_model::schema::{GlobalIndex, IndexStatus, KeyType};
use stator_server::Node;
use stator_test_support::wait::Wait;
use tokio::time::sleep;

use crate::in_process::{Cluster, put};
use crate::server::tables::changes::call_with_retry;

const TABLE: &str = "songs";

/// Scans the table or an index, and returns the ids and values of all items.
async fn all(node: &Node, index: Option<&str>) -> Option<BTreeSet<(String, String)>> {
    let mut found = BTreeSet::new();
    let mut start = None;
    loop {
        let scan = Scan {
            table_name: TABLE.into(),
            index_name: index.map(ToOwned::to_owned),
            exclusive_start_key: start,
            consistent_read: Some(index.is_none()),
            ..Scan::default()
        };
        let page = call_with_retry(node, scan).await.ok()?;
        for item in page.items {
            let item = item.decode().expect("an item");
            let text = |name: &str| item[name].as_s().expect("a text").to_owned();
            assert!(found.insert((text("id"), text("value"))), "it is there twice: {item:?}");
        }
        start = page.last_evaluated_key;
        if start.is_none() {
            return Some(found);
        }
    }
}

/// Writes random items until `stop` is set. Ignores errors.
async fn write(node: Arc<Node>, stop: Arc<AtomicBool>, seed: usize) {
    let mut n = seed;
    while !stop.load(Relaxed) {
        n = n.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let (id, value) = (format!("song-{}", (n >> 33) % 40), format!("label-{}", (n >> 45) % 5));
        let item = [("id".to_owned(), id.into()), ("value".to_owned(), value.into())].into();
        let put = stator_model::api::PutItem {
            table_name: TABLE.into(),
            item: stator_model::EncodedItem::encode(&item),
            ..Default::default()
        };
        let _ = call_with_retry(&node, put).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_converges_with_its_table_despite_crashes() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table(TABLE).await;
    for n in 0..40 {
        put(&cluster.any(), TABLE, &format!("song-{n}"), "label-0").await;
    }
    let index = GlobalIndex::new("by-value", "value", KeyType::S);
    let update = UpdateTable {
        table_name: TABLE.into(),
        global_index_update: Some(GlobalIndexUpdate::Create(index)),
        ..UpdateTable::default()
    };
    call_with_retry(&cluster.any(), update).await.expect("added");
    // Crash nodes during the backfill, so that the leaders of the index and the table change.
    let stop = Arc::new(AtomicBool::new(false));
    let writers = [1, 2].map(|seed| tokio::spawn(write(cluster.node(0), stop.clone(), seed)));
    for number in [1, 2, 1] {
        sleep(Duration::from_millis(700)).await;
        cluster.crash(number).await;
        sleep(Duration::from_millis(1500)).await;
        cluster.restart(number).await;
    }
    stop.store(true, Relaxed);
    for writer in writers {
        writer.await.expect("no panic");
    }
    let node = cluster.node(0);
    let wait = Wait::start().every_ms(100);
    loop {
        let reported = call_with_retry(&node, DescribeTable { table_name: TABLE.into() }).await;
        let is_active = reported.is_ok_and(|reported| {
            reported.table.global_indexes.iter().all(|index| index.status == IndexStatus::Active)
        });
        let (table, index) = (all(&node, None).await, all(&node, Some("by-value")).await);
        if is_active && table.is_some() && table == index {
            return;
        }
        wait.again(format!("{table:?} is not {index:?}")).await;
    }
}
