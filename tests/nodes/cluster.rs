//! The nodes of a simulated cluster, and the faults that they suffer.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use stator_server::config::{ByteSize, NodeConfig};
use stator_server::{Node, Sockets, Storage};
use tokio::time::sleep;

use crate::machine::{Host, World, lock};
use crate::storage::NodeStorage;

pub(crate) const NODES: u8 = 3;
/// A cluster with a single node is the other region.
pub(crate) const OTHER_REGION: &str = "us";
pub(crate) const NODE_OF_OTHER_REGION: u8 = 4;
/// The time between two events of the plan.
const EVENT_EVERY_MS: (u64, u64) = (300, 3_000);
const HOUR_MS: i64 = 3_600_000;

/// The host of the clients.
pub(crate) const CLIENTS: u8 = 100;

pub(crate) fn address(node: u8) -> String {
    format!("10.0.0.{node}:7400")
}

/// Why a node could not go on.
type Failure = Arc<Mutex<Option<String>>>;

pub(crate) struct Cluster {
    world: Arc<World>,
    nodes: Vec<SimulatedNode>,
    failure: Failure,
    fault: Option<Fault>,
    next_ms: u64,
    /// How many faults there were, by kind.
    pub(crate) faults: [u32; 5],
}

struct SimulatedNode {
    number: u8,
    config: NodeConfig,
    storage: Arc<NodeStorage>,
    wall_offset_ms: i64,
    /// `None` while the node is down.
    host: Option<Host>,
}

/// A fault that lasts until the next event. There is one at a time, so a majority of the nodes always works.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed(usize),
    CutOff(usize),
    /// Only one direction of one link is cut.
    LinkCut(u8, u8),
    Paused(usize),
}

impl Cluster {
    pub(crate) fn start(world: &Arc<World>, dir: &Path) -> Self {
        let node = |number, region, of_region: RangeInclusive<u8>| SimulatedNode {
            number,
            config: NodeConfig {
                data_dir: dir.join(format!("node-{number}")),
                listen: address(number).parse().expect("an address"),
                initial_nodes: of_region.map(address).collect(),
                region: String::from(region),
                admin_listen: None,
                insecure: true,
                log_segment: ByteSize::mib(8),
                log_budget: ByteSize::mib(64),
                min_free: ByteSize::mib(8),
                ..NodeConfig::default()
            },
            storage: Arc::default(),
            wall_offset_ms: 0,
            host: None,
        };
        let other = NODE_OF_OTHER_REGION;
        let nodes = (1..=NODES).map(|number| node(number, "eu", 1..=NODES));
        let mut cluster = Self {
            world: world.clone(),
            nodes: nodes.chain([node(other, OTHER_REGION, other..=other)]).collect(),
            failure: Failure::default(),
            fault: None,
            next_ms: 4_000,
            faults: [0; 5],
        };
        for node in &mut cluster.nodes {
            node.start(world, &cluster.failure);
        }
        cluster
    }

    pub(crate) fn hosts(&mut self) -> impl Iterator<Item = &mut Host> {
        self.nodes.iter_mut().filter_map(|node| node.host.as_mut())
    }

    /// Why a node has failed. No fault may cause that.
    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Causes the next fault, or repairs the last one, if it is time. Nothing new breaks once the plan `is_over`.
    pub(crate) fn suffer(&mut self, ms: u64, is_over: bool) {
        if ms < self.next_ms && !is_over {
            return;
        }
        let (least, most) = EVENT_EVERY_MS;
        self.next_ms = ms + least + self.world.below(most - least);
        if let Some(fault) = self.fault.take() {
            self.world.note(&format!("repaired: {fault:?}"));
            self.repair(fault);
            if !is_over {
                return;
            }
        }
        if is_over {
            // Items expire by the time that the nodes agree on.
            return self.nodes.iter_mut().for_each(|node| node.set_clock(0));
        }
        let at = self.world.below(self.nodes.len() as u64) as usize;
        let kind = self.world.below(5) as usize;
        self.faults[kind] += 1;
        let fault = match kind {
            0 => Fault::Killed(at),
            1 => Fault::CutOff(at),
            2 => {
                let others = self.nodes.len() - 1;
                let other = (at + 1 + self.world.below(others as u64) as usize) % self.nodes.len();
                Fault::LinkCut(self.nodes[at].number, self.nodes[other].number)
            }
            3 => Fault::Paused(at),
            _ => {
                // It stays wrong.
                let offset_ms = (self.world.below(7) as i64 - 3) * HOUR_MS;
                self.world.note(&format!("the clock of node {at} is wrong by {offset_ms} ms"));
                return self.nodes[at].set_clock(offset_ms);
            }
        };
        self.world.note(&format!("{fault:?}"));
        match fault {
            Fault::Killed(node) => {
                let power_cut = self.world.below(2) == 0;
                self.nodes[node].kill(power_cut, self.world.below(u64::MAX));
            }
            Fault::CutOff(node) => self.cut_off(node, true),
            Fault::LinkCut(from, to) => self.world.network.cut((from, to), true),
            Fault::Paused(node) => self.nodes[node].pause(true),
        }
        self.fault = Some(fault);
    }

    fn repair(&mut self, fault: Fault) {
        match fault {
            Fault::Killed(node) => self.nodes[node].start(&self.world, &self.failure),
            Fault::CutOff(node) => self.cut_off(node, false),
            Fault::LinkCut(from, to) => self.world.network.cut((from, to), false),
            Fault::Paused(node) => self.nodes[node].pause(false),
        }
    }

    /// Cuts a node off from the other nodes and from the clients.
    fn cut_off(&self, node: usize, is_cut: bool) {
        let own = self.nodes[node].number;
        let others = self.nodes.iter().map(|node| node.number).chain([CLIENTS]);
        for other in others.filter(|other| *other != own) {
            self.world.network.cut((own, other), is_cut);
            self.world.network.cut((other, own), is_cut);
        }
    }

    pub(crate) fn stop(self) {
        self.nodes.into_iter().filter_map(|node| node.host).for_each(Host::kill);
    }
}

impl SimulatedNode {
    fn start(&mut self, world: &Arc<World>, failure: &Failure) {
        let serving =
            serve(self.number, self.config.clone(), self.storage.clone(), failure.clone());
        self.host = Some(Host::start(world, self.number, self.wall_offset_ms, serving));
    }

    fn kill(&mut self, power_cut: bool, draw: u64) {
        if let Some(host) = self.host.take() {
            host.kill();
        }
        self.storage.crash(power_cut, draw);
    }

    fn pause(&mut self, is_paused: bool) {
        if let Some(host) = &mut self.host {
            host.pause(is_paused);
        }
    }

    fn set_clock(&mut self, offset_ms: i64) {
        self.wall_offset_ms = offset_ms;
        if let Some(host) = &self.host {
            host.set_wall_offset_ms(offset_ms);
        }
    }
}

/// The process of a node.
async fn serve(number: u8, config: NodeConfig, storage: Arc<dyn Storage>, failure: Failure) {
    let fail = |why: String| {
        lock(&failure).get_or_insert(format!("node {number}: {why}"));
    };
    let sockets = match Sockets::bind(&config).await {
        Ok(sockets) => sockets,
        Err(error) => return fail(error.to_string()),
    };
    match Node::serve_on(storage, config, sockets).await {
        Ok(node) => {
            fail(node.failed().await);
            // The node stays as it is.
            sleep(Duration::MAX).await;
        }
        Err(error) => fail(error.to_string()),
    }
}
