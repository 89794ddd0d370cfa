//! Spreads the uploads of a node's partitions over time.

use std::time::Duration;

/// Gives each object a turn, at a rate. Idle time earns no credit for a burst.
pub(super) struct Pace {
    bytes_per_second: u64,
    /// When the turns so far end, by the monotonic clock.
    end: Duration,
}

impl Pace {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), end: Duration::ZERO }
    }

    /// Reserves the next turn, and returns the time until it begins, which is at most `wait_max`.
    pub(super) fn reserve(&mut self, bytes: usize, now_ns: u64, wait_max: Duration) -> Duration {
        let now = Duration::from_nanos(now_ns);
        let wait = self.end.saturating_sub(now).min(wait_max);
        self.end =
            now + wait + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_that_are_ready_together_take_turns_within_a_limit() {
        let mut pace = Pace::new(100);
        let wait =
            |at: u64| pace.reserve(200, at * 1_000_000_000, Duration::from_secs(5)).as_secs();
        assert_eq!([0, 0, 0, 0, 0, 6, 100, 100].map(wait), [0, 2, 4, 5, 5, 1, 0, 2]);
    }
}
