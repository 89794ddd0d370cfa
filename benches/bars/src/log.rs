//! The log compared with a bare write and with the crate `raft-engine`. The results come from
//! criterion, in a separate package.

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
    `fdatasync` of as many bytes, and ahead of the `raft-engine` crate. Measured by `cargo bench --manifest-path benches/raft-engine/Cargo.toml`.";

pub(crate) fn run(lab: &mut Lab) -> Outcome {
    let mut outcome = Outcome::default();
    let package = root().join("benches/raft-engine");
    let mut command = Command::new(env!("CARGO"));
    command.args(["bench", "--target-dir", "target", "--", "--noplot"]).current_dir(&package);
    // The results are read from the package's own target directory.
    command.env_remove("CARGO_TARGET_DIR").stdin(Stdio::null());
    let ended = command.status().expect("cargo runs");
    assert!(ended.success(), "the benchmark did not end well");
    for (size, kib) in [("6144", 6), ("26624", 26)] {
        let of = |name: &str| micros(&package, size, name);
        let (bare, own, other) = (of("bare"), of("segments_of_64_mib"), of("raft-engine"));
        let summary = format!(
            "bare {} µs, log {} µs, raft-engine {} µs",
            figure(bare),
            figure(own),
            figure(other)
        );
        outcome.figure(format!("{kib} KiB"), summary);
        let what = format!("{kib} KiB, of the bare write's time");
        judge(&mut outcome, lab.scale, &what, own / bare, "x", Bar::AtMost(1.3));
        let what = format!("{kib} KiB, of raft-engine's time");
        judge(&mut outcome, lab.scale, &what, own / other, "x", Bar::AtMost(1.0));
    }
    outcome
}

/// Reads a median that criterion has stored, in microseconds.
fn micros(package: &Path, size: &str, name: &str) -> f64 {
    let file = package.join(format!("target/criterion/log_{size}/{name}/new/estimates.json"));
    let text = fs::read(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let estimates: Value = serde_json::from_slice(&text).expect("JSON");
    estimates["median"]["point_estimate"].as_f64().expect("a figure") / 1e3
}
