//! Tables that have split survive lost quorums, old data directories and drains (R85).

use stator_model::api::{StreamSwitch, UpdateTable};
use stator_model::schema::StreamView;
use stator_proto::v1::{
    NodeState, PartitionDescription, RemoveLostNodesRequest, Verdict, VerifyPartitionRequest,
};
use stator_server::Node;
use stator_test_support::wait::Wait;

use super::{describe, split, start};
use crate::in_process::{Cluster, get, put};
use crate::retries::{Call, expect_exception};
use crate::server::membership::healing::{set_state, wait_until};
use crate::server::membership::joining::{client, describe_with_tables};
use crate::server::membership::restored::update;
use crate::server::membership::stale::{accept_loss, back_up, keep_one_copy, restore};

const TABLE: &str = "music";
const ITEMS: usize = 16;
const CATALOG_GROUP: u64 = 0;

/// Three nodes with a table whose stream keeps its parents from retiring.
async fn filled() -> Cluster {
    let cluster = start(3, |_| {}).await;
    fill(&cluster).await;
    cluster.wait_equal().await;
    cluster
}

async fn fill(cluster: &Cluster) {
    cluster.create_table(TABLE).await;
    let stream = Some(StreamSwitch::On(StreamView::KeysOnly));
    update(&cluster.any(), UpdateTable { stream, ..UpdateTable::default() }).await;
    for id in 0..ITEMS {
        put(&cluster.any(), TABLE, &id.to_string(), "old").await;
    }
}

/// Checks that all items are there, and can be written.
async fn expect_items(node: &Node) {
    for id in (0..ITEMS).map(|id| id.to_string()) {
        assert_eq!(get(node, TABLE, &id).await.as_deref(), Some("old"), "item {id}");
        put(node, TABLE, &id, "new").await;
    }
}

/// Removes nodes as lost, and returns the survivor of each restored group.
async fn remove_lost(cluster: &Cluster, asked: usize, node_ids: Vec<u64>) -> Vec<Option<u64>> {
    let mut client = client(cluster, asked).await;
    let mut request = RemoveLostNodesRequest { node_ids, ..Default::default() };
    let wait = Wait::start().every_ms(50);
    // A crashed node may still answer, and a restarted one may not be connected yet.
    let shown = loop {
        match client.remove_lost_nodes(request.clone()).await {
            Ok(plan) => break plan.into_inner(),
            Err(status) => wait.again(status.to_string()).await,
        }
    };
    (request.is_confirmed, request.accepted_losses) = (true, shown.partitions);
    let restored = client.remove_lost_nodes(request).await.expect("restored").into_inner();
    restored.partitions.iter().map(|it| it.survivor_node_id).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_survivor_restores_parents_and_children() {
    let mut cluster = filled().await;
    split(&cluster.any(), TABLE, 3).await;
    for group in cluster.wait_equal().await.into_iter().map(|replica| replica.group) {
        let wait = Wait::start();
        let compared = loop {
            let compared =
                client(&cluster, 2).await.verify_partition(VerifyPartitionRequest { group }).await;
            match compared {
                Ok(it) if it.get_ref().verdict() != Verdict::Incomplete => break it.into_inner(),
                other => wait.again(format!("{other:?}")).await,
            }
        };
        assert_eq!(compared.verdict(), Verdict::Equal, "{compared:?}");
    }
    cluster.crash(0).await;
    cluster.crash(1).await;
    let survivors = remove_lost(&cluster, 2, vec![1, 2]).await;
    assert_eq!(survivors, [Some(3); 6], "the catalog, two parents and three partitions");
    expect_items(&cluster.node(2)).await;
    // The lost nodes may have applied the first attempt.
    expect_exception(&Call::add("0").retry(&cluster.endpoint(2)), "AnswerLostException");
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
    assert_eq!(remove_lost(&cluster, 2, vec![1, 2]).await, [Some(3); 2]);
    let node = cluster.node(2);
    assert_eq!(describe(&node, TABLE).await.partitions, 1);
    split(&node, TABLE, 2).await;
    expect_items(&node).await;
    let partitions = describe_with_tables(&cluster, 2).await.partitions;
    let new = partitions.iter().filter(|it| Some(it.group) > last_lost);
    assert_eq!(new.count(), 2, "{partitions:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_that_missed_a_recorded_split_gives_its_items_to_the_children() {
    let mut cluster = start(4, |_| {}).await;
    fill(&cluster).await;
    let (parent, [first, second, stale, witness]) = await_placement(&cluster).await;
    await_equal(&cluster, parent, &[first, second, stale]).await;
    cluster.stop(stale).await;
    split(&cluster.node(witness), TABLE, 2).await;
    await_equal(&cluster, CATALOG_GROUP, &[first, second, witness]).await;
    let lost = vec![cluster.node(first).id(), cluster.node(second).id()];
    cluster.crash(first).await;
    cluster.crash(second).await;
    cluster.restart(stale).await;
    let survivors = remove_lost(&cluster, witness, lost).await;
    assert!(survivors.ends_with(&[Some(cluster.node(stale).id()); 3]), "{survivors:?}");
    assert_eq!(describe(&cluster.node(witness), TABLE).await.partitions, 2);
    expect_items(&cluster.node(witness)).await;
}

/// Waits until no replica on the four nodes needs to move. Returns the table's group, the two nodes
/// with both groups, the node with only the table, and the node with only the catalog.
async fn await_placement(cluster: &Cluster) -> (u64, [usize; 4]) {
    let wait = Wait::start().every_ms(50);
    loop {
        let mut partitions = describe_with_tables(cluster, 0).await.partitions;
        partitions.sort_by_key(|it| it.group);
        let lacking = |partition: &PartitionDescription| {
            let is_settled = partition.replicas.len() == 3 && partition.learners.is_empty();
            let has =
                |number: usize| partition.replicas.iter().any(|it| it.node_id == number as u64 + 1);
            (0..4_usize).find(|number| is_settled && !has(*number))
        };
        if let [catalog, table] = &partitions[..]
            && let (Some(stale), Some(witness)) = (lacking(catalog), lacking(table))
            && stale != witness
        {
            let both: Vec<usize> = (0..4).filter(|it| ![stale, witness].contains(it)).collect();
            return (table.group, [both[0], both[1], stale, witness]);
        }
        wait.again(format!("unexpected placement: {partitions:?}")).await;
    }
}

/// Drains the other two nodes, so that no child moves to them. They keep the catalog.
async fn keep_children_on(cluster: &Cluster, holder: usize) {
    for other in [(holder + 1) % 3, (holder + 2) % 3] {
        set_state(cluster, cluster.node(other).id(), NodeState::Draining).await;
    }
}

/// Waits until these nodes have equal replicas of a group.
async fn await_equal(cluster: &Cluster, group: u64, numbers: &[usize]) {
    let wait = Wait::start();
    loop {
        let mut found = Vec::new();
        for &number in numbers {
            let replicas = cluster.node(number).checksums().await.unwrap_or_default();
            found.push(replicas.into_iter().find(|it| it.group == group));
        }
        if found.iter().all(|it| it.is_some() && *it == found[0]) {
            return;
        }
        wait.again(format!("{found:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_from_before_two_splits_keeps_its_items() {
    let mut cluster = filled().await;
    let holder = keep_one_copy(&cluster).await;
    keep_children_on(&cluster, holder).await;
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
    keep_children_on(&cluster, holder).await;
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
