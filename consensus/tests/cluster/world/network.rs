//! The network: delivery and loss of messages, and partitions.

use stator_consensus::{Class, Event, NodeId, PeerMessage};

use super::{Action, MS, World};

impl World {
    pub(crate) fn is_lost(&mut self, from: u64, to: u64) -> bool {
        let lost = self.conditions.lost;
        self.cut.contains(&(from, to)) || self.rng.one_in(lost)
    }

    pub(super) fn send(&mut self, from: u64, to: u64, message: &PeerMessage) {
        let is_filtered = self.filter.is_some_and(|filter| filter(message, to));
        let is_snapshot = message.class == Class::Snapshot;
        let sent = (message.group, message.to);
        let arrives = !is_filtered && !self.is_lost(from, to) && self.nodes[&to].is_up();
        let slow = if is_snapshot { 20 } else { 1 };
        if arrives {
            let duplicated = self.conditions.duplicated;
            for _ in 0..1 + u64::from(self.rng.one_in(duplicated)) {
                let delay = slow * self.rng.range(self.conditions.delay.0, self.conditions.delay.1);
                self.at(delay, Action::Deliver { node: to, message: message.clone() });
            }
        } else {
            // The transport sometimes notices the loss. It then reports this message, or a broken
            // connection.
            match self.rng.range(0, 4) {
                0 => self.send_event(from, Event::Unreachable(NodeId(to))),
                1 => self.send_event(from, Event::Dropped { group: sent.0, to: sent.1 }),
                _ => {}
            }
        }
        if is_snapshot {
            // The transport always reports how the transfer ended.
            let event = Event::SnapshotSent { group: sent.0, to: sent.1, arrived: arrives };
            let incarnation = self.nodes[&from].incarnation;
            self.at(30 * MS, Action::SendEvent { node: from, incarnation, event: Box::new(event) });
        }
    }

    pub(super) fn deliver(&mut self, id: u64, message: PeerMessage) {
        if !self.nodes[&id].is_up() {
            return;
        }
        if self.records_messages {
            self.recorded_messages.push((id, message.clone()));
        }
        if message.class == Class::Snapshot {
            self.node(id).receive_snapshot(&message);
        }
        self.send_event(id, Event::Message(message));
    }

    /// Cuts all connections of a node.
    pub(crate) fn isolate(&mut self, id: u64) {
        for other in self.ids() {
            self.cut.insert((id, other));
            self.cut.insert((other, id));
        }
    }

    pub(super) fn is_isolated(&self, id: u64) -> bool {
        let mut others = self.nodes.keys().filter(|other| **other != id).peekable();
        others.peek().is_some() && others.all(|other| self.cut.contains(&(id, *other)))
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }
}
