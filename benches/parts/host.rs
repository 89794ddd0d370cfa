//! Measures what requests cost the host that leads their groups, for different numbers of requests
//! and groups. This includes all turns until the last answer: the host evaluates and proposes,
//! receives messages from its log and its followers, has entries applied, and answers. The
//! followers are hosts, too. Nothing waits for a disk or a network.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput};
use stator::{AttributeValue, EncodedItem};
use stator_consensus::group::FIRST_MARK;
use stator_consensus::{
    Answer, Config, Effects, Event, GroupSpec, Host, LogReader, Member, NodeId, Recovered,
    ReplicaId, ReplicaView, StartGroup,
};
use stator_model::api::PutItem;
use stator_model::write::PreparedWrite;
use stator_storage::engine::EngineKind;
use stator_storage::log::LogEntry;
use stator_storage::machine::{Applier, GroupId};
use stator_storage::partition::{
    KnownItems, PartitionApplier, PartitionEvaluator, PartitionRequest,
};

use crate::{Measure as _, apply};

/// A log that keeps nothing, because the followers never lag.
struct EmptyLog;

impl LogReader for EmptyLog {
    fn entries(
        &self,
        _: GroupId,
        range: Range<u64>,
        _: u64,
    ) -> stator_storage::Result<Vec<LogEntry>> {
        panic!("entries are read back: {range:?}")
    }
}

type HostEvent = Event<PartitionEvaluator, ()>;

struct Node {
    host: Host<PartitionEvaluator, ()>,
    appliers: BTreeMap<GroupId, PartitionApplier>,
    inbox: Vec<HostEvent>,
}

impl Node {
    fn new(number: u64, groups: u64) -> Self {
        let engine = apply::engine(Path::new(""), EngineKind::Memory);
        let host = Host::new(Config::default(), Arc::new(EmptyLog));
        let mut node = Self { host, appliers: BTreeMap::new(), inbox: Vec::new() };
        let known = Arc::new(KnownItems::new(1 << 20, [1, 2]));
        for group in 1..=groups {
            let spec = apply::spec(group, number);
            node.appliers.insert(spec.group, apply::begin(&engine, &spec, FIRST_MARK));
            let member = |id| Member { replica: ReplicaId(id), node: NodeId(id) };
            node.inbox.push(Event::Start(Box::new(StartGroup {
                spec: GroupSpec {
                    group: spec.group,
                    replica: ReplicaId(number),
                    members: (1..=3).map(member).collect(),
                },
                recovered: Recovered::fresh(),
                fresh: true,
                evaluator: PartitionEvaluator::new(engine.clone(), Arc::new(spec), known.clone()),
                view: Arc::new(ReplicaView::default()),
            })));
        }
        node
    }
}

struct Cluster {
    nodes: Vec<Node>,
    started: Instant,
}

impl Cluster {
    fn new(groups: u64) -> Self {
        let nodes = (1..=3).map(|number| Node::new(number, groups)).collect();
        let mut cluster = Self { nodes, started: Instant::now() };
        cluster.settle();
        assert_eq!(
            cluster.nodes[0].host.leads() as u64,
            groups,
            "the first replica of each group is its leader"
        );
        cluster
    }

    /// Runs all hosts until nothing is left to do. Returns the number of completed requests, and
    /// the time that the first host took.
    fn settle(&mut self) -> (usize, Duration) {
        let (mut done, mut took) = (0, Duration::ZERO);
        while let Some(at) = self.nodes.iter().position(|node| !node.inbox.is_empty()) {
            let events = std::mem::take(&mut self.nodes[at].inbox);
            let now = Instant::now();
            let now_ns = (now - self.started).as_nanos() as u64 + 1;
            let effects = self.nodes[at].host.turn(now_ns, 1, events);
            if at == 0 {
                took += now.elapsed();
            }
            done += self.run_effects(at, effects);
        }
        (done, took)
    }

    /// Does the work of a node's other threads.
    fn run_effects(&mut self, at: usize, effects: Effects<PartitionEvaluator, ()>) -> usize {
        assert!(effects.faults.is_empty(), "{:?}", effects.faults);
        for (to, message) in effects.send {
            self.nodes[to.0 as usize - 1].inbox.push(Event::Message(message));
        }
        let node = &mut self.nodes[at];
        if !effects.log.is_empty() {
            node.inbox.push(Event::Persisted { turn: effects.turn });
        }
        for job in effects.apply {
            let applier = node.appliers.get_mut(&job.group).expect("a replica");
            applier.apply(&job.entries).expect("applied");
            let index = job.entries.last().expect("entries").index;
            node.inbox.push(Event::Applied { group: job.group, index });
        }
        let is_done = |(_, answer): &((), Answer<_>)| matches!(answer, Answer::Outcome(_));
        assert!(effects.answers.iter().all(is_done), "{:?}", effects.answers);
        effects.answers.len()
    }

    /// Everything that was applied counts as durable, so the logs can be truncated.
    fn flush(&mut self) {
        for node in &mut self.nodes {
            for (group, applier) in &node.appliers {
                let index = applier.mark().expect("a mark").index;
                node.inbox.push(Event::Durable { group: *group, index });
            }
        }
    }
}

/// Creates a unique put, because a put without an effect is not written.
fn put(number: u64) -> PreparedWrite {
    let mut item = apply::item(number as usize % 1000);
    item.insert("number".to_owned(), AttributeValue::from(number as i64));
    let item = EncodedItem::encode(&item);
    PutItem { item, ..PutItem::default() }.prepare(&apply::schema()).expect("it is valid")
}

pub(crate) fn run(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("host");
    for (name, requests, groups) in [
        ("1_put", 1, 1),
        ("32_puts_of_1_group", 32, 1),
        ("32_puts_of_32_groups", 32, 32),
        ("512_puts_of_32_groups", 512, 32),
    ] {
        let mut cluster = Cluster::new(groups);
        let mut next = 0;
        group.throughput(Throughput::Elements(requests));
        group.measure(name, |b| {
            b.iter_custom(|rounds| {
                let mut took = Duration::ZERO;
                for round in 0..rounds {
                    for number in 0..requests {
                        next += 1;
                        cluster.nodes[0].inbox.push(Event::Submit {
                            group: GroupId(1 + number % groups),
                            request: PartitionRequest::Write(put(next)),
                            deadline_ns: u64::MAX,
                            token: (),
                        });
                    }
                    if round % 256 == 255 {
                        cluster.flush();
                    }
                    let (done, time) = cluster.settle();
                    assert_eq!(done as u64, requests);
                    took += time;
                }
                took
            });
        });
    }
    group.finish();
}
