//! The output of a host's turn: log records, messages, apply jobs, answers and counters.

use std::sync::Arc;

use bytes::Bytes;
use stator_storage::log::Record;
use stator_storage::machine::{Committed, Evaluator};

use crate::types::{Configuration, GroupId, NodeId, PeerMessage, Refusal, ReplicaId};

/// The answer to a client.
#[derive(Debug)]
pub enum Answer<O> {
    /// The request was evaluated, and the entries that its outcome depends on are applied.
    Outcome(O),
    /// The client may read now: a quorum has confirmed this leader after the client asked.
    MayRead,
    /// The group did not serve the request.
    Refused(Refusal),
}

/// Committed entries for the applier, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyJob {
    /// The group that committed the entries.
    pub group: GroupId,
    /// Consecutive entries.
    pub entries: Vec<Committed>,
    /// Whether the host must be notified when the entries are applied.
    pub is_awaited: bool,
}

/// A received snapshot that replaces the replica's data. The log is already reset to it, so it is
/// installed again after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallJob {
    /// The group whose data the snapshot replaces.
    pub group: GroupId,
    /// The last index that the snapshot contains.
    pub index: u64,
    /// The term of the snapshot's last entry.
    pub term: u64,
    /// The sender's description of the snapshot. This crate does not interpret it.
    pub header: Bytes,
}

/// The leader of a group or its term has changed, or the leader is unknown now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    /// The group whose leader or term changed.
    pub group: GroupId,
    /// The group's current Raft term.
    pub term: u64,
    /// The leader's node, if one is known.
    pub leader: Option<NodeId>,
    /// Whether the leader is on this host.
    pub here: bool,
}

/// The output of one `Host::turn`: the work that the caller must carry out, and counters for
/// metrics.
pub struct Effects<E: Evaluator, T> {
    /// The turn's number. Pass it back in [`Event::Persisted`](super::Event::Persisted) once the
    /// records in `log` are synced.
    pub turn: u64,
    /// Records to write to the node's log, as one batch.
    pub log: Vec<Record>,
    /// Messages, with the node to send each to. They may be sent at once.
    pub send: Vec<(NodeId, PeerMessage)>,
    /// Nodes to ping, so that they know that this one is alive.
    pub ping: Vec<NodeId>,
    /// Committed entries to pass to the applier.
    pub apply: Vec<ApplyJob>,
    /// Followers that have put off their committed entries, because the host is busy.
    pub deferred: Vec<GroupId>,
    /// Snapshots to install, after the apply jobs of earlier turns and before those of this one.
    pub install: Vec<InstallJob>,
    /// Answers to clients, each with the token of its request.
    pub answers: Vec<(T, Answer<E::Outcome>)>,
    /// Followers that need a snapshot. A group requests one at a time, until it is sent or
    /// cancelled.
    pub snapshots_wanted: Vec<(GroupId, ReplicaId)>,
    /// Groups whose outgoing snapshot is cancelled, so that it can be deleted.
    pub snapshots_over: Vec<GroupId>,
    /// Replicas that stopped on a fault, with the reason.
    pub faults: Vec<(GroupId, String)>,
    /// Groups whose removal the log has synced. Only now may their data be deleted (R8): a replica
    /// that is in the log but not in the engine would look like lost data after a crash.
    pub removed: Vec<GroupId>,
    /// Changes of leaders.
    pub leader_changes: Vec<LeaderChange>,
    /// Configurations that have taken effect.
    pub configurations: Vec<(GroupId, Arc<Configuration>)>,
    /// Elections won in this turn.
    pub elections: u64,
    /// Leases granted or renewed.
    pub leases: u64,
    /// Entries proposed.
    pub proposed: u64,
    /// The number of entries that were evaluated but discarded instead of proposed.
    pub taken_back: u64,
    /// Requests that changed nothing, and whose answer waits until what they have read is applied.
    pub unapplied_reads: u64,
    /// Logs truncated.
    pub truncations: u64,
    /// Messages of peers that were refused because no correct replica sends them.
    pub refused_messages: u64,
    /// Messages of peers with entries that were dropped because this node has no room for them or
    /// applies too slowly.
    pub throttled_messages: u64,
    /// Bytes of the appends that were stored only because they are urgent (R32).
    pub urgent_bytes: u64,
    /// The number of vote requests dropped because the leader's lease might still be valid (R2).
    pub promises_kept: u64,
    /// The number of groups that sent their followers an extra message with the commit index.
    pub commit_broadcasts: u64,
    /// Read index requests, including repeated ones.
    pub read_indexes: u64,
    /// Requests answered "uncertain".
    pub uncertain: u64,
    /// Requests and reads answered "throttled".
    pub throttled: u64,
    /// Requests and reads answered "expired".
    pub expired: u64,
    /// Leadership transfers begun.
    pub transfers: u64,
    /// Snapshots accepted from a leader.
    pub snapshots_accepted: u64,
    /// Groups that went to sleep here.
    pub sleeps: u64,
    /// Sleeping groups that were woken by a message or by the silence of a node.
    pub wakes: u64,
}

impl<E: Evaluator, T> Effects<E, T> {
    pub(super) fn new(turn: u64) -> Self {
        Self {
            turn,
            log: Vec::new(),
            send: Vec::new(),
            ping: Vec::new(),
            apply: Vec::new(),
            deferred: Vec::new(),
            install: Vec::new(),
            answers: Vec::new(),
            snapshots_wanted: Vec::new(),
            snapshots_over: Vec::new(),
            faults: Vec::new(),
            removed: Vec::new(),
            leader_changes: Vec::new(),
            configurations: Vec::new(),
            elections: 0,
            leases: 0,
            proposed: 0,
            taken_back: 0,
            unapplied_reads: 0,
            truncations: 0,
            refused_messages: 0,
            throttled_messages: 0,
            urgent_bytes: 0,
            promises_kept: 0,
            commit_broadcasts: 0,
            read_indexes: 0,
            uncertain: 0,
            throttled: 0,
            expired: 0,
            transfers: 0,
            snapshots_accepted: 0,
            sleeps: 0,
            wakes: 0,
        }
    }

    pub(crate) fn answer(&mut self, token: T, answer: Answer<E::Outcome>) {
        self.answers.push((token, answer));
    }

    pub(crate) fn refuse(&mut self, token: T, refusal: Refusal) {
        match &refusal {
            Refusal::Uncertain => self.uncertain += 1,
            Refusal::Throttled => self.throttled += 1,
            Refusal::Expired => self.expired += 1,
            _ => {}
        }
        self.answers.push((token, Answer::Refused(refusal)));
    }
}
