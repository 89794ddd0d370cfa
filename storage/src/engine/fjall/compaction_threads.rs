//! The threads that merge sorted files, in place of fjall's own.
//!
//! While writes keep coming, flushed memtables wait for a larger merge: see `compaction_plan.rs`. A get
//! hardly notices the extra files, because each has a filter. But a scan has to read them all, and
//! they take disk space. So they do not wait if there are many scans, if the disk is short of
//! space, or if the writes have ended.
//!
//! fjall stores the strategy of its threads when the keyspace is created. If that was the default
//! strategy, they merge first, and these threads find little to do.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, RwLockWriteGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fjall::{AbstractTree, Database, Keyspace};
use stator_model::sync::RwLock;

use super::compaction_pace::MergePace;
use super::compaction_plan::next_strategy;
use super::compaction_space::FREE_BYTES_AMPLE;
use super::database::tables_dir;
use super::early_sync::{EarlySync, NewFiles};
use super::faults::fault;
use super::hidden::{file_ids, oldest_snapshot};
use super::levels::levels;
use crate::clock::now;
use crate::engine::EngineOptions;
use crate::engine::first_failure::FirstFailure;
use crate::error::{Error, Result};

/// A merge waits only if the disk has room for this many write buffers, or for `FREE_BYTES_AMPLE`.
const FREE_BUFFERS: u64 = 40;
/// After this many scans since the first level was merged, its files cost too much.
const SCANS_DUE: u32 = 1000;
/// This many scans in each second of writes do not count. Background tasks make dozens.
const SCANS_FREE: u32 = 200;
/// The interval between two checks while a merge waits.
const INTERVAL: Duration = Duration::from_millis(50);
/// A merge waits for the end of a flush for this many fifths of `INTERVAL` at most.
const FLUSH_CHECKS: u32 = 50;

/// The threads. Dropping this waits for the running merges.
pub(super) struct Merger {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    keyspace: Keyspace,
    db: Database,
    failed: Arc<FirstFailure>,
    early_sync: EarlySync,
    /// Each thread has a read lock while it merges.
    merging: RwLock<()>,
    pace: Arc<MergePace>,
    /// The scans since the first level was merged.
    scans: AtomicU32,
    is_closed: AtomicBool,
}

impl Merger {
    /// Starts the threads. A merge that fails is recorded in `failed`.
    pub(super) fn start(
        tree: (&Database, &Keyspace),
        failed: &Arc<FirstFailure>,
        options: &EngineOptions,
    ) -> Result<Self> {
        let free_bytes_min =
            options.buffer_bytes.saturating_mul(FREE_BUFFERS).min(FREE_BYTES_AMPLE);
        let shared = Arc::new(Shared::new(tree, failed, free_bytes_min));
        let mut merger = Self { shared, threads: Vec::new() };
        for _ in 1..options.threads.max(2) {
            let shared = merger.shared.clone();
            let thread = thread::Builder::new().name("stator-merge".to_owned());
            let thread = thread.spawn(move || shared.run());
            merger.threads.push(thread.map_err(|e| Error::io("starting a thread", &e))?);
        }
        Ok(merger)
    }

    /// Reports that a memtable is about to be flushed.
    pub(super) fn note_rotation(&self) {
        self.shared.pace.writes().busy_at = Some(now());
        self.sync_new_files();
        self.wake();
    }

    pub(super) fn record_write(&self, bytes: u64) {
        if self.shared.pace.writes().record(bytes, now()) {
            self.shared.record_second_of_writes();
        }
    }

    pub(super) fn record_scan(&self) {
        if !self.shared.has_many_scans() {
            self.shared.scans.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn pace(&self) -> &Arc<MergePace> {
        &self.shared.pace
    }

    /// Makes the threads look for work.
    pub(super) fn wake(&self) {
        self.threads.iter().for_each(|it| it.thread().unpark());
    }

    /// Syncs the files that are about to be written, while they grow.
    pub(super) fn sync_new_files(&self) {
        self.shared.sync_new_files();
    }

    /// Waits for the merges of the threads, and keeps them from starting others.
    pub(super) fn pause(&self) -> RwLockWriteGuard<'_, ()> {
        self.shared.merging.write()
    }

    /// Whether any thread merges files now, one of fjall's too.
    pub(super) fn is_merging(&self) -> bool {
        self.shared.db.active_compactions() > 0 || self.shared.merging.try_write().is_none()
    }
}

impl Drop for Merger {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        self.wake();
        self.shared.pace.hurry(|| self.threads.drain(..).for_each(|thread| drop(thread.join())));
    }
}

/// When a thread checks again.
enum Next {
    Now,
    Soon,
    WhenWoken,
}

impl Shared {
    fn new(
        (db, keyspace): (&Database, &Keyspace),
        failed: &Arc<FirstFailure>,
        free_bytes_min: u64,
    ) -> Self {
        Self {
            keyspace: keyspace.clone(),
            db: db.clone(),
            failed: failed.clone(),
            early_sync: EarlySync::new(tables_dir(keyspace), file_ids(keyspace)),
            merging: RwLock::default(),
            pace: MergePace::new(keyspace, free_bytes_min),
            scans: AtomicU32::new(0),
            is_closed: AtomicBool::new(false),
        }
    }

    fn run(&self) {
        while !self.is_closed.load(Ordering::Relaxed) {
            // fjall's debug assertions panic on damaged data.
            let panicked = |_| Err(Error::Engine("fjall: compacting: panicked".into()));
            match catch_unwind(AssertUnwindSafe(|| self.check())).unwrap_or_else(panicked) {
                Ok(Next::Now) => {}
                Ok(Next::Soon) => thread::park_timeout(INTERVAL),
                Ok(Next::WhenWoken) => thread::park(),
                Err(error) => return drop(self.failed.record(Err(error))),
            }
        }
    }

    /// Runs the next merge, unless it should wait.
    fn check(&self) -> Result<Next> {
        self.failed.check()?;
        let tree = &self.keyspace.tree;
        // A merge keeps all memtables in memory that exist when it starts.
        let is_flushing = || tree.sealed_memtable_count() > 0;
        (0..FLUSH_CHECKS).take_while(|_| is_flushing()).for_each(|_| thread::sleep(INTERVAL / 5));
        // A flush or a merge of fjall may leave work behind, and wakes nobody.
        let is_changing = is_flushing() || self.db.active_compactions() > 0;
        let Some(strategy) = next_strategy(&levels(&self.keyspace), self.may_wait()) else {
            return Ok(Next::Soon);
        };
        let _merging = self.merging.read();
        let first_files = || tree.current_version().l0().table_count();
        let (before, files_before) = (tree.current_version().id(), first_files());
        self.sync_new_files();
        let oldest = oldest_snapshot(&self.db);
        self.pace.merge(Arc::new(strategy), oldest).map_err(|e| fault("compacting", e.into()))?;
        if first_files() < files_before {
            self.scans.store(0, Ordering::Relaxed);
        }
        Ok(match tree.current_version().id() == before {
            true if is_changing => Next::Soon,
            true => Next::WhenWoken,
            false => Next::Now,
        })
    }

    fn record_second_of_writes(&self) {
        let forgive = |scans: u32| (scans < SCANS_DUE).then(|| scans.saturating_sub(SCANS_FREE));
        let _ = self.scans.fetch_update(Ordering::Relaxed, Ordering::Relaxed, forgive);
    }

    fn has_many_scans(&self) -> bool {
        self.scans.load(Ordering::Relaxed) >= SCANS_DUE
    }

    /// Whether more files are likely to come, and the present ones cost little until then.
    fn may_wait(&self) -> bool {
        let is_quiet = self.pace.writes().is_quiet(now());
        !is_quiet && !self.has_many_scans() && self.pace.has_space()
    }

    fn sync_new_files(&self) {
        self.early_sync.start(NewFiles::of(&self.keyspace));
    }
}

#[cfg(test)]
pub(super) mod tests;
