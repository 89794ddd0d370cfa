//! The schedule of events in virtual time.

use stator_consensus::{Event, GroupId, NodeId, PeerMessage, ReadTicket};

use super::{MS, World};
use crate::node::{NodeEvent, Token, encode};
use crate::toy::open;

/// A scheduled event.
pub(super) enum Action {
    Tick {
        node: u64,
        incarnation: u64,
    },
    Turn {
        node: u64,
    },
    Deliver {
        node: u64,
        message: PeerMessage,
    },
    Ping {
        node: u64,
        from: u64,
    },
    Synced {
        node: u64,
        incarnation: u64,
        turn: u64,
    },
    Applier {
        node: u64,
        incarnation: u64,
    },
    Flush {
        node: u64,
        incarnation: u64,
    },
    SendEvent {
        node: u64,
        incarnation: u64,
        event: Box<NodeEvent>,
    },
    Prepare {
        node: u64,
        incarnation: u64,
        group: GroupId,
    },
    Read {
        node: u64,
        incarnation: u64,
        token: Token,
        group: GroupId,
        key: u8,
        permission: ReadPermission,
    },
    Finish {
        node: u64,
        incarnation: u64,
        token: Token,
        group: GroupId,
        value: u64,
        permission: ReadPermission,
    },
}

/// The permission for a strong read: a lease or a read index.
#[derive(Clone, Copy)]
pub(super) enum ReadPermission {
    Lease(ReadTicket),
    Index(ReadTicket),
}

impl World {
    pub(super) fn at(&mut self, delay: u64, action: Action) {
        self.sequence += 1;
        self.schedule.insert((self.now + delay, self.sequence), action);
    }

    pub(super) fn wake(&mut self, node: u64) {
        let entry = self.nodes.get_mut(&node).expect("a node");
        if entry.turn_due || !entry.is_up() {
            return;
        }
        entry.turn_due = true;
        let until = entry.paused_until.saturating_sub(self.now);
        let stall = self.conditions.stall;
        let stalled = if self.rng.one_in(stall) { self.rng.range(0, 300 * MS) } else { 0 };
        self.at(until.max(stalled).max(MS / 100), Action::Turn { node });
    }

    pub(crate) fn send_event(&mut self, node: u64, event: NodeEvent) {
        if self.nodes[&node].is_up() {
            self.node(node).mailbox.push_back(event);
            self.wake(node);
        }
    }

    /// Advances the time.
    pub(crate) fn run(&mut self, ns: u64) {
        let until = self.now + ns;
        while let Some((&(time, _), _)) = self.schedule.first_key_value() {
            if time > until {
                break;
            }
            let ((time, _), action) = self.schedule.pop_first().expect("the queue is not empty");
            self.now = time;
            self.act(action);
        }
        self.now = until;
    }

    /// Advances the time until a condition is true. Panics after 20 s.
    pub(crate) fn run_until(&mut self, what: &str, mut condition: impl FnMut(&mut Self) -> bool) {
        for _ in 0..20_000 {
            if condition(self) {
                return;
            }
            self.run(MS);
        }
        panic!("timed out after 20 s waiting for {what}");
    }

    fn is_alive(&self, node: u64, incarnation: u64) -> bool {
        self.nodes[&node].is_up() && self.nodes[&node].incarnation == incarnation
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Turn { node } => self.turn(node),
            Action::Tick { node, incarnation } if self.is_alive(node, incarnation) => {
                // A paused process misses its ticks.
                if self.nodes[&node].paused_until <= self.now {
                    self.send_event(node, Event::Tick);
                }
                let tick =
                    u64::try_from(self.config.tick.as_nanos()).expect("the tick fits in 64 bits");
                self.at(tick, Action::Tick { node, incarnation });
            }
            Action::Deliver { node, message } => self.deliver(node, message),
            Action::Ping { node, from } => self.send_event(node, Event::Ping(NodeId(from))),
            Action::Synced { node, incarnation, turn } if self.is_alive(node, incarnation) => {
                self.node(node).disk.sync(turn);
                self.send_event(node, Event::Persisted { turn });
            }
            Action::Applier { node, incarnation } if self.is_alive(node, incarnation) => {
                self.apply(node, incarnation);
            }
            Action::Flush { node, incarnation } if self.is_alive(node, incarnation) => {
                self.flush(node, incarnation);
            }
            Action::SendEvent { node, incarnation, event } if self.is_alive(node, incarnation) => {
                self.send_event(node, *event);
            }
            Action::Prepare { node, incarnation, group } if self.is_alive(node, incarnation) => {
                let data = open(&self.nodes[&node].engines[&group]).data.clone();
                let (index, term) = data.applied;
                let header = encode(&data);
                self.send_event(
                    node,
                    Event::SnapshotPrepared { group, index, term, configuration: None, header },
                );
            }
            Action::Read { node, incarnation, token, group, key, permission }
                if self.is_alive(node, incarnation) =>
            {
                let value =
                    open(&self.nodes[&node].engines[&group]).data.registers.get(&key).copied();
                let value = value.unwrap_or(0);
                let delay = self.reader_delay();
                self.at(
                    delay,
                    Action::Finish { node, incarnation, token, group, value, permission },
                );
            }
            Action::Finish { node, incarnation, token, group, value, permission }
                if self.is_alive(node, incarnation) =>
            {
                self.finish_read(node, token, group, value, permission);
            }
            _ => {}
        }
    }
}
