//! The hosts learn that something is durable only if it was applied before a flush that succeeded
//! (R16).

use std::sync::Arc;

use stator_consensus::ReplicaView;
use stator_storage::disk::CrashDisk;
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::log::LogOptions;
use stator_storage::partition::PartitionSpec;
use stator_storage::{Error, Result};

use super::*;
use crate::clock::RealClock;
use crate::comparison::Compared;
use crate::host::HostEvent;
use crate::mailbox::{Inbox, mailbox};
use crate::recorder::NoRecorder;
use crate::registry::Replica;
use crate::scripted_engine::{Script, Scripted};
use crate::snapshots::tests::{GROUP, applier, spec};

const OTHER: GroupId = GroupId(9);

/// An engine script whose flushes fail while `fail` is true.
#[derive(Default)]
struct Flushes {
    fail: Mutex<bool>,
}

impl Script for Flushes {
    fn flush(&self, memory: &MemoryEngine) -> Result<()> {
        if *self.fail.lock() {
            return Err(Error::Engine("injected failure".into()));
        }
        memory.flush()
    }
}

/// A flusher, driven by its steps, and two replicas.
struct Fixture {
    flusher: FlushLoop,
    engine: Arc<Scripted<Flushes>>,
    views: [Arc<ReplicaView>; 2],
    losses: Arc<EngineLosses>,
    inbox: Inbox<HostEvent>,
    apply: Inbox<ApplyEvent>,
    now_ns: u64,
}

impl Fixture {
    fn new() -> Self {
        let replicas = Arc::new(Replicas::default());
        let (host, inbox) = mailbox(usize::MAX);
        let data = applier(&Arc::new(MemoryEngine::new()), 2).data_generation();
        let views = [GROUP, OTHER].map(|group| {
            let view = Arc::new(ReplicaView::default());
            view.set_applied(1);
            replicas.insert(Arc::new(Replica {
                spec: Arc::new(PartitionSpec { group, ..(*spec(2)).clone() }),
                view: view.clone(),
                data: data.clone(),
                host: host.clone(),
                compared: Compared::default(),
                deferred: Default::default(),
                calls: Default::default(),
                feeds: Default::default(),
                locks: Arc::default(),
            }));
            view
        });
        let (log, _) = Log::open(Arc::new(CrashDisk::new()), &LogOptions::default())
            .expect("the log should open");
        let (apply, apply_inbox) = mailbox(usize::MAX);
        let losses = Arc::<EngineLosses>::default();
        let script = Flushes::default();
        let engine = Arc::new(Scripted { memory: MemoryEngine::new(), script });
        let flusher = FlushLoop::new(FlushLinks {
            every: Duration::from_millis(500),
            engine: engine.clone(),
            applier: ApplyMailbox(apply),
            log: Arc::new(log),
            replicas,
            recorder: Arc::new(NoRecorder),
            snapshots: None,
            losses: losses.clone(),
            disk_space: Arc::new(DiskSpace::new(None, 0, Arc::new(RealClock))),
        });
        Self { flusher, engine, views, losses, inbox, apply: apply_inbox, now_ns: 1 }
    }

    fn step_until(&mut self, is_reached: impl Fn(&Stage) -> bool) {
        for _ in 0..30 {
            let now = Now { monotonic_ns: self.now_ns, wall_ms: 0 };
            self.now_ns = self.flusher.step(&mut Vec::new(), now).expect("there is a next flush");
            if is_reached(&self.flusher.stage) {
                return;
            }
        }
        panic!("the flusher did not reach the stage");
    }

    fn begin_flush(&mut self) {
        self.step_until(|stage| matches!(stage, Stage::Flush { .. }));
    }

    /// Completes a flush, and returns what was reported to the hosts.
    fn end_flush(&mut self) -> Vec<(GroupId, u64)> {
        self.step_until(|stage| matches!(stage, Stage::Rest { .. }));
        let mut events = Vec::new();
        self.inbox.drain(&mut events, Some(Duration::ZERO));
        let durable = events.iter().map(|event| match event {
            Event::Durable { group, index } => (*group, *index),
            _ => panic!("the host got another event"),
        });
        durable.collect()
    }

    fn flush(&mut self) -> Vec<(GroupId, u64)> {
        self.begin_flush();
        self.end_flush()
    }

    /// The failures that were reported to the applier.
    fn reports(&mut self) -> Vec<u64> {
        let mut events = Vec::new();
        self.apply.drain(&mut events, Some(Duration::ZERO));
        let reports = events.iter().map(|event| match event {
            ApplyEvent::EngineFailed { reopened: Some(reopened) } => *reopened,
            _ => panic!("the applier got another event"),
        });
        reports.collect()
    }

    fn fail(&self, fails: bool) {
        *self.engine.script.fail.lock() = fails;
    }
}

#[test]
fn entries_applied_during_a_flush_are_durable_after_the_next() {
    let mut fixture = Fixture::new();
    fixture.begin_flush();
    fixture.views[0].set_applied(2);
    assert_eq!(fixture.end_flush(), [(GROUP, 1), (OTHER, 1)]);
    assert_eq!(fixture.flush(), [(GROUP, 2), (OTHER, 1)]);
    assert_eq!(fixture.flush(), [], "nothing was applied since");
}

#[test]
fn a_flush_that_fails_makes_nothing_durable() {
    let mut fixture = Fixture::new();
    fixture.fail(true);
    for _ in 0..3 {
        assert_eq!(fixture.flush(), []);
    }
    fixture.fail(false);
    assert_eq!(fixture.flush(), [(GROUP, 1), (OTHER, 1)]);
}

/// With a full log, no entries arrive, so the applier would not notice the failure by itself.
#[test]
fn an_engine_that_cannot_be_flushed_is_reported_once_for_each_time_it_was_opened() {
    let mut fixture = Fixture::new();
    fixture.fail(true);
    for reopened in 0..2 {
        for reports in [&[reopened][..], &[], &[]] {
            fixture.flush();
            assert_eq!(fixture.reports(), reports);
        }
        fixture.losses.begin([].into_iter(), 1);
    }
    fixture.fail(false);
    fixture.flush();
    fixture.fail(true);
    fixture.views[0].set_applied(3);
    fixture.flush();
    assert_eq!(fixture.reports(), [2], "a later failure should be reported");
}

#[test]
fn an_engine_that_is_reopened_during_a_flush_makes_nothing_durable() {
    let mut fixture = Fixture::new();
    fixture.begin_flush();
    fixture.losses.begin([OTHER].into_iter(), 1);
    fixture.losses.recovered(OTHER);
    assert_eq!(fixture.end_flush(), [], "reopening may have lost flushed entries");
    assert_eq!(fixture.flush().len(), 2);
}

#[test]
fn entries_that_a_replica_has_lost_are_not_durable() {
    let mut fixture = Fixture::new();
    fixture.losses.begin([OTHER].into_iter(), 1);
    assert_eq!(fixture.flush(), [(GROUP, 1)]);
    fixture.losses.recovered(OTHER);
    assert_eq!(fixture.flush(), [(GROUP, 1), (OTHER, 1)]);
}
