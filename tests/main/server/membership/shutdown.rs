//! A graceful shutdown leaves no partition without a leader.

use std::collections::BTreeMap;

use stator_proto::peer::v1 as wire;
use stator_test_support::wait::Wait;
use tokio::time::{Duration, Instant, sleep};

use crate::in_process::{Cluster, TEST_TIMEOUT, get, put};
use crate::server::membership::peers::Sender;

const TABLE: &str = "music";

/// The status of a node's replicas, by group.
pub(super) async fn replica_statuses(
    cluster: &Cluster,
    number: usize,
) -> BTreeMap<u64, wire::GroupStatus> {
    let mut client = Sender::of(cluster, (number + 1) % 3).client(&cluster.node(number)).await;
    let statuses = client.replica_status(wire::ReplicaStatusRequest::default()).await;
    let groups = statuses.expect("an answer").into_inner().groups;
    groups.into_iter().map(|status| (status.group, status)).collect()
}

/// Waits until a node that has just started reports the terms of the same groups as `earlier`.
pub(super) async fn statuses_with_terms(
    cluster: &Cluster,
    number: usize,
    earlier: &BTreeMap<u64, wire::GroupStatus>,
) -> BTreeMap<u64, wire::GroupStatus> {
    let wait = Wait::start();
    loop {
        let statuses = replica_statuses(cluster, number).await;
        if earlier.keys().all(|group| statuses.get(group).is_some_and(|it| it.term > 0)) {
            return statuses;
        }
        wait.again(format!("{statuses:#?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_the_length_of_its_logs_as_soon_as_it_has_started() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.create_table("music").await;
    cluster.wait_equal().await;
    cluster.crash(1).await;
    cluster.restart(1).await;
    let statuses = replica_statuses(&cluster, 1).await;
    assert!(statuses.values().all(|it| it.last_index > 0), "{statuses:#?}");
}

/// Waits until `nodes` lead all groups and agree on the terms. Returns each group's leader and
/// term.
async fn wait_for_leaders(
    cluster: &Cluster,
    nodes: &[usize],
    groups: usize,
) -> BTreeMap<u64, (usize, u64)> {
    let wait = Wait::start().every_ms(50);
    loop {
        let mut leaders = BTreeMap::new();
        let mut terms = Vec::new();
        for number in nodes {
            let statuses = replica_statuses(cluster, *number).await;
            terms.push(statuses.values().map(|status| status.term).collect::<Vec<_>>());
            let leads = statuses.values().filter(|status| status.serves);
            leaders.extend(leads.map(|status| (status.group, (*number, status.term))));
        }
        if leaders.len() == groups && terms.iter().all(|statuses| *statuses == terms[0]) {
            return leaders;
        }
        wait.again(format!("not all of {groups} are led: {leaders:?}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_graceful_shutdown_transfers_all_leaderships() {
    // Use the longest election timeout, so that a new leader results from a transfer and not from a
    // timeout.
    let mut cluster = Cluster::start(3, |config| {
        config.table_partitions = 8;
        config.timing.election_ticks = 20;
    })
    .await;
    cluster.create_table(TABLE).await;
    for n in 0..100 {
        put(&cluster.node(0), TABLE, &n.to_string(), "before").await;
    }
    // There are nine groups with the catalog. The reported terms are refreshed twice a second.
    sleep(Duration::from_millis(600)).await;
    let before = wait_for_leaders(&cluster, &[0, 1, 2], 9).await;
    let led_by_first: Vec<u64> =
        before.iter().filter(|(_, (leader, _))| *leader == 0).map(|(group, _)| *group).collect();
    assert!(led_by_first.len() > 1, "{before:?}");
    let former = replica_statuses(&cluster, 0).await.into_values();
    let former: BTreeMap<u64, u64> =
        former.map(|status| (status.group, status.replica_id)).collect();

    cluster.stop(0).await;
    // Right after the shutdown, each group has a replica that has stopped following the old leader.
    let left = [replica_statuses(&cluster, 1).await, replica_statuses(&cluster, 2).await];
    for group in &led_by_first {
        let follows = |statuses: &BTreeMap<u64, wire::GroupStatus>| {
            statuses[group].leader_replica_id == Some(former[group])
        };
        assert!(!left.iter().all(follows), "group {group} was left behind: {left:?}");
    }
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let after = wait_for_leaders(&cluster, &[1, 2], 9).await;
        if led_by_first.iter().all(|group| after[group].1 > before[group].1) {
            break;
        }
        assert!(Instant::now() < deadline, "{before:?} and then {after:?}");
    }
    // More than enough keys for every partition to have some.
    for n in 0..100 {
        put(&cluster.node(1), TABLE, &n.to_string(), "after").await;
        assert_eq!(get(&cluster.node(2), TABLE, &n.to_string()).await.as_deref(), Some("after"));
    }
}
