//! Makes background comparisons wait while a node writes very fast, as in a restore.
//!
//! A view of the engine keeps the memtables that existed when it was opened. If the node fills one
//! each second, the views of a few leaders take as much memory as all write buffers.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Writes are fast if they fill the engine's buffers in less than so many seconds.
const FILL_SECONDS: u64 = 16;
/// The interval between two checks during a wait.
const INTERVAL: Duration = Duration::from_secs(1);
/// A wait ends after the writes were slow for this long. Fast writes can stall for a few seconds.
const SLOW_FOR: Duration = Duration::from_secs(5);
/// Comparisons wait for at most this long in each `WAIT_EVERY`, so a busy node is still compared.
const WAIT_MAX: Duration = Duration::from_secs(15 * 60);
const WAIT_EVERY: Duration = Duration::from_secs(60 * 60);

/// Waits for the end of fast writes.
pub(super) struct FastWrites<F> {
    /// Returns the written bytes per second.
    rate: F,
    bytes_per_second_max: u64,
    /// When the current period of `WAIT_EVERY` began.
    period: Instant,
    /// How long comparisons have waited in this period.
    waited: Duration,
}

impl<F: Fn() -> u64> FastWrites<F> {
    pub(super) fn new(buffer_bytes: u64, rate: F) -> Self {
        let bytes_per_second_max = buffer_bytes / FILL_SECONDS;
        Self { rate, bytes_per_second_max, period: Instant::now(), waited: Duration::ZERO }
    }

    pub(super) async fn await_slow(&mut self) {
        if self.period.elapsed() >= WAIT_EVERY {
            (self.period, self.waited) = (Instant::now(), Duration::ZERO);
        }
        let mut slow_for = SLOW_FOR;
        while self.waited < WAIT_MAX {
            let is_fast = (self.rate)() > self.bytes_per_second_max;
            slow_for = if is_fast { Duration::ZERO } else { slow_for + INTERVAL };
            if slow_for >= SLOW_FOR {
                return;
            }
            if self.waited.is_zero() {
                tracing::info!("comparisons of replicas wait while the node writes very fast");
            }
            sleep(INTERVAL).await;
            self.waited += INTERVAL;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes at `rate` for some seconds. Returns how many pieces of a second are compared until
    /// the second `end`.
    async fn pieces(rate: u64, seconds: u64, end: u64) -> u64 {
        let begun = Instant::now();
        let written = || if begun.elapsed().as_secs() < seconds { rate } else { 0 };
        let (mut writes, mut pieces) = (FastWrites::new(100 * FILL_SECONDS, written), 0);
        while begun.elapsed().as_secs() < end {
            writes.await_slow().await;
            sleep(Duration::from_secs(1)).await;
            pieces += 1;
        }
        pieces
    }

    #[tokio::test(start_paused = true)]
    async fn comparisons_wait_for_fast_writes_but_only_for_a_quarter_of_the_time() {
        assert_eq!(pieces(100, u64::MAX, 7200).await, 7200);
        assert_eq!(pieces(101, 31, 100).await, 100 - 35);
        assert_eq!(pieces(101, u64::MAX, 7200).await, 5400);
    }
}
