//! Measures how fast the engine is written. Compactions and the comparison of replicas adapt to it.

use std::time::{Duration, Instant};

/// Writes are rare below this many bytes per second.
pub(super) const FREQUENT: u64 = 64 << 10;
/// The writes have ended if they were rare for this long.
pub(super) const QUIET: Duration = Duration::from_secs(10);
const PERIOD: Duration = Duration::from_secs(1);

pub(super) struct WriteRate {
    /// The start of the current period. It ends with the first write after `PERIOD`.
    since: Instant,
    bytes: u64,
    previous_rate: u64,
    /// The last time at which writes were frequent, or a memtable was rotated.
    pub(super) busy_at: Option<Instant>,
}

impl WriteRate {
    pub(super) const fn new(now: Instant) -> Self {
        Self { since: now, bytes: 0, previous_rate: 0, busy_at: None }
    }

    /// Counts a batch. Returns true once a second, unless the writes are rare.
    pub(super) fn record(&mut self, bytes: u64, now: Instant) -> bool {
        let took = now - self.since;
        if took < PERIOD {
            self.bytes += bytes;
            return false;
        }
        self.previous_rate = (self.bytes as f64 / took.as_secs_f64()) as u64;
        (self.since, self.bytes) = (now, bytes);
        let is_busy = self.previous_rate >= FREQUENT;
        self.busy_at = is_busy.then_some(now).or(self.busy_at);
        is_busy
    }

    /// The bytes per second. A rise counts at once, and the end of the writes within two seconds.
    pub(super) fn rate(&self, now: Instant) -> u64 {
        if now - self.since < 2 * PERIOD { self.previous_rate.max(self.bytes) } else { 0 }
    }

    pub(super) fn is_quiet(&self, now: Instant) -> bool {
        self.busy_at.is_none_or(|busy_at| now - busy_at >= QUIET)
    }
}
