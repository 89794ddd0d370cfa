//! The nodes, the network between them, and the schedule of events in virtual time.

mod checks;
mod clients;
mod conditions;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use stator_consensus::{
    Class, Config, Event, GroupId, GroupSpec, Member, NodeId, PeerMessage, ReadTicket, ReplicaId,
};

use crate::history::History;
use crate::node::{Job, Node, NodeEffects, NodeEvent, Token, encode};
use crate::toy::open;

pub(crate) use self::conditions::{Conditions, Counts, Rng};

pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1000 * MS;

/// A scheduled event.
enum Action {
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
enum ReadPermission {
    Lease(ReadTicket),
    Index(ReadTicket),
}

pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) config: Config,
    pub(crate) rng: Rng,
    pub(crate) conditions: Conditions,
    pub(crate) nodes: BTreeMap<u64, Node>,
    schedule: BTreeMap<(u64, u64), Action>,
    sequence: u64,
    /// Pairs of nodes where the second gets no messages from the first.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    pub(crate) history: History,
    next_token: Token,
    reading: BTreeMap<Token, u8>,
    pub(crate) counts: Counts,
    pub(crate) faults: Vec<(u64, GroupId, String)>,
    /// Removals that hosts have reported as synced, and whether the disk had synced them.
    pub(crate) removed: Vec<(u64, GroupId, bool)>,
    /// The leader of each term, as reported by the nodes.
    leaders: BTreeMap<(GroupId, u64), u64>,
    trace: DefaultHasher,
    /// Called with each message and its destination node. The message is dropped if this returns true.
    pub(crate) filter: Option<fn(&PeerMessage, u64) -> bool>,
    /// Whether to record all messages that arrive, with their receivers.
    pub(crate) records_messages: bool,
    pub(crate) recorded_messages: Vec<(u64, PeerMessage)>,
    /// Whether some messages are forged. Two nodes may then lead in one term.
    pub(crate) has_forged_messages: bool,
    /// Whether requested snapshots are never prepared.
    pub(crate) ignores_snapshot_requests: bool,
}

impl World {
    pub(crate) fn new(nodes: u64, seed: u64, config: Config) -> Self {
        config.validate().expect("a valid configuration");
        let mut rng = Rng::new(seed);
        let nodes =
            (1..=nodes).map(|id| (id, Node::new(rng.range(0, 10_000) as i64 - 5_000))).collect();
        let mut world = Self {
            now: 0,
            config,
            rng,
            conditions: Conditions::default(),
            nodes,
            schedule: BTreeMap::new(),
            sequence: 0,
            cut: BTreeSet::new(),
            history: History::default(),
            next_token: 0,
            reading: BTreeMap::new(),
            counts: Counts::default(),
            faults: Vec::new(),
            removed: Vec::new(),
            leaders: BTreeMap::new(),
            trace: DefaultHasher::new(),
            filter: None,
            records_messages: false,
            recorded_messages: Vec::new(),
            has_forged_messages: false,
            ignores_snapshot_requests: false,
        };
        for id in world.ids() {
            world.boot(id);
        }
        world
    }

    /// A world with one group, which has a replica on each node.
    pub(crate) fn with_group(nodes: u64, seed: u64, config: Config) -> Self {
        let mut world = Self::new(nodes, seed, config);
        world.create(GroupId(1), &world.ids());
        world
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node")
    }

    /// Creates a group with a replica on each of the nodes, ranked in this order.
    pub(crate) fn create(&mut self, group: GroupId, on: &[u64]) {
        let member =
            |node: &u64| Member { replica: ReplicaId(group.0 * 100 + node), node: NodeId(*node) };
        let members: Vec<Member> = on.iter().map(member).collect();
        for member in &members {
            let spec = GroupSpec { group, replica: member.replica, members: members.clone() };
            self.node(member.node.0).create(&spec);
            self.wake(member.node.0);
        }
    }

    // Scheduling of actions in virtual time.

    fn at(&mut self, delay: u64, action: Action) {
        self.sequence += 1;
        self.schedule.insert((self.now + delay, self.sequence), action);
    }

    fn wake(&mut self, node: u64) {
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

    fn turn(&mut self, id: u64) {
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

    // The simulated network: message loss, delivery and partitions.

    pub(crate) fn is_lost(&mut self, from: u64, to: u64) -> bool {
        let lost = self.conditions.lost;
        self.cut.contains(&(from, to)) || self.rng.one_in(lost)
    }

    fn send(&mut self, from: u64, to: u64, message: &PeerMessage) {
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
            // The transport sometimes notices the loss. It then reports this message, or a broken connection.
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

    fn deliver(&mut self, id: u64, message: PeerMessage) {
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

    fn is_isolated(&self, id: u64) -> bool {
        let mut others = self.nodes.keys().filter(|other| **other != id).peekable();
        others.peek().is_some() && others.all(|other| self.cut.contains(&(id, *other)))
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    // The simulated applier, engine flushes, and node starts and crashes.

    fn start_applier(&mut self, id: u64, incarnation: u64) {
        let node = self.node(id);
        if node.applier_busy || node.jobs.is_empty() {
            return;
        }
        node.applier_busy = true;
        let delay = self.rng.range(self.conditions.apply.0, self.conditions.apply.1);
        self.at(delay, Action::Applier { node: id, incarnation });
    }

    fn apply(&mut self, id: u64, incarnation: u64) {
        let event = self.node(id).do_job();
        self.node(id).applier_busy = false;
        if let Some(event) = event {
            self.send_event(id, event);
        }
        self.start_applier(id, incarnation);
    }

    fn flush(&mut self, id: u64, incarnation: u64) {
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

    /// The machine loses power. A random prefix of the unsynced log records and unflushed batches survives.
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
