//! Ids, group descriptions, and the reasons why a group refuses a request.

use std::fmt;

use bytes::Bytes;

pub use stator_storage::machine::GroupId;

/// A node of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

/// A replica: a Raft id, assigned by the catalog and never reused within its group (R8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A replica and the node it is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    /// The replica's id within its group.
    pub replica: ReplicaId,
    /// The node that stores the replica.
    pub node: NodeId,
}

/// A replica group, as one of its nodes sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// The id of the Raft group.
    pub group: GroupId,
    /// The group's replica on this node.
    pub replica: ReplicaId,
    /// All replicas, including this one, ordered by rank. The first one campaigns at once when the group is new, and
    /// later ones wait longer before they campaign.
    pub members: Vec<Member>,
}

impl GroupSpec {
    /// The node that a replica of this group is on.
    #[must_use]
    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.members.iter().find(|member| member.replica == replica).map(|member| member.node)
    }

    /// This replica's position in `members`, from 0. A lower rank campaigns sooner.
    #[must_use]
    pub fn rank(&self) -> usize {
        self.members.iter().position(|member| member.replica == self.replica).unwrap_or(0)
    }
}

/// The priority of a message. Each class has its own part of a peer's queue (R9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Heartbeats, votes and their answers: few and small, but leaders lose their leadership without them.
    Control,
    /// Entries and their acknowledgements.
    Entries,
    /// A leader's message that the group may sleep.
    Rest,
    /// A snapshot. Its message travels with the snapshot's chunks.
    Snapshot,
}

/// A message from one replica to another, opaque to the transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerMessage {
    /// The group of the sending and receiving replicas.
    pub group: GroupId,
    /// The replica that sends the message.
    pub from: ReplicaId,
    /// The replica that the message is for.
    pub to: ReplicaId,
    /// The message's class, which decides its priority in the transport.
    pub class: Class,
    /// The encoded Raft message or sleep message.
    pub payload: Bytes,
}

/// Why a group did not serve a request. Each reason implies whether the request may have been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// Not applied: this replica does not lead. Contains the leader's node, if known.
    NotLeader(Option<NodeId>),
    /// Not applied: this node has no such group.
    NoGroup,
    /// Not applied: too much is in flight.
    Throttled,
    /// Not applied: the deadline passed while the request waited.
    Expired,
    /// Possibly applied, now or later: the request was proposed, but this replica stopped leading before it saw the
    /// result.
    Uncertain,
    /// Not applied: the replica stopped on a fault before it accepted the request.
    Stopped(String),
}
