//! The starts, crashes and pauses of nodes, and their appliers and engine flushes.

use stator_consensus::Event;

use super::{Action, MS, World};
use crate::toy::open;

impl World {
    pub(super) fn start_applier(&mut self, id: u64, incarnation: u64) {
        let node = self.node(id);
        if node.applier_busy || node.jobs.is_empty() {
            return;
        }
        node.applier_busy = true;
        let delay = self.rng.range(self.conditions.apply.0, self.conditions.apply.1);
        self.at(delay, Action::Applier { node: id, incarnation });
    }

    pub(super) fn apply(&mut self, id: u64, incarnation: u64) {
        let event = self.node(id).do_job();
        self.node(id).applier_busy = false;
        if let Some(event) = event {
            self.send_event(id, event);
        }
        self.start_applier(id, incarnation);
    }

    pub(super) fn flush(&mut self, id: u64, incarnation: u64) {
        let engines: Vec<_> = self.nodes[&id]
            .engines
            .iter()
            .map(|(group, engine)| (*group, engine.clone()))
            .collect();
        for (group, engine) in engines {
            let index = open(&engine).flush();
            self.send_event(id, Event::Durable { group, index });
        }
        let delay = self.rng.range(150 * MS, 250 * MS);
        self.at(delay, Action::Flush { node: id, incarnation });
    }

    pub(crate) fn boot(&mut self, id: u64) {
        let config = self.config;
        let offset = self.rng.range(0, 50 * MS);
        let node = self.node(id);
        node.boot(config);
        let incarnation = node.incarnation;
        self.at(offset, Action::Tick { node: id, incarnation });
        self.at(offset, Action::Flush { node: id, incarnation });
        self.wake(id);
    }

    /// The machine loses power. A random prefix of the unsynced log records and unflushed batches
    /// survives.
    pub(crate) fn crash(&mut self, id: u64) {
        let mut rng = self.rng.clone();
        let node = self.node(id);
        node.host = None;
        node.mailbox.clear();
        node.jobs.clear();
        node.turn_due = false;
        node.applier_busy = false;
        node.paused_until = 0;
        node.disk_free_at = 0;
        let unsynced = node.disk.unsynced() as u64;
        node.disk.crash(rng.range(0, unsynced + 1) as usize);
        for engine in node.engines.values() {
            let unflushed = open(engine).unflushed() as u64;
            open(engine).crash(rng.range(0, unflushed + 1) as usize);
        }
        self.rng = rng;
        self.history.lose(id, self.now);
    }

    /// Suspends the process for a while.
    pub(crate) fn pause(&mut self, id: u64, ns: u64) {
        self.node(id).paused_until = self.now + ns;
    }
}
