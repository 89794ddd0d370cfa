//! How latency grows with load: puts at fixed rates, up to the highest that a cluster can sustain.

use super::judge::{Bar, judge};
use super::lab::{Lab, Target};
use super::picture;
use super::plot::{Axis, Chart, Line, Scale, figure};
use crate::report::Outcome;

pub(super) const CLAIM: &str = "The peak is the highest rate of puts that is held for a whole run, 99% of it done, with a p99 under 10 ms. At half of it the \
    p99 is at most 2x that at a tenth, at 70% at most 4x. etcd's ratios stand beside.";

/// A rate is sustained if this fraction of the operations is done, with this p99 at most.
const DONE: f64 = 0.99;
const P99_MS: f64 = 10.0;
/// The number of steps of the binary search for the peak.
const STEPS: u32 = 5;
/// The fractions of the peak rate at which latency is measured.
const SHARES: [f64; 3] = [0.1, 0.5, 0.7];

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let closed = lab.runs("put");
    let mut lines = Vec::new();
    for target in lab.targets().into_iter().filter(|target| *target != Target::Echo) {
        let mut tried = Vec::new();
        let most = closed[&target].middle("/ops_per_sec");
        let peak = peak(lab, target, most, &mut tried);
        let name = target.name();
        if peak == 0.0 {
            outcome.figure(format!("{name}: peak"), "none of the rates that were tried was held");
            outcome.require_in_full(lab.scale, target != Target::Stator, "no peak");
            continue;
        }
        outcome.figure(format!("{name}: peak"), format!("{}/s", figure(peak)));
        let at = SHARES.map(|share| put(lab, target, share * peak).p99_ms);
        tried.extend(SHARES.iter().zip(at).map(|(share, p99)| (share * peak, p99)));
        let told = SHARES
            .iter()
            .zip(at)
            .map(|(share, p99)| format!("{p99:.2} ms at {:.0}%", share * 100.0));
        outcome.figure(format!("{name}: p99"), told.collect::<Vec<_>>().join(", "));
        for (part, bound) in [(1, 2.0), (2, 4.0)] {
            let what = format!("{name}: p99 at {:.0}%, of that at 10%", SHARES[part] * 100.0);
            let ratio = at[part] / at[0].max(1e-9);
            if target == Target::Stator {
                judge(&mut outcome, lab.scale, &what, ratio, "x", Bar::AtMost(bound));
            } else {
                outcome.figure(what, format!("{}x", figure(ratio)));
            }
        }
        tried.sort_by(|one, other| one.0.total_cmp(&other.0));
        lines.push(Line { name: name.to_owned(), points: tried });
    }
    let chart = Chart {
        title: "put: p99 by rate".to_owned(),
        x: Axis::new("operations due a second", Scale::Linear),
        y: Axis::new("ms, logarithmic", Scale::Log),
        lines,
        bound: Some((P99_MS, "the peak's bound".to_owned())),
    };
    outcome.plot("latency-by-rate", picture(&chart.svg()));
    outcome
}

/// The result of a run at a fixed rate.
struct RateResult {
    p99_ms: f64,
    is_held: bool,
}

fn put(lab: &mut Lab, target: Target, rate: f64) -> RateResult {
    let run = lab.bench(target, &["--workload", "put", "--rate", &format!("{rate:.1}")]);
    let of = |name: &str| run[name].as_f64().expect("a figure");
    let (done, p99_ms) = (of("ops_per_sec"), of("p99_ms"));
    RateResult { p99_ms, is_held: done >= DONE * rate && p99_ms < P99_MS }
}

/// Finds the peak, below the throughput of clients without pauses. 0 if no rate is sustained.
fn peak(lab: &mut Lab, target: Target, most: f64, tried: &mut Vec<(f64, f64)>) -> f64 {
    let (mut held, mut missed) = (0.0, most);
    // Start in the upper half, where most peaks are.
    let mut rate = 0.75 * most;
    for _ in 0..STEPS {
        let found = put(lab, target, rate);
        tried.push((rate, found.p99_ms));
        *(if found.is_held { &mut held } else { &mut missed }) = rate;
        rate = f64::midpoint(held, missed);
    }
    held
}
