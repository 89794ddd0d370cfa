//! The members of a Raft group, and the steps by which they change (R26 to R28).
//!
//! A group starts with its founding members, which its
//! [`PartitionSpec`](crate::partition::PartitionSpec) lists. Each change is an entry of the group's
//! log that contains the complete new [`Configuration`]. Replacing the replica on node 3 takes four
//! entries:
//!
//! ```text
//!   node         1       2       3          4
//!   founding     voter   voter   voter
//!   1st entry    voter   voter   voter      learner     Change::SetLearners([4])
//!   2nd entry    voter   voter   outgoing   incoming    Change::SetVoters([1, 2, 4]): a joint configuration
//!   3rd entry    voter   voter   retired    voter       the leader leaves the joint configuration by itself
//!   4th entry    voter   voter              voter       Change::SetLearners([])
//! ```
//!
//! The retired replica is deleted only after the fourth entry. Until then, a voter that restarts
//! may be back in the joint configuration, and need its vote.
//!
//! # Format
//! ```text
//! entry           tag 4 · configuration
//! configuration   index 8 · count of members 1, each: replica 8 · node 8 · role 1
//! ```

use std::fmt;

use bytes::{Buf, BufMut, Bytes};

use crate::partition::spec::MEMBERS_MAX;

/// The start of a configuration entry. Other entries start with a small format number.
const ENTRY_TAG: &[u8] = b"\xffCF1";
/// The low bits of an added replica's id, which contain its node.
const NODE_BITS: u32 = 20;

/// A node of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A replica: a Raft id that is never reused within its group (R8).
///
/// Founding replicas are numbered from 1. The id of an added replica consists of its node and the
/// index of the entry that added it. So a lagging replica can answer a member that it does not know
/// yet (R26).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId(pub u64);

impl ReplicaId {
    /// The id of the replica that entry `index` adds on `node`. `None` if one of the numbers is
    /// zero or too large.
    #[must_use]
    pub const fn added(index: u64, node: NodeId) -> Option<Self> {
        let fits = index >> (u64::BITS - NODE_BITS) == 0 && node.0 >> NODE_BITS == 0;
        if fits && index > 0 && node.0 > 0 { Some(Self(index << NODE_BITS | node.0)) } else { None }
    }

    /// The index of the entry that added this replica; 0 for a founding replica. It orders the
    /// replicas that a group has had on one node (R30).
    #[must_use]
    pub const fn added_at(self) -> u64 {
        self.0 >> NODE_BITS
    }

    /// The node of an added replica. `None` for a founding replica.
    #[must_use]
    pub const fn node(self) -> Option<NodeId> {
        if self.added_at() == 0 { None } else { Some(NodeId(self.0 & ((1 << NODE_BITS) - 1))) }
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

/// The role of a member in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Votes. In a joint configuration, it counts in both majorities.
    Voter = 1,
    /// Receives the log without a vote, in order to become a voter.
    Learner = 2,
    /// Counts only in the new majority of a joint configuration.
    Incoming = 3,
    /// Counts only in the old majority of a joint configuration.
    Outgoing = 4,
    /// A former voter that receives the log until it is removed.
    Retired = 5,
}

impl Role {
    const ALL: [Self; 5] =
        [Self::Voter, Self::Learner, Self::Incoming, Self::Outgoing, Self::Retired];

    /// Whether the member counts in any majority.
    #[must_use]
    pub const fn votes(self) -> bool {
        self.is_old_voter() || self.is_new_voter()
    }

    /// Whether the member was a voter before the joint configuration. Without one, the same as
    /// [`Role::votes`].
    #[must_use]
    pub const fn is_old_voter(self) -> bool {
        matches!(self, Self::Voter | Self::Outgoing)
    }

    /// Whether the member is a voter after the joint configuration. Without one, the same as
    /// [`Role::votes`].
    #[must_use]
    pub const fn is_new_voter(self) -> bool {
        matches!(self, Self::Voter | Self::Incoming)
    }
}

/// A step that the controller asks a leader to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Keeps or adds a learner on each of these nodes, and removes all other learners and retired
    /// replicas.
    SetLearners(Vec<NodeId>),
    /// Makes the members on these nodes the voters, in this order of rank.
    SetVoters(Vec<NodeId>),
}

/// The members of a group, as of an entry of its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// The index of the entry that contains this configuration; 0 for the founding one.
    pub index: u64,
    /// The members, ordered by rank. A lower rank campaigns sooner, and the first one is the
    /// preferred leader.
    pub members: Vec<(Member, Role)>,
}

impl Configuration {
    /// The configuration with which a group starts.
    pub fn founding(voters: impl IntoIterator<Item = Member>) -> Self {
        Self { index: 0, members: voters.into_iter().map(|it| (it, Role::Voter)).collect() }
    }

    /// The members whose role satisfies `is`, ordered by rank.
    pub fn with_role(&self, is: fn(Role) -> bool) -> impl Iterator<Item = Member> + Clone {
        self.members.iter().filter(move |(_, role)| is(*role)).map(|(member, _)| *member)
    }

    /// All members, ordered by rank.
    pub fn all(&self) -> impl Iterator<Item = Member> + Clone {
        self.with_role(|_| true)
    }

    /// The members that count in any majority, ordered by rank.
    pub fn voters(&self) -> impl Iterator<Item = Member> + Clone {
        self.with_role(Role::votes)
    }

    /// The members without a vote: learners and retired replicas.
    pub fn non_voters(&self) -> impl Iterator<Item = Member> + Clone {
        self.with_role(|role| !role.votes())
    }

    /// The member on a node, with its role.
    #[must_use]
    pub fn on(&self, node: NodeId) -> Option<(Member, Role)> {
        self.members.iter().copied().find(|(member, _)| member.node == node)
    }

    /// The role of a replica, if it is a member.
    #[must_use]
    pub fn role_of(&self, replica: ReplicaId) -> Option<Role> {
        self.members.iter().find(|(member, _)| member.replica == replica).map(|(_, role)| *role)
    }

    /// Whether decisions need a majority of the old voters and one of the new voters.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        self.members.iter().any(|(_, role)| matches!(role, Role::Incoming | Role::Outgoing))
    }

    /// Whether `replica` is the only member that votes.
    #[must_use]
    pub fn is_only_voter(&self, replica: ReplicaId) -> bool {
        self.voters().map(|member| member.replica).eq([replica])
    }

    /// Whether the members for which `is_up` holds are a quorum.
    pub fn has_quorum(&self, is_up: impl Fn(Member) -> bool) -> bool {
        [Role::is_old_voter, Role::is_new_voter].into_iter().all(|is_voter| {
            let voters = self.with_role(is_voter);
            voters.clone().filter(|voter| is_up(*voter)).count() > voters.count() / 2
        })
    }

    /// The configuration of an entry at `index` that makes this change.
    ///
    /// # Errors
    /// The change is impossible in this configuration.
    pub fn changed(&self, change: &Change, index: u64) -> Result<Self, &'static str> {
        if self.is_joint() {
            return Err("the configuration is joint");
        }
        let members = match change {
            Change::SetLearners(nodes) => self.with_learners(nodes, index)?,
            Change::SetVoters(nodes) => self.with_voters(nodes)?,
        };
        Some(Self { index, members }).filter(Self::is_valid).ok_or("the new members are invalid")
    }

    fn with_learners(
        &self,
        nodes: &[NodeId],
        index: u64,
    ) -> Result<Vec<(Member, Role)>, &'static str> {
        let mut members: Vec<_> = self.voters().map(|voter| (voter, Role::Voter)).collect();
        for node in nodes.iter().copied() {
            let known = self.on(node).map(|(member, _)| member.replica);
            let replica = known.or(ReplicaId::added(index, node)).ok_or("invalid node id")?;
            members.push((Member { replica, node }, Role::Learner));
        }
        Ok(members)
    }

    fn with_voters(&self, nodes: &[NodeId]) -> Result<Vec<(Member, Role)>, &'static str> {
        let mut members = Vec::new();
        for node in nodes {
            let (member, role) = self.on(*node).ok_or("a new voter is not a member")?;
            members.push((member, if role.votes() { Role::Voter } else { Role::Incoming }));
        }
        let others = self.members.iter().filter(|(member, _)| !nodes.contains(&member.node));
        members.extend(
            others.map(|&(it, role)| (it, if role.votes() { Role::Outgoing } else { role })),
        );
        Ok(members)
    }

    /// The configuration of an entry at `index` that leaves this joint configuration.
    #[must_use]
    pub fn after_joint(&self, index: u64) -> Self {
        let members = self.members.iter().map(|&(member, role)| match role {
            Role::Incoming => (member, Role::Voter),
            Role::Outgoing => (member, Role::Retired),
            _ => (member, role),
        });
        Self { index, members: members.collect() }
    }

    /// Whether both majorities have voters, and replicas and nodes are distinct and match each
    /// other.
    fn is_valid(&self) -> bool {
        let is_sound = |(rank, member): (usize, Member)| {
            let Member { replica, node } = member;
            replica.0 > 0
                && replica.added_at() <= self.index
                && replica.node().is_none_or(|own| own == node)
                && self.all().take(rank).all(|it| it.replica != replica && it.node != node)
        };
        self.members.len() <= MEMBERS_MAX
            && self.all().enumerate().all(is_sound)
            && self.has_quorum(|_| true)
    }

    /// Appends the bytes for [`Configuration::take`].
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.index);
        out.put_u8(u8::try_from(self.members.len()).unwrap_or(u8::MAX));
        for (member, role) in &self.members {
            out.put_u64(member.replica.0);
            out.put_u64(member.node.0);
            out.put_u8(*role as u8);
        }
    }

    /// Decodes a configuration that fills `bytes`. `None` if it is invalid.
    #[must_use]
    pub fn take(mut bytes: &[u8]) -> Option<Self> {
        let (index, count) = (bytes.try_get_u64().ok()?, bytes.try_get_u8().ok()?);
        let members = (0..count).map(|_| {
            let replica = ReplicaId(bytes.try_get_u64().ok()?);
            let (node, code) = (NodeId(bytes.try_get_u64().ok()?), bytes.try_get_u8().ok()?);
            Some((Member { replica, node }, Role::ALL.into_iter().find(|it| *it as u8 == code)?))
        });
        let configuration = Self { index, members: members.collect::<Option<_>>()? };
        (bytes.is_empty() && configuration.is_valid()).then_some(configuration)
    }

    /// Encodes the data of a log entry. Nodes also exchange configurations in this form.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = ENTRY_TAG.to_vec();
        self.put(&mut out);
        out.into()
    }

    /// Decodes the result of [`Configuration::encode`]. `None` if it is invalid.
    #[must_use]
    pub fn decode(data: &[u8]) -> Option<Self> {
        Self::take(data.strip_prefix(ENTRY_TAG)?)
    }

    /// Whether the data of a log entry claims to be a configuration.
    #[must_use]
    pub fn is_entry(data: &[u8]) -> bool {
        data.starts_with(ENTRY_TAG)
    }
}

#[cfg(test)]
mod tests;
