use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_catalog::settings::SettingsRecord;
use stator_consensus::{Member, NodeId, ReplicaId};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, TableStatus};
use stator_storage::disk::CrashDisk;
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::log::{Log, LogOptions};
use stator_storage::partition::Deletion;
use stator_storage::partition::initialise_all;
use stator_storage::partition::spec::list_specs;

use super::*;
use crate::clock::RealClock;
use crate::disk_space::DiskSpace;
use crate::host::NoPeers;
use crate::recorder::NoRecorder;
use crate::runtime::{Executor, Runtime};
use crate::wiring::{BatchSizes, LoopOptions, connect};

const GROUP: GroupId = GroupId(7 << 32);

struct Tokio;

impl Executor for Tokio {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        tokio::time::sleep(duration).boxed()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        tokio::spawn(task);
    }

    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        tokio::task::spawn_blocking(work).map(drop).boxed()
    }
}

/// A node in memory, without peers. Its host and its applier run until it is dropped.
pub(super) struct TestNode(Lifecycle);

impl TestNode {
    pub(super) fn start() -> Self {
        let clock = Arc::new(RealClock);
        let log_options = LogOptions {
            segment_bytes: 1 << 20,
            budget_bytes: 8 << 20,
            pending_bytes: 512 << 10,
            pending_batches: 4096,
            spare_segments: 2,
            salt: 1,
        };
        let (log, _) = Log::open(Arc::new(CrashDisk::new()), &log_options).expect("a new log");
        let node = Arc::new(Resources {
            own: NodeId(1),
            runtime: Runtime { executor: Arc::new(Tokio), clock: clock.clone() },
            engine: Arc::new(MemoryEngine::volatile()),
            log: Arc::new(log),
            replicas: Arc::default(),
            disk_space: Arc::new(DiskSpace::new(None, 0, clock.clone())),
            snapshots: None,
            recorder: Arc::new(NoRecorder),
            fatal: Arc::new(drop),
            batches: BatchSizes::default(),
        });
        let options = LoopOptions {
            consensus: stator_consensus::Config::default(),
            batch_bytes_max: log_options.pending_bytes,
            flush_every: Duration::from_secs(1),
            is_engine_damaged: false,
        };
        let (loops, handles) = connect(&node, &options, Arc::new(NoPeers));
        loops.host.spawn(loops.host_inbox, clock.clone()).expect("a thread");
        loops.applier.spawn(loops.apply_inbox, clock).expect("a thread");
        Self(Lifecycle::new(node, &handles, KnownItems::new(256, [1, 2]), |_| ()))
    }
}

impl std::ops::Deref for TestNode {
    type Target = Lifecycle;

    fn deref(&self) -> &Lifecycle {
        &self.0
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.host.close();
        self.applier.0.close();
    }
}

async fn ensure(lifecycle: &Lifecycle) -> Result<(), String> {
    let table = TableRecord {
        name: "music".to_owned(),
        id: 7,
        status: TableStatus::Creating,
        key_schema: KeySchema::new(
            KeyAttribute { name: "id".to_owned(), key_type: KeyType::S },
            None,
        ),
        created_ms: 0,
        deletion_protection: false,
        partitions: Vec::new(),
        settings: SettingsRecord::default(),
        options: None,
    };
    let partition = PartitionRecord {
        group: GROUP,
        generation: 1,
        first_hash: 0,
        last_hash: u64::MAX,
        members: vec![Member { replica: ReplicaId(1), node: NodeId(1) }],
    };
    lifecycle.create_replica(&table, &partition, true).await
}

/// The groups of another table.
pub(super) const fn group(number: u64) -> GroupId {
    GroupId(9 << 32 | number)
}

/// A replica of a part of it.
pub(super) fn spec(number: u64) -> PartitionSpec {
    let id = KeyAttribute { name: "id".to_owned(), key_type: KeyType::S };
    PartitionSpec {
        group: group(number),
        table_id: 9,
        table_name: "films".to_owned(),
        generation: 1,
        hash_start: number * 10,
        hash_end: number * 10 + 9,
        key_schema: KeySchema::new(id, None),
        region: stator_storage::item::Region::default(),
        members: vec![stator_storage::partition::Member { replica: 1, node: 1 }],
        replica: 1,
    }
}

#[tokio::test]
async fn one_that_cannot_begin_does_not_keep_the_others() {
    let lifecycle = TestNode::start();
    lifecycle.remove_replicas(vec![group(1)]).await.expect("nothing to remove");
    let specs = || (0..4).map(spec).collect::<Vec<_>>();
    let why = lifecycle.create_replicas(specs(), true).await.expect_err("one was removed");
    assert!(why.contains("removed"), "{why}");
    let runs = |number: u64| lifecycle.node.replicas.get(group(number)).is_some();
    assert_eq!([runs(0), runs(1), runs(2), runs(3)], [true, false, true, true]);
    let groups = (0..5).map(group).collect();
    lifecycle.remove_replicas(groups).await.expect("removed, those that were there");
    let specs_left = list_specs(lifecycle.node.engine.as_ref()).expect("specs");
    assert!(specs_left.iter().all(|spec| spec.table_id != 9), "{specs_left:?}");
    lifecycle.create_replicas(specs(), true).await.expect_err("none begins again");
}

fn is_held(lifecycle: &Lifecycle) -> bool {
    let specs = list_specs(lifecycle.node.engine.as_ref()).expect("specs");
    specs.iter().any(|spec| spec.group == GROUP)
}

/// Until the log has heard of the replica.
async fn settled(lifecycle: &Lifecycle) {
    while lifecycle.node.log.mark(GROUP).is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_replica_that_failed_does_not_begin_anew() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    ensure(&lifecycle).await.expect("once is enough");
    settled(&lifecycle).await;
    lifecycle.stop_replica(GROUP, "a test");
    let why = ensure(&lifecycle).await.expect_err("it has failed");
    assert!(why.contains("damaged or lost"), "{why}");
}

#[tokio::test]
async fn a_replica_that_the_log_knows_and_the_engine_lost_does_not_begin_anew() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    let replica = lifecycle.node.replicas.remove(GROUP).expect("it runs");
    let mut deletion = Deletion::new(&[], PartitionSpec::clone(&replica.spec));
    while !deletion.step(lifecycle.node.engine.as_ref(), 100).expect("deleted") {}
    let why = ensure(&lifecycle).await.expect_err("its votes are forgotten");
    assert!(why.contains("damaged or lost"), "{why}");
}

#[tokio::test]
async fn what_is_left_of_replicas_is_deleted_one_after_another() {
    let lifecycle = TestNode::start();
    let engine = lifecycle.node.engine.clone();
    initialise_all(engine.as_ref(), &[(spec(0), None), (spec(1), None)]).expect("begun");
    let left =
        || list_specs(engine.as_ref()).expect("specs").iter().filter(|it| it.table_id == 9).count();
    let turn = lifecycle.deletion_lock.lock().await;
    for number in 0..2 {
        lifecycle.delete_in_background(Deletion::new(&[], spec(number)));
    }
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!(left(), 2, "another has its turn");
    drop(turn);
    while left() > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn what_is_removed_leaves_nothing_and_is_never_made_again() {
    for is_failed in [false, true] {
        let lifecycle = TestNode::start();
        ensure(&lifecycle).await.expect("made");
        settled(&lifecycle).await;
        if is_failed {
            lifecycle.stop_replica(GROUP, "a test");
        }
        assert!(is_held(&lifecycle));
        lifecycle.remove_replicas(vec![GROUP]).await.expect("removed");
        lifecycle.remove_replicas(vec![GROUP]).await.expect("removed before");
        assert!(!is_held(&lifecycle), "failed: {is_failed}");
        assert!(lifecycle.node.replicas.failures().is_empty());
        ensure(&lifecycle).await.expect_err("it was removed");
    }
}

#[tokio::test]
async fn what_is_removed_before_it_was_made_is_never_made() {
    let lifecycle = TestNode::start();
    lifecycle.remove_replicas(vec![GROUP]).await.expect("nothing to remove");
    ensure(&lifecycle).await.expect_err("an order that came late");
}

#[tokio::test]
async fn data_are_kept_until_the_log_knows_that_they_go() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    // Nobody tells the log any more.
    lifecycle.host.close();
    let why = lifecycle.remove_replicas(vec![GROUP]).await.expect_err("it has not synced it");
    assert!(why.contains("the log"), "{why}");
    assert!(is_held(&lifecycle));
}

#[tokio::test]
async fn what_cannot_be_applied_just_now_holds_up_no_other_replica() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let hold = move |_: Option<&_>| {
        // Its other side is dropped.
        let _ = wait.recv();
    };
    let (group, act) = (GROUP, Box::new(hold));
    lifecycle.applier.0.push(ApplyEvent::With { group, act });
    let patience = Duration::from_secs(60);
    let removed = tokio::time::timeout(patience, lifecycle.remove_replicas(vec![GROUP])).await;
    removed.expect("it comes to an end").expect_err("something may still be applied to it");
    assert!(is_held(&lifecycle));
    lifecycle.create_replicas(vec![spec(0)], true).await.expect("another one begins");
    drop(go_on);
    lifecycle.remove_replicas(vec![GROUP]).await.expect("removed");
    assert!(!is_held(&lifecycle));
}
