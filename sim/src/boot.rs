//! How nodes start, crash and start again: the log is recovered, and the replicas are found, by the code that a real node runs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use stator_consensus::{GroupId, Recovered};
use stator_replicas::applier::{ApplyLinks, ApplyLoop, ApplyMailbox};
use stator_replicas::clock::TestClock;
use stator_replicas::damage::Inspector;
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::flusher::{FlushLinks, FlushLoop};
use stator_replicas::host::{HostLinks, HostLoop};
use stator_replicas::inventory::Inventory;
use stator_replicas::lifecycle::{Lifecycle, create, first_mark, free_at_once};
use stator_replicas::mailbox::mailbox;
use stator_replicas::snapshots::files::SnapshotFiles;
use stator_replicas::views::Views;
use stator_replicas::{Clock, EngineLosses, Fatal, Recorder, Replicas};
use stator_storage::disk::{Crash, CrashDisk, Fault, FaultOp};
use stator_storage::log::{Log, Recovery, recover};
use stator_storage::partition::KnownItems;

use crate::drive::{LOOPS, Loop};
use crate::engine::InterruptedEngine;
use crate::faults::CrashKind;
use crate::invariants::durable_log::Shadow;
use crate::items::{founded, groups, partition_spec};
use crate::node::Process;
use crate::observed::Observer;
use crate::outbox::Outbox;
use crate::time::{MS, Ns};
use crate::world::{Action, Step, World};
use stator_catalog::records::CATALOG_GROUP;

/// What a node remembers of the items that it has written: two in a slot at most times.
const KNOWN_BYTES: usize = 256;

impl World {
    /// A node begins for the first time, with a replica of every group that is on it.
    pub(crate) fn found(&mut self, node: usize) {
        let shape = self.plan.shape;
        let here = |group: &GroupId| {
            shape.members(*group).contains(&node) && shape.late() != Some((*group, node))
        };
        let specs = founded().filter(here).map(|group| partition_spec(group, node, shape));
        let replicas: Vec<_> = specs.map(|spec| (spec.clone(), Some(first_mark(&spec)))).collect();
        if let Err(error) = create(self.nodes[node].engine.as_ref(), &replicas) {
            self.fail(format!("node {node} cannot be made: {error}"));
        }
        self.boot(node);
    }

    /// A replica without data begins, of a group that has run for a while (R14). If its node is down, it does later.
    pub(crate) fn begin_late(&mut self, group: GroupId, node: usize) {
        let spec = partition_spec(group, node, self.plan.shape);
        let state = &self.nodes[node];
        let Some(process) = state.process.as_ref().filter(|_| !state.paused) else {
            return self.queue.push(self.now + 50 * MS, Action::Late { group, node });
        };
        if create(state.engine.as_ref(), &[(spec.clone(), None)]).is_err() {
            return self.queue.push(self.now + 50 * MS, Action::Late { group, node });
        }
        // A crash may have come between the two before.
        if process.replica(group).is_none() {
            let started = process.lifecycle.start(spec, Recovered::default(), false, false);
            if let Err(what) = started {
                self.fail(format!("node {node} cannot begin group {} late: {what}", group.0));
            }
        }
        self.reached.one("replicas begun without data");
    }

    /// A process begins on what its node has kept.
    fn boot(&mut self, node: usize) {
        if let Err(what) = self.begin_process(node) {
            self.fail(format!("node {node} does not start: {what}"));
        }
    }

    /// Now and then a crash comes in the middle of a recovery of the log.
    fn cut_recovery_short(&mut self, node: usize) {
        self.nodes[node].disk.heal();
        if !self.rng.chance(150) {
            return;
        }
        let op = self.rng.pick(&[FaultOp::Write, FaultOp::Sync, FaultOp::Create, FaultOp::SyncDir]);
        let kind = std::io::ErrorKind::Other;
        let after = self.rng.below(3);
        let disk = self.nodes[node].disk.clone();
        disk.fail(Fault { op, after, times: u64::MAX, kind });
        let is_cut_short = recover(Arc::new(disk.clone()), &self.plan.log).is_err();
        disk.heal();
        if is_cut_short {
            self.reached.one("recoveries cut short");
            let crash = self.draw_crash();
            self.nodes[node].disk = disk.crash(crash);
        }
    }

    fn check_recovery(&mut self, node: usize, recovery: &Recovery) {
        self.trace.note(self.now, format_args!("{node} recovered, torn: {}", recovery.torn));
        if recovery.torn {
            self.reached.one("torn tails");
        }
        let state = &mut self.nodes[node];
        let holds = if state.life > 0 { state.shadow.allows(&recovery.groups) } else { Ok(()) };
        state.shadow = Shadow::of(&recovery.groups);
        self.check("durable_log", holds);
    }

    fn begin_process(&mut self, node: usize) -> Result<(), String> {
        self.cut_recovery_short(node);
        let disk = Arc::new(self.nodes[node].disk.clone());
        let opened = Log::open_stepped(disk, &self.plan.log);
        let (log, writer, filler, recovery) = opened.map_err(|error| error.to_string())?;
        self.check_recovery(node, &recovery);
        let log = Arc::new(log);
        let now = self.set_clock(node);
        let state = &mut self.nodes[node];
        state.life += 1;
        let found = Inventory::take(state.engine.as_ref(), &recovery);
        let found = found.map_err(|error| error.to_string())?;

        let clock = Arc::new(TestClock::new(now.monotonic_ns, now.wall_ms));
        let timed: Arc<dyn Clock> = clock.clone();
        let snapshots = SnapshotFiles::open(
            Arc::new(state.snapshots.clone()),
            Box::new(|| true),
            timed.clone(),
        );
        let snapshots = Arc::new(snapshots.map_err(|error| error.to_string())?);
        snapshots.retain(|group| found.knows(group));
        let replicas = Arc::new(Replicas::default());
        let engine =
            InterruptedEngine::new(state.engine.clone(), replicas.clone(), self.rng.fork());
        let engine = Arc::new(engine);
        let observer = Arc::new(Observer::new(
            node,
            state.engine.clone(),
            replicas.clone(),
            self.plan.config.apply_backlog_bytes_max,
        ));
        let recorder: Arc<dyn Recorder> = observer.clone();
        let disk_space = Arc::new(DiskSpace::new(None, 0, timed));
        let fatal = Arc::<Mutex<Option<String>>>::default();
        let told = fatal.clone();
        let fatal_by: Fatal = Arc::new(move |why| {
            if let Ok(mut told) = told.lock() {
                told.get_or_insert(why);
            }
        });
        let (outbox, views, losses) =
            (Arc::<Outbox>::default(), Arc::<Views>::default(), Arc::<EngineLosses>::default());
        let (host, host_inbox) = mailbox(usize::MAX);
        let (apply, apply_inbox) = mailbox(usize::MAX);
        let applier = ApplyMailbox(apply);
        replicas.set_hosts(vec![host.clone()]);
        let damage = Inspector::new(
            engine.clone(),
            replicas.clone(),
            disk_space.clone(),
            fatal_by.clone(),
            None,
        );
        let host_loop = HostLoop::new(HostLinks {
            config: self.plan.config,
            mailbox: host.clone(),
            log: log.clone(),
            applier: applier.clone(),
            outbound: outbox.clone(),
            replicas: replicas.clone(),
            disk_space: disk_space.clone(),
            recorder: recorder.clone(),
            catalog: CATALOG_GROUP,
            batch_bytes_max: self.plan.log.pending_bytes,
            fatal: fatal_by.clone(),
        });
        let apply_loop = ApplyLoop::new(ApplyLinks {
            host: host.clone(),
            engine: engine.clone(),
            log: log.clone(),
            replicas: replicas.clone(),
            fatal: fatal_by,
            recorder: recorder.clone(),
            snapshots: Some(snapshots.clone()),
            losses: losses.clone(),
            disk_space: disk_space.clone(),
            views: views.clone(),
            damage: Arc::new(damage),
        });
        let flusher = FlushLoop::new(FlushLinks {
            every: Duration::from_nanos(self.plan.flush_every),
            engine: engine.clone(),
            applier: applier.clone(),
            log: log.clone(),
            replicas: replicas.clone(),
            recorder,
            snapshots: Some(snapshots.clone()),
            losses: losses.clone(),
            disk_space: disk_space.clone(),
        });
        // So few that they displace each other.
        let known_items = Arc::new(KnownItems::new(KNOWN_BYTES, [1, 2]));
        let lifecycle =
            Lifecycle { engine, log: log.clone(), known_items, replicas, host, applier };
        state.process = Some(Process {
            clock,
            host: host_loop,
            host_inbox,
            applier: apply_loop,
            apply_inbox,
            flusher,
            log,
            writer,
            filler,
            due: [None; LOOPS],
            woken: [false; LOOPS],
            lifecycle,
            snapshots,
            disk_space,
            losses,
            views,
            outbox,
            observer,
            fatal,
            asked: Vec::new(),
            removals: Vec::new(),
            lost: BTreeMap::new(),
            is_creating: false,
            readings: BTreeMap::new(),
            interrupted_readings: Vec::new(),
            is_suspended: false,
            glances: BTreeMap::new(),
            sending: BTreeMap::new(),
        });
        self.start_replicas(node, found)?;
        for which in [Loop::Host, Loop::Flusher, Loop::LogWriter] {
            let first = self.rng.between(MS / 100, 50 * MS);
            self.run_at(node, which, self.now + first);
        }
        for step in [Step::Upkeep, Step::Catalog] {
            let first = self.rng.between(MS, 50 * MS);
            self.after(first, node, step);
        }
        self.check_committed();
        Ok(())
    }

    /// Starts what was found, and continues interrupted deletions.
    fn start_replicas(&mut self, node: usize, found: Inventory) -> Result<(), String> {
        let Inventory { start, mut delete, removed, lost, failed } = found;
        let is_rebuilding = self.nodes[node].is_rebuilding;
        if is_rebuilding {
            self.restore_lost(node, lost)?;
        } else if let Some(group) = lost.keys().next() {
            let what = "the log knows a replica that the engine does not contain";
            self.violated("tables", format!("node {node}, group {}: {what}", group.0));
        }
        if let Some((group, why)) = failed.first_key_value() {
            return Err(format!("the replica of group {} is damaged: {why}", group.0));
        }
        for replica in start {
            let group = replica.spec.group;
            let holds = self.invariants.tables.made(node, group);
            self.check("tables", holds);
            self.groups.insert(group);
            let lacks_snapshot = replica.recovered.applied.0 < replica.recovered.mark.0;
            // A snapshot that was received may be lost for good. Then the replica has to ask for another.
            let is_lost = lacks_snapshot && replica.spec.members.len() > 1 && self.rng.chance(200);
            let Some(process) = &self.nodes[node].process else { return Ok(()) };
            if is_lost {
                process.snapshots.forget(group);
                self.reached.one("received snapshots lost");
            } else if lacks_snapshot {
                self.reached.one("snapshots installed anew after a crash");
            }
            process.lifecycle.start(
                replica.spec,
                replica.recovered,
                replica.fresh,
                is_rebuilding,
            )?;
        }
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        free_at_once(process.lifecycle.engine.as_ref(), &mut delete);
        for group in removed.into_iter().chain(delete.iter().map(|deletion| deletion.group())) {
            process.lifecycle.replicas.note_gone(group);
        }
        for deletion in delete {
            self.after(MS, node, Step::Delete(Box::new(deletion)));
        }
        Ok(())
    }

    /// A crash takes the process, and of what was not durable whatever its kind takes.
    pub(crate) fn crash(&mut self, node: usize, kind: CrashKind, down: Ns) {
        let crash = match kind {
            CrashKind::MidWrite => Crash::Prefix(self.rng.next()),
            CrashKind::Kill | CrashKind::PowerCut => self.draw_crash(),
        };
        let draw = self.rng.next();
        let state = &mut self.nodes[node];
        if state.process.take().is_none() {
            return;
        }
        let life = state.life;
        state.paused = false;
        state.full_times = 0;
        state.deferred.clear();
        self.tasks.end_of(node);
        let unsynced = state.disk.unsynced_writes();
        let mut lost = 0;
        match kind {
            CrashKind::Kill => {
                state.disk.heal();
                state.disk = state.disk.crash(Crash::KeepAll);
                state.snapshots = state.snapshots.crash(Crash::KeepAll);
                lost += state.engine.crash(0);
            }
            CrashKind::PowerCut | CrashKind::MidWrite => {
                state.disk.heal();
                state.disk = state.disk.crash(crash);
                state.snapshots = state.snapshots.crash(crash);
                lost += state.engine.crash(draw);
                let mut rng = self.rng.fork();
                state.clock.reboot(&mut rng);
                if unsynced > 0 && crash != Crash::KeepAll {
                    self.reached.one("unsynced writes lost");
                }
            }
        }
        self.reached.one("crashes");
        for group in groups() {
            let members = self.plan.shape.members(group);
            match members.len() {
                1 if members.contains(&node) => self.reached.one("crashes of an only voter"),
                2 if members.contains(&node) => self.reached.one("crashes of one of two voters"),
                _ => {}
            }
        }
        self.reached.add("engine batches lost", lost as u64);
        self.trace.note(
            self.now,
            format_args!(
                "{node} crash {kind:?} {crash:?}, {unsynced} writes not synced, {lost} batches lost"
            ),
        );
        self.check_damage(node);
        self.queue.push(self.now + down, Action::Restart { node, life });
    }

    fn draw_crash(&mut self) -> Crash {
        let seed = self.rng.next();
        match self.rng.below(6) {
            0 => Crash::LoseAll,
            1 => Crash::KeepAll,
            2 | 3 => Crash::Prefix(seed),
            _ => Crash::Pages(seed),
        }
    }

    pub(crate) fn restart(&mut self, node: usize, life: u64) {
        if self.nodes[node].process.is_none() && self.nodes[node].life == life {
            self.trace.note(self.now, format_args!("{node} starts again"));
            self.boot(node);
        }
    }

    /// On a copy of the disk that a crash has left: a damaged byte is refused, or was in nothing that is vouched for.
    fn check_damage(&mut self, node: usize) {
        let copy = self.nodes[node].disk.crash(Crash::KeepAll);
        let Some(name) = self.draw_segment(&copy) else { return };
        let written = copy.bytes(&name).unwrap_or_default();
        let Some(last) = written.iter().rposition(|byte| *byte != 0) else { return };
        let offset = self.rng.below(last as u64 + 1);
        let bit = 1u8 << self.rng.below(8);
        if !copy.damage(&name, offset, |byte| byte ^ bit) {
            return;
        }
        match recover(Arc::new(copy), &self.plan.log) {
            Ok((_, _, recovery)) => {
                let holds = self.nodes[node].shadow.allows_damaged(&recovery.groups);
                self.check(
                    "durable_log",
                    holds.map_err(|what| {
                        format!("damage at {offset} of {name} on node {node} is not seen: {what}")
                    }),
                );
            }
            Err(_) => self.reached.one("damage refused"),
        }
    }

    fn draw_segment(&mut self, disk: &CrashDisk) -> Option<String> {
        use stator_storage::disk::Disk as _;
        let names = disk.list().ok()?;
        (!names.is_empty()).then(|| names[self.rng.index(names.len())].clone())
    }
}
