//! A thread that decides when flushed memtables are merged into the level below.
//!
//! Such a merge rewrites that whole level, about 256 MiB, however little it adds. fjall would start
//! one after every four memtables. While writes keep coming, this thread collects [`FILES_DUE`] of
//! them instead. That halves what all merges write. A get hardly notices the extra files, because
//! each has a filter. A scan has to read them all, and they take disk space. So the merge starts at
//! once if there are many scans or the disk is short of space, and also when the writes have ended.
//!
//! fjall stores its strategy when the keyspace is created, and takes no strategy of ours. So
//! [`own_strategy`] leaves the first two levels to this thread. In a keyspace that was created with
//! the default strategy, fjall merges first, and this thread finds nothing to do.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fjall::compaction::Leveled;
use fjall::{AbstractTree, Database, Keyspace};

use super::early_sync::EarlySync;
use super::faults::fault;
use super::merges::{LEVEL_BYTES, free_bytes};
use crate::engine::failed_sync::FailedSync;
use crate::error::{Error, Result};

/// With fewer files in the first level, fjall's default strategy does not merge it.
const FILES_MIN: usize = 4;
/// With this many files, it is merged in any case.
const FILES_DUE: usize = 14;
/// With this many files, fjall merges it by itself, and slows commits down.
pub(super) const FILES_MAX: u8 = 20;
/// A merge does not wait after this many scans since the last one.
const SCANS_DUE: u32 = 1000;
/// A merge does not wait if the disk has less free space.
const FREE_BYTES_MIN: u64 = 4 << 30;
/// The interval between two checks while a merge waits.
const INTERVAL: Duration = Duration::from_millis(100);
/// The writes have ended if this many checks in a row find no new memtable.
const QUIET_CHECKS: u32 = 100;

/// The strategy of fjall's threads. From the third level on, its sizes are the default ones.
pub(super) fn own_strategy() -> Leveled {
    let ratio = 10.0 * FILES_MIN as f32 / f32::from(FILES_MAX);
    Leveled::default().with_l0_threshold(FILES_MAX).with_level_ratio_policy(vec![ratio, 10.0])
}

/// The thread. Dropping this waits for the running merge.
pub(super) struct Merger {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    keyspace: Keyspace,
    db: Database,
    failed: Arc<FailedSync>,
    early_sync: EarlySync,
    /// Locked during a merge that is not fjall's.
    merging: Mutex<()>,
    /// The scans since the last merge.
    scans: AtomicU32,
    /// The checks since the last rotation of the memtable.
    quiet_checks: AtomicU32,
    is_closed: AtomicBool,
}

impl Merger {
    /// Starts the thread. A merge that fails is recorded in `failed`.
    pub(super) fn start(
        db: &Database,
        keyspace: &Keyspace,
        failed: &Arc<FailedSync>,
    ) -> Result<Self> {
        let shared = Arc::new(Shared {
            keyspace: keyspace.clone(),
            db: db.clone(),
            failed: failed.clone(),
            early_sync: EarlySync::new(),
            merging: Mutex::default(),
            scans: AtomicU32::new(0),
            quiet_checks: AtomicU32::new(QUIET_CHECKS),
            is_closed: AtomicBool::new(false),
        });
        let own = shared.clone();
        let thread = thread::Builder::new().name("stator-merge".to_owned());
        let thread = thread.spawn(move || own.run());
        let thread = thread.map_err(|e| Error::io("starting the engine's thread", &e))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Reports that a memtable is about to be flushed.
    pub(super) fn note_rotation(&self) {
        self.shared.quiet_checks.store(0, Ordering::Relaxed);
        self.sync_new_files();
        self.wake();
    }

    pub(super) fn note_scan(&self) {
        if self.shared.scans.load(Ordering::Relaxed) < SCANS_DUE {
            self.shared.scans.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Makes the thread look for work.
    pub(super) fn wake(&self) {
        self.thread.iter().for_each(|it| it.thread().unpark());
    }

    /// Syncs the files that are about to be written, while they grow.
    pub(super) fn sync_new_files(&self) {
        self.shared.sync_new_files();
    }

    /// Waits for the thread's merge, and keeps it from starting another one.
    pub(super) fn pause(&self) -> MutexGuard<'_, ()> {
        self.shared.lock()
    }

    /// Whether any thread merges files now.
    pub(super) fn is_merging(&self) -> bool {
        self.shared.db.active_compactions() > 0
            || matches!(self.shared.merging.try_lock(), Err(TryLockError::WouldBlock))
    }
}

impl Drop for Merger {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        self.wake();
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// What the thread does after a check.
enum Next {
    Check,
    Wait,
    Sleep,
}

impl Shared {
    fn run(&self) {
        while !self.is_closed.load(Ordering::Relaxed) {
            // fjall's debug assertions panic on damaged data.
            let panicked = |_| Err(Error::Engine("fjall: compacting: panicked".into()));
            match catch_unwind(AssertUnwindSafe(|| self.check())).unwrap_or_else(panicked) {
                Ok(Next::Check) => {}
                Ok(Next::Wait) => {
                    thread::park_timeout(INTERVAL);
                    let next = |checks: u32| checks.checked_add(1);
                    let _ =
                        self.quiet_checks.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
                }
                Ok(Next::Sleep) => thread::park(),
                Err(error) => {
                    let _ = self.failed.record(Err(error));
                    return;
                }
            }
        }
    }

    /// Runs the next merge, unless it should wait.
    fn check(&self) -> Result<Next> {
        self.failed.check()?;
        let tree = &self.keyspace.tree;
        // A flush or a merge of fjall may leave work behind, and wakes nobody.
        let is_changing = tree.sealed_memtable_count() > 0 || self.db.active_compactions() > 0;
        let levels = self.levels();
        if levels.should_wait() && self.may_wait() {
            return Ok(Next::Wait);
        }
        let _merging = self.lock();
        let before = tree.current_version().id();
        if levels.first_files >= FILES_MIN || levels.second_bytes > LEVEL_BYTES {
            self.sync_new_files();
        }
        self.scans.store(0, Ordering::Relaxed);
        let oldest = self.db.supervisor.snapshot_tracker.get_seqno_safe_to_gc();
        tree.compact(Arc::new(Leveled::default()), oldest)
            .map_err(|e| fault("compacting", e.into()))?;
        Ok(match tree.current_version().id() == before {
            true if is_changing => Next::Wait,
            true => Next::Sleep,
            false => Next::Check,
        })
    }

    fn levels(&self) -> Levels {
        let version = self.keyspace.tree.current_version();
        // The last level is never merged into another one.
        let middle = version.iter_levels().take(version.level_count() - 1).skip(1);
        let second_bytes = middle.map(|level| level.size()).find(|bytes| *bytes > 0);
        Levels { first_files: version.l0().table_count(), second_bytes: second_bytes.unwrap_or(0) }
    }

    /// Whether more files are likely to come, and the present ones cost little until then.
    fn may_wait(&self) -> bool {
        self.quiet_checks.load(Ordering::Relaxed) < QUIET_CHECKS
            && self.scans.load(Ordering::Relaxed) < SCANS_DUE
            && free_bytes(self.keyspace.path()) >= FREE_BYTES_MIN
    }

    fn sync_new_files(&self) {
        let version = self.keyspace.tree.current_version();
        let complete = version.iter_tables().map(|table| table.id()).collect();
        self.early_sync.start(super::database::tables_dir(&self.keyspace), complete);
    }

    fn lock(&self) -> MutexGuard<'_, ()> {
        self.merging.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The first level, and the next one that has files.
struct Levels {
    first_files: usize,
    second_bytes: u64,
}

impl Levels {
    /// Whether the default strategy would merge the first level although it has room. That strategy
    /// takes the level that exceeds its size by the highest factor.
    fn should_wait(&self) -> bool {
        (FILES_MIN..FILES_DUE).contains(&self.first_files)
            && self.first_files as u64 * LEVEL_BYTES >= self.second_bytes * FILES_MIN as u64
    }
}

#[cfg(test)]
mod tests;
