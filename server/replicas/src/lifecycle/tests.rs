mod forgotten;
mod reopening;
mod returning;

use std::thread::JoinHandle;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_catalog::settings::SettingsRecord;
use stator_consensus::{Member, NodeId, ReplicaId};
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, TableStatus};
use stator_storage::disk::{Crash, CrashDisk};
use stator_storage::engine::memory::MemoryEngine;
use stator_storage::log::{Log, LogOptions};
use stator_storage::partition::Deletion;
use stator_storage::partition::initialise_all;
use stator_storage::partition::spec::list_specs;

use super::*;
use crate::clock::RealClock;
use crate::disk_space::DiskSpace;
use crate::host::{NoPeers, Outbound};
use crate::inventory::Inventory;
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

/// A node in memory, by default without peers. Its host and its applier run until it is dropped.
pub(crate) struct TestNode {
    lifecycle: Arc<Lifecycle>,
    pub(super) engine: Arc<MemoryEngine>,
    pub(super) disk: CrashDisk,
    threads: Vec<JoinHandle<()>>,
}

impl TestNode {
    pub(crate) fn start() -> Self {
        Self::start_on(Arc::new(MemoryEngine::volatile()))
    }

    pub(super) fn start_on(engine: Arc<MemoryEngine>) -> Self {
        Self::open(engine, CrashDisk::new())
    }

    pub(crate) fn resources(&self) -> Arc<Resources> {
        self.node.clone()
    }

    /// A copy of what the log has synced.
    pub(super) fn synced_log(&self) -> CrashDisk {
        self.disk.crash(Crash::LoseAll)
    }

    /// Cuts the power, and starts the node again.
    pub(super) fn restart(self) -> Self {
        let disk = self.synced_log();
        self.restart_with(disk)
    }

    /// Like [`TestNode::restart`], with an earlier copy of the log.
    pub(super) fn restart_with(self, disk: CrashDisk) -> Self {
        Self::open(self.stop(), disk)
    }

    /// Cuts the power, and returns what the engine has flushed.
    pub(super) fn stop(mut self) -> Arc<MemoryEngine> {
        let (engine, threads) = (self.engine.clone(), std::mem::take(&mut self.threads));
        drop(self);
        threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
        engine.crash(engine.unflushed() as u64);
        engine
    }

    fn open(engine: Arc<MemoryEngine>, disk: CrashDisk) -> Self {
        Self::open_as(
            NodeId(1),
            Arc::new(NoPeers),
            stator_consensus::Config::default(),
            engine,
            disk,
        )
    }

    pub(super) fn open_as(
        own: NodeId,
        outbound: Arc<dyn Outbound>,
        consensus: stator_consensus::Config,
        engine: Arc<MemoryEngine>,
        disk: CrashDisk,
    ) -> Self {
        let clock = Arc::new(RealClock);
        let log_options = LogOptions {
            segment_bytes: 1 << 20,
            budget_bytes: 8 << 20,
            pending_bytes: 512 << 10,
            pending_batches: 4096,
            spare_segments: 2,
            salt: 1,
        };
        let (log, recovery) = Log::open(Arc::new(disk.clone()), &log_options).expect("a log");
        let inventory = Inventory::take(engine.as_ref(), &recovery).expect("an inventory");
        let node = Arc::new(Resources {
            own,
            runtime: Runtime { executor: Arc::new(Tokio), clock: clock.clone() },
            engine: engine.clone(),
            log: Arc::new(log),
            replicas: Arc::default(),
            disk_space: Arc::new(DiskSpace::new(None, 0, clock.clone())),
            snapshots: Some(crate::snapshots::tests::open(&CrashDisk::new())),
            recorder: Arc::new(NoRecorder),
            fatal: Arc::new(drop),
            batches: BatchSizes::default(),
            dir_guard: Arc::new(()),
        });
        let options = LoopOptions {
            consensus,
            batch_bytes_max: log_options.pending_bytes,
            flush_every: Duration::from_secs(1),
            is_engine_damaged: false,
        };
        let (loops, handles) = connect(&node, &options, outbound);
        let threads = vec![
            loops.host.spawn(loops.host_inbox, clock.clone()).expect("a thread"),
            loops.applier.spawn(loops.apply_inbox, clock).expect("a thread"),
        ];
        let lifecycle = Lifecycle::new(node, &handles, KnownItems::new(256, [1, 2]), |_| ());
        lifecycle.resume(inventory, false);
        Self { lifecycle: lifecycle.into(), engine, disk, threads }
    }
}

impl std::ops::Deref for TestNode {
    type Target = Arc<Lifecycle>;

    fn deref(&self) -> &Arc<Lifecycle> {
        &self.lifecycle
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.host.close();
        self.applier.0.close();
    }
}

pub(crate) async fn wait_for(what: &str, holds: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(tokio::time::Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A table whose only partition is [`GROUP`], with one replica on node 1.
fn music(status: TableStatus) -> TableRecord {
    let partition = PartitionRecord {
        group: GROUP,
        generation: 1,
        first_hash: 0,
        last_hash: u64::MAX,
        members: vec![Member { replica: ReplicaId(1), node: NodeId(1) }],
        learners: Vec::new(),
        version: 0,
        shrinks_to: None,
    };
    TableRecord {
        name: "music".to_owned(),
        id: 7,
        status,
        key_schema: KeySchema::new(
            KeyAttribute { name: "id".to_owned(), key_type: KeyType::S },
            None,
        ),
        created_ms: 0,
        deletion_protection: false,
        partitions: vec![partition],
        settings: SettingsRecord::default(),
        options: Default::default(),
        copies: None,
        lineage: Default::default(),
        vectors: None,
    }
}

async fn ensure(lifecycle: &Lifecycle) -> Result<(), String> {
    let table = music(TableStatus::Creating);
    lifecycle.create_replica(&table, &table.partitions[0], true).await
}

/// Returns the group id of partition `number` of the test table `films`.
pub(crate) const fn group(number: u64) -> GroupId {
    GroupId(9 << 32 | number)
}

/// Describes the only replica of partition `number` of the test table `films`.
pub(crate) fn spec(number: u64) -> PartitionSpec {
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
        vectors: None,
    }
}

#[tokio::test]
async fn a_refused_replica_does_not_block_the_creation_of_others() {
    let lifecycle = TestNode::start();
    lifecycle.remove_replicas(vec![founder(group(1))]).await.expect("nothing to remove");
    let specs = || (0..4).map(spec).map(founding).collect::<Vec<_>>();
    let why = lifecycle.create_replicas(specs(), true).await.expect_err("one was removed");
    assert!(why.contains("removed"), "{why}");
    let runs = |number: u64| lifecycle.node.replicas.get(group(number)).is_some();
    assert_eq!([runs(0), runs(1), runs(2), runs(3)], [true, false, true, true]);
    let groups = (0..5).map(group).map(founder).collect();
    lifecycle.remove_replicas(groups).await.expect("removed, those that were there");
    let specs_left = list_specs(lifecycle.node.engine.as_ref()).expect("specs");
    assert!(specs_left.iter().all(|spec| spec.table_id != 9), "{specs_left:?}");
    lifecycle.create_replicas(specs(), true).await.expect_err("no replica should be recreated");
}

pub(crate) const fn founding(spec: PartitionSpec) -> NewReplica {
    NewReplica { spec, has_founders: true, is_split: false }
}

const fn founder(group: GroupId) -> ReplicaName {
    ReplicaName { group, added_at: 0 }
}

fn is_held(lifecycle: &Lifecycle) -> bool {
    let specs = list_specs(lifecycle.node.engine.as_ref()).expect("specs");
    specs.iter().any(|spec| spec.group == GROUP)
}

/// Waits until the log has a record of the replica.
async fn settled(lifecycle: &Lifecycle) {
    while lifecycle.node.log.mark(GROUP).is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_failed_replica_is_not_recreated() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    ensure(&lifecycle).await.expect("a repeated creation should succeed");
    settled(&lifecycle).await;
    lifecycle.stop_replica(GROUP, "a test");
    let why = ensure(&lifecycle).await.expect_err("it has failed");
    assert!(why.contains("damaged or lost"), "{why}");
}

#[tokio::test]
async fn a_replica_that_is_only_in_the_log_is_not_recreated() {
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
async fn removed_replicas_are_deleted_one_at_a_time() {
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
    assert_eq!(left(), 2, "another deletion holds the lock");
    drop(turn);
    while left() > 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_removed_replica_leaves_no_data_and_is_never_recreated() {
    for is_failed in [false, true] {
        let lifecycle = TestNode::start();
        ensure(&lifecycle).await.expect("made");
        settled(&lifecycle).await;
        if is_failed {
            lifecycle.stop_replica(GROUP, "a test");
        }
        assert!(is_held(&lifecycle));
        lifecycle.remove_replicas(vec![founder(GROUP)]).await.expect("removed");
        lifecycle.remove_replicas(vec![founder(GROUP)]).await.expect("removed before");
        assert!(!is_held(&lifecycle), "failed: {is_failed}");
        assert!(lifecycle.node.replicas.failures().is_empty());
        ensure(&lifecycle).await.expect_err("it was removed");
    }
}

#[tokio::test]
async fn a_replica_removed_before_its_creation_is_never_created() {
    let lifecycle = TestNode::start();
    lifecycle.remove_replicas(vec![founder(GROUP)]).await.expect("nothing to remove");
    ensure(&lifecycle).await.expect_err("an order that came late");
}

#[tokio::test]
async fn a_missed_replica_of_a_closing_table_is_created_but_only_once() {
    let node = TestNode::start();
    let tables = [music(TableStatus::Deleting)];
    node.create_missed_replicas(&tables).await;
    assert!(node.node.replicas.get(GROUP).is_some(), "its partition needs a quorum to close");
    node.remove_replicas(vec![founder(GROUP)]).await.expect("removes");
    node.create_missed_replicas(&tables).await;
    assert!(node.node.replicas.get(GROUP).is_none());
}

#[tokio::test]
async fn data_is_kept_until_the_tombstone_is_synced() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    // Close the host's mailbox, so that the tombstone never reaches the log.
    lifecycle.host.close();
    let why = lifecycle
        .remove_replicas(vec![founder(GROUP)])
        .await
        .expect_err("the tombstone is not synced");
    assert!(why.contains("the log"), "{why}");
    assert!(is_held(&lifecycle));
}

#[tokio::test]
async fn a_removal_that_waits_for_the_applier_blocks_no_other_replica() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let hold = move |_: Option<&_>| {
        // Blocks until the sender is dropped.
        let _ = wait.recv();
    };
    let (group, act) = (GROUP, Box::new(hold));
    lifecycle.applier.0.push(ApplyEvent::With { group, act });
    let patience = Duration::from_secs(60);
    let removed =
        tokio::time::timeout(patience, lifecycle.remove_replicas(vec![founder(GROUP)])).await;
    removed.expect("the removal should return").expect_err("something may still be applied to it");
    assert!(is_held(&lifecycle));
    lifecycle
        .create_replicas(vec![founding(spec(0))], true)
        .await
        .expect("another replica should start");
    drop(go_on);
    lifecycle.remove_replicas(vec![founder(GROUP)]).await.expect("removed");
    assert!(!is_held(&lifecycle));
}

#[tokio::test]
async fn a_finished_deletion_survives_the_loss_of_unflushed_writes() {
    let engine = Arc::new(MemoryEngine::new());
    let lifecycle = TestNode::start_on(engine.clone());
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    lifecycle.remove_replicas(vec![founder(GROUP)]).await.expect("removed");
    engine.crash(engine.unflushed() as u64);
    assert!(!is_held(&lifecycle));
}

#[tokio::test]
async fn a_replica_whose_data_is_older_than_its_log_is_not_a_complete_copy() {
    let lifecycle = TestNode::start();
    ensure(&lifecycle).await.expect("made");
    settled(&lifecycle).await;
    let running = lifecycle.node.replicas.get(GROUP).expect("it runs");
    assert!(lifecycle.node.is_complete(&running));
    // The same readable data, with an applied index before the start of the log, as after a lost
    // snapshot.
    let behind = crate::Replica {
        spec: running.spec.clone(),
        view: Arc::default(),
        data: running.data.clone(),
        host: running.host.clone(),
        compared: crate::comparison::Compared::default(),
        deferred: Default::default(),
        calls: Default::default(),
        feeds: Default::default(),
        locks: Arc::default(),
    };
    assert!(!lifecycle.node.is_complete(&behind));
}
