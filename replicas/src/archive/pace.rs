//! Keeps the copies of a node's partitions to a rate.

use std::time::Duration;

/// After slow steps, the copies catch up by this much at most.
const LAG_MAX: Duration = Duration::from_secs(5);

/// The rate holds on average, so a stall of the disk or the store does not lengthen a backup.
pub(super) struct Pace {
    bytes_per_second: u64,
    /// How far the steps have fallen behind the rate.
    lag: Duration,
}

impl Pace {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), lag: Duration::ZERO }
    }

    /// Keeps a new copy from catching up for earlier ones.
    pub(super) fn forget_lag(&mut self) {
        self.lag = Duration::ZERO;
    }

    /// Counts a step that has copied `bytes`, and returns the pause before the next one.
    pub(super) fn pause_after(&mut self, bytes: usize, took: Duration) -> Duration {
        let allowed = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let used = self.lag + took;
        self.lag = used.saturating_sub(allowed).min(LAG_MAX);
        allowed.saturating_sub(used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_steps_make_up_for_a_slow_one_within_a_limit() {
        let mut pace = Pace::new(100);
        let pause = |seconds| pace.pause_after(400, Duration::from_secs(seconds)).as_secs();
        assert_eq!([1, 8, 1, 1, 1, 100, 1, 1, 1].map(pause), [3, 0, 0, 2, 3, 0, 0, 1, 3]);
        pace.pause_after(400, Duration::from_secs(100));
        pace.forget_lag();
        assert_eq!(pace.pause_after(400, Duration::from_secs(1)).as_secs(), 3);
    }
}
