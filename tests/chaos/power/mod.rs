//! Cuts the power of all nodes at once, while they flush, merge, install a snapshot or split.
//!
//! The nodes run `fjall` on a [`disk`] that loses what was not synced. The callers, the bank and the
//! growing table run as in other rounds. A [`Churn`] keeps the engines busy. [`names`] checks the
//! syncs of directories, which ext4 does not need.

mod disk;
pub(crate) mod names;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use stator::Client;
use stator_sim::rng::Rng;
use stator_test_support::wait::PATIENCE;
use stator_test_workload::call_log::CallLog;
use stator_test_workload::callers::{self, Callers, TABLE};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::disk::{LoopDisk, Switch};
use crate::bank::{Bank, connect, persist};
use crate::cluster::Cluster;
use crate::growth::{Growth, SPLIT_SIZE};
use crate::{CALL, PARTITIONS, check_history, close_bank};

const NODES: usize = 3;
/// How often a round cuts the power at each kind of moment.
const CUTS: usize = 3;
const CHURN_KEYS: usize = 64;
const CHURN_WRITERS: usize = 4;
const CHURN_BYTES: usize = 100 << 10;
/// So many of its puts exceed the budget of a log.
const PUTS_FOR_SNAPSHOT: u64 = 500;
/// The errors that show a loss. A node may notice it itself, and refuse to start.
const LOSSES: [&str; 3] = [" has version ", " is an old copy", ", which is not in the log"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Moment {
    Any,
    Flush,
    Merge,
    Snapshot,
    Split,
}

/// Runs a round. With `skips_syncs`, the nodes do not sync their logs, so it must fail.
pub(crate) async fn round(seed: u64, skips_syncs: bool, dir: &Path) -> Result<(), String> {
    let mut disks = Vec::new();
    for node in 1..=NODES {
        let disk = LoopDisk::create(&dir.join(format!("disk-{node}")))?;
        // The node finds its usual directory, which leads to the disk.
        let data = disk.path.join("data");
        fs::create_dir(&data).expect("a directory");
        std::os::unix::fs::symlink(data, dir.join(format!("node-{node}"))).expect("a link");
        disks.push(disk);
    }
    let mut cluster =
        Cluster::start_with_flags(None, dir, NODES, &["--split-size", SPLIT_SIZE]).await?;
    let (endpoints, call_log) = (cluster.endpoints(), CallLog::new());
    callers::create(&endpoints, PARTITIONS).await;
    let callers = Callers::start(&endpoints, seed, Duration::from_millis(20), &call_log);
    let survived = async {
        let (bank, growth) = (Bank::open(&endpoints, seed).await?, Growth::start(&endpoints));
        let (churn, mut rng) = (Churn::start(&endpoints, seed), Rng::new(seed));
        let kinds = [Moment::Any, Moment::Flush, Moment::Merge, Moment::Snapshot, Moment::Split];
        let mut moments = kinds.repeat(CUTS);
        rng.shuffle(&mut moments);
        (0..NODES).for_each(|node| cluster.set_faults(node, |it| it.skips_syncs = skips_syncs));
        for moment in if skips_syncs { vec![Moment::Any; CUTS] } else { moments } {
            let switches = disks.iter().map(LoopDisk::switch).collect::<Result<_, _>>()?;
            sleep(Duration::from_millis(rng.between(500, 2_000))).await;
            await_moment(&mut cluster, &churn, moment, &mut rng).await?;
            // The processes end first, or they would see their disks fail.
            (0..NODES).for_each(|node| cluster.signal(node, Signal::KILL));
            Switch::cut_all(switches)?;
            let answered = churn.answered();
            churn.pause(true);
            let failed = |why| format!("after a power cut at the moment {moment:?}: {why}");
            restart(&mut cluster, &disks).await.map_err(failed)?;
            churn.check(&answered).await.map_err(failed)?;
            churn.pause(false);
            println!("  {moment:?}: all {} answered puts are there", churn.puts.load(SeqCst));
        }
        drop(churn);
        callers.are_served().await?;
        close_bank(Some(bank), dir).await?;
        growth.finish().await
    };
    let survived = survived.await;
    callers.stop().await;
    println!("  {}", check_history(dir, &endpoints, call_log, survived).await?);
    cluster.check_nodes().await?;
    cluster.stop_all().await
}

/// The first line that shows a loss, in the error of a round or in the logs of its nodes.
pub(crate) fn find_loss(error: &str, dir: &Path) -> Option<String> {
    let log = |node| fs::read_to_string(dir.join(format!("node-{node}.log"))).unwrap_or_default();
    let text = (1..=NODES).fold(error.to_owned(), |text, node| text + "\n" + &log(node));
    text.lines().find(|line| LOSSES.iter().any(|it| line.contains(it))).map(str::to_owned)
}

async fn restart(cluster: &mut Cluster, disks: &[LoopDisk]) -> Result<(), String> {
    for (node, disk) in disks.iter().enumerate() {
        cluster.kill(node).await;
        disk.restore_power()?;
    }
    (0..NODES).for_each(|node| cluster.run(node));
    for node in 0..NODES {
        cluster.ready(node, PATIENCE).await?;
    }
    cluster.check_nodes().await
}

/// Returns as soon as one of the nodes is at such a moment.
async fn await_moment(
    cluster: &mut Cluster,
    churn: &Churn,
    moment: Moment,
    rng: &mut Rng,
) -> Result<(), String> {
    let (client, deadline) = (&churn.client, Instant::now() + 3 * PATIENCE);
    let splits = || client.describe_splits().table_name(TABLE).send();
    if moment == Moment::Snapshot {
        let node = rng.index(NODES);
        cluster.kill(node).await;
        churn.await_puts(PUTS_FOR_SNAPSHOT).await;
        cluster.run(node);
    } else if moment == Moment::Split {
        let partitions = persist("cannot describe the splits", splits).await?.partitions + 4;
        let order = || client.split_table().table_name(TABLE).partitions(partitions).send();
        persist("cannot order splits", order).await?;
    }
    while Instant::now() < deadline {
        let has_file =
            |node| fs::read_dir(cluster.data(node).join("snapshots")).map(Iterator::count);
        let writes =
            |thread| (0..NODES).filter_map(|it| cluster.pid(it)).any(|it| writes_table(it, thread));
        let has_come = match moment {
            Moment::Any => true,
            Moment::Flush => writes("fjall:worker"),
            Moment::Merge => writes("stator-merge"),
            Moment::Snapshot => (0..NODES).any(|node| has_file(node).is_ok_and(|count| count > 0)),
            Moment::Split => splits().await.is_ok_and(|it| it.splitting > 0),
        };
        sleep(Duration::from_millis(rng.below(if has_come { 10 } else { 3 }))).await;
        if has_come {
            return Ok(());
        }
    }
    Err(format!("no node reaches the moment {moment:?}"))
}

/// Whether a thread with this name is busy, while its process has a sorted file open for writing.
fn writes_table(pid: u32, thread: &str) -> bool {
    let entries =
        |name| fs::read_dir(format!("/proc/{pid}/{name}")).into_iter().flatten().flatten();
    let is_busy = |task: fs::DirEntry| {
        let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
        ["R", "D"].iter().any(|state| stat.contains(&format!("({thread}) {state}")))
    };
    // The mode of the link shows how the file was opened.
    let is_written = |file: fs::DirEntry| {
        file.metadata().is_ok_and(|it| !it.permissions().readonly())
            && fs::read_link(file.path())
                .is_ok_and(|it| it.parent().is_some_and(|it| it.ends_with("tables")))
    };
    entries("task").any(is_busy) && entries("fd").any(is_written)
}

/// Replaces a few large items again and again, each with a growing version.
struct Churn {
    client: Client,
    /// The last answered version of each item.
    versions: Arc<[AtomicU64; CHURN_KEYS]>,
    puts: Arc<AtomicU64>,
    is_paused: tokio::sync::watch::Sender<bool>,
    _writers: JoinSet<()>,
}

impl Churn {
    fn start(endpoints: &[String], seed: u64) -> Self {
        let (client, mut writers) = (connect(endpoints, true, CALL), JoinSet::new());
        let (versions, puts) =
            (Arc::new([const { AtomicU64::new(0) }; CHURN_KEYS]), Arc::default());
        let (is_paused, mut rng) = (tokio::sync::watch::Sender::new(false), Rng::new(seed));
        for first in 0..CHURN_WRITERS {
            let (client, versions, puts) = (client.clone(), versions.clone(), Arc::clone(&puts));
            // The engine cannot compress it.
            let pad = Vec::from_iter((0..CHURN_BYTES).map(|_| rng.below(256) as u8));
            let (pad, mut is_paused) =
                (stator::AttributeValue::B(pad.into()), is_paused.subscribe());
            writers.spawn(async move {
                for (version, key) in
                    (1_u64..).zip((first..CHURN_KEYS).step_by(CHURN_WRITERS).cycle())
                {
                    _ = is_paused.wait_for(|it| !it).await;
                    let put =
                        client.put_item().table_name(TABLE).item("id", format!("churn-{key}"));
                    let put = put.item("part", "x").item("v", version).item("pad", pad.clone());
                    // A late attempt must not replace a newer version.
                    let put = put.condition_expression("attribute_not_exists(v) OR v < :v");
                    if put.expression_attribute_values(":v", version).send().await.is_ok() {
                        versions[key].store(version, SeqCst);
                        AtomicU64::fetch_add(&puts, 1, SeqCst);
                    }
                }
            });
        }
        Self { client, versions, puts, is_paused, _writers: writers }
    }

    /// Waits for so many further puts, but not forever.
    async fn await_puts(&self, count: u64) {
        let (wanted, begun) = (self.puts.load(SeqCst) + count, Instant::now());
        while self.puts.load(SeqCst) < wanted && begun.elapsed() < 2 * PATIENCE {
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn answered(&self) -> Vec<u64> {
        self.versions.iter().map(|it| it.load(SeqCst)).collect()
    }

    /// During a check, a new version would hide a lost one.
    fn pause(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    async fn check(&self, answered: &[u64]) -> Result<(), String> {
        for (key, answered) in answered.iter().enumerate() {
            let get = self.client.get_item().table_name(TABLE).key("id", format!("churn-{key}"));
            let get = get.key("part", "x").consistent_read(true);
            let item = persist("cannot read an item", || get.clone().send()).await?.item;
            let stored = item.and_then(|it| it.get("v")?.as_n()?.to_u64()).unwrap_or(0);
            if stored < *answered {
                return Err(format!("churn-{key} has version {stored}, not {answered}"));
            }
        }
        Ok(())
    }
}
