//! Syncs sorted files while fjall writes them.
//!
//! fjall leaves a new file in the page cache and syncs it when it is complete: tens of megabytes at
//! once, while the small syncs of a log on the same disk have to wait. So a thread syncs such files
//! after every megabyte or two, and sleeps when none grows any more. Nothing relies on these syncs
//! for durability: fjall syncs the files again, and gets all errors that occurred here.

use std::collections::BTreeSet;
use std::fs::{File, read_dir};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::sleep;
use std::time::Duration;

/// A file is synced after it has grown by this many bytes.
const PIECE_BYTES: u64 = 1 << 20;
/// The interval between two checks for growing files.
const INTERVAL: Duration = Duration::from_millis(10);
/// After this many checks without growth, a file counts as complete. After this many checks without
/// any new file, the thread sleeps.
const IDLE_CHECKS_MAX: u32 = 50;

/// A thread that syncs the growing files of a directory. It ends after this handle is dropped.
#[derive(Debug)]
pub(super) struct EarlySync(SyncSender<(PathBuf, BTreeSet<u64>)>);

impl EarlySync {
    /// Starts the thread now, because a thread that a later write starts would inherit the writer's
    /// priority.
    pub(super) fn new() -> Self {
        let (sender, requests) = sync_channel::<(PathBuf, _)>(0);
        let thread = std::thread::Builder::new().name("stator-pace".to_owned());
        let serve = move || requests.iter().for_each(|(dir, complete)| run(&dir, complete));
        if let Err(error) = thread.spawn(serve) {
            tracing::warn!(%error, "cannot sync the engine's files in steps");
        }
        Self(sender)
    }

    /// Makes the thread sync new files in `dir`, and skip those whose ids are in `complete`.
    /// Returns false if the thread is already running; it then finds the new files by itself.
    pub(super) fn start(&self, dir: PathBuf, complete: BTreeSet<u64>) -> bool {
        self.0.try_send((dir, complete)).is_ok()
    }
}

/// A file that is being written.
struct GrowingFile {
    file: File,
    bytes: u64,
    synced_bytes: u64,
    checks: u32,
}

impl GrowingFile {
    const fn new(file: File) -> Self {
        Self { file, bytes: 0, synced_bytes: 0, checks: 0 }
    }

    /// Syncs the file if it has grown enough. Returns whether it may still grow.
    fn sync_grown(&mut self) -> bool {
        let Ok(bytes) = self.file.metadata().map(|it| it.len()) else { return false };
        self.checks = if bytes > self.bytes { 0 } else { self.checks + 1 };
        self.bytes = bytes;
        if bytes < self.synced_bytes + PIECE_BYTES {
            return self.checks < IDLE_CHECKS_MAX;
        }
        self.synced_bytes = bytes;
        self.file.sync_data().is_ok()
    }
}

fn run(dir: &Path, mut known: BTreeSet<u64>) {
    let mut growing: Vec<GrowingFile> = Vec::new();
    let mut idle_checks = 0;
    while idle_checks < IDLE_CHECKS_MAX {
        // Files are named by their ids.
        let names = read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let present: BTreeSet<u64> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
        let new = present.difference(&known).map(|id| File::open(dir.join(id.to_string())));
        let new = new.flatten().map(GrowingFile::new);
        growing.extend(new);
        known = present;
        growing.retain_mut(GrowingFile::sync_grown);
        idle_checks = if growing.is_empty() { idle_checks + 1 } else { 0 };
        sleep(INTERVAL);
    }
}

#[cfg(test)]
mod tests;
