//! The world of a run: everything there is, and the loop that lets one thing happen after another.

use std::collections::BTreeSet;
use std::sync::Arc;

use stator_consensus::{GroupId, PeerMessage};
use stator_storage::disk::CrashDisk;
use stator_storage::engine::memory::MemoryEngine;
use tokio::sync::oneshot;

use crate::callers::{Callers, Reply};
use crate::drive::Loop;
use crate::faults::{Fault, Moment};
use crate::following;
use crate::invariants::durable_log::Shadow;
use crate::invariants::{Holds, Invariants, Violation};
use crate::items::{NODES, founded};
use crate::network::Network;
use crate::node::Node;
use crate::plan::{LIVENESS_NS, OPERATIONS_MIN, Plan, SAFETY_NS, SETTLE_NS};
use crate::reached::Reached;
use crate::rng::Rng;
use crate::tasks::Tasks;
use crate::time::{MS, NodeClock, Ns, Queue, SECOND};
use crate::trace::Trace;

/// Something that happens.
#[derive(Debug)]
pub(crate) enum Action {
    /// A step of a process; void if that process is no more.
    Step { node: usize, life: u64, step: Step },
    /// A peer's message arrives.
    Message { from: usize, to: usize, message: PeerMessage },
    /// A sign of life arrives.
    Ping { from: usize, to: usize },
    /// A caller's request arrives.
    Request { node: usize, attempt: u64 },
    /// A caller is answered.
    Reply { attempt: u64, reply: Box<Reply> },
    /// Somebody reads from any replica.
    EventualRead,
    /// A caller does something.
    Caller { caller: usize },
    /// A caller sends a call again.
    Again { call: u64 },
    /// A caller has waited too long.
    Impatience { caller: usize, call: u64 },
    /// A task's timer fires.
    Timer(oneshot::Sender<()>),
    /// A task continues after a pause of its process.
    Poll(u64),
    /// A fault begins.
    Fault(Fault),
    /// A fault ends.
    Mend(Fault),
    /// A replica without data begins.
    Late { group: GroupId, node: usize },
    /// A node starts again.
    Restart { node: usize, life: u64 },
    /// A paused process goes on.
    Resume { node: usize, life: u64 },
}

/// A step of a process.
#[derive(Debug)]
pub(crate) enum Step {
    /// One of its loops runs.
    Run(Loop),
    /// Leaders do what nobody asks for.
    Upkeep,
    /// The engine's disk is still full.
    EngineFull,
}

/// How far a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Safety,
    Liveness,
}

/// Everything there is.
pub(crate) struct World {
    pub(crate) now: Ns,
    pub(crate) queue: Queue<Action>,
    pub(crate) rng: Rng,
    pub(crate) plan: Plan,
    pub(crate) phase: Phase,
    pub(crate) network: Network,
    pub(crate) nodes: Vec<Node>,
    pub(crate) callers: Callers,
    /// The node and the item of the last eventually consistent read.
    pub(crate) last_eventual_read: Option<(usize, usize)>,
    pub(crate) tasks: Tasks,
    /// All groups that there are or were.
    pub(crate) groups: BTreeSet<GroupId>,
    pub(crate) asked: following::Asked,
    pub(crate) invariants: Invariants,
    pub(crate) reached: Reached,
    pub(crate) trace: Trace,
    pub(crate) failure: Option<Violation>,
    /// What the power waits for before it goes everywhere.
    pub(crate) blackout: Option<Moment>,
}

impl World {
    pub(crate) fn new(seed: u64, trace: Trace) -> Self {
        let mut rng = Rng::new(seed);
        let mut more = Rng::new(seed ^ 0x6d6f_7265);
        let plan = Plan::draw(&mut rng, &mut more);
        let nodes = (0..NODES).map(|node| new_node(node, &plan, &mut rng)).collect();
        let mut world = Self {
            now: 0,
            queue: Queue::new(),
            network: Network::new(rng.fork()),
            callers: Callers::new(rng.fork(), &plan),
            last_eventual_read: None,
            tasks: Tasks::new(),
            groups: founded().collect(),
            rng,
            plan,
            phase: Phase::Safety,
            nodes,
            asked: following::Asked::default(),
            invariants: Invariants::default(),
            reached: Reached::default(),
            trace,
            failure: None,
            blackout: None,
        };
        world.trace.note(0, format_args!("seed {seed}, {:?}", world.plan));
        world
    }

    /// Runs both phases, and checks the histories. The world says afterwards what failed, if something did.
    pub(crate) fn run(&mut self) {
        for node in 0..NODES {
            self.found(node);
        }
        self.plan_faults();
        if let Some((group, node)) = self.plan.shape.late() {
            self.queue.push(self.plan.late_at, Action::Late { group, node });
        }
        for caller in 0..self.plan.callers {
            self.queue.push(SECOND + caller as Ns, Action::Caller { caller });
        }
        self.start_table_clients();
        self.queue.push(SECOND, Action::EventualRead);
        self.run_until(SAFETY_NS);
        while self.callers.finished() < OPERATIONS_MIN
            && self.now < 2 * SAFETY_NS
            && self.failure.is_none()
        {
            self.run_until(self.now + SECOND);
        }
        self.phase = Phase::Liveness;
        self.make_whole();
        self.callers.begin_last_reads();
        let bound = self.now + LIVENESS_NS;
        let is_done = |world: &Self| world.callers.is_done() && world.tasks.clients_have_finished();
        while self.now < bound && !is_done(self) && self.failure.is_none() {
            self.run_until(self.now + SECOND);
        }
        if !is_done(self) {
            let open = self.callers.open_calls();
            self.violated(
                "liveness",
                format!("{LIVENESS_NS} ns after the last fault not everything is served: {open}"),
            );
        }
        self.run_until(self.now + SETTLE_NS);
        // The catalog is written to until every table is made or gone.
        let bound = self.now + LIVENESS_NS;
        while self.now < bound && !self.is_settled() && self.failure.is_none() {
            self.run_until(self.now + SECOND);
        }
        self.check_rest();
        self.reached.add("operations", self.callers.finished());
        self.reached.add("items merged", self.invariants.merged);
    }

    fn run_until(&mut self, end: Ns) {
        while self.failure.is_none() {
            match self.queue.pop() {
                Some((at, action)) if at < end => {
                    self.now = at;
                    self.act(action);
                    self.run_tasks();
                    self.wake_loops();
                }
                Some((at, action)) => {
                    // Behind whatever was asked for at that time already: order at equal times is not kept over the end of a
                    // phase, and the same in every run.
                    self.queue.push(at, action);
                    self.now = end;
                    return;
                }
                None => {
                    self.violated("liveness", "nothing happens any more".to_owned());
                }
            }
        }
    }

    /// Whether faults still occur.
    pub(crate) fn has_faults(&self) -> bool {
        self.phase == Phase::Safety
    }

    /// An invariant that does not hold ends the run.
    pub(crate) fn check(&mut self, invariant: &'static str, holds: Holds) {
        if let Err(what) = holds {
            self.violated(invariant, what);
        }
    }

    /// Something stops, or does not start, that none of the faults of a run may stop.
    pub(crate) fn fail(&mut self, what: String) {
        self.violated("no_fault", what);
    }

    pub(crate) fn violated(&mut self, invariant: &'static str, what: String) {
        if self.failure.is_none() {
            self.trace.note(self.now, format_args!("FAILURE {what}"));
            self.describe();
            self.failure = Some(Violation { invariant, at_ms: self.now / MS, what });
        }
    }

    /// Notes the state of all nodes in the trace.
    fn describe(&mut self) {
        for (node, state) in self.nodes.iter().enumerate() {
            let Some(process) = &state.process else { continue };
            self.trace
                .note(self.now, format_args!("{node} log {:?}", process.resources.log.stats()));
            for group in &self.groups {
                if let Some(status) = process.status(*group) {
                    self.trace.note(self.now, format_args!("{node} group {} {status:?}", group.0));
                }
            }
        }
    }

    fn act(&mut self, action: Action) {
        let Some(action) = self.admit(action) else { return };
        match action {
            Action::Step { node, step, .. } => self.step(node, step),
            Action::Message { from, to, message } => {
                self.trace.note(
                    self.now,
                    format_args!(
                        "{from}->{to} {:?} of group {} {:x}",
                        message.class,
                        message.group.0,
                        crate::items::short(&message.payload)
                    ),
                );
                self.tell(to, stator_consensus::Event::Message(message));
            }
            Action::Ping { from, to } => {
                self.tell(to, stator_consensus::Event::Ping(crate::items::node_id(from)));
            }
            Action::Request { node, attempt } => self.request_arrives(node, attempt),
            Action::Reply { attempt, reply } => self.reply_arrives(attempt, &reply),
            Action::EventualRead => self.read_any_replica(),
            Action::Caller { caller } => self.caller_acts(caller),
            Action::Again { call } => self.again(call),
            Action::Impatience { caller, call } => self.caller_gives_up(caller, call),
            Action::Timer(timer) => drop(timer),
            Action::Poll(task) => self.poll_task(task),
            Action::Fault(fault) => self.strike(fault),
            Action::Mend(fault) => self.mend(&fault),
            Action::Late { group, node } => self.begin_late(group, node),
            Action::Restart { node, life } => self.restart(node, life),
            Action::Resume { node, life } => self.resume(node, life),
        }
    }

    /// What happens to a process that is no more does not happen; what happens to one that is paused happens when it goes on.
    fn admit(&mut self, action: Action) -> Option<Action> {
        let (at, life) = match &action {
            Action::Step { node, life, .. } => (*node, Some(*life)),
            Action::Message { to, .. } | Action::Ping { to, .. } => (*to, None),
            Action::Request { node, .. } => (*node, None),
            _ => return Some(action),
        };
        let node = &mut self.nodes[at];
        if node.process.is_none() || life.is_some_and(|life| life != node.life) {
            return None;
        }
        if node.paused {
            node.deferred.push(action);
            return None;
        }
        Some(action)
    }

    fn step(&mut self, node: usize, step: Step) {
        match step {
            Step::Run(which) => self.run_loop(node, which),
            Step::Upkeep => self.look_after_groups(node),
            Step::EngineFull => self.engine_is_full(node),
        }
    }

    /// Has the leaders on a node do what no caller asks for.
    fn look_after_groups(&mut self, node: usize) {
        let every = self.rng.between(20 * MS, self.plan.flush_every);
        self.after(every, node, Step::Upkeep);
        self.ask_for_sums(node);
        self.follow_changes(node);
    }

    /// Something that a process will do.
    pub(crate) fn after(&mut self, delay: Ns, node: usize, step: Step) {
        let life = self.nodes[node].life;
        self.queue.push(self.now + delay, Action::Step { node, life, step });
    }
}

pub(crate) fn new_engine(plan: &Plan) -> Arc<MemoryEngine> {
    Arc::new(match plan.engine_snapshots {
        true => MemoryEngine::new(),
        false => MemoryEngine::without_snapshots(),
    })
}

fn new_node(node: usize, plan: &Plan, rng: &mut Rng) -> Node {
    let mut clock = NodeClock::draw(rng);
    if let Some(slowest) = plan.slowest_clock {
        clock.run_at_limit(node == slowest);
    }
    Node {
        clock,
        disk: CrashDisk::new(),
        snapshots: CrashDisk::new(),
        engine: new_engine(plan),
        shadow: Shadow::default(),
        process: None,
        life: 0,
        paused: false,
        deferred: Vec::new(),
        tears: false,
        pauses_at_read: None,
        engine_fails_at_read: false,
        dies_elected: false,
        cut_off_leased: None,
        is_rebuilding: false,
        full_times: 0,
        free_bytes: Arc::new(u64::MAX.into()),
        slow_disk_until: 0,
        slow_engine_until: 0,
    }
}
