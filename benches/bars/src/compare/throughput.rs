//! Throughput and latency of puts and strongly consistent gets.

use std::collections::BTreeMap;

use serde_json::Value;

use super::judge::{Bar, judge};
use super::lab::{Lab, Runs, Target};
use super::picture;
use super::plot::{self, Axis, Bars, Chart, Line, Scale};
use crate::report::Outcome;

pub(super) const PUT: &str = "Whole items of 400 bytes put by 64 callers over 100,000 records, three nodes, each answered once a quorum has synced it: \
    at least 3.5x etcd's throughput (5x is the goal), p99 at most a third of etcd's and under 10 ms; a third of the throughput of a bare gRPC echo or more.";

pub(super) const GET: &str = "Strongly consistent reads of the same records: at least 4x etcd's throughput, at least 60% of the bare echo's (75% is the \
    goal), p99 under 5 ms.";

pub(super) fn put(lab: &mut Lab) -> Outcome {
    let bars =
        Targets { of_etcd: 3.5, of_echo: 1.0 / 3.0, p99_ms: 10.0, p99_of_etcd: Some(1.0 / 3.0) };
    compare(lab, "put", &bars)
}

pub(super) fn get(lab: &mut Lab) -> Outcome {
    let bars = Targets { of_etcd: 4.0, of_echo: 0.6, p99_ms: 5.0, p99_of_etcd: None };
    compare(lab, "get", &bars)
}

struct Targets {
    of_etcd: f64,
    of_echo: f64,
    p99_ms: f64,
    p99_of_etcd: Option<f64>,
}

fn compare(lab: &mut Lab, workload: &str, wanted: &Targets) -> Outcome {
    let mut outcome = Outcome::default();
    let runs = lab.runs(workload);
    let scale = lab.scale;
    outcome.figure("runs", lab.lengths);
    for (target, runs) in &runs {
        let told = format!(
            "{}/s, p50 {} ms, p99 {} ms, p99.9 {} ms",
            runs.with_range("/ops_per_sec"),
            runs.with_range("/p50_ms"),
            runs.with_range("/p99_ms"),
            runs.with_range("/p999_ms")
        );
        outcome.figure(target.name(), told);
        let errors = runs.middle("/errors") + runs.middle("/missing");
        outcome.require_in_full(
            scale,
            errors == 0.0,
            format!("{}: {errors} errors", target.name()),
        );
        let is_any_done = runs.middle("/ops_per_sec") > 0.0;
        outcome.require_in_full(scale, is_any_done, format!("{}: nothing done", target.name()));
    }
    let own = &runs[&Target::Stator];
    // This must hold even on a slow machine: requests that started in time were answered at some
    // point, and all records exist.
    outcome.require(own.middle("/max_ms") > 0.0, "nothing was answered");
    outcome.require(own.middle("/missing") == 0.0, "records are missing");
    let of = |other: &Runs, pointer: &str| own.middle(pointer) / other.middle(pointer).max(1e-9);
    if let Some(etcd) = runs.get(&Target::Etcd) {
        let rate = of(etcd, "/ops_per_sec");
        judge(
            &mut outcome,
            scale,
            "throughput, of etcd's",
            rate,
            "x",
            Bar::AtLeast(wanted.of_etcd),
        );
        if let Some(most) = wanted.p99_of_etcd {
            let p99 = of(etcd, "/p99_ms");
            judge(&mut outcome, scale, "p99, of etcd's", p99, "x", Bar::AtMost(most));
        }
    } else {
        outcome.figure("etcd", "left out: only the comparison has it, where it is installed");
    }
    judge(&mut outcome, scale, "p99", own.middle("/p99_ms"), " ms", Bar::AtMost(wanted.p99_ms));
    let of_echo = of(&runs[&Target::Echo], "/ops_per_sec");
    judge(
        &mut outcome,
        scale,
        "throughput, of the bare echo's",
        of_echo,
        "x",
        Bar::AtLeast(wanted.of_echo),
    );
    outcome.plot(format!("{workload}-throughput"), picture(&throughput(workload, &runs)));
    outcome.plot(format!("{workload}-latency"), picture(&latency(workload, &runs)));
    outcome
}

fn throughput(workload: &str, runs: &BTreeMap<Target, Runs>) -> String {
    let bar = |(series, (target, runs)): (usize, (&Target, &Runs))| plot::Bar {
        name: target.name().to_owned(),
        value: runs.middle("/ops_per_sec"),
        spread: runs.spread("/ops_per_sec"),
        series,
    };
    let bars = runs.iter().enumerate().map(bar).collect();
    Bars { title: format!("{workload}: operations a second"), bars }.svg()
}

fn latency(workload: &str, runs: &BTreeMap<Target, Runs>) -> String {
    let line = |(target, runs): (&Target, &Runs)| Line {
        name: target.name().to_owned(),
        points: points(&runs.typical()["distribution"]),
    };
    Chart {
        title: format!("{workload}: latencies"),
        x: Axis::new("share of operations that took no longer", Scale::Percentile),
        y: Axis::new("ms, logarithmic", Scale::Log),
        lines: runs.iter().map(line).collect(),
        bound: None,
    }
    .svg()
}

/// Reads a list of pairs of numbers.
fn points(list: &Value) -> Vec<(f64, f64)> {
    let pair = |pair: &Value| Some((pair[0].as_f64()?, pair[1].as_f64()?));
    list.as_array().into_iter().flatten().filter_map(pair).collect()
}
