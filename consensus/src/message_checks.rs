//! Checks messages from peers before Raft processes them.
//!
//! raft-rs trusts its peers: a single heartbeat with a commit index beyond the log makes it panic.
//! Peers are other processes, perhaps of another version or faulty, so each message is checked
//! against the group's state. A message that no correct replica sends is dropped and logged.
//! Proposals, reads and transfer requests from peers are always refused: the write set of a deposed
//! leader has absolute values and would overwrite newer data (R1), and leaders start transfers
//! themselves (R3).

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{EntryType, Message, MessageType};
use raft::{Raft, StateRole};
use stator_storage::mutation::{Mutation, planted};

use crate::members;
use crate::store::Store;
use crate::types::{Class, Configuration, GroupSpec, PeerMessage, ReplicaId};

/// No correct replica reaches this index or term. Larger values would overflow arithmetic inside
/// raft-rs.
const NUMBER_MAX: u64 = 1 << 62;

/// raft-rs puts this in the context of vote requests that follow a leadership transfer.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

type CheckResult = Result<(), &'static str>;

/// Decodes and checks a message. The error says what is wrong with it.
pub(crate) fn admit(
    peer: &PeerMessage,
    spec: &GroupSpec,
    raft: &Raft<Store>,
) -> Result<Message, &'static str> {
    let mut message = Message::default();
    message.merge_from_bytes(&peer.payload).map_err(|_| "it is not a Raft message")?;
    if message.from != peer.from.0 || message.to != spec.replica.0 || peer.to != spec.replica {
        return Err("its sender or receiver does not match the envelope");
    }
    if spec.node_of(peer.from).is_none() || peer.from == spec.replica {
        return Err("its sender is not another member of the group");
    }
    let numbers = [
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
        message.request_snapshot,
    ];
    if planted(Mutation::NoAuthority) && message.get_msg_type() == MessageType::MsgPropose {
        return Ok(message);
    }
    if message.term == 0 || numbers.iter().any(|number| *number > NUMBER_MAX) {
        return Err("a number in it is out of bounds");
    }
    if !message.entries.is_empty() && message.get_msg_type() != MessageType::MsgAppend {
        return Err("it contains entries, and is not an append");
    }
    match message.get_msg_type() {
        MessageType::MsgAppend => check_append(&message, raft)?,
        MessageType::MsgHeartbeat => check_heartbeat(&message, raft)?,
        MessageType::MsgSnapshot => check_snapshot(&message, spec, raft)?,
        MessageType::MsgAppendResponse => check_append_response(&mut message, raft)?,
        MessageType::MsgRequestVoteResponse => check_vote_response(&message, raft)?,
        MessageType::MsgTimeoutNow
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse => {}
        _ => return Err("peers may not send messages of its type"),
    }
    Ok(message)
}

/// Checks that the entries are consecutive and do not contradict committed entries.
fn check_append(message: &Message, raft: &Raft<Store>) -> CheckResult {
    // Reject `log_term` 0. raft-rs reports term 0 for every index beyond its log, so such an append
    // would match there and leave a gap.
    if message.log_term == 0 {
        return Err("the entry before its first one has no term");
    }
    let mut term = message.log_term;
    for (expected, entry) in (message.index + 1..).zip(message.entries.iter()) {
        if entry.index != expected {
            return Err("its entries are not consecutive");
        }
        if entry.term < term || entry.term > message.term {
            return Err("the terms of its entries are out of order");
        }
        if entry.get_entry_type() != EntryType::EntryNormal {
            return Err("it contains an entry of an unknown type");
        }
        let is_configuration =
            || Configuration::decode(&entry.data).is_some_and(|it| it.index == entry.index);
        if Configuration::is_entry(&entry.data) && !is_configuration() {
            return Err("it contains an invalid configuration");
        }
        term = entry.term;
        check_committed(message, raft, (entry.index, entry.term))?;
    }
    Ok(())
}

/// Rejects an entry that differs from the committed one at the same index. Messages of earlier
/// terms pass, because Raft ignores their content.
fn check_committed(
    message: &Message,
    raft: &Raft<Store>,
    (index, term): (u64, u64),
) -> CheckResult {
    if message.term < raft.term {
        return Ok(());
    }
    let log = &raft.raft_log;
    // The terms of truncated entries are unknown.
    let known = (log.first_index() - 1..=log.committed).contains(&index);
    if known && log.term(index).is_ok_and(|ours| ours != term) {
        return Err("it contradicts a committed entry");
    }
    Ok(())
}

fn check_heartbeat(message: &Message, raft: &Raft<Store>) -> CheckResult {
    // Raft answers a heartbeat of an earlier term but ignores its content.
    if message.term >= raft.term && message.commit > raft.raft_log.last_index() {
        return Err("its commit index is after the end of the log");
    }
    Ok(())
}

fn check_append_response(message: &mut Message, raft: &Raft<Store>) -> CheckResult {
    let is_for_current_term = message.term == raft.term && raft.state == StateRole::Leader;
    let last = raft.raft_log.last_index();
    if message.request_snapshot != 0 && !message.reject {
        return Err("it requests a snapshot, and is not a rejection");
    }
    if is_for_current_term {
        // Cap the requested snapshot index at the end of the leader's log. A follower with a full
        // log may have further entries from an old term, but they can never be committed.
        message.request_snapshot = message.request_snapshot.min(last);
    }
    if is_for_current_term && !message.reject && message.index > last {
        return Err("it acknowledges entries that were not sent");
    }
    Ok(())
}

/// Rejects a vote that arrives while the candidate has unsynced entries, which would make raft-rs
/// panic. Vote requests are sent only after the sync, so such a vote is invalid.
fn check_vote_response(message: &Message, raft: &Raft<Store>) -> CheckResult {
    let log = &raft.raft_log;
    let is_for_current_term = message.term == raft.term && raft.state == StateRole::Candidate;
    if is_for_current_term && log.persisted != log.last_index() {
        return Err("it answers a request that was not sent");
    }
    Ok(())
}

fn check_snapshot(message: &Message, spec: &GroupSpec, raft: &Raft<Store>) -> CheckResult {
    let metadata = message.get_snapshot().get_metadata();
    // The context is empty while the group has its founding members.
    let configuration = match message.context.is_empty() {
        true => Some(spec.first_configuration()).filter(|_| spec.replica.added_at() == 0),
        false => Configuration::decode(&message.context).filter(|it| it.index <= metadata.index),
    };
    let is_ours = |configuration: Configuration| {
        configuration.role_of(spec.replica).is_some()
            && members::is_same(metadata.get_conf_state(), &configuration)
    };
    if !configuration.is_some_and(is_ours) {
        return Err("its snapshot has other members than the group");
    }
    if metadata.index == 0 || metadata.term == 0 {
        return Err("its snapshot is empty");
    }
    if metadata.index > NUMBER_MAX || metadata.term > message.term {
        return Err("a number in its snapshot is out of bounds");
    }
    // Reject a stale snapshot that ends inside this log. Once raft-rs has requested a snapshot, it
    // replaces the log with any that arrives, even one from an earlier transfer.
    let log = &raft.raft_log;
    if raft.pending_request_snapshot != raft::INVALID_INDEX
        && metadata.index < log.last_index()
        && log.match_term(metadata.index, metadata.term)
    {
        return Err("its snapshot would discard entries that this replica may have acknowledged");
    }
    check_committed(message, raft, (metadata.index, metadata.term))
}

/// Whether the message asks for this replica's vote. Requests that follow a leadership transfer do
/// not count; they come without a pre-vote.
pub(crate) fn requests_vote(message: &Message) -> bool {
    match message.get_msg_type() {
        MessageType::MsgRequestPreVote => true,
        MessageType::MsgRequestVote => message.context.as_ref() != CAMPAIGN_TRANSFER,
        _ => false,
    }
}

/// Whether only leaders send messages of this type.
pub(crate) fn is_from_leader(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
    )
}

/// Encodes an outgoing message. Returns `None` for types that must not leave a replica (R1).
pub(crate) fn encode(spec: &GroupSpec, message: &Message) -> Option<PeerMessage> {
    let class = match message.get_msg_type() {
        MessageType::MsgAppend | MessageType::MsgAppendResponse => Class::Entries,
        MessageType::MsgSnapshot => Class::Snapshot,
        MessageType::MsgPropose if planted(Mutation::NoAuthority) => Class::Entries,
        MessageType::MsgHeartbeat
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgTimeoutNow
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse => Class::Control,
        _ => return None,
    };
    Some(PeerMessage {
        group: spec.group,
        from: spec.replica,
        to: ReplicaId(message.to),
        class,
        payload: Bytes::from(message.write_to_bytes().ok()?),
    })
}
