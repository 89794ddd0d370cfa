//! Spreads background work over time: snapshots, archives, imports and compactions.

use std::time::Duration;

/// Gives each portion of work a turn, whose length follows from a rate. Idle time earns no credit
/// for a burst. The caller reads the clock and sleeps.
#[derive(Debug, Default)]
pub struct Pacer {
    /// When the turns so far end.
    end: Duration,
}

impl Pacer {
    /// Reserves a turn for `amount`, and returns the pause until it begins. `now` counts from any
    /// fixed moment.
    pub fn reserve(&mut self, amount: u64, per_second: u64, now: Duration) -> Duration {
        let nanos = u128::from(amount) * 1_000_000_000 / u128::from(per_second.max(1));
        let start = self.end.max(now);
        self.end = start.saturating_add(Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX)));
        start - now
    }

    /// The pause until the next turn begins.
    #[must_use]
    pub const fn pause(&self, now: Duration) -> Duration {
        self.end.saturating_sub(now)
    }

    /// Shortens the turns so far, so that the next pause is at most `pause_max`.
    pub fn limit_pause(&mut self, pause_max: Duration, now: Duration) {
        self.end = self.end.min(now.saturating_add(pause_max));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portions_that_are_ready_together_take_turns_within_a_limit() {
        let mut pacer = Pacer::default();
        let pause = |now| {
            pacer.limit_pause(Duration::from_secs(5), now);
            pacer.reserve(200, 100, now).as_secs()
        };
        let times = [0, 0, 0, 0, 0, 6, 100, 100].map(Duration::from_secs);
        assert_eq!(times.map(pause), [0, 2, 4, 5, 5, 1, 0, 2]);
    }

    #[test]
    fn each_turn_has_its_own_rate_of_at_least_one() {
        let mut pacer = Pacer::default();
        let pause = |rate| pacer.reserve(6, rate, Duration::ZERO).as_secs();
        assert_eq!([3, 0, u64::MAX, 1].map(pause), [0, 2, 8, 8]);
    }
}
