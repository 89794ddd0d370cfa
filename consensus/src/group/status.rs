//! The reported state of a replica.

use stator_storage::machine::Evaluator;

use super::Group;
use crate::types::{NodeId, ReplicaId};

/// The number of missing entries at which a replica counts as lagging. A smaller gap is normal
/// during writes.
pub(super) const MANY_ENTRIES: u64 = 100;

/// The state of a replica, for monitoring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The replica's id within its group.
    pub replica: ReplicaId,
    /// Raft's term.
    pub term: u64,
    /// The leader's node, if it is known.
    pub leader: Option<NodeId>,
    /// Whether this replica leads.
    pub leads: bool,
    /// Whether this replica leads and is ready to evaluate requests.
    pub serves: bool,
    /// The index of the first entry in the replica's log.
    pub first_index: u64,
    /// The index of the last entry in the replica's log.
    pub last_index: u64,
    /// The last entry known committed.
    pub committed: u64,
    /// The last entry applied.
    pub applied: u64,
    /// Whether the group sleeps.
    pub asleep: bool,
    /// On the leader: the number of followers that are being sent a snapshot, cannot be reached, or
    /// lack more than a hundred entries.
    pub behind: usize,
}

impl GroupStatus {
    /// Whether a hundred or more committed entries are not applied yet. A snapshot counts for the
    /// entries that it replaces.
    #[must_use]
    pub const fn is_unapplied(&self) -> bool {
        self.applied + MANY_ENTRIES <= self.committed
    }
}

impl<E: Evaluator, T> Group<E, T> {
    pub(crate) fn status(&self) -> GroupStatus {
        let raft = &self.node.raft;
        GroupStatus {
            replica: self.spec.replica,
            term: raft.term,
            leader: self.leader(),
            leads: self.leading.is_some(),
            serves: self.leading.is_some_and(|leading| leading.ready) && self.transfer.is_none(),
            first_index: self.node.store().mark().0 + 1,
            last_index: raft.raft_log.last_index(),
            committed: raft.raft_log.committed,
            applied: self.apply_queue.applied(),
            asleep: self.sleep.asleep(),
            behind: self.lagging_followers(),
        }
    }
}
