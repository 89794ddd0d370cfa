//! Seeds of the target that runs a replica: messages from the other replicas of its group.

use prost::Message;
use stator_proto::peer::v1 as wire;
use stator_storage::partition::Counters;
use stator_storage::partition::entry::{EntryHeader, push, seal};

use super::format_seeds::Seed;
use super::targets::replicas::{Step, Steps};

/// An encoded Raft message.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftMessage {
    #[prost(int32, tag = "1")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(super) to: u64,
    #[prost(uint64, tag = "3")]
    pub(super) from: u64,
    #[prost(uint64, tag = "4")]
    pub(super) term: u64,
    #[prost(uint64, tag = "5")]
    pub(super) log_term: u64,
    #[prost(uint64, tag = "6")]
    pub(super) index: u64,
    #[prost(message, repeated, tag = "7")]
    pub(super) entries: Vec<RaftEntry>,
    #[prost(uint64, tag = "8")]
    pub(super) commit: u64,
    #[prost(message, optional, tag = "9")]
    pub(super) snapshot: Option<RaftSnapshot>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftEntry {
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RaftSnapshot {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    metadata: Option<SnapshotMetadata>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    members: Option<Members>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Members {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
}

pub(super) const HEARTBEAT: i32 = 8;
const APPEND: i32 = 3;
const APPEND_RESPONSE: i32 = 4;
const VOTE_RESPONSE: i32 = 6;
const SNAPSHOT: i32 = 7;
const VOTE: i32 = 5;
const PRE_VOTE_RESPONSE: i32 = 18;

/// The term of the first leader. Every log starts with an artificial entry of the term before.
const TERM: u64 = 6;

fn message_step(class: wire::MessageClass, message: &RaftMessage) -> Step {
    let term = if message.kind == SNAPSHOT { 9 } else { TERM };
    let message = RaftMessage { to: 2, from: 1, term, ..message.clone() };
    let message = wire::GroupMessage {
        group: 0,
        from_replica: 1,
        to_replica: 2,
        message: message.encode_to_vec().into(),
        message_class: class.into(),
    };
    Step { message: Some(message), ..Step::default() }
}

fn control(kind: i32) -> Step {
    let (index, log_term, commit) = (10, 5, 10);
    message_step(
        wire::MessageClass::Control,
        &RaftMessage { kind, index, log_term, commit, ..RaftMessage::default() },
    )
}

/// Two entries, of which the first is committed.
fn append() -> Step {
    let header = EntryHeader {
        term: TERM,
        generation: 1,
        highest_stamp: 1 << 40,
        counters: Counters::default(),
        asks_for_sums: false,
    };
    let mut payload = Vec::new();
    push(&mut payload, &[&[0x10, 0, 0, 0, 7][..], &[1; 12]].concat(), None);
    let data = seal(payload, &header, 1).to_vec();
    let entries = vec![
        RaftEntry { term: TERM, index: 11, data: Vec::new() },
        RaftEntry { term: TERM, index: 12, data },
    ];
    let message = RaftMessage {
        kind: APPEND,
        log_term: 5,
        index: 10,
        entries,
        commit: 11,
        ..RaftMessage::default()
    };
    message_step(wire::MessageClass::Entries, &message)
}

fn appended(index: u64) -> Step {
    let message = RaftMessage { kind: APPEND_RESPONSE, index, ..RaftMessage::default() };
    message_step(wire::MessageClass::Entries, &message)
}

/// Announces a snapshot with this header, which ends at index 100 of term 9.
pub(super) fn snapshot_message(members: &[u64], header: &[u8]) -> RaftMessage {
    let members = Some(Members { voters: members.to_vec() });
    let metadata = Some(SnapshotMetadata { members, index: 100, term: 9 });
    let snapshot = Some(RaftSnapshot { data: header.to_vec(), metadata });
    RaftMessage { kind: SNAPSHOT, snapshot, ..RaftMessage::default() }
}

pub(super) fn all() -> Vec<Seed> {
    let ticks = |ticks| Step { ticks, ..Step::default() };
    let put = || Step { put: "song".into(), ..Step::default() };
    let restart = || Step { restart: true, ..Step::default() };
    let snapshot =
        message_step(wire::MessageClass::Unspecified, &snapshot_message(&[1, 2, 3], &[]));
    let seeds = [
        ("follows", vec![control(HEARTBEAT), append(), ticks(2)]),
        ("votes", vec![control(VOTE), ticks(1)]),
        (
            "leads",
            vec![ticks(30), control(PRE_VOTE_RESPONSE), control(VOTE_RESPONSE), appended(11)],
        ),
        ("writes", vec![put(), ticks(1), put()]),
        ("restarts", vec![append(), restart(), ticks(30)]),
        ("is-sent-a-snapshot", vec![snapshot, ticks(3)]),
    ];
    let seed = |(name, steps)| ("replicas", name, Steps { steps }.encode_to_vec());
    seeds.map(seed).into()
}
