//! Syncs sorted files while fjall writes them.
//!
//! fjall leaves a new file in the page cache and syncs it when it is complete: tens of megabytes at
//! once, while the small syncs of a log on the same disk have to wait. So a thread syncs such files
//! after every megabyte or two, and sleeps when none grows any more. Nothing relies on these syncs
//! for durability: fjall syncs the files again, and gets all errors that occurred here.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::sleep;
use std::time::Duration;

use fjall::{AbstractTree, Keyspace};
use lsm_tree::{SequenceNumberCounter, Table};

use super::hidden::file_ids;

/// A file is synced after it has grown by this many bytes.
const PIECE_BYTES: u64 = 1 << 20;
/// The interval between two checks for growing files.
const INTERVAL: Duration = Duration::from_millis(10);
/// After this many checks without growth, a file counts as complete. After this many checks without
/// any new file, the thread sleeps.
const IDLE_CHECKS_MAX: u32 = 50;
/// A file that is being written has one of this many latest ids.
const RECENT_IDS: u64 = 128;

/// Finds the files that are being written by their ids, because a large directory is slow to list.
#[derive(Debug, Default)]
pub(super) struct NewFiles {
    /// Recent ids that are not in the tree. Some have no file.
    pub(super) ids: BTreeSet<u64>,
    next_id: u64,
}

impl NewFiles {
    pub(super) fn of(keyspace: &Keyspace) -> Self {
        Self::besides(keyspace, keyspace.tree.current_version().iter_tables())
    }

    /// Like [`Self::of`], with the files of a view.
    pub(super) fn besides<'a>(keyspace: &Keyspace, files: impl Iterator<Item = &'a Table>) -> Self {
        let next_id = file_ids(keyspace).get();
        let mut ids: BTreeSet<u64> = (next_id.saturating_sub(RECENT_IDS)..next_id).collect();
        for table in files {
            ids.remove(&table.id());
        }
        Self { ids, next_id }
    }

    /// Opens each file once. A new id waits for the next call, because its file is created later.
    fn open(&mut self, dir: &Path, next_id: u64) -> Vec<File> {
        let ids = std::mem::replace(&mut self.ids, (self.next_id..next_id).collect());
        self.next_id = next_id;
        ids.iter().filter_map(|id| File::open(dir.join(id.to_string())).ok()).collect()
    }
}

/// A thread that syncs the growing files of a directory. It ends after this handle is dropped.
#[derive(Debug)]
pub(super) struct EarlySync(SyncSender<NewFiles>);

impl EarlySync {
    /// Starts the thread now, because a thread that a later write starts would inherit the writer's
    /// priority.
    pub(super) fn new(dir: PathBuf, file_ids: SequenceNumberCounter) -> Self {
        let (sender, requests) = sync_channel(0);
        let thread = std::thread::Builder::new().name("stator-pace".to_owned());
        let serve = move || requests.iter().for_each(|new| run(&dir, &file_ids, new));
        if let Err(error) = thread.spawn(serve) {
            tracing::warn!(%error, "cannot sync the engine's files in steps");
        }
        Self(sender)
    }

    /// Makes the thread sync these files and later ones.
    /// Returns false if the thread is already running; it then finds the new files by itself.
    pub(super) fn start(&self, new: NewFiles) -> bool {
        self.0.try_send(new).is_ok()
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

fn run(dir: &Path, file_ids: &SequenceNumberCounter, mut new: NewFiles) {
    let mut growing: Vec<GrowingFile> = Vec::new();
    let mut idle_checks = 0;
    while idle_checks < IDLE_CHECKS_MAX {
        growing.extend(new.open(dir, file_ids.get()).into_iter().map(GrowingFile::new));
        growing.retain_mut(GrowingFile::sync_grown);
        idle_checks = if growing.is_empty() { idle_checks + 1 } else { 0 };
        sleep(INTERVAL);
    }
}

#[cfg(test)]
mod tests;
