//! Causes the faults of a plan, and records what was done, with times on the clock of the
//! histories.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use serde::Serialize;
use stator_test_workload::call_log::CallLog;
use tokio::time::{Instant, sleep_until};

use crate::cluster::Cluster;
use crate::crashes::crash_coordinator;
use crate::plan::{Fault, Kind};

/// How long a restarted node may delay the next one in a rolling restart. Other faults may keep it
/// from becoming ready.
const ROLL_PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    Begins,
    Ends,
}

/// A line in the record of faults.
#[derive(Debug, Serialize)]
struct FaultRecord<'a> {
    from_ns: u64,
    to_ns: u64,
    step: Step,
    #[serde(flatten)]
    fault: &'a Fault,
}

/// Causes all faults of a plan, and ends those that remain.
///
/// # Errors
/// A node did not survive a fault.
pub(crate) async fn carry_out(
    cluster: &mut Cluster,
    plan: &[Fault],
    call_log: &CallLog,
    dir: &Path,
) -> Result<(), String> {
    let mut log = File::create(dir.join("faults.jsonl")).expect("a file");
    let begins = plan.iter().map(|fault| (fault.at_ms, Step::Begins, fault));
    let ends = plan.iter().map(|fault| (fault.at_ms + fault.for_ms, Step::Ends, fault));
    let mut steps: Vec<_> = begins.chain(ends).collect();
    steps.sort_by_key(|(at_ms, step, _)| (*at_ms, *step));
    let mut begun = Instant::now();
    for (at_ms, step, fault) in steps {
        let due = begun + Duration::from_millis(at_ms);
        sleep_until(due).await;
        let from_ns = call_log.now_ns();
        match step {
            Step::Begins => begin(cluster, fault, dir).await?,
            Step::Ends => end(cluster, fault).await,
        }
        let done = FaultRecord { from_ns, to_ns: call_log.now_ns(), step, fault };
        let line = serde_json::to_string(&done).expect("plain data");
        writeln!(log, "{line}").expect("written");
        cluster.check_nodes().await?;
        // A slow step, such as a rolling restart, delays the following faults and does not shorten
        // them.
        begun += due.elapsed();
    }
    Ok(())
}

async fn begin(cluster: &mut Cluster, fault: &Fault, dir: &Path) -> Result<(), String> {
    let node = fault.node;
    match fault.kind {
        Kind::Kill => cluster.kill(node).await,
        Kind::KillAll => {
            // Kill all nodes before waiting for the first one.
            (0..cluster.len()).for_each(|node| cluster.signal(node, Signal::KILL));
            for node in 0..cluster.len() {
                cluster.kill(node).await;
            }
        }
        Kind::Rebuild => {
            cluster.kill(node).await;
            cluster.rebuild(node);
        }
        Kind::CrashAfterPrepares | Kind::CrashAfterCommit | Kind::CrashAmidFinishes => {
            let patience = Duration::from_millis(fault.amount_ms.unsigned_abs());
            let find = || (0..cluster.len()).find(|node| cluster.has_crashed(*node));
            if let Some(crashed) = crash_coordinator(dir, fault.kind, patience, find).await {
                cluster.kill(crashed).await;
            }
        }
        Kind::Pause => cluster.signal(node, Signal::STOP),
        Kind::Roll => {
            for node in 0..cluster.len() {
                cluster.stop(node).await?;
                cluster.run(node);
                let _ = cluster.ready(node, ROLL_PATIENCE).await;
            }
        }
        Kind::SlowDisk => {
            let delay_ms = fault.amount_ms.unsigned_abs();
            cluster.set_faults(node, |faults| faults.sync_delay_ms = delay_ms);
        }
        Kind::FullDisk => cluster.set_faults(node, |faults| faults.disk_full = true),
        Kind::Clock => {
            cluster.set_faults(node, |faults| faults.wall_clock_offset_ms = fault.amount_ms);
        }
        Kind::Cut | Kind::OneWay | Kind::Isolate | Kind::Mute | Kind::Deaf => {
            for (from, to) in directions(cluster.len(), fault) {
                cluster.way(from, to).hold();
            }
        }
    }
    Ok(())
}

async fn end(cluster: &mut Cluster, fault: &Fault) {
    let node = fault.node;
    match fault.kind {
        Kind::Kill => cluster.run(node),
        Kind::KillAll
        | Kind::CrashAfterPrepares
        | Kind::CrashAfterCommit
        | Kind::CrashAmidFinishes => (0..cluster.len()).for_each(|node| cluster.run(node)),
        Kind::Pause => cluster.signal(node, Signal::CONT),
        Kind::Roll => {}
        Kind::SlowDisk => cluster.set_faults(node, |faults| faults.sync_delay_ms = 0),
        Kind::FullDisk | Kind::Rebuild => {
            cluster.set_faults(node, |faults| faults.disk_full = false);
            // A node that could not start, or will soon notice that it cannot, is restarted.
            if cluster.may_end(node) {
                cluster.kill(node).await;
            }
            cluster.run(node);
        }
        Kind::Clock => cluster.set_faults(node, |faults| faults.wall_clock_offset_ms = 0),
        Kind::Cut | Kind::OneWay | Kind::Isolate | Kind::Mute | Kind::Deaf => {
            for (from, to) in directions(cluster.len(), fault) {
                cluster.way(from, to).release();
            }
        }
    }
}

/// Returns the directions between nodes that a fault blocks.
fn directions(nodes: usize, fault: &Fault) -> Vec<(usize, usize)> {
    let Fault { kind, node, other, .. } = *fault;
    let others = (0..nodes).filter(|other| *other != node);
    match kind {
        Kind::Cut => vec![(node, other), (other, node)],
        Kind::OneWay => vec![(node, other)],
        Kind::Isolate => others.flat_map(|other| [(node, other), (other, node)]).collect(),
        Kind::Mute => others.map(|other| (node, other)).collect(),
        Kind::Deaf => others.map(|other| (other, node)).collect(),
        _ => Vec::new(),
    }
}
