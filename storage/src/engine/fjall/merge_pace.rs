//! Spreads a merge over time while moderate writes arrive.
//!
//! At full speed, a merge takes a processor and most of the disk for seconds, and the replicas of a
//! table all merge at the same moment. But moderate writes leave minutes until the next merge is
//! due. So a merge pauses after each small piece. Its rate grows with the rate of the writes, and
//! with the files that wait in the first level.
//!
//! It does not pause if the writes are rare or fast, if the first level is almost at its limit, if
//! the disk is short of space, or if a caller waits for it. fjall's own threads never pause, because
//! they also flush the memtables.
//!
//! fjall has no rate limit. The pauses happen in a compaction filter that keeps every item.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use fjall::{AbstractTree, Keyspace};
use lsm_tree::compaction::CompactionStrategy;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};

use super::merge_plan::FILES_MAX;
use super::merge_space::free_bytes;
use crate::clock::now;

/// Moderate writes have this many bytes per second.
const MODERATE: Range<u64> = 64 << 10..6 << 20;
/// A merge reads at least this many bytes per second.
const RATE_MIN: u64 = 4 << 20;
/// With this many files in the first level, merges do not pause.
const FILES_URGENT: u64 = FILES_MAX as u64 - 2;
/// A merge pauses after this many bytes. Each item counts `ITEM_BYTES` more, for its processor time.
const PIECE_BYTES: u64 = 64 << 10;
const ITEM_BYTES: usize = 64;
const SECOND: Duration = Duration::from_secs(1);

thread_local! {
    /// The pace of the merge that this thread runs.
    static CURRENT: RefCell<Option<Arc<MergePace>>> = const { RefCell::new(None) };
}

/// Decides how fast the merges of a keyspace run.
pub(super) struct MergePace {
    keyspace: Keyspace,
    free_bytes_min: u64,
    writes: Mutex<RecentWrites>,
    /// The number of callers that wait for the running merges.
    waiting: AtomicU32,
    paused_ns: AtomicU64,
}

impl MergePace {
    pub(super) fn new(keyspace: &Keyspace, free_bytes_min: u64) -> Arc<Self> {
        let (writes, (waiting, paused_ns)) = (RecentWrites::new(now()).into(), Default::default());
        Arc::new(Self { keyspace: keyspace.clone(), free_bytes_min, writes, waiting, paused_ns })
    }

    /// Counts a batch. Returns true once a second, unless the writes are rare.
    pub(super) fn record_write(&self, bytes: u64) -> bool {
        self.writes().record(bytes, now())
    }

    /// Whether the disk has room for merges that wait or pause.
    pub(super) fn has_space(&self) -> bool {
        free_bytes(self.keyspace.path()) >= self.free_bytes_min
    }

    /// Runs a merge at this pace.
    pub(super) fn merge(
        self: &Arc<Self>,
        strategy: Arc<dyn CompactionStrategy>,
        oldest_snapshot: u64,
    ) -> lsm_tree::Result<()> {
        CURRENT.set(Some(self.clone()));
        let merged = self.keyspace.tree.compact(strategy, oldest_snapshot);
        CURRENT.set(None);
        merged
    }

    /// Lets the merges run at full speed while `wait` runs.
    pub(super) fn hurry<T>(&self, wait: impl FnOnce() -> T) -> T {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let result = wait();
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// The sum of all pauses so far.
    pub(super) fn paused(&self) -> Duration {
        Duration::from_nanos(self.paused_ns.load(Ordering::Relaxed))
    }

    /// The bytes per second that a merge may read now. `None` is no limit.
    pub(super) fn rate(&self) -> Option<u64> {
        let written = Some(self.writes().rate(now())).filter(|it| MODERATE.contains(it))?;
        let files = self.keyspace.tree.current_version().l0().table_count() as u64;
        let is_awaited = self.waiting.load(Ordering::Relaxed) > 0;
        // A due merge then reads about thirty memtables' bytes before it becomes urgent.
        let rate = RATE_MIN + written * files / 2;
        (files < FILES_URGENT && !is_awaited && self.has_space()).then_some(rate)
    }

    /// Pauses after a piece of a merge that has taken this long.
    fn pause_after(&self, bytes: u64, took: Duration) {
        let Some(rate) = self.rate() else { return };
        let pause = Duration::from_secs_f64(bytes as f64 / rate as f64).saturating_sub(took);
        self.paused_ns.fetch_add(pause.as_nanos() as u64, Ordering::Relaxed);
        sleep(pause);
    }

    fn writes(&self) -> MutexGuard<'_, RecentWrites> {
        self.writes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures the written bytes per second.
struct RecentWrites {
    /// The start of the current period. It ends with the first write after a second.
    since: Instant,
    bytes: u64,
    previous_rate: u64,
}

impl RecentWrites {
    const fn new(now: Instant) -> Self {
        Self { since: now, bytes: 0, previous_rate: 0 }
    }

    /// Returns whether a period has ended whose writes were not rare.
    fn record(&mut self, bytes: u64, now: Instant) -> bool {
        let took = now - self.since;
        let has_ended = took >= SECOND;
        if has_ended {
            let previous_rate = (self.bytes as f64 / took.as_secs_f64()) as u64;
            *self = Self { previous_rate, ..Self::new(now) };
        }
        self.bytes += bytes;
        has_ended && self.previous_rate >= MODERATE.start
    }

    /// A rise counts at once, and the end of the writes after one or two seconds.
    fn rate(&self, now: Instant) -> u64 {
        if now - self.since < 2 * SECOND { self.previous_rate.max(self.bytes) } else { 0 }
    }
}

/// Creates the filter of each merge.
pub(super) struct PausingFilters;

impl Factory for PausingFilters {
    fn name(&self) -> &'static str {
        "pace"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(PausingFilter { pace: CURRENT.take(), since: now(), bytes: 0 })
    }
}

struct PausingFilter {
    pace: Option<Arc<MergePace>>,
    /// The start of the current piece, and its size so far.
    since: Instant,
    bytes: u64,
}

impl CompactionFilter for PausingFilter {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        let Some(pace) = &self.pace else { return Ok(Verdict::Keep) };
        self.bytes += (ITEM_BYTES + item.key().len() + item.value()?.len()) as u64;
        if self.bytes >= PIECE_BYTES {
            pace.pause_after(self.bytes, now() - self.since);
            (self.since, self.bytes) = (now(), 0);
        }
        Ok(Verdict::Keep)
    }
}

#[cfg(test)]
mod tests;
