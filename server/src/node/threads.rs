//! Starts the threads that drive the replicas, and connects them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use stator_replicas::applier::{ApplyLinks, ApplyLoop, ApplyMailbox};
use stator_replicas::damage::Inspector;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::flusher::{EngineLosses, FlushLinks, FlushLoop};
use stator_replicas::host::{HostLinks, HostLoop, Outbound};
use stator_replicas::mailbox::{Mailbox, mailbox};
use stator_replicas::snapshots::files::SnapshotFiles;
use stator_replicas::views::Views;
use stator_replicas::{Fatal, HostMailbox, Replicas};
use stator_storage::engine::{Engine, noted_damage};
use stator_storage::log::Log;

use super::loops::{RunningLoop, start};
use crate::catalog::records::CATALOG_GROUP;
use crate::clock::Clock;
use crate::config::NodeConfig;
use crate::metrics::Metrics;

/// The most requests and messages that can wait for a host.
const HOST_WAITING_MAX: usize = 64 * 1024;
/// How often the engine is flushed.
const FLUSH_EVERY: Duration = Duration::from_millis(500);

/// The threads of a node, and their mailboxes.
pub(super) struct Threads {
    pub(super) hosts: Vec<HostMailbox>,
    pub(super) appliers: Vec<ApplyMailbox>,
    /// Closing this mailbox stops the flusher. It receives no messages.
    pub(super) flusher: Mailbox<Infallible>,
    pub(super) running: Vec<RunningLoop>,
    pub(super) damage: Arc<Inspector>,
}

/// The parts that the threads share.
pub(super) struct Parts<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) log: &'a Arc<Log>,
    pub(super) engine: &'a Arc<dyn Engine>,
    pub(super) replicas: &'a Arc<Replicas>,
    pub(super) metrics: &'a Arc<Metrics>,
    pub(super) clock: &'a Arc<dyn Clock>,
    pub(super) snapshots: &'a Option<Arc<SnapshotFiles>>,
    pub(super) disk_space: &'a Arc<DiskSpace>,
    pub(super) views: &'a Arc<Views>,
    pub(super) outbound: Arc<dyn Outbound>,
    pub(super) fatal: Fatal,
}

impl Parts<'_> {
    /// Starts the threads, and assigns the replicas to their host.
    pub(super) fn spawn(self) -> std::io::Result<Threads> {
        let losses = Arc::new(EngineLosses::default());
        let (host, host_inbox) = mailbox(HOST_WAITING_MAX);
        let (apply, apply_inbox) = mailbox(usize::MAX);
        let (flusher, flusher_inbox) = mailbox(1);
        let applier = ApplyMailbox(apply);
        let host_loop = HostLoop::new(HostLinks {
            config: self.config.consensus(),
            mailbox: host.clone(),
            log: self.log.clone(),
            applier: applier.clone(),
            outbound: self.outbound,
            replicas: self.replicas.clone(),
            disk_space: self.disk_space.clone(),
            recorder: self.metrics.clone(),
            catalog: CATALOG_GROUP,
            batch_bytes_max: self.config.memory_plan().log_buffers,
            fatal: self.fatal.clone(),
        });
        let is_damaged = noted_damage(&self.config.data_dir.join("engine")).is_some();
        let damage = Arc::new(Inspector::new(
            self.engine.clone(),
            self.replicas.clone(),
            self.disk_space.clone(),
            self.fatal.clone(),
            is_damaged.then(|| self.clock.monotonic_ns()),
        ));
        let apply_loop = ApplyLoop::new(ApplyLinks {
            host: host.clone(),
            engine: self.engine.clone(),
            log: self.log.clone(),
            replicas: self.replicas.clone(),
            fatal: self.fatal.clone(),
            recorder: self.metrics.clone(),
            snapshots: self.snapshots.clone(),
            losses: losses.clone(),
            disk_space: self.disk_space.clone(),
            views: self.views.clone(),
            damage: damage.clone(),
        });
        let flush_loop = FlushLoop::new(FlushLinks {
            every: FLUSH_EVERY,
            engine: self.engine.clone(),
            applier: applier.clone(),
            log: self.log.clone(),
            replicas: self.replicas.clone(),
            recorder: self.metrics.clone(),
            snapshots: self.snapshots.clone(),
            losses,
            disk_space: self.disk_space.clone(),
        });
        self.replicas.set_hosts(vec![host.clone()]);
        let clock = || self.clock.clone();
        let running = vec![
            start("stator-host-0", host_loop, host_inbox, clock(), self.fatal.clone())?,
            start("stator-apply-0", apply_loop, apply_inbox, clock(), self.fatal.clone())?,
            start("stator-flush", flush_loop, flusher_inbox, clock(), self.fatal)?,
        ];
        Ok(Threads { hosts: vec![host], appliers: vec![applier], flusher, running, damage })
    }
}
