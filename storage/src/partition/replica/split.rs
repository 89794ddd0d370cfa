//! The order for a split, its answer, and the description of a split that has happened. The
//! controller, the nodes and the engine share them. See `docs/decisions/025-splitting-partitions.md`.
//!
//! ```text
//! split   parent 8 · dividing hash 8 · children 2 × 8 · first hash 8 · last hash 8 · generation 8 · term 8
//!         · last change 8 · count of streams 2, each 8 · the children's first configuration, with the entry's index
//! ```

pub mod division;
pub mod handover;
pub mod lineage;

use std::fmt;

use bytes::{BufMut, Bytes};

use super::settings::STREAMS_MAX;
use crate::configuration::{Configuration, Member};
use crate::machine::GroupId;
use crate::partition::cursor::{self, Cursor};

/// Maximum number of ancestors of a partition. Halving a range cannot exceed it.
pub const ANCESTORS_MAX: usize = 64;

/// A split that the controller has reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitOrder {
    /// The partition to split.
    pub parent: GroupId,
    /// The first hash of the upper child.
    pub at: u64,
    /// The lower and the upper child. Both ids are new, ascending, and above the parent's.
    pub children: [GroupId; 2],
}

impl SplitOrder {
    /// Whether the ids are valid, and both children get some of these hashes.
    #[must_use]
    pub const fn divides(&self, first_hash: u64, last_hash: u64) -> bool {
        let (parent, [GroupId(lower), GroupId(upper)]) = (self.parent.0, self.children);
        let has_valid_ids = parent < lower && lower < upper && parent >> 32 == upper >> 32;
        has_valid_ids && first_hash < self.at && self.at <= last_hash
    }
}

/// A split whose entry is committed. It is enough to record or to reach the children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// The parent, the dividing hash and the children.
    pub order: SplitOrder,
    /// The parent's first hash.
    pub first_hash: u64,
    /// The parent's last hash, included.
    pub last_hash: u64,
    /// The parent's generation.
    pub generation: u64,
    /// The index of the entry. The children's logs and configurations start there.
    pub index: u64,
    /// The term of the entry.
    pub term: u64,
    /// The parent's voters at the entry, with its leader first. Both children start with them.
    pub members: Vec<Member>,
    /// The last entry that has added to the parent's change log; 0 if there was none.
    pub last_change: u64,
    /// The labels of the parent's streams, enabled or not.
    pub streams: Vec<u64>,
}

/// A partition that a split has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitChild {
    /// Its Raft group.
    pub group: GroupId,
    /// Its first hash.
    pub first_hash: u64,
    /// Its last hash, included.
    pub last_hash: u64,
    /// One more than the parent's generation.
    pub generation: u64,
}

impl Split {
    /// The lower and the upper child.
    #[must_use]
    pub fn children(&self) -> [SplitChild; 2] {
        let SplitOrder { at, children: [lower, upper], .. } = self.order;
        let generation = self.generation.saturating_add(1);
        [(lower, self.first_hash, at.saturating_sub(1)), (upper, at, self.last_hash)].map(
            |(group, first_hash, last_hash)| SplitChild {
                group,
                first_hash,
                last_hash,
                generation,
            },
        )
    }

    /// The first configuration of both children.
    #[must_use]
    pub fn configuration(&self) -> Configuration {
        Configuration { index: self.index, ..Configuration::founding(self.members.iter().copied()) }
    }

    /// Encodes the split for the engine, and for other nodes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let SplitOrder { parent, at, children: [lower, upper] } = self.order;
        let Self { first_hash, last_hash, generation, term, last_change, .. } = *self;
        let mut out = Vec::new();
        for number in
            [parent.0, at, lower.0, upper.0, first_hash, last_hash, generation, term, last_change]
        {
            out.put_u64(number);
        }
        cursor::put_numbers(&mut out, &self.streams);
        self.configuration().put(&mut out);
        out.into()
    }

    /// Decodes the result of [`Split::encode`]. `None` if it is empty or invalid.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes.clone());
        let (parent, at) = (GroupId(cursor.u64()?), cursor.u64()?);
        let order =
            SplitOrder { parent, at, children: [cursor.u64()?, cursor.u64()?].map(GroupId) };
        let (first_hash, last_hash, generation) = (cursor.u64()?, cursor.u64()?, cursor.u64()?);
        let (term, last_change) = (cursor.u64()?, cursor.u64()?);
        let streams = cursor.numbers(STREAMS_MAX)?;
        let configuration = Configuration::take(&cursor.bytes(cursor.len())?)?;
        let (index, members) = (configuration.index, configuration.all().collect());
        let split = Self {
            order,
            first_hash,
            last_hash,
            generation,
            index,
            term,
            members,
            last_change,
            streams,
        };
        let is_valid = order.divides(first_hash, last_hash) && last_change < index;
        (is_valid && split.configuration() == configuration).then_some(split)
    }
}

/// The answer to an order, or to its cancellation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitAnswer {
    /// The parent has split, perhaps by another order. This is final.
    Split(Box<Split>),
    /// The parent's log has cancelled the order. This is final.
    Cancelled,
    /// The leader works on the order.
    InProgress,
    /// This call has achieved nothing. The order stays valid, and another call may carry it out.
    Refused(SplitRefusal),
}

/// Why a partition does not split at the moment. Nodes exchange the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SplitRefusal {
    /// The node does not lead the partition.
    NotLeader = 1,
    /// The leader has changed, or a step was not answered.
    Interrupted = 2,
    /// The node leads another split.
    Busy = 3,
    /// The order does not fit the partition.
    InvalidOrder = 4,
    /// The group has a learner, or a joint configuration.
    MembersChanging = 5,
    /// The last comparison has found different replicas.
    ReplicasDiffer = 6,
    /// The table is being deleted.
    Closed = 7,
    /// The partition loads a backup.
    Restoring = 8,
    /// A global index is being filled.
    Backfilling = 9,
    /// A region is joining the table.
    RegionJoining = 10,
    /// The history in the backup store has no base yet, or lacks the parent's last changes.
    FirstBase = 11,
    /// A transaction has kept its lock.
    Locked = 12,
    /// A global index has not caught up.
    IndexLags = 13,
    /// The children's first state exceeds an entry, or they would have too many ancestors.
    TooLarge = 14,
}

impl SplitRefusal {
    const TEXTS: [(Self, &str); 14] = [
        (Self::NotLeader, "the node does not lead the partition"),
        (Self::Interrupted, "the leader changed or was overloaded"),
        (Self::Busy, "the node is splitting another partition"),
        (Self::InvalidOrder, "the order does not fit the partition"),
        (Self::MembersChanging, "a replica is moving"),
        (Self::ReplicasDiffer, "the replicas differ"),
        (Self::Closed, "the table is being deleted"),
        (Self::Restoring, "the table is being restored"),
        (Self::Backfilling, "a global index is being backfilled"),
        (Self::RegionJoining, "a region is joining the table"),
        (Self::FirstBase, "the backup store lacks the first copy or the parent's last changes"),
        (Self::Locked, "a transaction holds a lock"),
        (Self::IndexLags, "a global index lags"),
        (Self::TooLarge, "the partition has too many sources or ancestors"),
    ];

    /// The refusal with this number, if this version knows it.
    #[must_use]
    pub fn of_number(number: u32) -> Option<Self> {
        Self::TEXTS.into_iter().map(|(refusal, _)| refusal).find(|it| *it as u32 == number)
    }
}

impl fmt::Display for SplitRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::TEXTS.iter().find(|(it, _)| it == self).map_or("", |(_, text)| text))
    }
}
