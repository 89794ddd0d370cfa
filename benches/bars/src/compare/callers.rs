//! Puts by few and by many callers, beside etcd.

use super::judge::{Bar, judge};
use super::lab::{Lab, Target};
use crate::report::Outcome;

pub(super) const CLAIM: &str = "The puts of [put](#put) by other numbers of callers: at least 2.5x etcd's throughput with 16 callers (3.5x is the goal), and \
    4.5x with 256 (6x).";

/// The numbers of callers, and the multiple of etcd's throughput that each must reach.
const CALLERS: [(&str, Option<f64>); 3] = [("1", None), ("16", Some(2.5)), ("256", Some(4.5))];

pub(super) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let mut targets = lab.targets();
    targets.retain(|target| *target != Target::Echo);
    outcome.figure("runs", lab.lengths);
    for (callers, least) in CALLERS {
        let runs = lab.in_turns(&targets, &["--workload", "put", "--clients", callers]);
        for (target, runs) in &runs {
            outcome.figure(format!("{}, {callers} callers", target.name()), runs.summary());
        }
        if let (Some(etcd), Some(least)) = (runs.get(&Target::Etcd), least) {
            let ratio = runs[&Target::Stator].middle("/ops_per_sec") / etcd.middle("/ops_per_sec");
            let what = format!("{callers} callers, of etcd's throughput");
            judge(&mut outcome, lab.scale, &what, ratio, "x", Bar::AtLeast(least));
        }
    }
    outcome
}
