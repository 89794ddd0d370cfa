//! Tests of `upkeep::balance` that need a whole node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use stator_consensus::{Configuration, Event, GroupId, Member, NodeId, ReplicaId};
use stator_model::api::CreateTable;
use stator_model::sync::Mutex;
use stator_proto::peer::v1::{GroupStatus, ReplicaRole};
use stator_replicas::mailbox::{Inbox, mailbox};
use stator_replicas::{HostEvent, Replica};
use stator_server_base::config::NodeConfig;
use stator_server_control::upkeep::balance::{
    LAG_MAX, Pass, Reason, best_successor, can_lead_again,
};
use stator_storage::configuration::Change;
use tokio::time::Instant;

use crate::node::Node;
use crate::testing::new_table;

const fn group(number: u64) -> GroupId {
    GroupId(1 << 32 | number)
}

fn follower(replica_id: u64, applied_index: u64) -> GroupStatus {
    let role = ReplicaRole::Follower.into();
    let leader_replica_id = Some(1);
    GroupStatus {
        group: 7,
        replica_id,
        role,
        leader_replica_id,
        applied_index,
        ..Default::default()
    }
}

/// An in-memory node that appears to lead partitions with replicas on other nodes. The returned
/// inbox gets their host's events.
async fn leader_of(homes: &[u64]) -> (Node, Inbox<HostEvent>) {
    let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
    node.wait_ready(Duration::from_secs(30)).await.expect("ready");
    let table = CreateTable { partitions: u32::try_from(homes.len()).ok(), ..new_table("songs") };
    node.call(&table.into(), "test".into(), None).await.expect("created");
    let (replicas, (host, inbox)) = (&node.inner.resources.replicas, mailbox(1000));
    let deadline = Instant::now() + Duration::from_secs(30);
    for (number, home) in (0..).zip(homes) {
        let real = loop {
            match replicas.get(group(number)).filter(|replica| replica.view.serves()) {
                Some(replica) => break replica,
                None => assert!(Instant::now() < deadline, "the partition does not serve"),
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let members = [(2, *home), (1, 1), (3, 5 - *home)]
            .map(|(replica, node)| Member { replica: ReplicaId(replica), node: NodeId(node) });
        real.view.set_configuration(Configuration::founding(members).into());
        replicas.insert(Arc::new(Replica {
            spec: real.spec.clone(),
            view: real.view.clone(),
            data: real.data.clone(),
            host: host.clone(),
            compared: stator_replicas::comparison::Compared::default(),
            deferred: Default::default(),
            calls: Default::default(),
            feeds: Default::default(),
            locks: Arc::default(),
        }));
    }
    (node, inbox)
}

fn handed_over(inbox: &mut Inbox<HostEvent>) -> Vec<(u64, u64)> {
    let mut events = Vec::new();
    inbox.drain(&mut events, Some(Duration::ZERO));
    let handed_over = events.iter().filter_map(|event| match event {
        Event::HandOver { group, to: Some(to) } => Some((group.0, to.0)),
        _ => None,
    });
    handed_over.collect()
}

/// Runs a pass in which node 2 does not answer, and returns the polled nodes. Calls `then` at each
/// poll.
async fn asked(node: &Node, leaves: bool, then: impl Fn() + Send + Sync) -> Vec<u64> {
    let asked = Mutex::new(Vec::new());
    let get_status = |at: NodeId, group: u64| {
        asked.lock().push(at.0);
        then();
        let replica = if leaves { 3 } else { 2 };
        let own = GroupStatus { group, ..follower(replica, u64::MAX) };
        async move { (at.0 != 2).then(|| vec![own]) }.boxed()
    };
    let pass =
        Pass { status: &node.inner.status, get_status: &get_status, silent: BTreeSet::new() };
    if leaves {
        pass.hand_over_all().await;
    } else {
        pass.restore_leaders().await;
    }
    asked.into_inner()
}

#[tokio::test]
async fn an_unresponsive_node_is_polled_once_per_pass() {
    let homes = [2, 2, 2, 3];
    let (node, mut inbox) = leader_of(&homes).await;
    assert_eq!(asked(&node, false, || {}).await, [2, 3]);
    assert_eq!(handed_over(&mut inbox), [(group(3).0, 2)]);

    node.inner.resources.disk_space.note_waited_for(true);
    let asked = asked(&node, true, || {}).await;
    assert_eq!(asked.iter().filter(|at| **at == 2).count(), 1, "{asked:?}");
    let all: Vec<_> = (0..4).map(|number| (group(number).0, 3)).collect();
    assert_eq!(handed_over(&mut inbox), all, "another one has answered");
}

#[tokio::test]
async fn a_node_gets_no_leadership_while_it_receives_a_copy() {
    let (node, mut inbox) = leader_of(&[3, 3]).await;
    let view = &node.inner.resources.replicas.get(group(0)).expect("a replica").view;
    let alone = || Configuration::founding([Member { replica: ReplicaId(1), node: NodeId(1) }]);
    let growing = alone().changed(&Change::SetLearners(vec![NodeId(3)]), 20).expect("valid");
    view.set_configuration(growing.into());
    asked(&node, false, || {}).await;
    assert_eq!(handed_over(&mut inbox), []);
    view.set_configuration(alone().into());
    asked(&node, false, || {}).await;
    assert_eq!(handed_over(&mut inbox), [(group(1).0, 2)]);
}

#[tokio::test]
async fn a_full_disk_interrupts_the_rebalancing_of_leaders() {
    let (node, mut inbox) = leader_of(&[3, 3, 3]).await;
    let fills = || node.inner.resources.disk_space.note_waited_for(true);
    assert_eq!(asked(&node, false, fills).await, [3]);
    assert_eq!(handed_over(&mut inbox).len(), 1);
    let empties = || node.inner.resources.disk_space.note_waited_for(false);
    assert_eq!(asked(&node, true, empties).await.len(), 2, "of one partition");
}

#[test]
fn the_successor_for_a_full_disk_is_caught_up_and_can_apply() {
    let successor = |reports: &[GroupStatus]| {
        best_successor(reports, 7, 1, 100, Reason::Full).map(|replica| replica.0)
    };
    assert_eq!(successor(&[]), None);
    assert_eq!(successor(&[follower(2, 99), follower(3, 98)]), None, "the followers lag");
    assert_eq!(successor(&[follower(2, 100), follower(3, 99)]), Some(2));
    assert_eq!(successor(&[follower(2, 100), follower(3, 101)]), Some(3), "the one ahead");
    let full = GroupStatus { cannot_apply: true, ..follower(3, 101) };
    assert_eq!(successor(&[follower(2, 100), full.clone()]), Some(2));
    assert_eq!(successor(&[full]), None, "it could not apply either");
    let others = GroupStatus { group: 8, ..follower(2, 100) };
    let estranged = GroupStatus { leader_replica_id: Some(3), ..follower(2, 100) };
    let stopped = GroupStatus { role: ReplicaRole::Stopped.into(), ..follower(2, 100) };
    assert_eq!(successor(&[others, estranged, stopped]), None);
    let slow = GroupStatus { slow_disk: true, ..follower(3, 101) };
    assert_eq!(successor(&[follower(2, 100), slow.clone()]), Some(2), "a fast disk is preferred");
    assert_eq!(
        successor(&[follower(2, 99), slow]),
        Some(3),
        "a slow disk is better than a full one"
    );
}

#[test]
fn the_successor_for_a_slow_disk_is_fast_and_nearly_caught_up() {
    let successor = |reports: &[GroupStatus]| {
        best_successor(reports, 7, 1, 100, Reason::Slow).map(|replica| replica.0)
    };
    assert_eq!(successor(&[follower(2, 100 - LAG_MAX), follower(3, 0)]), Some(2));
    assert_eq!(successor(&[follower(2, 99 - LAG_MAX)]), None);
    let slow = GroupStatus { slow_disk: true, ..follower(3, 100) };
    assert_eq!(successor(&[slow]), None, "nothing would be gained");
}

#[tokio::test]
async fn a_slow_disk_leads_nothing() {
    let (node, mut inbox) = leader_of(&[2, 3]).await;
    node.inner.status.disk_pace.note(true);
    asked(&node, true, || {}).await;
    let all: Vec<_> = (0..2).map(|number| (group(number).0, 3)).collect();
    assert_eq!(handed_over(&mut inbox), all);
    assert!(asked(&node, false, || {}).await.is_empty(), "a slow node does not rebalance leaders");
    node.inner.status.disk_pace.note(false);
    assert!(asked(&node, true, || {}).await.is_empty(), "a recovered node keeps its leaderships");
}

#[test]
fn leadership_does_not_return_to_a_full_or_slow_disk() {
    let home = follower(2, 100);
    assert!(can_lead_again(&home, 1, 100 + LAG_MAX) && !can_lead_again(&home, 1, 101 + LAG_MAX));
    assert!(!can_lead_again(&home, 3, 100), "it follows another");
    assert!(!can_lead_again(&GroupStatus { cannot_apply: true, ..home.clone() }, 1, 100));
    assert!(!can_lead_again(&GroupStatus { slow_disk: true, ..home }, 1, 100));
}
