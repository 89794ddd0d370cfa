use stator_catalog::nodes::NodeState::{Active, Draining, Removed};
use stator_storage::configuration::Change::{SetLearners, SetVoters};

use super::*;
use crate::status::testing::{cluster, table};

fn refusal(cluster: &ClusterState, node: u64, state: NodeState) -> String {
    let checked = check_change(cluster, NodeId(node), state);
    checked.err().map(|error| error.message().to_owned()).unwrap_or_default()
}

#[test]
fn a_node_that_answers_is_removed_only_without_replicas() {
    let mut cluster = cluster(4, &[table("music", 1, 3)]);
    assert!(refusal(&cluster, 3, Removed).contains("2 replicas: first run"));
    assert_eq!(refusal(&cluster, 4, Removed), "");
    cluster.change(1, SetLearners, &[4]);
    assert!(refusal(&cluster, 4, Removed).contains("stator node drain 4"), "the record lags");
}

#[test]
fn a_silent_node_is_removed_only_if_all_partitions_keep_a_quorum() {
    let mut cluster = cluster(4, &[table("music", 1, 3), table("pair", 2, 2)]);
    cluster.silence(3);
    assert_eq!(refusal(&cluster, 3, Removed), "");
    cluster.silence(2);
    let why = refusal(&cluster, 3, Removed);
    assert!(why.contains("leave the catalog, partition music/1 without a quorum"), "{why}");
    assert!(why.contains("`stator node remove 2 3 --lost`"), "{why}");
    cluster.records = Err(Error::internal("no leader"));
    assert!(refusal(&cluster, 3, Removed).contains("--lost"));
    assert_eq!(refusal(&cluster, 4, Draining), "no leader");
}

#[test]
fn a_stopped_replica_is_no_part_of_a_quorum() {
    let mut cluster = cluster(3, &[table("music", 1, 3)]);
    cluster.silence(3);
    let report = cluster.reports.get_mut(&NodeId(2)).expect("node 2 answers");
    report.groups[1].set_role(stator_proto::peer::v1::ReplicaRole::Stopped);
    assert!(refusal(&cluster, 3, Removed).contains("leave partition music/1 without a quorum"));
}

#[test]
fn both_majorities_of_a_joint_configuration_count() {
    let mut cluster = cluster(4, &[table("pair", 1, 2)]);
    cluster.change(1, SetLearners, &[3]);
    cluster.change(1, SetVoters, &[1, 2, 3]);
    cluster.silence(2);
    assert!(refusal(&cluster, 2, Removed).contains("partition pair/1"));
}

#[test]
fn the_last_node_of_a_strict_zone_is_not_drained() {
    let mut cluster = cluster(4, &[]);
    for (node, zone) in cluster.nodes.iter_mut().zip(["a", "b", "c", "a"]) {
        node.zone = zone.to_owned();
    }
    assert_eq!(refusal(&cluster, 3, Draining), "");
    cluster.records.as_mut().expect("the catalog").strict_zones = true;
    assert!(refusal(&cluster, 3, Draining).ends_with("in a zone other than a, b"));
    assert_eq!(refusal(&cluster, 1, Draining), "");
}

#[test]
fn unknown_removed_and_last_nodes_are_refused() {
    let mut cluster = cluster(3, &[]);
    assert!(refusal(&cluster, 9, Draining).contains("no node 9"));
    cluster.set_state(3, Removed);
    assert_eq!(refusal(&cluster, 3, Removed), "", "a removal can be repeated");
    assert!(refusal(&cluster, 3, Active).contains("was removed"));
    cluster.set_state(2, Draining);
    assert!(refusal(&cluster, 1, Draining).contains("only active node"));
    assert_eq!(refusal(&cluster, 2, Active), "");
}
