//! The events that a host takes as input.

use std::sync::Arc;

use bytes::Bytes;
use stator_storage::machine::Evaluator;

use crate::group::Recovered;
use crate::lease::ReplicaView;
use crate::types::{Change, Configuration, GroupId, GroupSpec, NodeId, PeerMessage, ReplicaId};

/// A replica to start.
pub struct StartGroup<E: Evaluator> {
    /// The group and its members.
    pub spec: GroupSpec,
    /// What recovery found, or [`Recovered::fresh`].
    pub recovered: Recovered,
    /// Whether the group was just created, or restored after the loss of its quorum. If so, no
    /// lease can exist yet, and the first-ranked replica campaigns at once.
    pub fresh: bool,
    /// Evaluates requests while this replica leads.
    pub evaluator: E,
    /// The state shared with readers.
    pub view: Arc<ReplicaView>,
}

/// Everything that can happen to a host.
#[non_exhaustive]
pub enum Event<E: Evaluator, T> {
    /// A tick has passed. Missed ticks are not repeated.
    Tick,
    /// A peer's message arrived.
    Message(PeerMessage),
    /// A message arrived for a group that may be about to start.
    #[doc(hidden)]
    EarlyMessage {
        /// The sending node. The host checks that the sending replica is on it.
        from: NodeId,
        /// The message.
        message: PeerMessage,
    },
    /// A node sent a ping.
    Ping(NodeId),
    /// A client's request.
    Submit {
        /// The group that the request is for.
        group: GroupId,
        /// The request for the leader to evaluate.
        request: E::Request,
        /// The host refuses the request if it is still waiting at this time, by the clock of
        /// [`Host::turn`](super::Host::turn). A proposed request does not expire, so a client that
        /// stops waiting must treat it as possibly applied.
        deadline_ns: u64,
        /// Identifies the client in the answer.
        token: T,
    },
    /// A client requests a strong read, and the leader has no valid lease.
    Read {
        /// The group to read.
        group: GroupId,
        /// The host refuses the read if it is still waiting at this time, by the clock of
        /// [`Host::turn`](super::Host::turn).
        deadline_ns: u64,
        /// Identifies the client in the answer.
        token: T,
    },
    /// The log has synced the records that one call of [`Host::turn`](super::Host::turn) returned,
    /// and those of all earlier calls.
    Persisted {
        /// The number of the turn whose records are synced, from `Effects::turn`.
        turn: u64,
    },
    /// Entries up to an index are applied, or a snapshot that ends there is installed.
    Applied {
        /// The group whose entries are applied.
        group: GroupId,
        /// The index of the last applied entry.
        index: u64,
    },
    /// The engine has flushed all entries up to an index.
    Durable {
        /// The group whose entries are flushed.
        group: GroupId,
        /// The index of the last flushed entry.
        index: u64,
    },
    /// The node's log needs space: truncate a group's entries, even if followers still need them.
    Pressure {
        /// The group whose entries to truncate.
        group: GroupId,
        /// The last entry to truncate.
        index: u64,
    },
    /// An outgoing message of a group was dropped, because there was no connection or no room in
    /// the queue.
    Dropped {
        /// The group that sent the message.
        group: GroupId,
        /// The replica that the message was for.
        to: ReplicaId,
    },
    /// The connection to a node broke, and messages of any group may be lost.
    Unreachable(NodeId),
    /// A requested snapshot is ready.
    SnapshotPrepared {
        /// The group that requested the snapshot.
        group: GroupId,
        /// The snapshot contains all entries up to this index.
        index: u64,
        /// The term of the snapshot's last entry.
        term: u64,
        /// The last configuration entry in the snapshot, if any.
        configuration: Option<Arc<Configuration>>,
        /// A description of the snapshot for the receiving node. This crate does not interpret it.
        header: Bytes,
    },
    /// An outgoing snapshot has made progress.
    SnapshotGoesOn {
        /// The group whose snapshot is being sent.
        group: GroupId,
        /// The replica that receives the snapshot.
        to: ReplicaId,
    },
    /// The sending of a snapshot has ended.
    SnapshotSent {
        /// The group whose snapshot was sent.
        group: GroupId,
        /// The replica that the snapshot was sent to.
        to: ReplicaId,
        /// Whether the receiver got the complete snapshot.
        arrived: bool,
    },
    /// The snapshot that a replica's log starts from is lost: the engine does not contain it, and
    /// its files are missing or damaged. The applier has dropped its jobs for the replica.
    SnapshotLost {
        /// The group whose replica needs another snapshot.
        group: GroupId,
    },
    /// Transfer the leadership of a group.
    HandOver {
        /// The group that should get a new leader.
        group: GroupId,
        /// The new leader; `None` selects the replica with the longest log.
        to: Option<ReplicaId>,
    },
    /// Change the members of a group, if its leader is here and can do so safely now. The replica's
    /// view shows the result.
    ChangeMembers {
        /// The group to change.
        group: GroupId,
        /// The index of the configuration that the change is meant for (R27).
        expected: u64,
        /// The step to take.
        change: Change,
    },
    /// The node is about to stop: transfer all leaderships, and let no replica here campaign. This
    /// is done when [`Host::leads`](super::Host::leads) is zero. Groups with a single replica keep
    /// their leader.
    Retire,
    /// Start a replica.
    Start(Box<StartGroup<E>>),
    /// Stop a replica, for example because its engine has failed.
    Stop {
        /// The group whose replica to stop.
        group: GroupId,
        /// Why the replica stops. Waiting clients get this text in their error.
        reason: String,
    },
    /// Remove a replica from this node for good (R8). If it leads, transfer its leadership first:
    /// see [`Event::HandOver`].
    Remove {
        /// The group whose replica to remove.
        group: GroupId,
        /// The index of the entry that added the replica. Only replicas that are added later can
        /// start here again (R30).
        added_at: u64,
    },
}
