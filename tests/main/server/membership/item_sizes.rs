//! Items are stored with their sizes only in format 8, and never in the catalog.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use stator_catalog::records::CATALOG_TABLE;
use stator_storage::engine::Direction;
use stator_storage::key::hash_range;
use stator_test_support::wait::PATIENCE;

use crate::in_process::{Cluster, get, put};
use crate::server::support::engine::open_engine;

/// The versions of the item headers on a stopped node: in the catalog, and in the first table.
fn header_versions(cluster: &Cluster) -> [Vec<u8>; 2] {
    let engine = open_engine(&cluster.config(0).data_dir);
    [CATALOG_TABLE, CATALOG_TABLE + 1].map(|table| {
        let mut versions = BTreeSet::new();
        let items = hash_range(table, 0, u64::MAX);
        let scanned = engine.scan(&items, Direction::Forward, &mut |_, value| {
            versions.insert(value[0]);
            Ok(ControlFlow::Continue(()))
        });
        scanned.expect("read");
        Vec::from_iter(versions)
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_get_their_sizes_only_in_format_8() {
    let mut cluster = Cluster::start(1, |config| config.newest_format = 7).await;
    cluster.create_table("music").await;
    assert!(cluster.node(0).upgrade_format(PATIENCE).await);
    put(&cluster.node(0), "music", "old", "7").await;
    cluster.stop(0).await;
    assert_eq!(header_versions(&cluster), [vec![1], vec![1]]);

    cluster.set_up(0, |config| config.newest_format = 8);
    cluster.restart(0).await;
    cluster.wait_ready().await;
    assert!(cluster.node(0).upgrade_format(PATIENCE).await);
    cluster.create_table("films").await;
    put(&cluster.node(0), "music", "new", "8").await;
    for (id, value) in [("old", "7"), ("new", "8")] {
        assert_eq!(get(&cluster.node(0), "music", id).await.as_deref(), Some(value));
    }
    cluster.stop(0).await;
    assert_eq!(header_versions(&cluster), [vec![1], vec![1, 2]]);
}
