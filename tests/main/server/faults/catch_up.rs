//! A replica that needs truncated log entries catches up from a snapshot.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stator_server::Node;
use stator_server::config::{ByteSize, NodeConfig};
use stator_test_support::wait::until;
use tokio::time::sleep;

use crate::in_process::{Cluster, get, put};

const TABLE: &str = "music";
const VALUE_BYTES: usize = 60_000;

/// Configures a small log, which is truncated even if a follower lags.
fn small_log(config: &mut NodeConfig) {
    config.log_budget = ByteSize::mib(32);
    config.timing.entry_bytes_max = 64 << 10;
    config.timing.message_bytes_max = 64 << 10;
    config.timing.messages_in_flight_max = 4;
    config.timing.snapshot_log_bytes_max = 2 << 20;
}

/// The node's snapshot counter for `step`, such as `installed` or `failed`.
fn snapshot_count(node: &Node, step: &str) -> u64 {
    let text = node.metrics().encode();
    let label = format!("step=\"{step}\"");
    let line = text.lines().find(|line| line.contains("raft_snapshots") && line.contains(&label));
    let count = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
    count.expect("the metric exists")
}

fn value(n: usize, round: usize) -> String {
    format!("{n}-{round}-").repeat(VALUE_BYTES / 8)
}

/// Writes `items` large items.
async fn fill(node: &Arc<Node>, items: usize, round: usize) {
    let writers = (0..4).map(|writer| {
        let node = node.clone();
        tokio::spawn(async move {
            for n in (writer..items).step_by(4) {
                put(&node, TABLE, &format!("song-{n}"), &value(n, round)).await;
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.expect("written");
    }
}

/// A cluster whose last node is down and has missed more entries than the other logs retain.
async fn start_with_lagging_node(set_up: impl Fn(&mut NodeConfig)) -> Cluster {
    let mut cluster = Cluster::start(3, set_up).await;
    cluster.create_table(TABLE).await;
    fill(&cluster.node(0), 20, 0).await;
    cluster.crash(2).await;
    for round in 1..=2 {
        fill(&cluster.node(0), 400, round).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_node_catches_up_during_writes() {
    let mut cluster = start_with_lagging_node(small_log).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let (node, stop) = (cluster.node(0), stop.clone());
        async move {
            let mut round = 10;
            while !stop.load(Ordering::Relaxed) {
                fill(&node, 20, round).await;
                round += 1;
            }
            round - 1
        }
    });
    cluster.restart(2).await;
    let lagging = cluster.node(2);
    until("the snapshot", async || snapshot_count(&lagging, "installed") >= 1).await;
    sleep(Duration::from_millis(300)).await;
    stop.store(true, Ordering::Relaxed);
    let last = writer.await.expect("writes");
    cluster.wait_ready().await;
    for n in [0, 19] {
        assert_eq!(get(&lagging, TABLE, &format!("song-{n}")).await, Some(value(n, last)));
    }
    assert_eq!(get(&lagging, TABLE, "song-399").await, Some(value(399, 2)));
    cluster.wait_equal().await;

    // The snapshot files are deleted once the engine is flushed, and the installed data survives a
    // crash.
    let folder = cluster.config(2).data_dir.join("snapshots");
    until("the deletion of the files", async || {
        std::fs::read_dir(&folder).expect("a folder").count() == 0
    })
    .await;
    drop(lagging);
    cluster.crash(2).await;
    cluster.restart(2).await;
    cluster.wait_ready().await;
    cluster.wait_equal().await;
    assert_eq!(snapshot_count(&cluster.node(2), "installed"), 0, "nothing is installed again");
}

/// A node's snapshot files that end in `suffix`, and their total size.
fn files(cluster: &Cluster, number: usize, suffix: &str) -> (Vec<PathBuf>, u64) {
    let folder = cluster.config(number).data_dir.join("snapshots");
    let entries = std::fs::read_dir(folder).expect("a folder").flatten();
    let found: Vec<PathBuf> = entries
        .map(|entry| entry.path())
        .filter(|path| path.to_string_lossy().ends_with(suffix))
        .collect();
    let bytes = found.iter().filter_map(|path| path.metadata().ok()).map(|data| data.len()).sum();
    (found, bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_resumed_where_the_receiver_crashed() {
    let mut cluster = start_with_lagging_node(|config| {
        small_log(config);
        config.snapshot_rate = ByteSize::mib(4);
    })
    .await;
    cluster.restart(2).await;
    until("the first frames", async || files(&cluster, 2, ".part").1 > 2 << 20).await;
    // Transfers may have failed while the node was down for the first time.
    let failed = |cluster: &Cluster| [0, 1].map(|it| snapshot_count(&cluster.node(it), "failed"));
    let failed_before = failed(&cluster);
    cluster.crash(2).await;
    let (partial_files, _) = files(&cluster, 2, ".part");
    let largest =
        partial_files.iter().max_by_key(|path| path.metadata().map_or(0, |data| data.len()));
    let part = largest.expect("a file").clone();
    let bytes = part.metadata().expect("a file").len();
    assert!((1 << 20..6 << 20).contains(&bytes), "the transfer should be incomplete: {bytes}");
    cluster.restart(2).await;
    // The transfer resumes in the same file, so the file never shrinks.
    let whole = part.with_extension("whole");
    until("the rest", async || {
        let now = part.metadata().map(|data| data.len());
        assert!(
            now.as_ref().map_or(true, |now| *now >= bytes),
            "the transfer started over: {now:?}"
        );
        whole.exists()
    })
    .await;
    until("the snapshot", async || snapshot_count(&cluster.node(2), "installed") >= 1).await;
    assert_eq!(failed(&cluster), failed_before, "no transfer should fail");
    cluster.wait_equal().await;
}

/// Restarts the last node, and crashes it `wait_ms` after its snapshot has arrived.
async fn crash_while_installing(cluster: &mut Cluster, wait_ms: u64) {
    cluster.restart(2).await;
    until("the whole snapshot", async || {
        !files(cluster, 2, ".whole").0.is_empty()
            || snapshot_count(&cluster.node(2), "installed") > 0
    })
    .await;
    sleep(Duration::from_millis(wait_ms)).await;
    cluster.crash(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_installation_interrupted_by_a_crash_is_repeated() {
    let mut cluster = start_with_lagging_node(small_log).await;
    for wait_ms in [0, 5, 20, 60] {
        crash_while_installing(&mut cluster, wait_ms).await;
        fill(&cluster.node(0), 10, 20 + wait_ms as usize).await;
    }
    cluster.restart(2).await;
    cluster.wait_equal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_snapshot_is_gone_gets_another() {
    let mut cluster = start_with_lagging_node(small_log).await;
    for wait_ms in [0, 3, 10] {
        crash_while_installing(&mut cluster, wait_ms).await;
        for file in files(&cluster, 2, "").0 {
            std::fs::remove_file(file).expect("removed");
        }
    }
    cluster.restart(2).await;
    cluster.wait_equal().await;
}
