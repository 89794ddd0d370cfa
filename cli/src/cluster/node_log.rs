//! Reads the last lines of a node's `node.log` to explain why it exited.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use super::plan::NodePlan;
use super::rebuild;

/// How many bytes at the end of `node.log` are searched for the reason why the node exited.
const LOG_END_BYTES: u64 = 8192;

/// Why a node has exited.
pub(super) struct ExitReason {
    pub(super) text: String,
    /// Whether the node's engine must be rebuilt. Then `text` says how.
    pub(super) needs_rebuild: bool,
}

/// Appends to `why` the last line that the node logged after offset `log_start`. Also appends
/// instructions if the log advises rebuilding the node's engine.
pub(super) fn with_last_line(why: &str, node: &NodePlan, dir: &Path, log_start: u64) -> ExitReason {
    let log = log_end(&node.log_file, log_start).unwrap_or_default();
    // The last line most likely says why the node ended.
    let line = log.lines().rev().map(str::trim).find(|line| !line.is_empty());
    let why = line.map_or_else(|| why.to_owned(), |line| format!("{why}: {line}"));
    match rebuild::advice(&log, dir, node.number) {
        Some(advice) => ExitReason { text: format!("{why}\n{advice}"), needs_rebuild: true },
        None => ExitReason { text: why, needs_rebuild: false },
    }
}

/// Reads the end of a log, from `start` at the earliest.
fn log_end(file: &Path, start: u64) -> Option<String> {
    let mut file = File::open(file).ok()?;
    let start = start.max(file.metadata().ok()?.len().saturating_sub(LOG_END_BYTES));
    file.seek(SeekFrom::Start(start)).ok()?;
    let mut text = Vec::new();
    file.take(LOG_END_BYTES).read_to_end(&mut text).ok()?;
    Some(String::from_utf8_lossy(&text).into_owned())
}
