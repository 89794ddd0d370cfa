//! Crashes the coordinator of a transaction at one of its steps, by the triggers of
//! `server/base/src/faults/crashes.rs`.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use stator_test_support::process::eventually;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep};

use crate::plan::Kind;

/// The exit code of a node that has obeyed a trigger.
pub(crate) const EXIT_CODE: i32 = 86;

/// The file of a round that lists its crashes.
const LOG: &str = "crashes.txt";

fn trigger_name(step: Kind) -> &'static str {
    match step {
        Kind::CrashAfterPrepares => "crash-after-prepares",
        Kind::CrashAfterCommit => "crash-after-commit",
        Kind::CrashAmidFinishes => "crash-amid-finishes",
        other => panic!("{other:?} is not a step of a transaction"),
    }
}

/// Crashes the next node that reaches a step, and returns the result of `find_crashed`. `None` if
/// no transaction reaches the step in time, which other faults can cause.
pub(crate) async fn crash_coordinator<T>(
    dir: &Path,
    step: Kind,
    patience: Duration,
    mut find_crashed: impl FnMut() -> Option<T>,
) -> Option<T> {
    let name = trigger_name(step);
    let (trigger, deadline) = (dir.join(name), Instant::now() + patience);
    fs::write(&trigger, "").expect("written");
    while trigger.exists() && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    // Only one process can delete the file.
    if fs::remove_file(&trigger).is_ok() {
        return None;
    }
    let mut crashed = None;
    let has_ended = || {
        crashed = find_crashed();
        crashed.is_some()
    };
    assert!(block_in_place(|| eventually(has_ended)), "no node has ended after {name}");
    let log = OpenOptions::new().create(true).append(true).open(dir.join(LOG));
    writeln!(log.expect("a file"), "{name}").expect("written");
    crashed
}

/// The number of crashes in a round, for each of [`Kind::CRASHES`].
pub(crate) fn counts(dir: &Path) -> [usize; 3] {
    let log = fs::read_to_string(dir.join(LOG)).unwrap_or_default();
    Kind::CRASHES.map(|step| log.lines().filter(|line| *line == trigger_name(step)).count())
}
