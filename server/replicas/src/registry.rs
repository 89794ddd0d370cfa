//! The registry of a node's replicas. Requests and background tasks use it to find replicas and
//! their hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use stator_consensus::{Configuration, GroupId, GroupStatus, NodeId, ReplicaId, ReplicaView};
use stator_model::sync::{Mutex, RwLock};
use stator_storage::partition::split::Split;
use stator_storage::partition::transactions::LockTable;
use stator_storage::partition::{DataGeneration, PartitionSpec};
use tokio::sync::oneshot;

use crate::catalog_changes::CatalogChanges;
use crate::comparison::Compared;
use crate::feeds::FeedSignals;
use crate::host::{HostEvent, HostMailbox};

/// A host with more waiting events than this is overloaded.
const HOST_FLOODED: usize = 32 * 1024;

/// A replica on this node. A read must check both `view` and `data`, because they block reads in
/// different situations:
/// - The host blocks reads through `view` when it accepts a snapshot, before the applier learns of
///   it. Evaluation checks `view`, too.
/// - The applier blocks reads through `data` when the replica is removed, and while its data is
///   incomplete, as after an interrupted installation or an engine reopening. Snapshot writers
///   check `data`, too.
pub struct Replica {
    pub spec: Arc<PartitionSpec>,
    /// The lease, the leader and the applied index, as readers see them.
    pub view: Arc<ReplicaView>,
    /// Lets a reader check that the replica's data is complete and was not replaced during the
    /// read.
    pub data: Arc<DataGeneration>,
    /// The mailbox of the host that runs the replica.
    pub host: HostMailbox,
    /// The result of the last comparison with the other replicas.
    pub compared: Compared,
    /// Wakes the replica's feeds, and the requests that wait for them or for locks.
    pub feeds: FeedSignals,
    /// The locks of transactions, while the replica leads.
    pub locks: Arc<LockTable>,
    /// The finishes of transactions that wait for another write.
    pub deferred: crate::deferred::Deferred,
    /// The recent calls, while the replica leads.
    pub calls: crate::calls::IndexedCalls,
}

impl Replica {
    /// The members of the group: the last configuration that this replica knows to be committed.
    #[must_use]
    pub fn configuration(&self) -> Arc<Configuration> {
        self.view.configuration().unwrap_or_else(|| self.spec.first_configuration().into())
    }

    /// Whether this replica votes, as far as it knows.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        let configuration = self.configuration();
        self.spec.added_at() <= configuration.index
            && configuration.voters().any(|voter| voter.replica.0 == self.spec.replica)
    }

    /// Whether a replica on another node votes in this group, and so has its data.
    #[must_use]
    pub fn has_other_voters(&self) -> bool {
        self.configuration().voters().any(|voter| voter.replica.0 != self.spec.replica)
    }

    /// Whether `replica` of this group belongs to `node`. It need not be a member that this replica
    /// knows (R26).
    #[must_use]
    pub fn is_on(&self, replica: ReplicaId, node: NodeId) -> bool {
        let is_founder =
            || self.spec.members.iter().any(|it| (it.replica, it.node) == (replica.0, node.0));
        replica.node().map_or_else(is_founder, |own| own == node)
    }

    /// Resolves when an applied entry has made this replica a leader that serves requests.
    pub async fn until_serving(&self) {
        loop {
            let applied = self.feeds.applied.notified();
            if self.view.serves() {
                return;
            }
            applied.await;
        }
    }

    /// The splits of the partition's ancestors, oldest first, and then its own. Empty until the
    /// replica has had data.
    #[doc(hidden)]
    #[must_use]
    pub fn splits(&self) -> Arc<[Split]> {
        self.data.splits()
    }

    /// The partition's own split. It names the children for a request that this replica refuses.
    #[doc(hidden)]
    #[must_use]
    pub fn split(&self) -> Option<Split> {
        self.splits().last().filter(|split| split.order.parent == self.spec.group).cloned()
    }

    /// Whether `node` leads the partition, as far as this replica knows.
    #[inline]
    #[must_use]
    pub fn is_led_by(&self, node: NodeId) -> bool {
        self.view.leader() == Some(node)
    }
}

/// All replicas of a node, by group.
#[derive(Default)]
pub struct Replicas {
    /// What the replica of the catalog has recently applied, if this node has one.
    pub catalog_changes: CatalogChanges,
    #[doc(hidden)]
    pub load: crate::load::LoadMeter,
    #[doc(hidden)]
    pub vectors: crate::vectors::VectorCaches,
    pub(crate) work: crate::work::WorkSignals,
    running: RwLock<BTreeMap<GroupId, Arc<Replica>>>,
    /// Replicas that stopped on a fault, with the reason.
    failed: RwLock<BTreeMap<GroupId, String>>,
    /// Groups whose last replica was removed from this node, and must never be created here again
    /// (R8). The value is true once the removal is durable.
    removed: RwLock<BTreeMap<GroupId, bool>>,
    /// The index of the entry that added the last replica of each group on this node; 0 for a
    /// founding one (R30).
    added_at: RwLock<BTreeMap<GroupId, u64>>,
    /// Tasks that wait until the log has synced a group's tombstone.
    tombstones: Mutex<BTreeMap<GroupId, Vec<oneshot::Sender<()>>>>,
    hosts: RwLock<Vec<HostMailbox>>,
    /// How many hosts wait because the log is full or busy.
    log_stalled: AtomicUsize,
    /// How many jobs wait in the applier until a failed engine has recovered.
    held_up: AtomicUsize,
    /// Whether a failed engine is being reopened.
    is_recovering: AtomicBool,
    /// The states of the groups, as last reported by their hosts.
    states: RwLock<BTreeMap<GroupId, GroupStatus>>,
}

impl Replicas {
    /// How many jobs wait in the applier until a failed engine has recovered. The applier's mailbox
    /// does not count them.
    pub fn held_up(&self) -> usize {
        self.held_up.load(Ordering::Relaxed)
    }

    pub(crate) fn set_held_up(&self, jobs: usize) {
        self.held_up.store(jobs, Ordering::Relaxed);
    }

    /// Whether a failed engine is being reopened, so that replicas lack their data for a while.
    pub(crate) fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::SeqCst)
    }

    pub(crate) fn set_recovering(&self, is_recovering: bool) {
        self.is_recovering.store(is_recovering, Ordering::SeqCst);
    }

    /// Resolves when the log has synced the group's tombstone.
    pub fn tombstone(&self, group: GroupId) -> oneshot::Receiver<()> {
        let (synced, wait) = oneshot::channel();
        let mut waiting = self.tombstones.lock();
        let waiting = waiting.entry(group).or_default();
        // Remove callers that have stopped waiting.
        waiting.retain(|waiter: &oneshot::Sender<()>| !waiter.is_closed());
        waiting.push(synced);
        wait
    }

    /// Call this when the log has synced the group's tombstone.
    pub fn note_tombstone(&self, group: GroupId) {
        let mut waiting = self.tombstones.lock();
        for waiter in waiting.remove(&group).unwrap_or_default() {
            let _ = waiter.send(());
        }
    }

    /// Call this when the permanent removal of a group starts.
    pub fn note_removed(&self, group: GroupId) {
        self.removed.write().entry(group).or_insert(false);
    }

    /// Records that the removal of a group is durable, and forgets the group's status and failure.
    pub fn note_gone(&self, group: GroupId) {
        self.removed.write().insert(group, true);
        self.failed.write().remove(&group);
        self.states.write().remove(&group);
    }

    /// Records that the group's last replica on this node was added by entry `added_at`. The
    /// removal of an earlier one does not apply to it.
    pub fn note_added(&self, group: GroupId, added_at: u64) {
        let mut groups = self.added_at.write();
        let last = groups.entry(group).or_default();
        if added_at > *last {
            *last = added_at;
            self.removed.write().remove(&group);
        }
    }

    /// The index of the entry that added the group's last replica on this node. 0 for a founding
    /// replica, or if there was none.
    pub fn added_at(&self, group: GroupId) -> u64 {
        self.added_at.read().get(&group).copied().unwrap_or(0)
    }

    /// The groups whose replica runs, has failed, or is being created or removed.
    pub(crate) fn groups(&self) -> BTreeSet<GroupId> {
        let mut groups = BTreeSet::new();
        groups.extend(self.running.read().keys());
        groups.extend(self.failed.read().keys());
        groups.extend(self.removed.read().keys());
        groups.extend(self.added_at.read().keys());
        groups.retain(|group| !self.is_gone(*group));
        groups
    }

    pub fn was_removed(&self, group: GroupId) -> bool {
        self.removed.read().contains_key(&group)
    }

    pub fn is_gone(&self, group: GroupId) -> bool {
        self.removed.read().get(&group).copied().unwrap_or(false)
    }

    pub fn insert(&self, replica: Arc<Replica>) {
        let mut running = self.running.write();
        self.failed.write().remove(&replica.spec.group);
        running.insert(replica.spec.group, replica);
    }

    pub fn get(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.running.read().get(&group).cloned()
    }

    /// The name of a partition for the log. Only a running replica knows its table.
    pub fn name_of(&self, group: GroupId) -> String {
        self.get(group).map_or_else(|| format!("group {}", group.0), |it| it.spec.name())
    }

    pub fn remove(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.running.write().remove(&group)
    }

    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.running.read().values().cloned().collect()
    }

    /// The replicas for which `is_wanted` returns true, ordered by group. It must not use the
    /// registry.
    pub fn matching(&self, is_wanted: impl Fn(&Replica) -> bool) -> Vec<Arc<Replica>> {
        let running = self.running.read();
        running.values().filter(|replica| is_wanted(replica)).cloned().collect()
    }

    /// Removes a replica that stopped on a fault, and records the reason.
    pub fn failed(&self, group: GroupId, reason: String) {
        // Keep the lock, because a child that neither runs nor has failed counts as new.
        let mut running = self.running.write();
        self.failed.write().insert(group, reason);
        running.remove(&group);
    }

    /// The replicas that stopped on a fault, with the reasons.
    pub fn failures(&self) -> Vec<(GroupId, String)> {
        self.failed.read().iter().map(|(group, reason)| (*group, reason.clone())).collect()
    }

    pub fn has_failed(&self, group: GroupId) -> bool {
        self.failed.read().contains_key(&group)
    }

    /// Records that a host starts or stops waiting for the log. Call this only when that changes.
    pub fn note_log_stalled(&self, stalled: bool) {
        if stalled {
            self.log_stalled.fetch_add(1, Ordering::Relaxed);
        } else {
            self.log_stalled.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Whether a host waits for the log. New requests should be refused meanwhile.
    pub fn log_stalled(&self) -> bool {
        self.log_stalled.load(Ordering::Relaxed) > 0
    }

    pub fn set_hosts(&self, hosts: Vec<HostMailbox>) {
        *self.hosts.write() = hosts;
    }

    /// Sends an event to every host.
    pub fn send_to_hosts(&self, event: impl Fn() -> HostEvent) {
        for host in self.hosts.read().iter() {
            host.push(event());
        }
    }

    /// Like [`Self::send_to_hosts`], but wakes none. Call [`Self::run_hosts`] afterwards.
    #[doc(hidden)]
    pub fn leave_for_hosts(&self, event: impl Fn() -> HostEvent) {
        for host in self.hosts.read().iter() {
            host.leave(event());
        }
    }

    /// Runs or wakes the hosts that have waiting events.
    pub fn run_hosts(&self) {
        for host in self.hosts.read().iter() {
            host.run();
        }
    }

    /// The last applied entry of each replica.
    pub fn applied(&self) -> Vec<(GroupId, u64)> {
        let running = self.running.read();
        running.iter().map(|(group, replica)| (*group, replica.view.applied())).collect()
    }

    /// Whether a host is overloaded and should not get more work for the moment.
    pub fn is_flooded(&self) -> bool {
        self.hosts.read().iter().any(|host| host.len() > HOST_FLOODED)
    }

    /// Sends an event to the host of a group. Drops the event if the group has no replica here.
    pub fn send_to_host(&self, group: GroupId, event: HostEvent) {
        if let Some(replica) = self.get(group) {
            replica.host.push(event);
        }
    }

    /// Wakes the feeds of groups that have applied entries.
    pub(crate) fn wake_feeds(&self, groups: impl ExactSizeIterator<Item = GroupId>) {
        if groups.len() > 0 {
            let running = self.running.read();
            let replicas = groups.filter_map(|group| running.get(&group));
            replicas.for_each(|replica| replica.feeds.applied.notify_waiters());
        }
    }

    /// Records the states that a host reports for its groups.
    pub fn set_states(&self, states: impl Iterator<Item = (GroupId, GroupStatus)>) {
        self.states.write().extend(states);
    }

    /// The state of a group, as last reported by its host.
    pub fn state(&self, group: GroupId) -> Option<GroupStatus> {
        self.states.read().get(&group).cloned()
    }

    /// Whether other nodes have the data of all replicas here, so that this node can rebuild its
    /// engine from them.
    pub fn have_others_data(&self) -> bool {
        let running = self.running.read();
        !running.is_empty() && running.values().all(|replica| replica.has_other_voters())
    }

    /// Counts the local replicas whose leader is on `node`, except for partitions without other
    /// voters.
    pub fn led_by(&self, node: NodeId) -> usize {
        let running = self.running.read();
        let leads = |replica: &&Arc<Replica>| replica.is_led_by(node) && replica.has_other_voters();
        running.values().filter(leads).count()
    }
}
