//! Lets fast writes, such as a restore, skip the journal: from about 8 MB a second by default.
//!
//! A memtable that fills within seconds reaches a sorted file almost as soon as its journal would be
//! synced. So its batches go straight into the memtable, and leave a *gap* in the journal. A flush
//! of the engine then waits for that sorted file. If it cannot wait, it closes the gap: it copies
//! the active memtable to the journal as one batch, after a rotation if that memtable is large.
//!
//! A batch in a gap does not notice that fjall is poisoned. The next flush or stalled write does.
//!
//! # Invariants
//! - While a gap is open, no batch goes to the journal. It closes only when all sealed memtables are
//!   in sorted files, so a crash leaves a prefix of the batches (R15).
//! - No memtable is sealed in the middle of a batch: only this engine rotates memtables of a size
//!   that allows a gap.
//! - fjall does not replay the batches before a gap, which would hide newer values. It skips all
//!   batches up to the highest sequence number in the sorted files. Merges can drop any other key
//!   with its number, so each gap begins by writing [`ANCHOR`], which is never deleted.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fjall::AbstractTree;

use super::database::{OpenDatabase, STALLS, stalled};
use crate::clock::now;
use crate::engine::Change;
use crate::error::Result;

/// A key that scans hide. It follows the first key of a node: a lower one would keep its file from
/// being merged down (see `unblock` in `reclaim.rs`), and a high one would disturb a staging level.
pub(super) const ANCHOR: &[u8] = b"\x01stator: gap in the journal";
/// A larger memtable is rotated before a gap closes, because its copy would block writes for long.
const COPY_BYTES_MAX: u64 = 2 << 20;
/// Smaller memtables never leave a gap, because even ordinary writes fill them quickly.
pub(super) const MEMTABLE_BYTES_MIN: u64 = 8 << 20;
/// A gap opens when a memtable has filled within this time, and a flush waits this long for the next.
const FILL_TIME_MAX: Duration = Duration::from_secs(3);
/// A flush that waits frees memory and files every 50 ms, as the flusher does between flushes.
const ROUNDS_PER_UPKEEP: u32 = 10;

/// Whether batches skip the journal. It changes only between commits.
#[derive(Default)]
pub(super) struct JournalGap(Mutex<State>);

#[derive(Default)]
struct State {
    last_full: Option<Instant>,
    /// While a gap is open: when the active memtable should be full.
    due: Option<Instant>,
    /// Whether the last flush could not wait. Gaps would then only cause small files.
    is_urgent: bool,
}

impl JournalGap {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_open(&self) -> bool {
        self.state().due.is_some()
    }

    /// Returns when the active memtable should be full, if a gap is open.
    fn record_flush(&self, is_urgent: bool) -> Option<Instant> {
        let mut state = self.state();
        state.is_urgent = is_urgent;
        state.due
    }

    /// Records a full memtable. Returns whether that has opened a gap.
    fn record_full(&self, now: Instant) -> bool {
        let mut state = self.state();
        let is_fast = state.last_full.replace(now).is_some_and(|last| now < last + FILL_TIME_MAX);
        is_fast && !state.is_urgent && state.due.replace(now + FILL_TIME_MAX).is_none()
    }
}

impl OpenDatabase {
    /// Opens or extends a gap if the memtable that was just sealed has filled quickly.
    pub(super) fn record_full_memtable(&self, now: Instant, commits: &MutexGuard<'_, ()>) {
        if self.memtable_bytes >= MEMTABLE_BYTES_MIN && self.gap.record_full(now) {
            self.write_to_memtable(vec![Change::Put(ANCHOR.into(), Bytes::new())], commits);
        }
    }

    pub(super) fn write_to_memtable(&self, changes: Vec<Change>, _: &MutexGuard<'_, ()>) {
        let (tree, seqno) = (&self.keyspace.tree, self.db.supervisor.seqno.next());
        for change in changes {
            match change {
                Change::Put(key, value) => tree.insert(key, value, seqno),
                Change::Delete(key) => tree.remove(key, seqno),
            };
        }
        self.db.supervisor.snapshot_tracker.publish(seqno);
    }

    /// Returns when each earlier batch is in a sorted file or in the journal.
    pub(super) fn cover_gap(&self, is_urgent: &dyn Fn() -> bool) -> Result<()> {
        let tree = &self.keyspace.tree;
        let last_batch = tree.get_highest_memtable_seqno();
        for round in 1..=STALLS {
            let is_urgent = is_urgent();
            let Some(due) = self.gap.record_flush(is_urgent) else { return Ok(()) };
            self.check_threads("flushing")?;
            let is_covered = tree.get_highest_persisted_seqno() >= last_batch;
            let must_close = is_urgent || now() >= due;
            if (must_close && self.close_gap(is_covered)?) || is_covered {
                return Ok(());
            }
            if round % ROUNDS_PER_UPKEEP == 0 {
                self.free_unused();
            }
            self.stall();
        }
        Err(stalled())
    }

    /// Returns false if a memtable has to reach a sorted file first. A flush that `has_waited` for
    /// one does not rotate again, so that it ends while the writes go on.
    fn close_gap(&self, has_waited: bool) -> Result<bool> {
        let commits = self.commits.lock().unwrap_or_else(PoisonError::into_inner);
        if self.gap.is_open() {
            if self.keyspace.tree.sealed_memtable_count() > 0 {
                return Ok(false);
            }
            let memtable = self.keyspace.tree.active_memtable();
            if memtable.size() > COPY_BYTES_MAX && !has_waited {
                return self.rotate(&commits).map(|()| false);
            }
            let versions = memtable.iter().map(|it| match it.key.is_tombstone() {
                true => Change::Delete(it.key.user_key.into()),
                false => Change::Put(it.key.user_key.into(), it.value.into()),
            });
            // The newest version of a key comes first.
            let mut changes: Vec<_> = versions.collect();
            changes.dedup_by(|older, newer| older.key() == newer.key());
            self.failed.record(self.write_to_journal(changes, &commits))?;
            self.renew_view(&commits);
            self.gap.state().due = None;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
