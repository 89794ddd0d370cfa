//! Runs the loops of the nodes: each step is an event, and between any two of them anything else can happen.
//!
//! A loop runs a moment after its mailbox has rung, or at the time that it asked for. A mailbox that was filled without a ring wakes nobody, as on a real node.

use std::time::Duration;

use stator_replicas::disk_space::Full;
use stator_replicas::{ApplyEvent, Clock as _, Component, HostEvent, Now};
use stator_storage::log::{DiskOp, WriterStep};

use crate::faults::{CrashKind, Fault, full};
use crate::items::NODES;
use crate::time::{MS, Ns, SECOND, US};
use crate::world::{Action, Step, World};

/// The loops of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loop {
    Host,
    Applier,
    Flusher,
    LogWriter,
}

pub(crate) const LOOPS: usize = 4;

impl World {
    /// Sends an event to a host.
    pub(crate) fn tell(&mut self, node: usize, event: HostEvent) {
        if let Some(process) = &self.nodes[node].process {
            process.endpoint.loops.host.push(event);
        }
    }

    /// Sends an event to an applier.
    pub(crate) fn tell_applier(&mut self, node: usize, event: ApplyEvent) {
        if let Some(process) = &self.nodes[node].process {
            process.endpoint.loops.applier.0.push(event);
        }
    }

    /// Sets the clocks that a node's components read, and returns the time by them.
    pub(crate) fn set_clock(&self, node: usize) -> Now {
        let state = &self.nodes[node];
        let monotonic_ns = state.clock.monotonic_ns(self.now);
        let now = Now { monotonic_ns, wall_ms: state.clock.wall_ms(self.now) };
        if let Some(process) = &state.process {
            process.clock.set_monotonic_ns(now.monotonic_ns);
            process.clock.set_wall_ms(now.wall_ms);
            debug_assert_eq!(process.clock.now(), now);
        }
        now
    }

    /// Schedules the loops whose mailboxes have rung.
    pub(crate) fn wake_loops(&mut self) {
        for node in 0..NODES {
            let Some(process) = &self.nodes[node].process else { continue };
            let is_awake =
                [process.loops.host_inbox.is_awake(), process.loops.apply_inbox.is_awake()];
            for (which, is_awake) in [Loop::Host, Loop::Applier].into_iter().zip(is_awake) {
                let Some(process) = &mut self.nodes[node].process else { continue };
                let woken = &mut process.woken[which as usize];
                if is_awake && !std::mem::replace(woken, true) {
                    let delay = self.loop_delay(node, which);
                    self.run_at(node, which, self.now + delay);
                }
            }
        }
    }

    /// How long a thread takes until it is at its next step.
    fn loop_delay(&mut self, node: usize, which: Loop) -> Ns {
        match which {
            Loop::Host => match self.rng.below(200) {
                0 => self.rng.between(MS, 10 * MS),
                _ => self.rng.between(2 * US, 40 * US),
            },
            Loop::Applier if self.now < self.nodes[node].slow_engine_until => {
                self.rng.between(5 * MS, 100 * MS)
            }
            Loop::Applier => match self.rng.below(100) {
                0 => self.rng.between(MS, 20 * MS),
                _ => self.rng.between(5 * US, 100 * US),
            },
            Loop::Flusher => self.rng.between(100 * US, 5 * MS),
            Loop::LogWriter => self.log_delay(node),
        }
    }

    /// How long the log's next operation takes.
    fn log_delay(&mut self, node: usize) -> Ns {
        let state = &self.nodes[node];
        let writing = state.process.as_ref().and_then(|process| process.writer.writing());
        let next = writing.and_then(|(write, done)| write.ops.get(done));
        let is_sync = matches!(next, Some(DiskOp::Sync { .. } | DiskOp::SyncDir));
        match (is_sync, self.now < state.slow_disk_until) {
            (false, _) => self.rng.between(5 * US, 50 * US),
            (true, false) => match self.rng.below(100) {
                0 => self.rng.between(5 * MS, 40 * MS),
                _ => self.rng.between(100 * US, 2 * MS),
            },
            (true, true) => self.rng.between(20 * MS, 400 * MS),
        }
    }

    pub(crate) fn run_at(&mut self, node: usize, which: Loop, at: Ns) {
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else { return };
        let due = process.due(which);
        if due.is_none_or(|due| at < due) {
            *due = Some(at);
            self.queue.push(at, Action::Step { node, life, step: Step::Run(which) });
        }
    }

    /// A loop runs again at this time by the node's clock.
    fn run_when_due(&mut self, node: usize, which: Loop, now: Now, due_ns: Option<u64>) {
        let Some(due_ns) = due_ns else { return };
        let wait_ns = due_ns.saturating_sub(now.monotonic_ns);
        let wait = match wait_ns {
            0 => self.loop_delay(node, which),
            _ => self.nodes[node].clock.real(wait_ns) + 1,
        };
        self.run_at(node, which, self.now + wait);
    }

    /// A loop takes its next step.
    pub(crate) fn run_loop(&mut self, node: usize, which: Loop) {
        let now = self.set_clock(node);
        let slow_until = self.nodes[node].slow_engine_until;
        let Some(process) = &mut self.nodes[node].process else { return };
        // An earlier step has taken the place of this one.
        if process.due(which).take_if(|due| *due <= self.now).is_none() {
            return;
        }
        process.woken[which as usize] = false;
        match which {
            Loop::Host => self.run_host(node, now),
            Loop::Applier => self.run_applier(node, now),
            // A slow engine takes long to flush.
            Loop::Flusher if self.now < slow_until => self.run_at(node, which, slow_until),
            Loop::Flusher => {
                let due_ns = process.loops.flusher.step(&mut Vec::new(), now);
                self.run_when_due(node, which, now, due_ns);
            }
            Loop::LogWriter => self.run_log_writer(node),
        }
    }

    fn run_host(&mut self, node: usize, now: Now) {
        let Some(process) = &mut self.nodes[node].process else { return };
        let mut events = Vec::new();
        process.loops.host_inbox.drain(&mut events, Some(Duration::ZERO));
        let count = events.len();
        let due_ns = process.loops.host.step(&mut events, now);
        process.loops.host_inbox.rest();
        self.trace.note(self.now, format_args!("{node} host handled {count} events"));
        if process.resources.replicas.log_stalled() {
            self.reached.one("turns that waited for the log");
            if process.resources.disk_space.full() == Some(Full::Log) {
                self.reached.one("turns that waited for a full log");
            }
        }
        self.run_when_due(node, Loop::Host, now, due_ns);
        let last = self.observe(node);
        // Its messages and answers leave before the next fault.
        self.run_tasks();
        self.stop_if_fatal(node);
        let is_idle = |process: &crate::node::Process| process.writer.writing().is_none();
        if self.nodes[node].process.as_ref().is_some_and(is_idle) {
            self.run_at(node, Loop::LogWriter, self.now + US);
        }
        // Other turns change nothing about leases, but time does. So they are also checked at ticks.
        let is_tick = last.has_turned && count == 0;
        if last.has_authority || is_tick {
            self.check_leases(node);
            self.cut_off_leased(node);
        }
        if last.is_elected && std::mem::take(&mut self.nodes[node].dies_elected) {
            let at = self.now + self.rng.between(MS / 5, 3 * MS);
            let (kind, down) = (CrashKind::PowerCut, 10 * MS);
            self.queue.push(at, Action::Fault(Fault::Crash { node, kind, down }));
        }
    }

    fn run_applier(&mut self, node: usize, now: Now) {
        if self.blacks_out(node) {
            return;
        }
        let state = &mut self.nodes[node];
        let Some(process) = &mut state.process else { return };
        let before = process.endpoint.loops.losses.reopened();
        let mut events = Vec::new();
        process.loops.apply_inbox.drain(&mut events, Some(Duration::ZERO));
        let due_ns = process.loops.applier.step(&mut events, now);
        process.loops.apply_inbox.rest();
        let is_reopened = process.endpoint.loops.losses.reopened() > before;
        if process.resources.disk_space.reads_refusal().is_some() {
            self.reached.one("engines that wait for disk space");
        }
        self.run_when_due(node, Loop::Applier, now, due_ns);
        self.observe(node);
        self.stop_if_fatal(node);
        if let Some(process) = &mut self.nodes[node].process
            && std::mem::replace(&mut process.is_suspended, is_reopened)
        {
            // Dropping the senders wakes the reads.
            process.interrupted_reads.clear();
        }
        if is_reopened {
            let state = &mut self.nodes[node];
            if state.process.as_ref().is_some_and(|it| !it.interrupted_reads.is_empty()) {
                state.slow_engine_until = state.slow_engine_until.max(self.now + 400 * MS);
            }
            self.reached.one("engine reopened");
            self.read_contended_items(node);
            let state = &mut self.nodes[node];
            if let Some(left) = state.full_times.checked_sub(1) {
                state.full_times = left;
                state.slow_engine_until = state.slow_engine_until.max(self.now + 100 * MS);
                self.after(MS, node, Step::EngineFull);
            }
        }
    }

    /// The engine was reopened, and finds its disk still full.
    pub(crate) fn engine_is_full(&mut self, node: usize) {
        self.nodes[node].engine.fail_next_write(full(), self.now);
        self.reached.one("engines that find their disk still full");
    }

    fn run_log_writer(&mut self, node: usize) {
        if self.is_torn(node) || self.blacks_out(node) {
            return;
        }
        let state = &mut self.nodes[node];
        let Some(process) = &mut state.process else { return };
        let spares = process.resources.log.stats().spares;
        match process.writer.step() {
            WriterStep::Worked => {}
            WriterStep::Written { number, .. } => {
                if let Some(number) = number {
                    state.shadow.complete(number);
                    self.trace.note(self.now, format_args!("{node} log has written {number}"));
                }
                if number.is_some() && process.resources.log.stats().spares > spares {
                    self.reached.one("segments used again");
                }
                // A thread of its own does this, at any time.
                if process.filler.step() {
                    self.reached.one("segments filled ahead");
                }
            }
            WriterStep::Failed => {
                self.reached.one("failed syncs");
                return self.stop_if_fatal(node);
            }
            WriterStep::Idle | WriterStep::Closed => return,
        }
        let delay = self.log_delay(node);
        self.run_at(node, Loop::LogWriter, self.now + delay);
    }

    /// Whether the power goes now, with something written and not synced.
    fn is_torn(&mut self, node: usize) -> bool {
        let state = &mut self.nodes[node];
        let writing = state.process.as_ref().and_then(|process| process.writer.writing());
        let Some((write, done)) = writing else { return false };
        let is_before_sync = matches!(write.ops.get(done), Some(DiskOp::Sync { .. }));
        let is_long = match done.checked_sub(1).and_then(|last| write.ops.get(last)) {
            Some(DiskOp::Write { data, .. }) => data.iter().skip(600).any(|byte| *byte != 0),
            _ => false,
        };
        if !state.tears || !is_before_sync || !is_long {
            return false;
        }
        state.tears = false;
        let down = self.rng.between(5 * MS, 500 * MS);
        self.crash(node, CrashKind::MidWrite, down);
        true
    }

    /// A node whose log has failed stops. Nothing else in a run may stop one.
    fn stop_if_fatal(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        match process.fatal.get().cloned() {
            Some(why) if why.contains("log failed") => {
                self.trace.note(self.now, format_args!("{node} stops: {why}"));
                self.crash(node, CrashKind::Kill, SECOND);
            }
            Some(why) => self.fail(format!("node {node} stops: {why}")),
            None => {}
        }
    }
}
