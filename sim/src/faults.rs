//! Faults: what goes wrong, and how it ends.
//!
//! Most do not depend on what the nodes are doing. Those that do are in `aimed`.

use std::sync::atomic::Ordering::Relaxed;

use stator_consensus::GroupId;
use stator_storage::Error;
use stator_storage::disk::{Fault as DiskFault, FaultOp};

use crate::items::{GROUPS, NODES};
use crate::network::Link;
use crate::time::{Ns, SECOND};
use crate::world::{Action, Phase, World};

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashKind {
    /// The process is killed: the page cache stays.
    Kill,
    /// The machine loses its power: what was not synced may be lost.
    PowerCut,
    /// The same in the middle of a write: a part of it is there.
    MidWrite,
}

/// Something that goes wrong.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    Crash {
        node: usize,
        kind: CrashKind,
        down: Ns,
    },
    /// The power goes while the log is in the middle of a write.
    TornWrite {
        node: usize,
    },
    /// All nodes lose their power at once, as soon as one of them is there.
    Blackout {
        at: Moment,
    },
    Pause {
        node: usize,
        for_ns: Ns,
    },
    /// Links, in one direction each, are in this state for a while.
    Links {
        links: Vec<(usize, usize)>,
        state: Link,
        for_ns: Ns,
    },
    SlowDisk {
        node: usize,
        for_ns: Ns,
    },
    SlowEngine {
        node: usize,
        for_ns: Ns,
    },
    /// The engine fails at its next write, and perhaps, because its disk is full, for a while after it was opened again.
    EngineFails {
        node: usize,
    },
    /// The disk has no free space for a while, under a load that fills the log. The engine cannot be flushed until it is reopened.
    DiskFull {
        node: usize,
        for_ns: Ns,
    },
    /// The engine is slow for a while, so that its log fills with entries that it needs. Then its files are lost.
    EngineDecays {
        node: usize,
        for_ns: Ns,
    },
    /// The engine's files are lost.
    EngineLost {
        node: usize,
    },
    /// A leader gets a large write.
    LargeWrite {
        group: GroupId,
    },
    /// The next sync of the log fails.
    SyncFails {
        node: usize,
    },
    /// A leader hands over, by itself or with something that goes wrong behind it.
    HandOver {
        group: GroupId,
        behind: Behind,
    },
    /// A leader is told that the log needs its space back.
    Pressure {
        node: usize,
    },
    /// A leader keeps its link to one follower; the other cannot reach it; the follower is started again in the middle.
    ForgottenPromise {
        group: GroupId,
    },
    /// A leader's followers are heard twice, the second time when it is cut off already.
    Echo {
        group: GroupId,
    },
    /// A leader hears its followers late, and is cut off while their answers are on the way.
    LateAnswers {
        group: GroupId,
    },
    /// A leader is cut off right after it has renewed its lease.
    LeasedCutOff {
        group: GroupId,
    },
    /// A leader is paused right after a read has looked at its lease.
    PauseAtRead {
        group: GroupId,
        for_ns: Ns,
    },
    /// A leader's engine fails right after a read has looked at its lease.
    EngineFailsAtRead {
        group: GroupId,
    },
    /// The first-ranked replica is elected while its disk is slow, and loses its power at once.
    Forgotten {
        group: GroupId,
    },
    /// A follower is cut off until the log that it needs is gone.
    LeftBehind {
        group: GroupId,
    },
    WallClock {
        node: usize,
    },
}

/// A bad moment for the power to go, for one of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Any,
    /// The log has written something, and not synced it.
    Unsynced,
    /// Of that, something is a truncation.
    Truncation,
    /// Of that, something is the tombstone of a replica.
    Tombstone,
    /// A snapshot is partly installed.
    Installation,
}

/// What goes wrong behind a transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Behind {
    Nothing,
    /// The old leader hears nothing any more, as soon as its order to campaign may have left.
    OldLeaderCutOff,
    /// The order to campaign is held back until the transfer has been given up.
    OrderHeldBack,
    /// The heir applies slowly, and has much left to apply when it is elected.
    SlowHeir,
    /// Nothing, but it is to be this heir.
    To(usize),
}

impl World {
    /// A fault begins.
    pub(crate) fn strike(&mut self, fault: Fault) {
        if self.phase == Phase::Liveness {
            return;
        }
        self.trace.note(self.now, format_args!("fault {fault:?}"));
        match fault {
            Fault::Crash { node, kind, down } => self.crash(node, kind, down),
            Fault::TornWrite { node } => self.nodes[node].tears = true,
            Fault::Blackout { at: Moment::Any } => self.black_out(),
            Fault::Blackout { at } => self.blackout = Some(at),
            Fault::Pause { node, for_ns } => self.pause(node, for_ns),
            Fault::Links { ref links, state, for_ns } => {
                self.reached.one("network faults");
                for (from, to) in links {
                    *self.network.link(*from, *to) = state;
                }
                self.queue.push(self.now + for_ns, Action::Mend(fault));
            }
            Fault::SlowDisk { node, for_ns } => {
                self.nodes[node].slow_disk_until = self.now + for_ns;
            }
            Fault::SlowEngine { node, for_ns } => {
                self.nodes[node].slow_engine_until = self.now + for_ns;
                if self.rng.chance(400) {
                    self.fill_logs(for_ns / 2, 0);
                }
            }
            // The engine of a node that is down does nothing that could fail.
            Fault::EngineFails { node } if self.nodes[node].process.is_none() => {}
            Fault::EngineFails { node } => {
                let draw = self.rng.next();
                let error = if draw.is_multiple_of(4) {
                    self.nodes[node].full_times = draw >> 60;
                    full()
                } else {
                    Error::Engine("a planned fault".to_owned())
                };
                self.nodes[node].engine.fail_next_write(error, draw);
            }
            Fault::DiskFull { node, .. } if self.nodes[node].process.is_none() => {}
            Fault::DiskFull { node, for_ns } => {
                let draw = self.rng.next();
                self.nodes[node].engine.fail_flushes(full(), draw);
                self.nodes[node].free_bytes.store(0, Relaxed);
                self.reached.one("full disks");
                self.fill_logs(for_ns + SECOND, 0);
                self.queue.push(self.now + for_ns, Action::Mend(fault));
            }
            Fault::EngineDecays { node, for_ns } => {
                self.nodes[node].slow_engine_until = self.now + for_ns;
                self.fill_logs(for_ns, 1);
                self.queue.push(self.now + for_ns, Action::Fault(Fault::EngineLost { node }));
            }
            Fault::EngineLost { node } => self.lose_engine(node),
            Fault::LargeWrite { group } => {
                if let Some(leader) = self.leader_of(group) {
                    self.write_expiring(leader, group, self.plan.fill_bytes());
                }
            }
            Fault::SyncFails { node } => {
                let kind = std::io::ErrorKind::Other;
                let fault = DiskFault { op: FaultOp::Sync, after: 0, times: 1, kind };
                self.nodes[node].disk.fail(fault);
            }
            Fault::HandOver { group, behind } => self.hand_over(group, behind),
            Fault::Pressure { node } => self.press(node),
            Fault::ForgottenPromise { group } => self.make_forget(group),
            Fault::Echo { group } => self.echo(group),
            Fault::LateAnswers { group } => self.delay_answers(group),
            Fault::LeasedCutOff { group } => {
                if let Some(leader) = self.leader_of(group) {
                    self.nodes[leader].cut_off_leased = Some(group);
                }
            }
            Fault::PauseAtRead { group, for_ns } => {
                if let Some(leader) = self.leader_of(group) {
                    self.nodes[leader].pauses_at_read = Some(for_ns);
                }
            }
            Fault::EngineFailsAtRead { group } => {
                if let Some(leader) = self.leader_of(group) {
                    self.nodes[leader].engine_fails_at_read = true;
                }
            }
            Fault::Forgotten { group } => self.make_forgotten(group),
            Fault::LeftBehind { group } => self.leave_behind(group),
            Fault::WallClock { node } => {
                let mut rng = self.rng.fork();
                self.nodes[node].clock.jump(&mut rng);
            }
        }
    }

    /// Leaders get writes that fill the log at least `min` times, and at most twice. Often all of them are for one group: then only this group can free
    /// the log again.
    pub(crate) fn fill_logs(&mut self, for_ns: Ns, min: u64) {
        let fills_log = self.plan.log.budget_bytes / self.plan.fill_bytes() as u64;
        let only = self.rng.chance(500).then(|| self.rng.between(1, GROUPS));
        for _ in 0..self.rng.between(min * fills_log, 2 * fills_log) {
            let at = self.now + self.rng.between(0, for_ns);
            let group = GroupId(only.unwrap_or_else(|| self.rng.between(1, GROUPS)));
            self.queue.push(at, Action::Fault(Fault::LargeWrite { group }));
        }
    }

    /// A fault ends.
    pub(crate) fn mend(&mut self, fault: &Fault) {
        if let Fault::DiskFull { node, .. } = fault {
            self.nodes[*node].free_bytes.store(u64::MAX, Relaxed);
        }
        if let Fault::Links { links, .. } = fault {
            for (from, to) in links {
                *self.network.link(*from, *to) = self.sound_link();
            }
        }
    }

    const fn sound_link(&self) -> Link {
        match self.phase {
            Phase::Safety => Link::SOUND,
            Phase::Liveness => Link::PERFECT,
        }
    }

    pub(crate) fn pause(&mut self, node: usize, for_ns: Ns) {
        let state = &mut self.nodes[node];
        if state.process.is_some() && !state.paused {
            state.paused = true;
            let life = state.life;
            self.reached.one("pauses");
            self.queue.push(self.now + for_ns, Action::Resume { node, life });
        }
    }

    /// A paused process goes on, with everything that came meanwhile.
    pub(crate) fn resume(&mut self, node: usize, life: u64) {
        let state = &mut self.nodes[node];
        if state.life != life || !state.paused {
            return;
        }
        state.paused = false;
        self.trace.note(self.now, format_args!("{node} goes on"));
        for action in std::mem::take(&mut state.deferred) {
            self.queue.push(self.now, action);
        }
    }

    /// Nothing goes wrong any more.
    pub(crate) fn make_whole(&mut self) {
        self.blackout = None;
        self.trace.note(self.now, format_args!("everything is mended"));
        self.network.set_all(Link::PERFECT);
        for node in 0..NODES {
            let state = &mut self.nodes[node];
            state.tears = false;
            state.pauses_at_read = None;
            state.engine_fails_at_read = false;
            state.dies_elected = false;
            state.cut_off_leased = None;
            state.full_times = 0;
            state.slow_disk_until = 0;
            state.slow_engine_until = 0;
            state.disk.heal();
            let life = state.life;
            if state.process.is_none() {
                self.restart(node, life);
            } else {
                self.resume(node, life);
            }
        }
    }
}

/// What an engine says whose disk is full.
pub(crate) fn full() -> Error {
    Error::Full("a planned fault".to_owned())
}
