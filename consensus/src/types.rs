//! Ids, group descriptions, and the reasons why a group refuses a request.

use bytes::Bytes;

pub use stator_storage::configuration::{Change, Configuration, Member, NodeId, ReplicaId, Role};
pub use stator_storage::machine::GroupId;

/// A replica group, as one of its nodes sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSpec {
    /// The id of the Raft group.
    pub group: GroupId,
    /// The group's replica on this node.
    pub replica: ReplicaId,
    /// All replicas when this one was created, including it, ordered by rank. The first one
    /// campaigns at once when the group is new, and later ones wait longer before they campaign.
    pub members: Vec<Member>,
}

impl GroupSpec {
    /// The node that a replica of this group is on. `members` has all founding replicas that this
    /// one can meet.
    #[must_use]
    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        let founder = || self.members.iter().find(|member| member.replica == replica);
        replica.node().or_else(|| founder().map(|member| member.node))
    }

    /// The configuration that the replica assumes until it has a configuration entry or a snapshot.
    #[must_use]
    pub fn first_configuration(&self) -> Configuration {
        Configuration::founding(self.members.iter().copied())
    }
}

/// The priority of a message. Each class has its own part of a peer's queue (R9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Heartbeats, votes and their answers: few and small, but leaders lose their leadership
    /// without them.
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

/// Why a group did not serve a request. Each reason implies whether the request may have been
/// applied.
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
    /// Possibly applied, now or later: the request was proposed, but this replica stopped leading
    /// before it saw the result.
    Uncertain,
    /// Not applied: the replica stopped on a fault before it accepted the request.
    Stopped(String),
}
