//! The state of a test's cluster.
//!
//! - `schedule`: events in virtual time. `turns`: the hosts. `network`: messages. `processes`:
//!   starts, crashes and appliers.
//! - `clients`: requests and reads. `conditions`: delays, losses and counters. `checks`: the checks
//!   at the end of a run.

mod checks;
mod clients;
mod conditions;
mod network;
mod processes;
mod schedule;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::DefaultHasher;

use stator_consensus::{Config, GroupId, GroupSpec, Member, NodeId, PeerMessage, ReplicaId};

use self::schedule::{Action, ReadPermission};
use crate::history::History;
use crate::node::{Node, Token};

pub(crate) use self::conditions::{Conditions, Counts, Rng};

pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1000 * MS;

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
    /// Called with each message and its destination node. The message is dropped if this returns
    /// true.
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
}
