//! Passes a host's messages to the simulated network.

use stator_consensus::{Class, Event, NodeId, PeerMessage};
use stator_replicas::host::Outbound;
use stator_replicas::snapshots::outgoing::{Order, Orders};

use crate::items::{node_at, node_id};
use crate::tasks::WorldHandle;
use crate::world::{Action, World};

pub(crate) struct Outbox {
    pub(crate) node: usize,
    pub(crate) world: WorldHandle,
    pub(crate) snapshots: Orders,
}

impl Outbound for Outbox {
    fn send(&self, to: NodeId, message: PeerMessage) -> bool {
        let from = self.node;
        self.world.update(move |world| world.send(from, node_at(to), message));
        true
    }

    fn ping(&self, to: NodeId) {
        let (from, to) = (self.node, node_at(to));
        self.world.update(move |world| {
            if let Some(at) = world.network.pass(world.now, from, to).first {
                world.queue.push(at, Action::Ping { from, to });
            }
        });
    }

    fn set_off(&self) {}

    fn order_snapshot(&self, order: Order) {
        let _ = self.snapshots.send(order);
    }
}

impl World {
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
}
