//! A simulated node: what survives a crash, and the process that does not.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use stator_consensus::lease::ReadTicket;
use stator_consensus::{Answer, GroupId, GroupStatus, PeerMessage, ReplicaId};
use stator_replicas::clock::TestClock;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::lifecycle::{Lifecycle, Removal};
use stator_replicas::mailbox::Inbox;
use stator_replicas::snapshots::files::SnapshotFiles;
use stator_replicas::views::Views;
use stator_replicas::{
    ApplyEvent, ApplyLoop, EngineLosses, FlushLoop, HostEvent, HostLoop, Replica,
};
use stator_storage::disk::CrashDisk;
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::log::{GroupRecovery, Log, LogWriter, SegmentFiller};
use stator_storage::partition::generation::GenerationTicket;
use stator_storage::partition::{PartitionOutcome, SnapshotHeader, SnapshotWriter};
use tokio::sync::oneshot;

use crate::catalog::carry::OrderOf;
use crate::drive::{LOOPS, Loop};
use crate::eventual::Glance;
use crate::invariants::durable_log::Shadow;
use crate::observed::Observer;
use crate::outbox::Outbox;
use crate::time::{NodeClock, Ns};
use crate::world::Action;

/// Who asked a host for something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// A caller's attempt at a write.
    Write(u64),
    /// A read that waits for a quorum.
    Read(u64),
    /// A task's attempt at a request.
    Task(u64),
    /// Another region is to be told of this group.
    Region(GroupId),
    /// Another region has delivered something to this group.
    Delivery(GroupId),
    /// Nobody: the request is for its entry.
    Nobody,
}

/// A node.
pub(crate) struct Node {
    pub(crate) clock: NodeClock,
    /// The log's directory.
    pub(crate) disk: CrashDisk,
    /// Where received snapshots are kept.
    pub(crate) snapshots: CrashDisk,
    pub(crate) engine: Arc<MemoryEngine>,
    /// What the log has promised.
    pub(crate) shadow: Shadow,
    pub(crate) process: Option<Process>,
    /// Counts the processes there were; steps of former ones are void.
    pub(crate) life: u64,
    pub(crate) paused: bool,
    /// What came while the process was paused.
    pub(crate) deferred: Vec<Action>,
    /// The power goes before the next sync of the log.
    pub(crate) tears: bool,
    /// The process is paused for so long once a read has looked at its lease.
    pub(crate) pauses_at_read: Option<Ns>,
    /// The engine fails once a read has looked at its lease.
    pub(crate) engine_fails_at_read: bool,
    /// The power goes as soon as a replica here is elected.
    pub(crate) dies_elected: bool,
    /// The node is cut off as soon as it has renewed its lease on this group.
    pub(crate) cut_off_leased: Option<GroupId>,
    /// The engine was lost, and is rebuilt from the other nodes.
    pub(crate) is_rebuilding: bool,
    /// How often the engine, opened again, still finds its disk full.
    pub(crate) full_times: u64,
    pub(crate) slow_disk_until: Ns,
    pub(crate) slow_engine_until: Ns,
}

/// A process: the loops that a real node runs on threads, and what they share.
pub(crate) struct Process {
    pub(crate) clock: Arc<TestClock>,
    pub(crate) host: HostLoop,
    pub(crate) host_inbox: Inbox<HostEvent>,
    pub(crate) applier: ApplyLoop,
    pub(crate) apply_inbox: Inbox<ApplyEvent>,
    pub(crate) flusher: FlushLoop,
    pub(crate) log: Arc<Log>,
    pub(crate) writer: LogWriter,
    pub(crate) filler: SegmentFiller,
    /// When each loop runs next.
    pub(crate) due: [Option<Ns>; LOOPS],
    /// The loops that were woken and have not run since.
    pub(crate) woken: [bool; LOOPS],
    pub(crate) lifecycle: Lifecycle,
    pub(crate) snapshots: Arc<SnapshotFiles>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) losses: Arc<EngineLosses>,
    pub(crate) views: Arc<Views>,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) observer: Arc<Observer>,
    /// Why the process has to stop.
    pub(crate) fatal: Arc<Mutex<Option<String>>>,
    /// Requests that the host has not answered.
    pub(crate) asked: Vec<(Asker, oneshot::Receiver<Answer<PartitionOutcome>>)>,
    pub(crate) removals: Vec<PendingRemoval>,
    /// What the log knows of replicas that a rebuilt engine does not contain yet.
    pub(crate) lost: BTreeMap<GroupId, GroupRecovery>,
    /// Whether a replica is being created.
    pub(crate) is_creating: bool,
    pub(crate) readings: BTreeMap<u64, Reading>,
    /// Strong reads that read the engine while it is being restored.
    pub(crate) interrupted_readings: Vec<u64>,
    /// Whether the engine is about to be reopened.
    pub(crate) is_suspended: bool,
    pub(crate) glances: BTreeMap<u64, Glance>,
    pub(crate) sending: BTreeMap<GroupId, Sending>,
}

impl Process {
    pub(crate) fn replica(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.lifecycle.replicas.get(group)
    }

    pub(crate) fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.host.groups().status(group)
    }

    pub(crate) const fn due(&mut self, which: Loop) -> &mut Option<Ns> {
        &mut self.due[which as usize]
    }
}

/// A replica that is being removed, for a task.
pub(crate) struct PendingRemoval {
    pub(crate) group: GroupId,
    pub(crate) removal: Removal,
    pub(crate) of: OrderOf,
    pub(crate) has_stopped: bool,
    pub(crate) is_logged: bool,
}

/// Something that the applier does for a task, once it has.
pub(crate) type Slot<T> = Arc<Mutex<Option<Result<T, String>>>>;

/// A snapshot for a follower.
pub(crate) struct Sending {
    pub(crate) to: ReplicaId,
    pub(crate) stage: SendingStage,
    pub(crate) frames: Vec<Bytes>,
}

pub(crate) enum SendingStage {
    Begin(Slot<SnapshotWriter>),
    Read(Box<SnapshotWriter>),
    End(Box<SnapshotHeader>, Slot<Bytes>),
    Complete,
}

/// A strong read: check, engine read and second look are steps of their own (R23).
pub(crate) struct Reading {
    pub(crate) attempt: u64,
    pub(crate) group: GroupId,
    pub(crate) key: stator_model::key::Key,
    pub(crate) deadline_ns: u64,
    pub(crate) tries: u32,
    /// What was noted before the engine is read.
    pub(crate) noted: Option<NotedBefore>,
    pub(crate) found: Option<Option<stator_model::EncodedItem>>,
}

/// What a reader notes before it reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NotedBefore {
    pub(crate) leased: Option<ReadTicket>,
    pub(crate) unleased: ReadTicket,
    pub(crate) data: GenerationTicket,
}

/// A message with a snapshot's frames before it.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotParcel {
    pub(crate) message: PeerMessage,
    pub(crate) frames: Vec<Bytes>,
}
