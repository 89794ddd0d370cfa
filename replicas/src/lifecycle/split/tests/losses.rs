//! Survivors that have missed splits (R85).

use stator_consensus::{NodeId, ReplicaId};
use stator_storage::partition::TableSettings;

use super::*;
use crate::lifecycle::Inheritance;
use crate::lifecycle::lost_quorum::index_after_loss;

/// Leaves only node 3, which has missed both splits. Returns what `heirs` inherit there, and how many
/// items they had.
async fn survivor(heirs: &[GroupId]) -> (Cluster, Inheritance, u64) {
    let mut cluster = Cluster::filled(3).await;
    cluster.node(3).node.engine.flush().expect("flushed");
    let stored = cluster.stop(3);
    cluster.split(FIRST).await;
    cluster.split(SECOND).await;
    let splits = cluster.leader(group(4)).await.1.splits().to_vec();
    let (mut inheritance, mut items) = (Inheritance { splits, heirs: Vec::new() }, 0);
    let replica = ReplicaId::added(index_after_loss(0), NodeId(3)).expect("an id").0;
    for &heir in heirs {
        let lost = (*cluster.leader(heir).await.1.spec).clone();
        items += (0..ITEMS).filter(|id| lost.owns(put(*id).key.hash())).count() as u64;
        let members = vec![Member { replica, node: 3 }];
        inheritance.heirs.push(PartitionSpec { members, replica, ..lost });
    }
    cluster.stop(1);
    cluster.stop(2);
    cluster.start(3, stored);
    let node = &cluster.node(3).node;
    wait_for("the parent", || node.replicas.get(PARENT).is_some_and(|it| node.is_complete(&it)))
        .await;
    (cluster, inheritance, items)
}

async fn restore(cluster: &Cluster, inheritance: Inheritance) -> Result<(), String> {
    let (parent, settings) = (vec![founding(spec(3, 3))], TableSettings::default());
    cluster.node(3).restore_quorums_with(parent, settings, inheritance).await.map(drop)
}

#[tokio::test]
async fn a_survivor_gives_its_items_to_the_partitions_without_a_copy() {
    for heirs in [&LEAVES[..], &LEAVES[2..]] {
        let (mut cluster, inheritance, items) = survivor(heirs).await;
        for _ in 0..2 {
            restore(&cluster, inheritance.clone()).await.expect("restored");
            cluster.restart(3);
            cluster.expect_items(heirs, items).await;
            cluster.expect_items(&[PARENT], 0).await;
            assert_eq!(cluster.leader(PARENT).await.1.split().map(|it| it.order), Some(FIRST));
            assert_eq!(cluster.leader(group(4)).await.1.splits().to_vec(), inheritance.splits);
        }
        let mut stored = 0;
        let forward = stator_storage::engine::Direction::Forward;
        let scanned =
            cluster.node(3).node.engine.scan(&spec(3, 3).items(), forward, &mut |_, _| {
                stored += 1;
                Ok(std::ops::ControlFlow::Continue(()))
            });
        scanned.expect("readable");
        assert_eq!(items, stored, "no item is left without an owner");
    }
}

#[tokio::test]
async fn a_replica_that_skipped_its_split_is_noticed_until_it_is_divided() {
    let (cluster, inheritance, _) = survivor(&LEAVES).await;
    let has_skipped = || cluster.node(3).has_skipped_split(PARENT, inheritance.splits[0].index);
    assert!(!has_skipped(), "it only lags");
    restore(&cluster, Inheritance::default()).await.expect("restored");
    cluster.write(ITEMS..2 * ITEMS).await;
    let mut overlapping = inheritance.clone();
    overlapping.heirs[0].hash_start = 0;
    assert!(restore(&cluster, overlapping).await.is_err() && has_skipped());
    restore(&cluster, inheritance.clone()).await.expect("divided");
    assert!(!has_skipped());
    cluster.remove(3, PARENT).await;
    cluster.expect_items(&LEAVES, 2 * ITEMS).await;
}
