//! Pauses that double after each failure. The caller sleeps, so this needs no clock.

use std::time::Duration;

/// The pauses between the attempts of one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    pauses: u32,
}

impl Backoff {
    /// Pauses that begin at `first`, and never exceed `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, pauses: 0 }
    }

    /// The pause that follows `pauses` earlier ones, for a caller that counts them itself.
    pub fn pause_after(&self, pauses: u32) -> Duration {
        self.first.saturating_mul(2u32.saturating_pow(pauses)).min(self.longest)
    }

    /// Returns the pause before the next attempt, and doubles the one after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause_after(self.pauses);
        self.pauses = self.pauses.saturating_add(1);
        pause
    }

    /// Begins again with the first pause.
    pub fn reset(&mut self) {
        self.pauses = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(50));
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_millis()), [10, 20, 40, 50, 50]);
        assert_eq!(backoff.pause_after(u32::MAX).as_millis(), 50);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 10);
    }
}
