//! The log compared with a bare write. The results come from the group `log` of `benches/parts`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::judge::{Bar, judge};
use crate::lab::Lab;
use crate::plot::figure;
use crate::report::Outcome;
use crate::root;

pub(crate) const CLAIM: &str = "Entries of 4 groups, 6 and 26 KiB together, handed to the log as hosts do and synced: within 1.3x of a bare checksummed write and \
    `fdatasync` of as many bytes. Measured by `cargo bench --bench parts -- log`.";

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let results = lab.dir().join("criterion");
    let mut command = Command::new(env!("CARGO"));
    command.args(["bench", "--target-dir", "target/bench", "--bench", "parts", "--", "log"]);
    command.current_dir(root()).env("CRITERION_HOME", &results).stdin(Stdio::null());
    assert!(command.status().expect("cargo runs").success(), "the benchmark has failed");
    for (size, kib) in [("6144", 6), ("26624", 26)] {
        let of = |name: &str| micros(&results, size, name);
        let (bare, own) = (of("bare"), of("segments_of_64_mib"));
        let summary = format!("bare {} µs, log {} µs", figure(bare), figure(own));
        outcome.figure(format!("{kib} KiB"), summary);
        let what = format!("{kib} KiB, of the bare write's time");
        judge(&mut outcome, lab.scale, &what, own / bare, "x", Bar::AtMost(1.3));
    }
    outcome
}

/// Reads a median that criterion has stored, in microseconds.
fn micros(results: &Path, size: &str, name: &str) -> f64 {
    let file = results.join(format!("log_{size}/{name}/new/estimates.json"));
    let text = fs::read(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let estimates: Value = serde_json::from_slice(&text).expect("JSON");
    estimates["median"]["point_estimate"].as_f64().expect("a figure") / 1e3
}
