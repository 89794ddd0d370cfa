//! Vote requests that arrive before their group starts.
//!
//! Each node starts the children of a split by itself, and the first-ranked replica campaigns at
//! once. If a slower node dropped that request, writes would wait for an election timeout. Keeping
//! it is safe, because the network could have delayed it just as long.

use std::collections::VecDeque;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::Message;

use crate::group::FIRST_MARK;
use crate::message_checks::requests_vote;
use crate::types::{Class, GroupId, NodeId, PeerMessage};

/// Enough for a pre-vote and a vote for both children, if each of 256 nodes leads a split.
const REQUESTS_MAX: usize = 1024;
/// No vote request is longer.
const REQUEST_BYTES_MAX: usize = 256;

impl PeerMessage {
    /// Whether this may be a vote request of a child's first election. A host drops all other
    /// messages for unknown groups.
    #[doc(hidden)]
    #[must_use]
    pub fn may_precede_start(&self) -> bool {
        candidate_position(self).is_some()
    }
}

/// The last index and term of a candidate that may be a new child.
fn candidate_position(peer: &PeerMessage) -> Option<(u64, u64)> {
    if peer.class != Class::Control || peer.payload.len() > REQUEST_BYTES_MAX {
        return None;
    }
    let mut message = Message::default();
    message.merge_from_bytes(&peer.payload).ok()?;
    (requests_vote(&message) && message.index > FIRST_MARK.0)
        .then_some((message.index, message.log_term))
}

#[derive(Debug)]
pub(super) struct EarlyVote {
    pub(super) message: PeerMessage,
    /// The sending node, if nobody has checked that the sending replica is on it.
    pub(super) unchecked_sender: Option<NodeId>,
    position: (u64, u64),
    tick: u64,
}

/// The latest vote requests for unknown groups, oldest first.
#[derive(Debug, Default)]
pub(super) struct EarlyVotes(VecDeque<EarlyVote>);

impl EarlyVotes {
    pub(super) fn keep(
        &mut self,
        message: &PeerMessage,
        unchecked_sender: Option<NodeId>,
        tick: u64,
    ) {
        let Some(position) = candidate_position(message) else { return };
        if self.0.len() >= REQUESTS_MAX {
            self.0.pop_front();
        }
        // The payload may be a slice of a large buffer.
        let message = PeerMessage { payload: Bytes::copy_from_slice(&message.payload), ..*message };
        self.0.push_back(EarlyVote { message, unchecked_sender, position, tick });
    }

    /// Drops the requests that arrived before `tick`.
    pub(super) fn expire(&mut self, tick: u64) {
        self.0.drain(..self.0.partition_point(|vote| vote.tick < tick));
    }

    /// Takes the requests for a group that starts at this index and term.
    pub(super) fn take(&mut self, group: GroupId, position: (u64, u64)) -> VecDeque<EarlyVote> {
        let matches = |vote: &EarlyVote| (vote.message.group, vote.position) == (group, position);
        let (taken, rest) = self.0.drain(..).partition(matches);
        self.0 = rest;
        taken
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::MessageType;

    use super::*;
    use crate::types::ReplicaId;

    fn message(group: u64, msg_type: MessageType) -> PeerMessage {
        let message = Message { msg_type, index: 40, log_term: 7, ..Message::default() };
        let (from, to) = (ReplicaId(1), ReplicaId(2));
        let payload = message.write_to_bytes().unwrap().into();
        PeerMessage { group: GroupId(group), from, to, class: Class::Control, payload }
    }

    #[test]
    fn only_the_latest_vote_requests_are_kept() {
        let mut votes = EarlyVotes::default();
        for group in 0..=REQUESTS_MAX as u64 {
            votes.keep(&message(group, MessageType::MsgRequestPreVote), None, group);
            votes.keep(&message(group, MessageType::MsgHeartbeat), None, group);
        }
        assert_eq!([0, 1, 1].map(|id| votes.take(GroupId(id), (40, 7)).len()), [0, 1, 0]);
        votes.expire(3);
        assert_eq!([2, 3].map(|id| votes.take(GroupId(id), (40, 7)).len()), [0, 1]);
    }
}
