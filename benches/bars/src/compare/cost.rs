//! The cost of a put in CPU time and written bytes.

use super::judge::{Bar, judge};
use super::lab::{Lab, Target};
use crate::report::Outcome;

pub(super) const CLAIM: &str = "CPU time for a put over the processes of the cluster: at most 0.3x etcd's (0.2x is the goal), with at most 2 context switches (1). Bytes that a node writes to its disk for \
    each byte put: under 6, log, journal and compaction together. All of it is what `stator bench` prints.";

const NODES: f64 = 3.0;

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let runs = lab.runs("put");
    let scale = lab.scale;
    outcome.figure("runs", lab.lengths);
    for (target, runs) in &runs {
        let (own, bench) =
            (runs.with_range("/pids_cpu_us_per_op"), runs.with_range("/bench_cpu_us_per_op"));
        outcome.figure(
            format!("{}: CPU for a put", target.name()),
            format!("{own} µs, and {bench} µs in the bench"),
        );
    }
    let own = &runs[&Target::Stator];
    if own.all_have("/pids_switches_per_op") {
        let switches = own.middle("/pids_switches_per_op");
        judge(&mut outcome, scale, "context switches for a put", switches, "", Bar::AtMost(2.0));
    }
    let written = |part: &str| own.middle(&format!("/written_bytes_per_byte/{part}")) / NODES;
    if let Some(etcd) = runs.get(&Target::Etcd) {
        let ratio =
            own.middle("/pids_cpu_us_per_op") / etcd.middle("/pids_cpu_us_per_op").max(1e-9);
        judge(&mut outcome, scale, "CPU, of etcd's", ratio, "x", Bar::AtMost(0.3));
        if etcd.all_have("/written_bytes_per_byte/all") {
            let theirs = etcd.middle("/written_bytes_per_byte/all") / NODES;
            let told = format!("{theirs:.1} at most, by the system's count");
            outcome.figure("written by a member of etcd for each byte put", told);
        }
    } else {
        outcome.figure("etcd", "left out: only the comparison has it, where it is installed");
    }
    if !own.all_have("/written_bytes_per_byte/all") {
        outcome.figure("written", "this system does not tell");
        outcome.require_in_full(scale, false, "what is written is not known");
        return outcome;
    }
    let name = "written by a node for each byte put";
    judge(&mut outcome, scale, name, written("all"), "", Bar::AtMost(6.0));
    for (name, part) in [
        ("of them the log", "log"),
        ("of them the engine's journal", "journal"),
        ("of them flushes and compaction", "tables"),
    ] {
        outcome.figure(name, format!("{:.1}", written(part)));
    }
    outcome
}
