//! Eventually consistent gets: all replicas share the work, and the loss of a node is not
//! noticeable.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::cluster::metric;
use crate::judge::{Bar, judge};
use crate::lab::{Lab, Runs};
use crate::plot::{Axis, Chart, Line, Scale};
use crate::report::Outcome;
use stator_test_support::process::signal;

pub(crate) const CLAIM: &str = "Eventually consistent reads: at least 0.95x the throughput of strongly consistent ones, spread over the replicas within \
    20%, and at the same rate while the node with the most leaders is stopped (SIGSTOP).";

/// A metric of a node.
const GETS: &str = "stator_requests_total{operation=\"GetItem\",result=\"ok\"}";

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let served = |lab: &mut Lab| -> Vec<f64> {
        let admin = lab.stator().admin();
        admin.iter().map(|admin| metric(admin, GETS)).collect()
    };
    let (mut strong, mut eventual) = (Runs::default(), Runs::default());
    let mut by_node = [0.0; 3];
    for _ in 0..lab.lengths.rounds {
        strong.0.push(lab.bench(&["--workload", "get"]));
        let before = served(lab);
        eventual.0.push(lab.bench(&["--workload", "get-eventual"]));
        let after = served(lab);
        let both = before.iter().zip(after);
        by_node.iter_mut().zip(both).for_each(|(sum, (before, after))| *sum += after - before);
    }
    outcome.figure("runs", lab.lengths);
    outcome.figure("strongly consistent", format!("{}/s", strong.with_range("/ops_per_sec")));
    let (rate, p99) = (eventual.with_range("/ops_per_sec"), eventual.with_range("/p99_ms"));
    outcome.figure("eventually consistent", format!("{rate}/s, p99 {p99} ms"));
    outcome.require_in_full(lab.scale, eventual.middle("/errors") == 0.0, "errors");
    outcome.require(eventual.middle("/max_ms") > 0.0, "nothing was answered");
    let ratio = eventual.middle("/ops_per_sec") / strong.middle("/ops_per_sec").max(1e-9);
    judge(
        &mut outcome,
        lab.scale,
        "throughput, of the strong reads'",
        ratio,
        "x",
        Bar::AtLeast(0.95),
    );

    let mean = by_node.iter().sum::<f64>() / by_node.len() as f64;
    let farthest = by_node.iter().map(|served| (served - mean).abs()).fold(0.0, f64::max);
    let apart = 100.0 * farthest / mean.max(1.0);
    judge(
        &mut outcome,
        lab.scale,
        "the node farthest from the mean",
        apart,
        "%",
        Bar::AtMost(20.0),
    );
    stopped(lab, &mut outcome);
    outcome
}

/// Pauses a node for the middle third of a run.
fn stopped(lab: &mut Lab, outcome: &mut Outcome) {
    let seconds = lab.lengths.seconds.max(3);
    let third = Duration::from_secs(seconds.into()) / 3;
    let cluster = lab.stator();
    let (_, transport) = cluster.client();
    let runtime = Runtime::new().expect("a runtime");
    let victim = runtime.block_on(cluster.most_leaders(&transport));
    let warmup = Duration::from_secs(lab.lengths.warmup.into());
    let run = ["--workload", "get-eventual", "--seconds", &seconds.to_string()];
    let command = lab.command(&run);
    let run = std::thread::scope(|scope| {
        scope.spawn(|| {
            sleep(warmup + third);
            signal(victim, Signal::STOP);
            sleep(third);
            signal(victim, Signal::CONT);
        });
        lab.finish(command)
    });
    let rates: Vec<f64> = slices(&run, "ops_per_sec");
    let width = run["timeline"]["slice_seconds"].as_f64().expect("a length");
    // Leave out the slices at the boundaries, because they contain parts of both phases.
    let thirds = |from: usize| {
        let (begin, end) = (from * rates.len() / 3 + 1, (from + 1) * rates.len() / 3);
        let of = rates.get(begin..end).unwrap_or_default();
        of.iter().sum::<f64>() / of.len().max(1) as f64
    };
    let (before, during) = (thirds(0), thirds(1));
    let longest = run["max_ms"].as_f64().unwrap_or_default();
    let errors = run["errors"].as_u64().unwrap_or_default();
    let summary = format!(
        "{before:.0}/s before, {during:.0}/s meanwhile; errors {errors}, the longest read {longest:.0} ms"
    );
    outcome.figure("with a node stopped", summary);
    let share = during / before.max(1.0);
    let name = "throughput with a node stopped, of that before";
    judge(outcome, lab.scale, name, share, "x", Bar::AtLeast(0.9));
    let points = rates.iter().enumerate().map(|(n, rate)| ((n as f64 + 0.5) * width, *rate));
    let chart = Chart {
        title: format!(
            "get-eventual: a node is stopped from {0} s to {1} s",
            seconds / 3,
            seconds * 2 / 3
        ),
        x: Axis::new("seconds", Scale::Linear),
        y: Axis::new("operations/s", Scale::Linear),
        lines: vec![Line { name: "reads".to_owned(), points: points.collect() }],
        bound: None,
    };
    outcome.plot("get-eventual-stopped", &chart.svg());
}

/// Returns a value of each slice of a run.
fn slices(run: &Value, name: &str) -> Vec<f64> {
    let slices = run["timeline"]["slices"].as_array().expect("slices");
    slices.iter().filter_map(|slice| slice[name].as_f64()).collect()
}
