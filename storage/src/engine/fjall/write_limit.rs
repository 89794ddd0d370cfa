//! The rate of writes at which the first level lasts until its merge ends.
//!
//! fjall does not report how much of a merge is left, and other merges may have to run first. So a
//! merge that is overdue by some time is expected to need that time again. The limit spreads the
//! remaining space of the level over that time. It falls as the level fills, so writers that keep
//! to it do not reach [`RUNS_MAX`], where all writes stop.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use stator_model::sync::Mutex;

use super::compaction_pace::FILES_URGENT;
use super::compaction_plan::FILES_DUE;
use super::database::RUNS_MAX;

const EXPECTED_MIN: Duration = Duration::from_secs(1);
/// Beside moderate writes, a merge pauses for minutes, which says nothing about its speed.
const EXPECTED_MAX: Duration = Duration::from_secs(60);

pub(super) struct WriteLimit {
    memtable_bytes: u64,
    /// Since when the first level has needed a merge.
    due_since: Mutex<Option<Instant>>,
    /// In bytes per second. `u64::MAX` is no limit.
    rate: AtomicU64,
}

impl WriteLimit {
    pub(super) fn new(memtable_bytes: u64) -> Self {
        Self { memtable_bytes, due_since: Mutex::default(), rate: AtomicU64::new(u64::MAX) }
    }

    pub(super) fn get(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate < u64::MAX)
    }

    /// Computes the limit from the runs of the first level, and the bytes in all memtables.
    pub(super) fn update(&self, runs: u64, buffered_bytes: u64, now: impl FnOnce() -> Instant) {
        let mut due_since = self.due_since.lock();
        let mut rate = u64::MAX;
        if runs < FILES_DUE {
            *due_since = None;
        } else {
            let now = now();
            let expected = (now - *due_since.get_or_insert(now)).clamp(EXPECTED_MIN, EXPECTED_MAX);
            let free_bytes = (RUNS_MAX as u64).saturating_sub(runs) * self.memtable_bytes;
            // With fewer runs, merges may still pause.
            if runs >= FILES_URGENT {
                rate =
                    free_bytes.saturating_sub(buffered_bytes) * 1000 / expected.as_millis() as u64;
            }
        }
        self.rate.store(rate, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_writer_slows_down_and_continues_during_a_merge_of_three_minutes() {
        let (memtable, start) = (24 * MIB, crate::clock::now());
        for wanted in [MIB, 10 * MIB, 100 * MIB] {
            let (limit, mut written) = (WriteLimit::new(memtable), FILES_DUE * memtable);
            let mut rate = wanted;
            for tenth in 0..1_800 {
                let now = || start + Duration::from_millis(100 * tenth);
                limit.update(written / memtable, written % memtable, now);
                let next = limit.get().unwrap_or(wanted).min(wanted);
                assert!(next > rate / 2, "from {rate} to {next} after {tenth} tenths");
                assert!(next == wanted || written / memtable >= FILES_URGENT);
                (rate, written) = (next, written + next / 10);
            }
            assert!(written / memtable < RUNS_MAX as u64);
            limit.update(9, 0, || start);
            assert_eq!(limit.get(), None, "the merge has ended");
        }
    }
}
