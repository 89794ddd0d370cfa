use super::*;

/// Describes a cluster with one partition. Each replica has a node, a lag, and whether it lacks its
/// data.
fn description(replicas: &[(u64, Option<u64>, bool)]) -> v1::DescribeClusterResponse {
    let node = |id| v1::NodeDescription {
        node_id: id,
        version: "1".to_owned(),
        ..v1::NodeDescription::default()
    };
    let replicas = replicas.iter().map(|&(node_id, behind, lacking)| v1::ReplicaDescription {
        node_id,
        behind,
        lacking,
        ..v1::ReplicaDescription::default()
    });
    v1::DescribeClusterResponse {
        catalog_leader_node_id: Some(1),
        nodes: (1..=9).map(node).collect(),
        partitions: vec![v1::PartitionDescription {
            group: 7,
            table_name: "music".to_owned(),
            leader_node_id: None,
            replicas: replicas.collect(),
            ..v1::PartitionDescription::default()
        }],
        ..v1::DescribeClusterResponse::default()
    }
}

/// How far behind a replica is, and whether it lacks its data.
type State = (Option<u64>, bool);

#[test]
fn a_suspect_replica_is_not_a_source_for_a_rebuild() {
    let mut description =
        description(&[(1, Some(0), false), (2, Some(0), false), (3, Some(0), false)]);
    assert_eq!(check(&description, 1), Ok(()));
    description.partitions[0].replicas[2].suspect = true;
    assert!(check(&description, 3).is_ok(), "the suspect itself may be rebuilt");
    assert!(check(&description, 1).is_ok(), "node 2 has what is needed");
    description.partitions[0].replicas[1].suspect = true;
    let Err(Objection::Permanent(why)) = check(&description, 1) else {
        panic!("no healthy replica is left")
    };
    assert!(why.contains("the other replicas differ from the majority"), "{why}");
}

#[test]
fn a_rebuild_needs_a_quorum_of_other_complete_replicas() {
    let (up, down, empty) = ((Some(3), false), (None, false), (Some(900), true));
    let case = |states: &[State]| {
        let numbered = (1..).zip(states).map(|(node, &(behind, lacking))| (node, behind, lacking));
        let mut replicas: Vec<_> = numbered.collect();
        // The requesting node is reported as down.
        replicas.push((9, None, false));
        check(&description(&replicas), 9)
    };
    assert_eq!(case(&[up, up]), Ok(()));
    assert_eq!(case(&[up]), Ok(()), "a group of two");
    assert_eq!(case(&[up, up, up, down]), Ok(()), "a group of five");
    let refused: [(&[State], &str); 5] = [
        (&[], "no replica on another node"),
        (&[up, down], "1 of its other replicas are complete and reachable, 2 are needed"),
        (&[down], "0 of its other replicas are complete and reachable"),
        (&[up, empty], "node 2 is missing its own data"),
        (&[up, up, up, empty], "node 4 is missing its own data"),
    ];
    for (states, why) in refused {
        let kind = |message: &Objection| match message {
            Objection::Temporary(_) => "reachable",
            Objection::Rebuilding(_) => "missing",
            Objection::Permanent(_) => "no replica",
        };
        let objection = case(states).expect_err(why);
        assert!(why.contains(kind(&objection)), "{objection:?}");
        let (Objection::Temporary(message)
        | Objection::Rebuilding(message)
        | Objection::Permanent(message)) = objection;
        assert!(message.contains("partition music/7"), "{message}");
        assert!(message.contains(why), "{message}");
    }
}

#[test]
fn partitions_without_a_local_replica_are_ignored() {
    assert_eq!(check(&description(&[(1, None, false), (2, Some(1), true)]), 4), Ok(()));
}

#[test]
fn a_description_without_the_catalog_is_rejected() {
    let mut without = description(&[(1, Some(0), false), (4, None, false)]);
    without.catalog_leader_node_id = None;
    check(&without, 4).expect_err("no leader of the catalog");
    let mut without = description(&[(1, Some(0), false), (4, None, false)]);
    without.nodes.iter_mut().for_each(|node| node.version.clear());
    check(&without, 4).expect_err("the description lacks the catalog");
    check(&description(&[(1, Some(0), false)]), 10).expect_err("the node is unknown");
}
