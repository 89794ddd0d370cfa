//! Tables that have split survive lost quorums, old data directories and drains (R85).

use stator_model::api::{StreamSwitch, UpdateTable};
use stator_model::schema::StreamView;
use stator_proto::v1::{NodeState, RemoveLostNodesRequest, Verdict, VerifyPartitionRequest};
use stator_server::Node;

use super::{describe, split, start};
use crate::in_process::{Cluster, get, put};
use crate::server::membership::healing::{set_state, wait_until};
use crate::server::membership::joining::{client, describe_cluster};
use crate::server::membership::restored::update;
use crate::server::membership::stale::{accept_loss, back_up, keep_one_copy, restore};

const TABLE: &str = "music";
const ITEMS: usize = 16;

/// Three nodes with a table whose stream keeps its parents from retiring.
async fn filled() -> Cluster {
    let cluster = start(3, |_| {}).await;
    cluster.create_table(TABLE).await;
    let stream = Some(StreamSwitch::On(StreamView::KeysOnly));
    update(&cluster.any(), UpdateTable { stream, ..UpdateTable::default() }).await;
    for id in 0..ITEMS {
        put(&cluster.any(), TABLE, &id.to_string(), "old").await;
    }
    cluster.wait_equal().await;
    cluster
}

/// Checks that all items are there, and can be written.
async fn expect_items(node: &Node) {
    for id in (0..ITEMS).map(|id| id.to_string()) {
        assert_eq!(get(node, TABLE, &id).await.as_deref(), Some("old"), "item {id}");
        put(node, TABLE, &id, "new").await;
    }
}

/// Removes the first two nodes as lost, and returns how many groups continue on the third.
async fn remove_lost(cluster: &Cluster) -> usize {
    let mut client = client(cluster, 2).await;
    let mut request = RemoveLostNodesRequest { node_ids: vec![1, 2], ..Default::default() };
    let shown = client.remove_lost_nodes(request.clone()).await.expect("a plan").into_inner();
    assert!(shown.partitions.iter().all(|it| it.survivor_node_id == Some(3)), "{shown:?}");
    (request.is_confirmed, request.accepted_losses) = (true, shown.partitions);
    client.remove_lost_nodes(request).await.expect("restored").into_inner().partitions.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_survivor_restores_parents_and_children() {
    let mut cluster = filled().await;
    split(&cluster.any(), TABLE, 3).await;
    for group in cluster.wait_equal().await.into_iter().map(|replica| replica.group) {
        let compared =
            client(&cluster, 2).await.verify_partition(VerifyPartitionRequest { group }).await;
        let compared = compared.expect("compared").into_inner();
        assert_eq!(compared.verdict(), Verdict::Equal, "{compared:?}");
    }
    cluster.crash(0).await;
    cluster.crash(1).await;
    assert_eq!(remove_lost(&cluster).await, 6, "the catalog, two parents and three partitions");
    expect_items(&cluster.node(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_that_no_survivor_knows_is_lost_and_its_ids_are_not_reused() {
    let mut cluster = filled().await;
    cluster.stop(2).await;
    split(&cluster.node(0), TABLE, 2).await;
    let last_lost = cluster.wait_equal().await.iter().map(|replica| replica.group).max();
    cluster.crash(0).await;
    cluster.crash(1).await;
    cluster.restart(2).await;
    assert_eq!(remove_lost(&cluster).await, 2);
    let node = cluster.node(2);
    assert_eq!(describe(&node, TABLE).await.partitions, 1);
    split(&node, TABLE, 2).await;
    expect_items(&node).await;
    let partitions = describe_cluster(&cluster, 2).await.partitions;
    let new = partitions.iter().filter(|it| Some(it.group) > last_lost);
    assert_eq!(new.count(), 2, "{partitions:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_from_before_two_splits_keeps_its_items() {
    let mut cluster = filled().await;
    let holder = keep_one_copy(&cluster).await;
    let [backup] = back_up(&mut cluster, [holder]).await;
    split(&cluster.any(), TABLE, 3).await;
    restore(&mut cluster, holder, &backup).await;
    accept_loss(&mut cluster, holder).await;
    cluster.restart(holder).await;
    expect_items(&cluster.node((holder + 1) % 3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_before_an_earlier_loss_keeps_its_items() {
    let mut cluster = filled().await;
    let holder = keep_one_copy(&cluster).await;
    let other = cluster.node((holder + 1) % 3);
    let [older] = back_up(&mut cluster, [holder]).await;
    let [newer] = back_up(&mut cluster, [holder]).await;
    for backup in [&newer, &older] {
        restore(&mut cluster, holder, backup).await;
        accept_loss(&mut cluster, holder).await;
        cluster.restart(holder).await;
        expect_items(&other).await;
        split(&other, TABLE, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_moves_a_parent() {
    let cluster = filled().await;
    let holder = cluster.node(keep_one_copy(&cluster).await).id();
    split(&cluster.any(), TABLE, 2).await;
    set_state(&cluster, holder, NodeState::Draining).await;
    wait_until(&cluster, 0, "drained", |seen| {
        let groups = || seen.partitions.iter().filter(|it| it.table_name == TABLE);
        groups().count() == 3 && groups().flat_map(|it| &it.replicas).all(|it| it.node_id != holder)
    })
    .await;
    expect_items(&cluster.any()).await;
}
