//! Nodes that lose their disks, and come back under their addresses.

use std::collections::BTreeSet;

use stator_test_support::wait::Wait;

use super::joining::describe_cluster;
use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};

/// Kills a node, deletes its data, and sets it up to join through the other nodes.
async fn wipe(cluster: &mut Cluster, number: usize, count: usize) {
    cluster.crash(number).await;
    let others = (0..count).filter(|other| *other != number);
    let join = others.map(|other| cluster.config(other).listen.to_string()).collect();
    cluster.set_up(number, |config| {
        (config.initial_nodes, config.join) = (Vec::new(), join);
        config.data_dir = config.data_dir.with_extension("new");
    });
}

/// Waits until the catalog and the only table have a complete replica on each of three running
/// nodes, and no other.
async fn wait_for_three_copies(cluster: &Cluster) {
    let running: BTreeSet<u64> = (0..3).map(|number| cluster.node(number).id()).collect();
    let wait = Wait::start().every_ms(50);
    loop {
        let seen = describe_cluster(cluster, 0).await;
        let copies = seen.copies.iter().flat_map(|all| all.catalog.iter().chain(&all.tables));
        let mut nodes = seen.partitions.iter().map(|it| it.replicas.iter().map(|it| it.node_id));
        if copies.filter(|table| table.copies == 3).count() == 2
            && nodes.all(|nodes| nodes.collect::<BTreeSet<_>>() == running)
        {
            return;
        }
        wait.again(format!("{running:?}: {seen:#?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_founders_are_replaced_and_their_list_keeps_working() {
    let mut cluster = Cluster::start(3, |config| config.table_partitions = 2).await;
    let founders = cluster.config(0).initial_nodes.clone();
    cluster.create_table("music").await;
    for number in 0..3 {
        put(&cluster.node(number), "music", &format!("song-{number}"), "kept").await;
        wipe(&mut cluster, number, 3).await;
        cluster.restart(number).await;
        assert_eq!(cluster.node(number).id(), 4 + number as u64);
        wait_for_three_copies(&cluster).await;
    }

    for number in 0..3 {
        cluster.crash(number).await;
        cluster.set_up(number, |config| {
            (config.initial_nodes, config.join) = (founders.clone(), Vec::new());
        });
    }
    for number in 0..3 {
        cluster.restart(number).await;
    }
    cluster.wait_ready().await;
    for number in 0..3 {
        let value = get(&cluster.node(number), "music", &format!("song-{number}")).await;
        assert_eq!(value.as_deref(), Some("kept"));
    }
    cluster.create_table("later").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_directory_of_a_replaced_node_is_refused() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    let old = cluster.config(2).clone();
    wipe(&mut cluster, 2, 3).await;
    cluster.restart(2).await;
    wait_for_three_copies(&cluster).await;

    cluster.crash(2).await;
    cluster.set_up(2, |config| *config = old);
    cluster.restart(2).await;
    let why = tokio::time::timeout(TEST_TIMEOUT, cluster.node(2).failed()).await.expect("it stops");
    assert!(why.contains("node 3 was removed") && why.contains("--join"), "{why}");
}
