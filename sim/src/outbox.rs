//! What a host sends: the network takes it after the turn.

use std::sync::{Mutex, PoisonError};

use stator_consensus::{Class, Event, GroupId, NodeId, PeerMessage, ReplicaId};
use stator_replicas::host::Outbound;

use crate::items::{node_at, node_id};
use crate::node::{SendingStage, SnapshotParcel};
use crate::time::{MS, SECOND};
use crate::world::{Action, Phase, World};

pub(crate) enum Sent {
    Message(NodeId, PeerMessage),
    Ping(NodeId),
    Snapshot(NodeId, PeerMessage),
    SnapshotWanted(GroupId, ReplicaId),
    SnapshotOver(GroupId),
}

#[derive(Default)]
pub(crate) struct Outbox(Mutex<Vec<Sent>>);

impl Outbox {
    fn push(&self, sent: Sent) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(sent);
    }

    pub(crate) fn take(&self) -> Vec<Sent> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Outbound for Outbox {
    fn send(&self, node: NodeId, message: PeerMessage) -> bool {
        self.push(Sent::Message(node, message));
        true
    }
    fn ping(&self, node: NodeId) {
        self.push(Sent::Ping(node));
    }
    fn set_off(&self) {}
    fn send_snapshot(&self, node: NodeId, message: PeerMessage) {
        self.push(Sent::Snapshot(node, message));
    }
    fn snapshot_wanted(&self, group: GroupId, to: ReplicaId) {
        self.push(Sent::SnapshotWanted(group, to));
    }
    fn snapshot_over(&self, group: GroupId) {
        self.push(Sent::SnapshotOver(group));
    }
}

impl World {
    /// Sends what a host has sent in its last step.
    pub(crate) fn take_outbox(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        for sent in process.outbox.take() {
            match sent {
                Sent::Message(to, message) => self.send(node, node_at(to), message),
                Sent::Snapshot(to, message) => self.send_snapshot(node, node_at(to), message),
                Sent::Ping(to) => {
                    let to = node_at(to);
                    if let Some(at) = self.network.pass(self.now, node, to).first {
                        self.queue.push(at, Action::Ping { from: node, to });
                    }
                }
                Sent::SnapshotWanted(group, to) => self.begin_snapshot(node, group, to),
                Sent::SnapshotOver(group) => {
                    self.trace.note(
                        self.now,
                        format_args!("{node} gives up a snapshot of group {}", group.0),
                    );
                    if let Some(process) = &mut self.nodes[node].process {
                        process.sending.remove(&group);
                    }
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: PeerMessage) {
        let passage = self.network.pass(self.now, from, to);
        if passage.overtakes {
            self.reached.one("messages overtaken");
        }
        let Some(first) = passage.first else {
            self.reached.one("messages dropped");
            // What the transport drops it reports, if it knows: a message that it had no room for, or that the way broke.
            if self.rng.chance(100) {
                let event = match message.class {
                    Class::Entries => Event::Dropped { group: message.group, to: message.to },
                    _ => Event::Unreachable(node_id(to)),
                };
                self.tell(from, event);
            }
            return;
        };
        if let Some(again) = passage.again {
            self.reached.one("messages duplicated");
            self.queue.push(again, Action::Message { from, to, message: message.clone() });
        }
        self.queue.push(first, Action::Message { from, to, message });
    }

    fn send_snapshot(&mut self, from: usize, to: usize, message: PeerMessage) {
        let life = self.nodes[from].life;
        let process = self.nodes[from].process.as_ref();
        let sending = process.and_then(|process| process.sending.get(&message.group));
        let frames = sending
            .filter(|sending| matches!(sending.stage, SendingStage::Complete))
            .map(|sending| sending.frames.clone());
        let at = self.network.pass(self.now, from, to).first;
        let is_lost = self.phase == Phase::Safety && self.rng.chance(100);
        match (frames, at.filter(|_| !is_lost)) {
            (Some(frames), Some(at)) => {
                let parcel = Box::new(SnapshotParcel { message, frames });
                let slower = self.rng.between(0, 300 * MS);
                self.queue.push(at + slower, Action::Snapshot { from, to, parcel });
            }
            _ => {
                // The sender finds out by time.
                self.reached.one("snapshots lost");
                let message = Box::new(message);
                let end = Action::SnapshotEnd { from, life, message, arrived: false };
                self.queue.push(self.now + SECOND, end);
            }
        }
    }
}
