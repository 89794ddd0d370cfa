//! Detects that a memtable contains many old versions, by the number that scans skip.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use stator_model::backoff::Backoff;
use stator_model::sync::Mutex;

use super::scan::ScanCounts;
use crate::clock::now;

/// Only scans of at least `SCAN_ITEMS_MIN` items count. A scan is slow if it skips more than
/// `SKIPPED_MAX` old versions and tombstones for each item.
const SCAN_ITEMS_MIN: u64 = 16;
const SKIPPED_MAX: u64 = 8;
/// After this many slow scans in a row, the memtable is rotated early. It must have at least
/// `MEMTABLE_BYTES_MIN`, and early rotations are at least `ROTATED_EVERY` apart.
pub(super) const SLOW_SCANS: u64 = 3;
const MEMTABLE_BYTES_MIN: u64 = 128 << 10;
const ROTATED_EVERY: Duration = Duration::from_millis(500);
/// The most data that one merge is assumed to rewrite. Scans let every four early rotations cause
/// a merge, so they are spaced out to stay within `REWRITTEN_BYTES_PER_SECOND`.
const MERGED_BYTES_MAX: u64 = 256 << 20;
const REWRITTEN_BYTES_PER_SECOND: u64 = 16 << 20;

/// Decides whether slow scans should cause a rotation of the memtable.
#[derive(Default)]
pub(super) struct SlowScans {
    /// The number of slow scans in a row.
    slow_scans: AtomicU64,
    /// The number of early rotations since the last fast scan. Each doubles the pause before the
    /// next, up to 256 times.
    useless_rotations: AtomicU32,
    /// When slow scans last caused a rotation.
    rotated: Mutex<Option<Instant>>,
}

impl SlowScans {
    pub(super) fn record(&self, ScanCounts { visited, skipped }: ScanCounts) {
        if visited >= SCAN_ITEMS_MIN && skipped > SKIPPED_MAX * visited {
            self.slow_scans.fetch_add(1, Ordering::Relaxed);
        } else if visited >= SCAN_ITEMS_MIN {
            self.slow_scans.store(0, Ordering::Relaxed);
            self.useless_rotations.store(0, Ordering::Relaxed);
        }
    }

    /// Whether slow scans justify rotating the memtable now. `sorted_bytes` returns the size of the
    /// sorted files before compression.
    pub(super) fn needs_rotation(
        &self,
        memtable_bytes: u64,
        sorted_bytes: impl Fn() -> u64,
    ) -> bool {
        if memtable_bytes < MEMTABLE_BYTES_MIN
            || self.slow_scans.load(Ordering::Relaxed) < SLOW_SCANS
        {
            return false;
        }
        self.slow_scans.store(0, Ordering::Relaxed);
        let mut rotated = self.rotated.lock();
        let rewritten = sorted_bytes().min(MERGED_BYTES_MAX) / 4;
        let pause = Duration::from_millis(1000 * rewritten / REWRITTEN_BYTES_PER_SECOND);
        // The skipped versions may be in files. So the pause gets longer if rotations do not help.
        let first = pause.max(ROTATED_EVERY);
        let useless = self.useless_rotations.load(Ordering::Relaxed);
        let pause = Backoff::new(first, first * 256).pause_after(useless);
        let is_due = rotated.is_none_or(|then| then.elapsed() >= pause);
        if is_due {
            self.useless_rotations.fetch_add(1, Ordering::Relaxed);
            *rotated = Some(now());
        }
        is_due
    }
}
