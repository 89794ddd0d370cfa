//! The events of a host.

use std::sync::Arc;

use bytes::Bytes;
use stator_storage::machine::Evaluator;

use crate::group::Recovered;
use crate::lease::ReplicaView;
use crate::types::{GroupId, GroupSpec, NodeId, PeerMessage, ReplicaId};

/// A replica to start.
pub struct StartGroup<E: Evaluator> {
    /// The group and its members.
    pub spec: GroupSpec,
    /// What recovery found, or [`Recovered::fresh`].
    pub recovered: Recovered,
    /// Whether the group was just created. Then the first-ranked replica campaigns at once, and no promise exists yet.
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
    /// A node sent a ping.
    Ping(NodeId),
    /// A client's request.
    Submit {
        /// The group it is for.
        group: GroupId,
        /// The request.
        request: E::Request,
        /// The latest time to start with the request, by the clock of [`Host::turn`](super::Host::turn). Once it is
        /// proposed, it is answered when its result is known, however late. A client that stops waiting earlier must
        /// treat it as uncertain.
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
    /// The log has synced the records that one call of [`Host::turn`](super::Host::turn) returned, and those of all earlier
    /// calls.
    Persisted {
        /// The number of the turn whose records are synced, from `Effects::turn`.
        turn: u64,
    },
    /// Entries up to an index are applied, or a snapshot that ends there is installed.
    Applied {
        /// The group.
        group: GroupId,
        /// The index.
        index: u64,
    },
    /// The engine has flushed all entries up to an index.
    Durable {
        /// The group.
        group: GroupId,
        /// The index.
        index: u64,
    },
    /// The log needs space.
    Pressure {
        /// The group whose entries use it.
        group: GroupId,
        /// The last entry to truncate.
        index: u64,
    },
    /// An outgoing message of a group was dropped, because there was no connection or no room in the queue.
    Dropped {
        /// The group.
        group: GroupId,
        /// The replica that it was for.
        to: ReplicaId,
    },
    /// The connection to a node broke, and messages of any group may be lost.
    Unreachable(NodeId),
    /// A requested snapshot is ready.
    SnapshotPrepared {
        /// The group.
        group: GroupId,
        /// The snapshot contains all entries up to this index.
        index: u64,
        /// Its term.
        term: u64,
        /// Data for the receiver's shell, opaque here.
        header: Bytes,
    },
    /// An outgoing snapshot has made progress.
    SnapshotGoesOn {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: ReplicaId,
    },
    /// The transfer of a snapshot has ended.
    SnapshotSent {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: ReplicaId,
        /// Whether the receiver has all of it.
        arrived: bool,
    },
    /// The snapshot that a replica's log starts from is lost, installed or not: the engine does not contain it, and its
    /// files are missing or damaged. The applier has dropped its jobs for the replica.
    SnapshotLost {
        /// The group.
        group: GroupId,
    },
    /// Transfer the leadership of a group.
    HandOver {
        /// The group.
        group: GroupId,
        /// The new leader; `None` selects the replica with the longest log.
        to: Option<ReplicaId>,
    },
    /// The node is about to stop: transfer all leaderships, and let no replica here campaign. This is done when
    /// [`Host::leads`](super::Host::leads) is zero. Groups with a single replica keep their leader.
    Retire,
    /// Start a replica.
    Start(Box<StartGroup<E>>),
    /// Stop a replica, for example because its engine has failed.
    Stop {
        /// The group.
        group: GroupId,
        /// Why.
        reason: String,
    },
    /// Remove a replica from this node for good (R8). If it leads, transfer its leadership first: see
    /// [`Event::HandOver`].
    Remove {
        /// The group.
        group: GroupId,
    },
}
