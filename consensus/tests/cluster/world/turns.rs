//! Runs a turn of a host, and records and carries out its effects.

use std::hash::{Hash, Hasher};

use super::{Action, MS, World};
use crate::node::{Job, NodeEffects, NodeEvent};

impl World {
    pub(super) fn turn(&mut self, id: u64) {
        let now = self.now;
        let node = self.node(id);
        if node.paused_until > now {
            let left = node.paused_until - now;
            self.at(left, Action::Turn { node: id });
            return;
        }
        node.turn_due = false;
        let clock = node.clock(now);
        let events: Vec<NodeEvent> = node.mailbox.drain(..).collect();
        let Some(host) = node.host.as_mut() else { return };
        let effects = host.turn(clock, now / MS, events);
        self.carry_out(id, effects);
    }

    fn carry_out(&mut self, id: u64, effects: NodeEffects) {
        let incarnation = self.nodes[&id].incarnation;
        self.record_effects(id, &effects);
        if !effects.log.is_empty() {
            self.node(id).disk.stage(effects.turn, effects.log);
            let delay = self.rng.range(self.conditions.sync.0, self.conditions.sync.1);
            let free_at = self.nodes[&id].disk_free_at.max(self.now) + delay;
            self.node(id).disk_free_at = free_at;
            self.at(
                free_at - self.now,
                Action::Synced { node: id, incarnation, turn: effects.turn },
            );
        }
        for (to, message) in effects.send {
            self.send(id, to.0, &message);
        }
        for to in effects.ping {
            self.counts.pings += 1;
            if !self.is_lost(id, to.0) {
                let delay = self.rng.range(self.conditions.delay.0, self.conditions.delay.1);
                self.at(delay, Action::Ping { node: to.0, from: id });
            }
        }
        let jobs = effects.install.into_iter().map(Job::Install);
        let jobs = jobs.chain(effects.apply.into_iter().map(Job::Apply));
        self.node(id).jobs.extend(jobs);
        self.start_applier(id, incarnation);
        for (token, answer) in effects.answers {
            self.answer(id, token, answer);
        }
        for (group, _) in effects.snapshots_wanted {
            if self.ignores_snapshot_requests {
                continue;
            }
            self.at(20 * MS, Action::Prepare { node: id, incarnation, group });
        }
        for group in effects.removed {
            let is_synced = self.nodes[&id].disk.recover(group).is_none();
            self.removed.push((id, group, is_synced));
        }
        for (group, reason) in effects.faults {
            self.faults.push((id, group, reason));
        }
    }

    fn record_effects(&mut self, id: u64, effects: &NodeEffects) {
        let counts = &mut self.counts;
        counts.elections += effects.elections;
        counts.leases += effects.leases;
        counts.read_indexes += effects.read_indexes;
        counts.uncertain += effects.uncertain;
        counts.throttled += effects.throttled;
        counts.throttled_messages += effects.throttled_messages;
        counts.expired += effects.expired;
        counts.promises_kept += effects.promises_kept;
        counts.truncations += effects.truncations;
        counts.snapshots += effects.snapshots_accepted;
        counts.snapshots_over += effects.snapshots_over.len() as u64;
        counts.transfers += effects.transfers;
        counts.refused += effects.refused_messages;
        counts.sleeps += effects.sleeps;
        counts.messages += effects.send.len() as u64;
        for change in effects.leader_changes.iter().filter(|change| change.here) {
            let before = self.leaders.insert((change.group, change.term), id);
            assert!(
                before.is_none_or(|before| before == id),
                "two leaders in one term: {change:?}"
            );
        }
        let trace = (self.now, id, effects.turn, &effects.send.len(), effects.answers.len());
        trace.hash(&mut self.trace);
        for (to, message) in &effects.send {
            (to.0, message.group.0, &message.payload[..]).hash(&mut self.trace);
        }
        for record in &effects.log {
            format!("{record:?}").hash(&mut self.trace);
        }
    }

    /// Returns a hash of the run's effects so far, to check that a seed replays exactly.
    pub(crate) fn trace(&self) -> u64 {
        self.trace.finish()
    }
}
