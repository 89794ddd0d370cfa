//! The nodes of a simulated cluster, and their faults.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use object_store::ObjectStore;
use stator::GrpcTransport;
use stator_server::Storage as _;
use stator_server::config::{ByteSize, NodeConfig};

use crate::coverage::Coverage;
use crate::machine::{Host, World};
use crate::process::{SharedReports, serve};
use crate::scenario::Step;
use crate::storage::NodeStorage;

pub(crate) const NODES: u8 = 3;
/// The name of the second region, which is a single-node cluster.
pub(crate) const OTHER_REGION: &str = "us";
pub(crate) const NODE_OF_OTHER_REGION: u8 = 4;
/// The node that joins the first region in some seeds.
pub(crate) const JOINING_NODE: u8 = 5;
/// The minimum and maximum time from a fault to its repair, and from a repair to the next fault.
const EVENT_EVERY_MS: (u64, u64) = (300, 2_000);
/// How long a link is cut before its node is killed or cut off.
const CUT_BEFORE_MS: u64 = 300;
const HOUR_MS: i64 = 3_600_000;

/// The number of the simulated machine that runs the clients.
pub(crate) const CLIENTS: u8 = 100;

pub(crate) fn address(node: u8) -> String {
    format!("10.0.0.{node}:7400")
}

/// The name of the region that consists of this node.
pub(crate) fn region_name(node: u8) -> String {
    if node == NODE_OF_OTHER_REGION { OTHER_REGION.to_owned() } else { format!("region-{node}") }
}

/// A transport that sends all requests to this node, also if another one leads.
pub(crate) fn transport_to(node: u8) -> GrpcTransport {
    GrpcTransport::builder().endpoint(address(node)).direct(false).build().expect("an endpoint")
}

/// Gets the host, the settings and the storage of each node before its first start.
pub(crate) type Prepare = Box<dyn Fn(u8, &mut NodeConfig, &Arc<NodeStorage>)>;

pub(crate) struct Cluster {
    prepare: Prepare,
    world: Arc<World>,
    nodes: Vec<SimulatedNode>,
    reports: SharedReports,
    fault: Option<Fault>,
    /// The link that is cut shortly before `fault` begins. Writes that were forwarded in that time
    /// are applied, but their answers do not arrive.
    cut_before: Option<(u8, u8)>,
    next_ms: u64,
    /// Whether a node has lost its data, or will. Two losses could destroy a quorum.
    has_lost_data: bool,
    has_filled_disk: bool,
    /// The change of nodes that is still to come.
    change: Option<NodeChange>,
}

/// A change of the first region's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeChange {
    /// A node loses its disk, and joins again under its address.
    DiskLost,
    /// A fourth node joins, and gets its share of the replicas.
    Join,
}

struct SimulatedNode {
    number: u8,
    config: NodeConfig,
    storage: Arc<NodeStorage>,
    wall_offset_ms: i64,
    /// The simulated machine that runs the node's process. `None` while the node is down.
    host: Option<Host>,
}

/// An injected fault. Only one is active at a time, so a majority of the three-node cluster always
/// works.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed(usize),
    CutOff(usize),
    /// Only one direction of one link is cut.
    LinkCut(u8, u8),
    Paused(usize),
    DiskFull(usize),
    /// The node is killed, and starts again with an empty engine. This happens at most once, and
    /// not in the other region.
    EngineLost(usize),
}

impl Cluster {
    /// Starts the nodes of both regions. They share `objects` as their backup store.
    pub(crate) fn start(
        world: &Arc<World>,
        seed: u64,
        dir: &Path,
        objects: Option<&Arc<dyn ObjectStore>>,
        prepare: Prepare,
    ) -> Self {
        let change =
            [Some(NodeChange::DiskLost), Some(NodeChange::Join), None][(seed % 3) as usize];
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
                min_free: ByteSize::mib(1),
                snapshot_rate: ByteSize::mib(1),
                // Logs are truncated early, so that replicas need snapshots.
                timing: stator_consensus::Config {
                    truncate_entries: 16,
                    ..NodeConfig::default().timing
                },
                ..NodeConfig::default()
            },
            storage: Arc::new(NodeStorage::new(objects.cloned())),
            wall_offset_ms: 0,
            host: None,
        };
        let other = NODE_OF_OTHER_REGION;
        let nodes = (1..=NODES).map(|number| node(number, "eu", 1..=NODES));
        let mut cluster = Self {
            prepare,
            world: world.clone(),
            nodes: nodes.chain([node(other, OTHER_REGION, other..=other)]).collect(),
            reports: Arc::default(),
            fault: None,
            cut_before: None,
            next_ms: 0,
            has_lost_data: change == Some(NodeChange::DiskLost),
            has_filled_disk: false,
            change,
        };
        for event in ["restarts", "lost disks", "joins"] {
            cluster.reports.lock().coverage.add(event, 0);
        }
        for node in &mut cluster.nodes {
            (cluster.prepare)(node.number, &mut node.config, &node.storage);
            node.start(world, &cluster.reports);
        }
        cluster
    }

    pub(crate) fn hosts(&mut self) -> impl Iterator<Item = &mut Host> {
        self.nodes.iter_mut().filter_map(|node| node.host.as_mut())
    }

    /// Returns the first fatal error of any node. It fails the test, because nodes must survive all
    /// injected faults.
    pub(crate) fn failure(&self) -> Option<String> {
        self.reports.lock().failure.clone()
    }

    /// Repairs the active fault or injects a new one, when the next step is due. With `is_over`,
    /// repairs at once and injects nothing.
    pub(crate) fn inject_faults(&mut self, ms: u64, is_over: bool) {
        if (ms < self.next_ms || self.reports.lock().awaits_agreement) && !is_over {
            return;
        }
        let (least, most) = EVENT_EVERY_MS;
        self.next_ms = ms + least + self.world.below(most - least);
        if let Some((link, fault)) = self.cut_before.take().zip(self.fault) {
            self.begin(fault);
            self.world.network.cut(link, matches!(fault, Fault::CutOff(_)));
            if !is_over {
                return;
            }
        }
        if let Some(fault) = self.fault.take() {
            self.world.note(&format!("repaired: {fault:?}"));
            self.repair(fault);
            if !is_over {
                return;
            }
        }
        if is_over {
            // Correct all clocks, because items expire only while a majority of the nodes agrees on
            // the time.
            return self.nodes.iter_mut().for_each(|node| node.set_clock(0));
        }
        if let Some(change) = self.change.take() {
            return self.change_nodes(change);
        }
        let at = self.world.below(self.nodes.len() as u64) as usize;
        let fault = match self.world.below(8) {
            // Every seed has a full disk for some time, so that a few seeds reach engine failures
            // and throttling.
            _ if !self.has_filled_disk => {
                (self.has_filled_disk, self.next_ms) = (true, ms + most);
                Fault::DiskFull(at)
            }
            0 => Fault::Killed(at),
            1 => Fault::CutOff(at),
            2 => {
                let others = self.nodes.len() - 1;
                let other = (at + 1 + self.world.below(others as u64) as usize) % self.nodes.len();
                Fault::LinkCut(self.nodes[at].number, self.nodes[other].number)
            }
            3 => Fault::Paused(at),
            4 => Fault::DiskFull(at),
            5 | 6 if !self.has_lost_data => Fault::EngineLost(at % usize::from(NODES)),
            5 | 6 => Fault::Killed(at),
            _ => {
                // The clock stays wrong until the faults end.
                let offset_ms = (self.world.below(7) as i64 - 3) * HOUR_MS;
                self.world.note(&format!("the clock of node {at} is wrong by {offset_ms} ms"));
                return self.nodes[at].set_clock(offset_ms);
            }
        };
        self.fault = Some(fault);
        if matches!(fault, Fault::Killed(_) | Fault::CutOff(_)) && self.world.below(4) > 0 {
            let own = self.nodes[at].number;
            let link = (own, 1 + (own + self.world.below(2) as u8) % NODES);
            self.world.network.cut(link, true);
            (self.cut_before, self.next_ms) = (Some(link), ms + CUT_BEFORE_MS);
        } else {
            self.begin(fault);
        }
    }

    /// Carries out a step of a scenario.
    pub(crate) fn apply(&mut self, step: Step) {
        self.world.note(&format!("{step:?}"));
        let (Step::Lose(number)
        | Step::Crash(number)
        | Step::Restart(number)
        | Step::LeaveFree(number, _)
        | Step::FailEngine(number)
        | Step::Rebuild(number)
        | Step::Join(number)
        | Step::FoundRegion(number)
        | Step::Pause(number, _)
        | Step::PauseWithClocks(number, _)
        | Step::SkipTime(number, _)) = step;
        if !self.nodes.iter().any(|node| node.number == number) {
            self.nodes.push(self.new_node(number, matches!(step, Step::FoundRegion(_))));
        }
        let Some(node) = self.nodes.iter_mut().find(|node| node.number == number) else { return };
        match step {
            Step::Lose(_) => node.kill(true, 0),
            Step::LeaveFree(_, bytes) => node.storage.leave_free(bytes),
            Step::FailEngine(_) => node.storage.fill(self.world.below(u64::MAX)),
            Step::Rebuild(_) => {
                node.lose_engine();
                node.start(&self.world, &self.reports);
            }
            Step::Crash(_) => node.kill(true, self.world.below(u64::MAX)),
            Step::Join(_) | Step::Restart(_) | Step::FoundRegion(_) => {
                node.start(&self.world, &self.reports);
            }
            Step::Pause(_, is_paused) => node.pause(is_paused),
            Step::PauseWithClocks(_, is_paused) => {
                node.host.as_mut().expect("a running node").pause_with_clocks(is_paused);
            }
            Step::SkipTime(_, time) => node.host.as_mut().expect("a running node").skip_time(time),
        }
    }

    /// A node with an empty directory that joins the first region, or founds its own. It is not
    /// started yet.
    fn new_node(&self, number: u8, founds: bool) -> SimulatedNode {
        let founder = &self.nodes[0].config;
        let mut config = NodeConfig {
            data_dir: founder.data_dir.with_file_name(format!("joined-{number}")),
            listen: address(number).parse().expect("an address"),
            initial_nodes: Vec::new(),
            join: (1..=NODES).filter(|other| *other != number).map(address).collect(),
            ..founder.clone()
        };
        if founds {
            config.initial_nodes = vec![address(number)];
            (config.join, config.region, config.zone) = (Vec::new(), region_name(number), None);
        }
        let storage = Arc::new(NodeStorage::new(self.nodes[0].storage.backup_objects()));
        (self.prepare)(number, &mut config, &storage);
        SimulatedNode { number, config, storage, wall_offset_ms: 0, host: None }
    }

    /// Starts a node with an empty directory. The faults that follow hit the cluster while it moves
    /// replicas to that node.
    fn change_nodes(&mut self, change: NodeChange) {
        let at = self.world.below(NODES.into()) as usize;
        self.world.note(&format!("{change:?} at node {at}"));
        let (number, event) = match change {
            NodeChange::DiskLost => (self.nodes[at].number, "lost disks"),
            NodeChange::Join => (JOINING_NODE, "joins"),
        };
        let mut node = self.new_node(number, false);
        if change == NodeChange::DiskLost {
            self.nodes[at].kill(true, 0);
        }
        self.reports.lock().coverage.add(event, 1);
        self.reports.lock().awaits_agreement = true;
        node.start(&self.world, &self.reports);
        match change {
            NodeChange::DiskLost => self.nodes[at] = node,
            NodeChange::Join => self.nodes.push(node),
        }
    }

    fn begin(&mut self, fault: Fault) {
        self.world.note(&format!("{fault:?}"));
        match fault {
            Fault::Killed(node) => {
                let power_cut = self.world.below(2) == 0;
                self.nodes[node].kill(power_cut, self.world.below(u64::MAX));
            }
            Fault::CutOff(node) => self.cut_off(node, true),
            Fault::LinkCut(from, to) => self.world.network.cut((from, to), true),
            Fault::Paused(node) => self.nodes[node].pause(true),
            Fault::DiskFull(node) => self.nodes[node].storage.fill(self.world.below(u64::MAX)),
            Fault::EngineLost(node) => {
                self.has_lost_data = true;
                self.nodes[node].lose_engine();
            }
        }
    }

    fn repair(&mut self, fault: Fault) {
        match fault {
            Fault::Killed(node) | Fault::EngineLost(node) => {
                self.reports.lock().coverage.add("restarts", 1);
                self.nodes[node].start(&self.world, &self.reports);
            }
            Fault::DiskFull(node) => self.nodes[node].storage.free(),
            Fault::CutOff(node) => self.cut_off(node, false),
            Fault::LinkCut(from, to) => self.world.network.cut((from, to), false),
            Fault::Paused(node) => self.nodes[node].pause(false),
        }
    }

    /// Cuts a node off from the other nodes and from the clients.
    fn cut_off(&self, node: usize, is_cut: bool) {
        let own = self.nodes[node].number;
        let others = self.nodes.iter().map(|node| node.number).chain([CLIENTS]);
        self.world.network.cut_off(own, others, is_cut);
    }

    /// Kills all nodes, and returns their coverage counts.
    pub(crate) fn stop(self) -> Coverage {
        self.nodes.into_iter().filter_map(|node| node.host).for_each(Host::kill);
        std::mem::take(&mut self.reports.lock().coverage)
    }
}

impl SimulatedNode {
    fn start(&mut self, world: &Arc<World>, reports: &SharedReports) {
        let serving =
            serve(self.number, self.config.clone(), self.storage.clone(), reports.clone());
        reports.lock().awaits_agreement |= std::mem::take(&mut self.config.rebuild_engine);
        self.host = Some(Host::start(world, self.number, self.wall_offset_ms, serving));
    }

    fn kill(&mut self, power_cut: bool, draw: u64) {
        if let Some(host) = self.host.take() {
            host.kill();
        }
        self.storage.crash(power_cut, draw);
    }

    /// Kills the node, and makes its next start rebuild the engine.
    fn lose_engine(&mut self) {
        self.kill(false, 0);
        self.storage.lose_engine();
        self.config.rebuild_engine = true;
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
