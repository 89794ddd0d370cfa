use stator_proto::peer::v1 as wire;

use super::*;
use crate::status::testing::{cluster, table};

/// The obstacles of draining node 3 of four, after `change`. The node has the catalog and one
/// partition of a table.
fn blocked(change: impl FnOnce(&mut ClusterState)) -> Vec<(Obstacle, String)> {
    let mut cluster = cluster(4, &[table("music", 1, 3), table("small", 2, 1)]);
    cluster.set_state(3, NodeState::Draining);
    change(&mut cluster);
    let evacuation = evacuations(&cluster).remove(&NodeId(3)).expect("it has replicas");
    assert_eq!(evacuation.replicas_left, 2);
    evacuation.blocked.iter().map(|it| (it.obstacle(), it.table_names.join(" "))).collect()
}

#[test]
fn each_obstacle_of_a_drain_is_named_with_its_tables() {
    let only = |obstacle, tables: &str| vec![(obstacle, tables.to_owned())];
    assert_eq!(blocked(|_| {}), []);
    assert_eq!(blocked(|it| it.silence(4)), only(Obstacle::NoTarget, "catalog music"));
    let drained = blocked(|it| it.set_state(4, NodeState::Draining));
    assert_eq!(drained, only(Obstacle::NoTarget, "catalog music"));
    let silent = blocked(|it| [2, 3].into_iter().for_each(|node| it.silence(node)));
    assert_eq!(silent, only(Obstacle::NoQuorum, "catalog music"));
    let leaderless = blocked(|it| it.replica(1, 1).set_role(wire::ReplicaRole::Candidate));
    assert_eq!(leaderless, only(Obstacle::NoLeader, "music"));
    let different =
        blocked(|it| (it.replica(2, 1).differs, it.replica(2, 1).compared_at) = (true, 9));
    assert_eq!(different, only(Obstacle::ReplicasDiffer, "music"));
    let full = blocked(|it| it.report(4).refuses_entries = true);
    assert_eq!(full, only(Obstacle::NoSpace, "catalog music"));
    let small = blocked(|it| {
        (it.replica(1, 1).size_bytes, it.report(4).free_bytes) = (1 << 30, Some(1 << 30));
    });
    assert_eq!(small, only(Obstacle::NoSpace, "music"));
}

#[test]
fn a_lower_setting_needs_no_other_node() {
    let lowered = blocked(|cluster| {
        cluster.silence(4);
        cluster.records.as_mut().expect("records").copies = 1;
    });
    assert_eq!(lowered, [(Obstacle::NoTarget, "catalog".to_owned())], "three active nodes");
    let lowered = blocked(|cluster| {
        cluster.set_state(4, NodeState::Removed);
        cluster.records.as_mut().expect("records").copies = 1;
    });
    assert_eq!(lowered, []);
}

#[test]
fn a_full_disk_is_an_obstacle_only_if_the_partition_cannot_commit() {
    let with_full_follower = |last_index, is_third_silent: bool| {
        blocked(|cluster| {
            cluster.report(2).free_bytes = Some(0);
            (cluster.replica(1, 1).last_index, cluster.replica(2, 1).last_index) = (20, last_index);
            if is_third_silent {
                cluster.silence(3);
            }
        })
    };
    assert_eq!(with_full_follower(10, true), [(Obstacle::DiskFull, "music".to_owned())]);
    assert_eq!(with_full_follower(20, true), []);
    assert_eq!(with_full_follower(10, false), []);
}

#[test]
fn a_drain_that_would_leave_only_a_full_disk_is_blocked() {
    let blocked = blocked(|cluster| {
        [2, 4].into_iter().for_each(|node| cluster.set_state(node, NodeState::Draining));
        cluster.records.as_mut().expect("records").copies = 1;
        cluster.report(1).free_bytes = Some(0);
    });
    assert_eq!(blocked, [(Obstacle::DiskFull, "catalog music".to_owned())]);
}

#[test]
fn a_starting_node_waits_for_the_replacements_that_depend_on_it() {
    for (nodes, own, is_new, awaited) in
        [(4, 4, true, 2), (4, 4, false, 2), (4, 1, false, 0), (5, 4, false, 0), (3, 1, true, 0)]
    {
        let mut cluster = cluster(nodes, &[table("music", 1, 3)]);
        assert_eq!(awaited_replacements(&cluster, NodeId(own), is_new), Some(0));
        cluster.set_state(3, NodeState::Removed);
        assert_eq!(
            awaited_replacements(&cluster, NodeId(own), is_new),
            Some(awaited),
            "{nodes} {own}"
        );
    }
}
