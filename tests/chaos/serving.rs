//! Checks that every node serves again soon after each fault, without help.
//!
//! Each node has a small disk and a small log, and clients overwrite the same items repeatedly. So
//! after a few seconds of absence a node needs snapshots, and the logs and disks fill up. Faults
//! happen one at a time. After the end of a fault, every node must answer reads and writes of every
//! partition within [`AGAIN`], and its replicas must be complete and current. The writers slow down
//! after half of that time.
//!
//! It mounts file systems in memory, which needs root. Otherwise `cargo test` ignores it, and a long
//! run fails.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use stator::{Client, GrpcTransport, KeyType, RetryPolicy};
use stator_sim::rng::Rng;
use stator_test_support::keys::key_per_partition;
use stator_test_support::process::PATIENCE;
use tokio::time::{Instant, sleep, timeout};

use crate::PARTITIONS;
use crate::cluster::Cluster;
use crate::replicas::verify;

/// How long a node may take to serve again.
const AGAIN: Duration = Duration::from_secs(30);
const TABLE: &str = "serving";
const NODES: usize = 3;
/// The number of writers, each with its own items, and the size of an item.
const WRITERS: usize = 16;
const ITEM_BYTES: usize = 20_000;
/// All items together use 1 / `DISK_PART` of a node's disk. The engine needs the rest to rewrite
/// them, and for a snapshot.
const DISK_PART: u64 = 8;
/// The maximum number of entries by which a current replica may lag under load.
const BEHIND_MAX: u64 = 1000;

/// The faults of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    /// Kill the node, and restart it at the end.
    Kill,
    /// Pause the node.
    Pause,
    /// Kill all nodes, and restart them at the end.
    Outage,
    /// Block all traffic between the node and the others.
    Isolate,
    /// Rebuild the node's engine, kill the node during that, and restart it at once.
    Rebuild,
    /// Fill the node's disk completely, and free it at the end.
    FullDisk,
}

const HARMS: [Harm; 6] =
    [Harm::Kill, Harm::Rebuild, Harm::FullDisk, Harm::Pause, Harm::Outage, Harm::Isolate];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    harm: Harm,
    node: usize,
    for_ms: u64,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of node {} for {} ms", self.harm, self.node + 1, self.for_ms)
    }
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    /// The size of each node's disk, in MiB.
    pub(crate) disk_mib: u64,
    /// How long to cause faults. `None` for one fault of each kind.
    pub(crate) time: Option<Duration>,
    pub(crate) seed: u64,
}

impl Run {
    /// A short run for `cargo test`.
    pub(crate) const SHORT: Self = Self { disk_mib: 400, time: None, seed: 1 };

    /// Returns the faults: each kind in turn, on random nodes and for random times.
    fn steps(self) -> impl Iterator<Item = Step> {
        let mut rng = Rng::new(self.seed);
        let (for_min, for_max) = if self.time.is_some() { (2_000, 12_000) } else { (1_500, 3_000) };
        let count = if self.time.is_some() { usize::MAX } else { HARMS.len() };
        HARMS.into_iter().cycle().take(count).map(move |harm| Step {
            harm,
            node: rng.index(NODES),
            for_ms: rng.between(for_min, for_max),
        })
    }
}

/// Runs the test.
///
/// # Errors
/// Which node does not serve in time, and after which fault.
pub(crate) async fn run(run: Run, dir: &Path) -> Result<(), String> {
    let mut cluster = Cluster::start_on_small_disks(dir, NODES, run.disk_mib).await?;
    let client = Client::connect(cluster.endpoints()).expect("endpoints");
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    create.partitions(PARTITIONS).timeout(PATIENCE).send().await.map_err(|it| it.to_string())?;
    client.wait_until_active(TABLE).await.map_err(|error| error.to_string())?;
    let items = (run.disk_mib << 20) / DISK_PART / (WRITERS * ITEM_BYTES) as u64;
    let load = Traffic::start(&cluster.endpoints(), items);
    let (begun, mut longest) = (Instant::now(), Duration::ZERO);
    let mut count = 0;
    for step in run.steps() {
        if run.time.is_some_and(|time| begun.elapsed() >= time) {
            break;
        }
        let written = load.written.load(Ordering::Relaxed);
        inject_fault(&mut cluster, step).await?;
        let ended = Instant::now();
        let mut served = all_serve(&cluster, ended + AGAIN / 2).await;
        if served.is_err() {
            // The log holds only a few seconds of these writes. A node that installs snapshots more
            // slowly needs one after another, because a leader does not wait for it.
            println!("  the writers slow down");
            load.is_slow.store(true, Ordering::Relaxed);
            served = all_serve(&cluster, ended + AGAIN).await;
            load.is_slow.store(false, Ordering::Relaxed);
        }
        let took = ended.elapsed();
        let more = load.written.load(Ordering::Relaxed) - written;
        println!("  {step}: all serve after {took:.1?}, {more} writes since it began");
        served.map_err(|why| format!("{AGAIN:?} after {step}: {why}"))?;
        cluster.check_nodes().await?;
        longest = longest.max(took);
        count += 1;
    }
    load.stop().await;
    verify(dir, &cluster.endpoints(), PARTITIONS as usize)?;
    cluster.stop_all().await?;
    println!("  {count} faults; every node served again within {longest:.1?}");
    Ok(())
}

async fn inject_fault(cluster: &mut Cluster, step: Step) -> Result<(), String> {
    let Step { harm, node, for_ms } = step;
    let time = Duration::from_millis(for_ms);
    let others = (0..NODES).filter(|other| *other != node);
    let ways: Vec<_> = others.flat_map(|other| [(node, other), (other, node)]).collect();
    match harm {
        Harm::Kill => {
            cluster.kill(node).await;
            sleep(time).await;
            cluster.run(node);
        }
        Harm::Pause => {
            cluster.signal(node, Signal::STOP);
            sleep(time).await;
            cluster.signal(node, Signal::CONT);
        }
        Harm::Outage => {
            (0..NODES).for_each(|node| cluster.signal(node, Signal::KILL));
            for node in 0..NODES {
                cluster.kill(node).await;
            }
            sleep(time / 4).await;
            (0..NODES).for_each(|node| cluster.run(node));
        }
        Harm::Isolate => {
            ways.iter().for_each(|(from, to)| cluster.way(*from, *to).hold());
            sleep(time).await;
            ways.iter().for_each(|(from, to)| cluster.way(*from, *to).release());
        }
        Harm::Rebuild => {
            cluster.kill(node).await;
            cluster.rebuild(node);
            sleep(time / 4).await;
            cluster.kill(node).await;
            cluster.run(node);
        }
        Harm::FullDisk => {
            let disk = cluster.disk(node).ok_or("the nodes have no disks of their own")?;
            disk.fill();
            let until = Instant::now() + time;
            while Instant::now() < until {
                // Also fill the space that the node frees.
                sleep(Duration::from_millis(200)).await;
                disk.fill();
            }
            disk.free_space();
        }
    }
    Ok(())
}

/// Waits until every node serves everything.
async fn all_serve(cluster: &Cluster, deadline: Instant) -> Result<(), String> {
    let keys = key_per_partition(PARTITIONS);
    for (node, endpoint) in cluster.endpoints().into_iter().enumerate() {
        while let Err(why) = serves(&endpoint, node, &keys).await {
            if Instant::now() >= deadline {
                return Err(format!("node {} does not serve: {why}", node + 1));
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Checks that a node answers a write and a read of each partition, and that its replicas are
/// complete and current.
async fn serves(endpoint: &str, node: usize, keys: &[String]) -> Result<(), String> {
    let transport = GrpcTransport::builder().endpoint(endpoint).direct(false).build();
    let transport = transport.expect("an endpoint");
    let client = Client::builder(transport.clone());
    let client = client.retry(RetryPolicy::never()).timeout(Duration::from_secs(2)).build();
    for key in keys {
        let put = client.put_item().table_name(TABLE).item("id", key.clone());
        put.send().await.map_err(|error| format!("a write of {key}: {error}"))?;
        let get = client.get_item().table_name(TABLE).key("id", key.clone()).consistent_read(true);
        get.send().await.map_err(|error| format!("a read of {key}: {error}"))?;
    }
    let description = timeout(Duration::from_secs(2), transport.describe_cluster()).await;
    let description = description.map_err(|_| "it does not describe the cluster")?;
    let own = node as u64 + 1;
    for partition in description.map_err(|error| error.to_string())?.partitions {
        let name = format!("partition {} of {}", partition.group, partition.table_name);
        if partition.leader_node_id.is_none() {
            return Err(format!("{name} has no leader"));
        }
        let replica = partition.replicas.iter().find(|replica| replica.node_id == own);
        let replica = replica.ok_or_else(|| format!("{name} has no replica there"))?;
        if replica.lacking || replica.behind.is_none_or(|behind| behind > BEHIND_MAX) {
            return Err(format!("its replica of {name} is not current: {replica:?}"));
        }
    }
    Ok(())
}

/// Writers that overwrite their items until they are stopped.
struct Traffic {
    stop: Arc<AtomicBool>,
    is_slow: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Traffic {
    fn start(endpoints: &[String], items: u64) -> Self {
        let (stop, written) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let client = Client::connect(endpoints.to_vec()).expect("endpoints");
        let is_slow = Arc::<AtomicBool>::default();
        let task = |writer| {
            let is_slow = is_slow.clone();
            let (client, stop, written) = (client.clone(), stop.clone(), written.clone());
            tokio::spawn(async move {
                let mut rng = Rng::new(writer as u64);
                while !stop.load(Ordering::Relaxed) {
                    if is_slow.load(Ordering::Relaxed) {
                        sleep(Duration::from_millis(500)).await;
                    }
                    let id = format!("{writer}-{}", rng.below(items));
                    // Random bytes, because compressible ones would not fill the disk.
                    let value: Vec<u8> = (0..ITEM_BYTES / 8)
                        .flat_map(|_| rng.below(u64::MAX).to_le_bytes())
                        .collect();
                    let put = client.put_item().table_name(TABLE).item("id", id);
                    let put = put.item("value", stator::AttributeValue::B(value.into()));
                    match put.timeout(Duration::from_secs(2)).send().await {
                        Ok(_) => drop(written.fetch_add(1, Ordering::Relaxed)),
                        // The write was refused or failed.
                        Err(_) => sleep(Duration::from_millis(20)).await,
                    }
                }
            })
        };
        Self { tasks: (0..WRITERS).map(task).collect(), stop, is_slow, written }
    }

    async fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("writers do not panic");
        }
    }
}
