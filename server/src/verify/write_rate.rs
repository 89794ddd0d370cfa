//! Makes background comparisons wait while a node writes very fast, as in a restore.
//!
//! A view of the engine keeps the memtables of its moment. If the node fills one each second, the
//! views of a few leaders take as much memory as all write buffers.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Writes are fast if they fill the engine's buffers in less than so many seconds.
const FILL_SECONDS: u64 = 16;
/// The interval between two checks during a wait. Fast writes can stall for a few seconds.
const INTERVAL: Duration = Duration::from_secs(5);
/// The longest wait, so that a node that is always busy is still compared.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Measures how fast a node writes.
pub(super) struct WriteRate<F> {
    /// Returns a count of the written bytes.
    written: F,
    bytes_per_second_max: u64,
    last: (Instant, u64),
}

impl<F: Fn() -> u64> WriteRate<F> {
    pub(super) fn new(buffer_bytes: u64, written: F) -> Self {
        let last = (Instant::now(), written());
        Self { written, bytes_per_second_max: buffer_bytes / FILL_SECONDS, last }
    }

    /// Waits if the writes since the last call were fast.
    pub(super) async fn await_slow(&mut self) {
        let end = Instant::now() + WAIT_MAX;
        while self.was_fast() && Instant::now() < end {
            sleep(INTERVAL).await;
        }
    }

    fn was_fast(&mut self) -> bool {
        let now = (Instant::now(), (self.written)());
        let (then, before) = std::mem::replace(&mut self.last, now);
        // A single large write in a short time is not a rate.
        let seconds = (now.0 - then).as_secs_f64().max(1.0);
        now.1.saturating_sub(before) as f64 > self.bytes_per_second_max as f64 * seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_comparison_waits_for_the_end_of_fast_writes_but_not_for_ever() {
        for (rate, seconds, waited) in [(100, 9999, 0), (101, 32, 35), (101, 9999, 600)] {
            let begun = Instant::now();
            let written = || rate * begun.elapsed().as_secs().min(seconds);
            let mut writes = WriteRate::new(100 * FILL_SECONDS, written);
            sleep(Duration::from_secs(2)).await;
            writes.await_slow().await;
            assert_eq!(begun.elapsed().as_secs() - 2, waited, "{rate} for {seconds} s");
        }
    }
}
