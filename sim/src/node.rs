//! A simulated node: what survives a crash, and the process that does not.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use stator_consensus::{GroupId, GroupStatus};
use stator_replicas::clock::TestClock;
use stator_replicas::wiring::Loops;
use stator_replicas::{Replica, Resources};
use stator_storage::disk::CrashDisk;
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::log::{LogWriter, SegmentFiller};
use tokio::sync::oneshot;

use crate::drive::{LOOPS, Loop};
use crate::endpoint::Endpoint;
use crate::invariants::durable_log::Shadow;
use crate::observed::Observer;
use crate::time::{NodeClock, Ns};
use crate::world::Action;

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
    /// The free space that the node measures.
    pub(crate) free_bytes: Arc<AtomicU64>,
    pub(crate) slow_disk_until: Ns,
    pub(crate) slow_engine_until: Ns,
}

impl Node {
    /// Whether the process with this number still exists.
    pub(crate) const fn runs(&self, life: u64) -> bool {
        self.process.is_some() && self.life == life
    }
}

/// A process: the loops that a real node runs on threads, and what they share.
pub(crate) struct Process {
    pub(crate) clock: Arc<TestClock>,
    pub(crate) loops: Loops,
    pub(crate) writer: LogWriter,
    pub(crate) filler: SegmentFiller,
    /// When each loop runs next.
    pub(crate) due: [Option<Ns>; LOOPS],
    /// The loops that were woken and have not run since.
    pub(crate) woken: [bool; LOOPS],
    pub(crate) resources: Arc<Resources>,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) observer: Arc<Observer>,
    /// Why the process has to stop.
    pub(crate) fatal: Arc<OnceLock<String>>,
    /// Strong reads that wait until the engine is being restored.
    pub(crate) interrupted_reads: Vec<oneshot::Sender<()>>,
    /// Whether the engine is about to be reopened.
    pub(crate) is_suspended: bool,
}

impl Process {
    pub(crate) fn replica(&self, group: GroupId) -> Option<Arc<Replica>> {
        self.resources.replicas.get(group)
    }

    pub(crate) fn status(&self, group: GroupId) -> Option<GroupStatus> {
        self.loops.host.groups().status(group)
    }

    pub(crate) const fn due(&mut self, which: Loop) -> &mut Option<Ns> {
        &mut self.due[which as usize]
    }
}
