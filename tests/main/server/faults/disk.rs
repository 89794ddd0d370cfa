//! A corrupt item or a full disk on one node must not affect the other nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use stator_model::api::{GetItem, PutItem};
use stator_model::error::Applied;
use stator_model::key::Key;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType};
use stator_model::{Answer, AttributeValue, EncodedItem, ErrorKind, Item};
use stator_server::config::ByteSize;
use stator_storage::engine::Batch;
use stator_storage::key::item_key;
use stator_storage::machine::GroupId;
use stator_storage::partition::spec::list_specs;
use stator_test_support::wait::Wait;
use tokio::time::{Instant, sleep};

use crate::in_process::{Cluster, TEST_TIMEOUT, call, get, put};
use crate::server::faults::unresponsive_node::leader;
use crate::server::support::engine::open_engine;
use stator_test_support::small_disk::SmallDisk;

const TABLE: &str = "music";

fn key_of(id: &str) -> Item {
    Item::from([("id".to_owned(), AttributeValue::from(id))])
}

/// Flips a bit of a stored item in the engine of a stopped node. Returns the item's group and
/// engine key.
pub(crate) fn damage(cluster: &Cluster, number: usize, table: &str, id: &str) -> (GroupId, Bytes) {
    change(cluster, number, table, id, |_, value| {
        let mut value = value.to_vec();
        *value.last_mut().expect("it has bytes") ^= 1;
        value.into()
    })
}

/// Rewrites a stored item in the engine of a stopped node. Returns the item's group and engine key.
pub(crate) fn change(
    cluster: &Cluster,
    number: usize,
    table: &str,
    id: &str,
    change: impl FnOnce(&[u8], Bytes) -> Bytes,
) -> (GroupId, Bytes) {
    let schema = KeySchema::new(KeyAttribute { name: "id".into(), key_type: KeyType::S }, None);
    let key = Key::of_item(&schema, &key_of(id)).expect("a key");
    let engine = open_engine(&cluster.config(number).data_dir);
    let specs = list_specs(engine.as_ref()).expect("its replicas");
    let owner = specs.iter().find(|spec| &*spec.table_name == table && spec.owns(key.hash()));
    let owner = owner.expect("the replica is there");
    let engine_key = item_key(owner.table_id, &key);
    let value = engine.get(&engine_key).expect("read").expect("the item is there");
    let mut batch = Batch::default();
    batch.put(engine_key.clone(), change(&engine_key, value));
    engine.write(&batch).expect("written");
    engine.flush().expect("flushed");
    (owner.group, engine_key)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_item_stops_only_its_replica() {
    let mut cluster = Cluster::start(3, |config| config.table_partitions = 4).await;
    cluster.create_table(TABLE).await;
    for n in 0..40 {
        put(&cluster.node(0), TABLE, &n.to_string(), &format!("value {n}")).await;
    }
    cluster.wait_equal().await;
    cluster.crash(2).await;

    let (group, engine_key) = damage(&cluster, 2, TABLE, "17");
    cluster.restart(2).await;
    let node = cluster.node(2);
    // An eventually consistent read uses the local replica, which detects the corruption and stops.
    let wait = Wait::start();
    let reason = loop {
        let read = GetItem { table_name: TABLE.into(), key: key_of("17"), ..GetItem::default() };
        if let Ok(Answer::GetItem(answer)) = call(&node, read).await {
            let item = answer.item.expect("it was put").decode().expect("an item");
            assert_eq!(item.get("value").and_then(|value| value.as_s()), Some("value 17"));
        }
        let stopped = node.unready().into_iter().find(|why| why.contains("has stopped"));
        if let Some(reason) = stopped {
            break reason;
        }
        wait.again("the corruption was not detected").await;
    };
    let hex: String = engine_key.iter().map(|byte| format!("{byte:02x}")).collect();
    assert!(reason.contains(&format!("group {}", group.0)), "{reason}");
    assert!(reason.contains(&hex) && reason.contains("checksum"), "{reason}");
    // Other nodes serve the stopped partition, and this node's other replicas keep running.
    for n in 0..40 {
        assert_eq!(get(&node, TABLE, &n.to_string()).await, Some(format!("value {n}")));
        put(&node, TABLE, &n.to_string(), "new").await;
    }
    assert_eq!(node.unready().iter().filter(|why| why.contains("has stopped")).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_is_full_is_caught_up_later() {
    let Some(disk) = SmallDisk::mount(128) else { return };
    let cluster = Cluster::start(3, |config| {
        config.log_budget = ByteSize::mib(32);
        config.min_free = ByteSize::mib(8);
        if config.data_dir.ends_with("2") {
            config.data_dir = disk.path().join("data");
        }
    })
    .await;
    cluster.create_table(TABLE).await;
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let writer = tokio::spawn({
        let (node, stop, done) = (cluster.node(0), stop.clone(), done.clone());
        async move {
            while !stop.load(Ordering::Relaxed) {
                let n = done.load(Ordering::Relaxed);
                put(&node, TABLE, &format!("song {n}"), &n.to_string().repeat(1000)).await;
                done.store(n + 1, Ordering::Relaxed);
            }
        }
    });
    let wait_for_writes = async |count: usize| {
        let from = done.load(Ordering::Relaxed);
        while done.load(Ordering::Relaxed) < from + count {
            // Each put has a deadline. One for all of them would depend on the machine's speed.
            assert!(!writer.is_finished(), "writes have stalled");
            sleep(Duration::from_millis(10)).await;
        }
    };
    wait_for_writes(50).await;
    disk.fill();
    wait_for_writes(500).await;
    let unready = cluster.node(2).unready();
    assert!(
        !unready.iter().any(|why| why.contains("failed") || why.contains("stopped")),
        "{unready:?}"
    );
    disk.free_space();
    wait_for_writes(50).await;
    stop.store(true, Ordering::Relaxed);
    writer.await.expect("written");
    cluster.wait_equal().await;
    let count = done.load(Ordering::Relaxed);
    for n in [0, 49, count / 2, count - 1] {
        assert_eq!(
            get(&cluster.node(2), TABLE, &format!("song {n}")).await,
            Some(n.to_string().repeat(1000))
        );
    }
    drop(cluster);
}

/// The error when a majority of a partition's replicas are out of space.
const MAJORITY_FULL: &str = "A majority of the partition's replicas cannot take writes: their disks or logs are nearly full. Reads continue.";

/// Puts the value `n`, and returns whether that succeeded. A failure must be `MAJORITY_FULL`, with
/// nothing applied.
async fn try_put(node: &stator_server::Node, n: usize) -> bool {
    let mut item = key_of("song");
    item.insert("value".to_owned(), AttributeValue::from(n.to_string()));
    let item = EncodedItem::encode(&item);
    let put = PutItem { table_name: TABLE.into(), item, ..PutItem::default() };
    let Err(error) = call(node, put).await else { return true };
    assert_eq!((error.kind(), error.applied()), (ErrorKind::Throttling, Applied::No), "{error}");
    assert_eq!(error.message(), MAJORITY_FULL);
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_followers_are_full_refuses_before_anything_is_proposed() {
    let disks = [(); 3].map(|()| SmallDisk::mount(128));
    let [Some(first), Some(second), Some(third)] = disks else { return };
    let disks = [first, second, third];
    let cluster = Cluster::start(3, |config| {
        config.log_budget = ByteSize::mib(32);
        config.min_free = ByteSize::mib(8);
        let number = (0..3).find(|number| config.data_dir.ends_with(number.to_string()));
        config.data_dir = disks[number.expect("one of three")].path().join("data");
    })
    .await;
    cluster.create_table(TABLE).await;
    put(&cluster.node(0), TABLE, "song", "early").await;
    cluster.wait_equal().await;
    let at = leader(&cluster).await;
    let node = cluster.node(at);
    let [one, other] = [(at + 1) % 3, (at + 2) % 3];

    // With less than half of `min_free` left, a follower accepts no entries. The other two nodes
    // are a majority.
    disks[one].fill_to(3 << 20);
    let until = Instant::now() + Duration::from_secs(1);
    let mut n = 0;
    while Instant::now() < until {
        assert!(try_put(&node, n).await, "a majority has space");
        n += 1;
    }
    // With more than half of `min_free` left, a follower still accepts the entries sent before the
    // leader learns that it is full.
    disks[other].fill_to(6 << 20);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while try_put(&node, n).await {
        assert!(Instant::now() < deadline, "the leader still accepts writes");
        n += 1;
    }
    disks[other].fill_to(3 << 20);
    for number in [at, one, other] {
        assert!(!try_put(&cluster.node(number), n).await, "every node must refuse the write");
        assert_eq!(get(&node, TABLE, "song").await, Some((n - 1).to_string()));
    }

    disks[one].free_space();
    let wait = Wait::start();
    while !try_put(&node, n).await {
        wait.again("writes still fail after space was freed").await;
    }
    disks[other].free_space();
    drop(node);
    cluster.wait_equal().await;
    drop(cluster);
}
