use std::future::{pending, ready};

use bytes::Bytes;
use stator_consensus::ReplicaView;
use stator_storage::engine::Batch;
use stator_storage::key::EngineKey;
use stator_storage::partition::{PartitionSpec, Settings};
use tokio::sync::oneshot;

use super::*;
use crate::lifecycle::tests::{TestNode, founding, group, spec, wait_for};
use crate::work::{Work, WorkKind};

const GROUP: GroupId = group(0);

/// Asks for one task from version 10 of the settings. Each tenth version has a new epoch.
#[derive(Clone, Default)]
struct Probe(Arc<Mutex<Calls>>);

#[derive(Default)]
struct Calls {
    reads: usize,
    /// One sender for each started task. Dropping it ends the task.
    started: Vec<oneshot::Sender<()>>,
}

impl Duty for Probe {
    fn ensure_tasks(&self, _: &Arc<Replica>, settings: &Settings, tasks: &mut Tasks<'_>) {
        let mut calls = self.0.lock();
        calls.reads += 1;
        if settings.version >= 10 {
            tasks.ensure(("probe", ""), settings.version / 10, || {
                let (end, ended) = oneshot::channel();
                calls.started.push(end);
                ended.map(drop)
            });
        }
    }

    fn observe(&self, replica: &Replica, settings: &Settings, all: &mut Vec<Work>) {
        all.push(Work::of(replica, WorkKind::Index, "probe", settings.version));
    }

    fn after_poll(&self, _: &LedPartitions) {}
}

/// A node that leads one partition.
struct Fixture {
    node: TestNode,
    replica: Arc<Replica>,
    probe: Probe,
}

impl Fixture {
    async fn start() -> (Self, Supervisor) {
        let (node, probe) = (TestNode::start(), Probe::default());
        node.create_replicas(vec![founding(spec(0))], true).await.expect("created");
        let resources = node.resources();
        let replica = resources.replicas.get(GROUP).expect("a replica");
        wait_for("a leader", || replica.view.serves() && resources.leads(&replica)).await;
        let supervisor = Supervisor::new(resources, Arc::default()).with_duty(probe.clone());
        (Self { node, replica, probe }, supervisor)
    }

    fn store(&self, settings: Bytes) {
        let mut batch = Batch::default();
        batch.put(EngineKey::Settings { group: GROUP }.encode(), settings);
        self.node.resources().engine.write(&batch).expect("written");
    }

    /// Pretends that the replica has applied this version of the settings.
    fn configure(&self, version: u64) {
        self.store(settings(version));
        self.replica.view.set_applied(self.replica.view.applied() + 1);
    }

    fn replace_replica(&self, spec: PartitionSpec, view: Arc<ReplicaView>) {
        let (data, host) = (self.replica.data.clone(), self.replica.host.clone());
        let (compared, feeds, locks, deferred) = Default::default();
        let replica = Replica {
            spec: spec.into(),
            view,
            data,
            host,
            compared,
            feeds,
            locks,
            deferred,
            calls: Default::default(),
        };
        self.node.resources().replicas.insert(replica.into());
    }

    /// Whether each of the started tasks still runs, after all ready tasks have had their turn.
    async fn running(&self) -> Vec<bool> {
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        self.probe.0.lock().started.iter().map(|it| !it.is_closed()).collect()
    }
}

fn settings(version: u64) -> Bytes {
    Settings { version, ..Settings::default() }.encode(GROUP)
}

#[tokio::test]
async fn tasks_follow_the_settings_which_are_read_once_for_each_change() {
    let (fixture, mut supervisor) = Fixture::start().await;
    let steps: [(u64, &[bool]); 5] =
        [(1, &[]), (10, &[true]), (11, &[true]), (20, &[false, true]), (2, &[false, false])];
    for (version, running) in steps {
        fixture.configure(version);
        (0..3).for_each(|_| supervisor.poll());
        assert_eq!(fixture.running().await, running, "version {version}");
    }
    assert_eq!(fixture.probe.0.lock().reads, steps.len());
}

#[tokio::test]
async fn a_task_that_ends_is_started_again() {
    let (fixture, mut supervisor) = Fixture::start().await;
    fixture.configure(10);
    supervisor.poll();
    fixture.probe.0.lock().started.clear();
    wait_for("the end", || !supervisor.led[&GROUP].runs(("probe", ""))).await;
    supervisor.poll();
    assert_eq!(fixture.running().await, [true]);
}

#[tokio::test]
async fn unreadable_settings_stop_nothing_and_are_read_again() {
    let (fixture, mut supervisor) = Fixture::start().await;
    fixture.configure(10);
    supervisor.poll();
    fixture.configure(20);
    fixture.store(Bytes::from_static(b"damaged"));
    supervisor.poll();
    assert_eq!(fixture.running().await, [true]);
    fixture.store(settings(20));
    supervisor.poll();
    assert_eq!(fixture.running().await, [false, true]);
}

#[tokio::test]
async fn a_lost_leadership_cancels_tasks_and_the_steps_of_rounds() {
    let (fixture, mut supervisor) = Fixture::start().await;
    fixture.configure(10);
    supervisor.poll();
    let leadership = supervisor.leaderships.all().remove(0);
    let mut step = Box::pin(leadership.run(pending::<()>()));
    assert_eq!(step.as_mut().now_or_never(), None);
    fixture.replace_replica(spec(0), Arc::default());
    supervisor.poll();
    assert_eq!(step.now_or_never(), Some(None));
    assert_eq!(leadership.run(ready(())).await, None);
    assert_eq!(fixture.running().await, [false]);
    assert!(supervisor.leaderships.all().is_empty());
}

#[tokio::test]
async fn a_new_range_restarts_tasks_and_the_progress_of_rounds() {
    let (fixture, mut supervisor) = Fixture::start().await;
    let mut partitions = BTreeMap::new();
    let round = Round::new("a round", Duration::ZERO, supervisor.leaderships.clone());
    let mut count_visit = || {
        supervisor.poll();
        partitions = round.configured::<u32>(std::mem::take(&mut partitions));
        let (_, visits) = partitions.get_mut(&GROUP)?;
        *visits += 1;
        Some(*visits)
    };
    assert_eq!(count_visit(), None, "a partition without settings is skipped");
    fixture.configure(10);
    assert_eq!([count_visit(), count_visit()], [Some(1), Some(2)]);
    fixture.replace_replica(PartitionSpec { hash_end: 4, ..spec(0) }, fixture.replica.view.clone());
    assert_eq!(count_visit(), Some(1));
    assert_eq!(fixture.running().await, [false, true]);
}

#[tokio::test]
async fn a_recheck_needs_no_poll_and_tasks_end_with_the_supervisor() {
    let (fixture, supervisor) = Fixture::start().await;
    let rechecks = supervisor.rechecks.clone();
    let mut supervising = Box::pin(supervisor.supervise());
    assert_eq!(supervising.as_mut().now_or_never(), None);
    fixture.configure(10);
    rechecks.add(GROUP);
    assert_eq!(supervising.as_mut().now_or_never(), None);
    assert_eq!(fixture.running().await, [true]);
    drop(supervising);
    assert_eq!(fixture.running().await, [false]);
}

#[tokio::test]
async fn the_observer_needs_no_running_supervisor() {
    let (fixture, supervisor) = Fixture::start().await;
    let mut observer = supervisor.observer();
    let mut positions = || Vec::from_iter(observer.observe().iter().map(|it| it.position));
    assert!(positions().is_empty());
    fixture.configure(10);
    assert_eq!(positions(), [10]);
    fixture.configure(20);
    fixture.store(Bytes::from_static(b"damaged"));
    assert_eq!(positions(), [10], "unreadable settings hide no work");
}

#[tokio::test]
async fn a_failed_visit_is_pending_until_one_succeeds_or_a_pass_skips_it() {
    let (_fixture, mut supervisor) = Fixture::start().await;
    supervisor.poll();
    let round = Round::new("a round", Duration::ZERO, supervisor.leaderships.clone());
    let failed = || Some(Err("broken".to_owned()));
    let passes =
        [(failed(), true), (Some(Ok(())), false), (failed(), true), (None, true), (None, false)];
    let mut steps = 0;
    for (visit, is_pending) in passes {
        let leadership = round.all().remove(0);
        if let Some(result) = visit {
            round.visit(&leadership, ready(result)).await;
        }
        let mut all = Vec::new();
        round.observe(&mut all);
        assert!(std::mem::replace(&mut steps, all[0].position) < steps);
        let error = all.get(1).and_then(|work| work.error.as_deref());
        assert_eq!(error, is_pending.then_some("broken"));
    }
}
