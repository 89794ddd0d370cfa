use std::sync::mpsc;

use stator_storage::log::{HardState, LogEntry, Mark, Record};
use stator_storage::partition::{Member, PartitionSpec};

use stator_consensus::group::FIRST_MARK;

use super::*;
use crate::catalog::records::CATALOG_GROUP;
use crate::node::Node;
use crate::replica_lifecycle::tests as replicas;
use stator_replicas::applier::ApplyEvent;

/// What is told of one partition, on these nodes: how far behind each replica is, and whether it lacks its data.
fn told(replicas: &[(u64, Option<u64>, bool)]) -> v1::DescribeClusterResponse {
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
fn who_is_suspected_gives_nobody_its_data() {
    let mut told = told(&[(1, Some(0), false), (2, Some(0), false), (3, Some(0), false)]);
    assert_eq!(check(&told, 1), Ok(()));
    told.partitions[0].replicas[2].suspect = true;
    assert!(check(&told, 3).is_ok(), "the suspect itself is to be made anew");
    assert!(check(&told, 1).is_ok(), "node 2 has what is needed");
    told.partitions[0].replicas[1].suspect = true;
    let Err(Objection::Permanent(why)) = check(&told, 1) else { panic!("nobody is left") };
    assert!(why.contains("the other replicas differ from the majority"), "{why}");
}

#[test]
fn a_quorum_of_others_has_to_be_there_with_its_data() {
    let (up, down, empty) = ((Some(3), false), (None, false), (Some(900), true));
    let case = |states: &[State]| {
        let numbered = (1..).zip(states).map(|(node, &(behind, lacking))| (node, behind, lacking));
        let mut replicas: Vec<_> = numbered.collect();
        // The node that asks is down while it does.
        replicas.push((9, None, false));
        check(&told(&replicas), 9)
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
        let kind = |said: &Objection| match said {
            Objection::Temporary(_) => "reachable",
            Objection::Rebuilding(_) => "missing",
            Objection::Permanent(_) => "no replica",
        };
        let objection = case(states).expect_err(why);
        assert!(why.contains(kind(&objection)), "{objection:?}");
        let (Objection::Temporary(said) | Objection::Rebuilding(said) | Objection::Permanent(said)) =
            objection;
        assert!(said.contains("partition 7 of table music"), "{said}");
        assert!(said.contains(why), "{said}");
    }
}

#[test]
fn what_other_nodes_hold_does_not_matter() {
    assert_eq!(check(&told(&[(1, None, false), (2, Some(1), true)]), 4), Ok(()));
}

#[test]
fn who_does_not_know_the_catalog_is_not_believed() {
    let mut without = told(&[(1, Some(0), false), (4, None, false)]);
    without.catalog_leader_node_id = None;
    check(&without, 4).expect_err("no leader of the catalog");
    let mut without = told(&[(1, Some(0), false), (4, None, false)]);
    without.nodes.iter_mut().for_each(|node| node.version.clear());
    check(&without, 4).expect_err("it was told without the catalog");
    check(&told(&[(1, Some(0), false)]), 10).expect_err("nobody knows this node");
}

const GROUP: GroupId = replicas::group(0);
/// The term that the replica has voted in last: no entry has it.
const TERM: u64 = 9;

/// What the log of a replica knows: four entries behind a mark, of which three are committed.
fn known(mark: (u64, u64)) -> GroupRecovery {
    GroupRecovery {
        hard_state: HardState { term: TERM, vote: 2, commit: mark.0 + 3 },
        mark: Mark { index: mark.0, term: mark.1 },
        terms: vec![mark.1; 4],
        tombstone: false,
    }
}

/// A replica of three.
fn spec() -> PartitionSpec {
    let members = (1..=3).map(|id| Member { replica: id, node: id }).collect();
    PartitionSpec { members, ..replicas::spec(0) }
}

#[test]
fn a_replica_keeps_its_votes_and_its_entries_and_has_data_only_if_its_log_has_all() {
    for (mark, applied) in [(FIRST_MARK, FIRST_MARK), ((500, 3), (0, 0))] {
        let rebuild = Rebuild::new(true, None, &BTreeMap::from([(GROUP, known(mark))]));
        let found = rebuild.recovered(GROUP).expect("the log knows it");
        assert_eq!((found.term, found.vote, found.commit), (TERM, 2, mark.0 + 3));
        assert_eq!((found.mark, found.terms, found.applied), (mark, vec![mark.1; 4], applied));
        assert_eq!(rebuild.lost(), [GROUP]);
        rebuild.remove_lost(GROUP);
        assert!(rebuild.recovered(GROUP).is_none() && rebuild.lost().is_empty());
    }
}

async fn wait_for(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < deadline, "{what} does not come");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A node in memory that makes its engine anew, as far as its replicas can tell.
async fn node() -> Node {
    let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
    node.wait_ready(Duration::from_secs(30)).await.expect("ready");
    node.inner.lifecycle.rebuild.is_active.store(true, Ordering::Release);
    node
}

#[tokio::test]
async fn nobody_reads_a_replica_before_it_is_where_it_was() {
    let node = node().await;
    let inner = &node.inner;
    let known = known(FIRST_MARK);
    let mut records = vec![Record::Reset { group: GROUP, mark: known.mark }];
    records.extend((FIRST_MARK.0 + 1..).zip(&known.terms).map(|(index, term)| {
        let entry = LogEntry { index, term: *term, kind: 0, data: bytes::Bytes::new() };
        Record::Entry { group: GROUP, entry }
    }));
    records.push(Record::HardState { group: GROUP, state: known.hard_state });
    let (done, synced) = mpsc::channel();
    inner.log.append(&records, move |result| done.send(result).expect("heard")).expect("taken");
    synced.recv().expect("done").expect("synced");
    inner.lifecycle.rebuild.lock().insert(GROUP, known);
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(1), "it has not begun");

    // Nothing is applied for now.
    let (go_on, wait) = mpsc::channel::<()>();
    let hold = move |_: Option<&_>| {
        // Its other side is dropped.
        let _ = wait.recv();
    };
    inner
        .lifecycle
        .applier_of(GROUP)
        .0
        .push(ApplyEvent::With { group: CATALOG_GROUP, act: Box::new(hold) });
    inner.lifecycle.create_replicas(vec![spec()], true).await.expect("begun");
    let replica = inner.replicas.get(GROUP).expect("it runs");
    assert!(replica.data.note().is_none(), "what it holds is older than what was read here");
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(1));
    drop(go_on);
    wait_for("its data", || replica.data.note().is_some()).await;
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(0));
    // The host of a follower hears of it with the next thing that it has to do.
    wait_for("word of it", || replica.view.applied() == FIRST_MARK.0 + 3).await;
    wait_for("its state", || inner.replicas.state(GROUP).is_some()).await;
    let state = inner.replicas.state(GROUP).expect("it was told");
    assert_eq!((state.term, state.last_index), (TERM, FIRST_MARK.0 + 4), "its word holds");
    let entries = inner.log.entries(GROUP, FIRST_MARK.0 + 1..FIRST_MARK.0 + 5, u64::MAX);
    assert_eq!(entries.expect("the log has them still").len(), 4);
}

#[tokio::test]
async fn it_is_not_over_while_a_replica_has_failed_or_not_begun() {
    let node = node().await;
    let inner = &node.inner;
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(0));
    inner.lifecycle.rebuild.lock().insert(GROUP, known(FIRST_MARK));
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(1));
    inner.replicas.note_gone(GROUP);
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(0), "it was removed meanwhile");
    inner.replicas.failed(GroupId(8 << 32), "a test".to_owned());
    assert_eq!(inner.lifecycle.replicas_without_data(), Some(1));
}
