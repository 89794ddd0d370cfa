//! Moves leaders to the first-ranked replica of their partition, so that they stay distributed as they were placed.
//!
//! While a node is down, other nodes lead its partitions. Each node regularly checks the partitions that it leads. If the first-ranked replica of one runs again
//! and has nearly all entries, the node hands the leadership over. It moves one partition at a time, because writers wait for some milliseconds.
//!
//! A node hands over everything that it leads if its disk is full or slow (see [`disk_pace`](super::disk_pace)), and gets nothing back until that has ended. With a
//! full disk, it cannot apply entries, so the new leader must have applied all of them.
//!
//! A replica that differs from the majority never gets a leadership. A node that does not answer is not asked again in the same pass.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use stator_consensus::{Event, NodeId, ReplicaId, Role};
use stator_proto::peer::v1::{GroupStatus, ReplicaRole};
use stator_replicas::{Replica, Resources};

use crate::status::StatusReader;
use crate::upkeep::disk_pace::DiskPace;

/// How often to check whether leaderships should move.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long another node may take to report the state of its replica.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two hand-overs.
const PAUSE: Duration = Duration::from_millis(200);
/// How many entries a follower may lag and still be chosen as the new leader. It receives them during the leadership
/// transfer.
const LAG_MAX: u64 = 64;

/// Hands over leaderships to the nodes that should have them.
pub(crate) struct Balancer {
    pub(crate) disk_pace: Arc<DiskPace>,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) resources: Arc<Resources>,
}

impl Balancer {
    /// Moves leaderships periodically, and at once when the disk becomes slow, until it is cancelled.
    pub(crate) async fn run(self) {
        loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
                () = self.disk_pace.slowed() => {}
            }
            let get_status = |at: NodeId, group: u64| {
                let status = self.status.clone();
                async move { status.replica_statuses(at, &[group], ANSWER_TIMEOUT).await.ok() }
                    .boxed()
            };
            let pass = Pass { balancer: &self, get_status: &get_status, silent: BTreeSet::new() };
            if self.reason().is_some() {
                pass.hand_over_all().await;
            } else {
                pass.restore_leaders().await;
            }
        }
    }

    /// Why this node has to hand over everything that it leads, if it has to.
    fn reason(&self) -> Option<Reason> {
        if self.resources.disk_space.reads_refusal().is_some() {
            Some(Reason::Full)
        } else {
            self.disk_pace.is_slow().then_some(Reason::Slow)
        }
    }

    /// Returns the first-ranked replica of a partition that this node leads, if it is on another node.
    fn first_ranked(&self, replica: &Replica) -> Option<(NodeId, ReplicaId)> {
        let configuration = replica.view.serves().then(|| replica.configuration())?;
        let first = configuration.voters().next().filter(|it| it.node != self.resources.own)?;
        let may_lead =
            !configuration.is_joint() && !replica.compared.last().suspects(first.replica);
        may_lead.then_some((first.node, first.replica))
    }
}

/// Why a node hands over everything that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// Its disk is full, so it cannot apply entries.
    Full,
    /// Its disk is slow.
    Slow,
}

impl Reason {
    /// How many entries the new leader may lack.
    const fn lag_max(self) -> u64 {
        match self {
            Self::Full => 0,
            Self::Slow => LAG_MAX,
        }
    }
}

/// Asks a node for the state of its replica of a group. `None` if it does not answer.
type GetStatus<'a> =
    &'a (dyn Fn(NodeId, u64) -> BoxFuture<'static, Option<Vec<GroupStatus>>> + Send + Sync);

/// One check of the partitions that this node leads.
struct Pass<'a> {
    balancer: &'a Balancer,
    get_status: GetStatus<'a>,
    /// The nodes that have not answered.
    silent: BTreeSet<NodeId>,
}

impl Pass<'_> {
    /// Moves leaders to the first-ranked replicas, unless this node has to hand over everything.
    async fn restore_leaders(mut self) {
        for replica in self.balancer.resources.replicas.all() {
            if self.balancer.reason().is_some() {
                return;
            }
            let Some((at, target)) = self.balancer.first_ranked(&replica) else { continue };
            let reports = self.statuses(vec![at], replica.spec.group.0).await;
            let may = |own: &GroupStatus| {
                can_lead_again(own, replica.spec.replica, replica.view.applied())
            };
            if reports.iter().any(|own| own.group == replica.spec.group.0 && may(own)) {
                hand_over(&replica, target).await;
            }
        }
    }

    /// Hands over all partitions that this node leads. Stops early if its disk is neither full nor slow any more.
    async fn hand_over_all(mut self) {
        for replica in self.balancer.resources.replicas.all() {
            let Some(why) = self.balancer.reason() else { return };
            if !replica.view.serves() {
                continue;
            }
            let group = replica.spec.group;
            let compared = replica.compared.last();
            let configuration = replica.configuration();
            let voters = configuration.with_role(Role::is_new_voter);
            let healthy = voters.filter(|it| !compared.suspects(it.replica)).map(|it| it.node);
            let own = self.balancer.resources.own;
            // Read the commit index before polling the followers. Otherwise writes committed in between would always
            // make them seem to lag.
            let committed =
                self.balancer.resources.replicas.state(group).map_or(0, |state| state.committed);
            let needed = committed.max(replica.view.applied());
            let reports =
                self.statuses(healthy.filter(|node| *node != own).collect(), group.0).await;
            if let Some(to) = best_successor(&reports, group.0, replica.spec.replica, needed, why) {
                let (group, target) = (group.0, to.0);
                tracing::warn!(group, to = target, disk = ?why, "handing leadership to another node");
                hand_over(&replica, to).await;
            }
        }
    }

    /// Asks `nodes` for the status of their replicas of `group`. Skips nodes that have already failed to answer in this
    /// pass.
    async fn statuses(&mut self, mut nodes: Vec<NodeId>, group: u64) -> Vec<GroupStatus> {
        nodes.retain(|node| !self.silent.contains(node));
        let reports = join_all(nodes.iter().map(|node| (self.get_status)(*node, group))).await;
        let silent = nodes.iter().zip(&reports).filter(|(_, reports)| reports.is_none());
        self.silent.extend(silent.map(|(node, _)| *node));
        reports.into_iter().flatten().flatten().collect()
    }
}

async fn hand_over(replica: &Replica, to: ReplicaId) {
    replica.host.push(Event::HandOver { group: replica.spec.group, to: Some(to) });
    tokio::time::sleep(PAUSE).await;
}

/// Chooses the new leader for a node with a full or slow disk: a follower that can apply entries and has applied all committed ones, or nearly all. A node with a slow
/// disk can replace only one with a full disk.
fn best_successor(
    reports: &[GroupStatus],
    group: u64,
    leader: u64,
    committed: u64,
    why: Reason,
) -> Option<ReplicaId> {
    let able = reports.iter().filter(|status| {
        status.group == group
            && follows(status, leader)
            && !status.cannot_apply
            && (why == Reason::Full || !status.slow_disk)
            && status.applied_index.saturating_add(why.lag_max()) >= committed
    });
    let best =
        able.max_by_key(|status| (!status.slow_disk, status.applied_index, status.replica_id))?;
    Some(ReplicaId(best.replica_id))
}

fn follows(status: &GroupStatus, leader: u64) -> bool {
    status.role() == ReplicaRole::Follower && status.leader_replica_id == Some(leader)
}

/// Whether the first-ranked follower can lead again.
fn can_lead_again(home: &GroupStatus, leader: u64, applied: u64) -> bool {
    let is_close = home.applied_index.saturating_add(LAG_MAX) >= applied;
    follows(home, leader) && is_close && !home.cannot_apply && !home.slow_disk
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use stator_storage::partition::Member;

    use super::*;
    use crate::catalog::records::CATALOG_GROUP;
    use crate::config::NodeConfig;
    use crate::mailbox::{Inbox, mailbox};
    use crate::node::Node;
    use crate::testing::spec;
    use stator_consensus::GroupId;
    use stator_replicas::HostEvent;

    const fn group(number: u64) -> GroupId {
        GroupId(9 << 32 | number)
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

    /// An in-memory node that appears to lead partitions with replicas on other nodes. The returned inbox gets their host's events.
    async fn leader_of(homes: &[u64]) -> (Node, Inbox<HostEvent>) {
        let node = Node::embedded(NodeConfig::default(), true).await.expect("a node in memory");
        node.wait_ready(Duration::from_secs(30)).await.expect("ready");
        let catalog = node.inner.resources.replicas.get(CATALOG_GROUP).expect("it should exist");
        let (host, inbox) = mailbox(1000);
        for (number, home) in (0..).zip(homes) {
            let mut spec = Arc::unwrap_or_clone(spec(1));
            spec.group = group(number);
            let members = [(2, *home), (1, 1), (3, 5 - *home)];
            spec.members = members.map(|(replica, node)| Member { replica, node }).to_vec();
            node.inner.resources.replicas.insert(Arc::new(Replica {
                spec: Arc::new(spec),
                view: catalog.view.clone(),
                data: catalog.data.clone(),
                host: host.clone(),
                compared: stator_replicas::comparison::Compared::default(),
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

    /// Runs a pass in which node 2 does not answer, and returns the polled nodes. Calls `then` at each poll.
    async fn asked(node: &Node, leaves: bool, then: impl Fn() + Send + Sync) -> Vec<u64> {
        let asked = Mutex::new(Vec::new());
        let get_status = |at: NodeId, group: u64| {
            asked.lock().expect("no panic").push(at.0);
            then();
            let replica = if leaves { 3 } else { 2 };
            let own = GroupStatus { group, ..follower(replica, u64::MAX) };
            async move { (at.0 != 2).then(|| vec![own]) }.boxed()
        };
        let pass = Pass {
            balancer: &node.inner.balancer(),
            get_status: &get_status,
            silent: BTreeSet::new(),
        };
        if leaves {
            pass.hand_over_all().await;
        } else {
            pass.restore_leaders().await;
        }
        asked.into_inner().expect("no panic")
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
        assert_eq!(
            successor(&[follower(2, 100), slow.clone()]),
            Some(2),
            "a fast disk is preferred"
        );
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
        assert!(
            asked(&node, false, || {}).await.is_empty(),
            "a slow node does not rebalance leaders"
        );
        node.inner.status.disk_pace.note(false);
        assert!(
            asked(&node, true, || {}).await.is_empty(),
            "a recovered node keeps its leaderships"
        );
    }

    #[test]
    fn leadership_does_not_return_to_a_full_or_slow_disk() {
        let home = follower(2, 100);
        assert!(
            can_lead_again(&home, 1, 100 + LAG_MAX) && !can_lead_again(&home, 1, 101 + LAG_MAX)
        );
        assert!(!can_lead_again(&home, 3, 100), "it follows another");
        assert!(!can_lead_again(&GroupStatus { cannot_apply: true, ..home.clone() }, 1, 100));
        assert!(!can_lead_again(&GroupStatus { slow_disk: true, ..home }, 1, 100));
    }
}
