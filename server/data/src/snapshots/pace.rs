//! Limits the rate of background work, in bytes per second.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use stator_model::sync::Mutex;
use stator_storage::pacer::Pacer;
use tokio::time::Instant;

/// A [`Pacer`] with a rate and the runtime's clock. All users share it.
pub struct Pace {
    rate: Arc<Rate>,
    reservations: AtomicU64,
}

struct Rate {
    bytes_per_second: AtomicU64,
    created: Instant,
    pacer: Mutex<Pacer>,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Self {
        let bytes_per_second = AtomicU64::new(bytes_per_second.max(1));
        let rate = Rate { bytes_per_second, created: Instant::now(), pacer: Mutex::default() };
        Self { rate: Arc::new(rate), reservations: AtomicU64::new(0) }
    }

    /// The same limit, for a user that counts its own reservations.
    #[must_use]
    pub fn share(&self) -> Self {
        Self { rate: self.rate.clone(), reservations: AtomicU64::new(0) }
    }

    /// Returns the rate limit.
    pub fn bytes_per_second(&self) -> u64 {
        self.rate.bytes_per_second.load(Relaxed)
    }

    /// Counts the reservations so far. It grows while a user advances.
    pub fn reservations(&self) -> u64 {
        self.reservations.load(Relaxed)
    }

    /// Changes the rate limit for later reservations.
    pub fn set_bytes_per_second(&self, bytes_per_second: u64) {
        self.rate.bytes_per_second.store(bytes_per_second.max(1), Relaxed);
    }

    /// Waits until the rate limit allows `bytes` more. Idle time earns no credit for later bursts.
    pub async fn take(&self, bytes: usize) {
        tokio::time::sleep_until(self.reserve(bytes)).await;
    }

    /// Makes later users wait for `bytes` more, and returns when these may begin.
    pub fn reserve(&self, bytes: usize) -> Instant {
        self.reservations.fetch_add(1, Relaxed);
        let mut pacer = self.rate.pacer.lock();
        let now = Instant::now();
        now + pacer.reserve(bytes as u64, self.bytes_per_second(), now - self.rate.created)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const RATE: u64 = 1_000_000;

    /// Measures how long the rate limit takes to pass these bytes and all earlier ones.
    async fn time_for(pace: &Pace, frames: usize, bytes: usize) -> Duration {
        let begun = Instant::now();
        for _ in 0..frames {
            pace.take(bytes).await;
        }
        // A frame is sent at the start of its time slot, and the next frame waits for the end of
        // that slot.
        pace.take(0).await;
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_take_the_time_that_the_rate_gives_them() {
        let pace = Pace::new(RATE);
        assert_eq!(time_for(&pace, 1, 0).await, Duration::ZERO);
        for (frames, bytes) in [(1, 500_000), (20, 100_000), (1, 3_000_000)] {
            let wanted = Duration::from_micros((frames * bytes) as u64);
            let took = time_for(&pace, frames, bytes).await;
            // Timers have a resolution of one millisecond.
            assert!(took >= wanted && took <= wanted + Duration::from_millis(1), "{took:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_share_has_the_same_limit_and_its_own_count() {
        let pace = Pace::new(RATE);
        let (share, begun) = (pace.share(), pace.reserve(RATE as usize));
        assert_eq!(share.reservations(), 0);
        assert_eq!(share.reserve(0) - begun, Duration::from_secs(1));
    }

    #[tokio::test(start_paused = true)]
    async fn users_share_the_rate_and_save_nothing_up() {
        let pace = Pace::new(RATE);
        tokio::time::sleep(Duration::from_secs(60)).await;
        let begun = Instant::now();
        let all = std::iter::repeat_with(|| time_for(&pace, 10, 100_000)).take(4);
        futures::future::join_all(all).await;
        let (took, wanted) = (begun.elapsed(), Duration::from_secs(4));
        assert!(took >= wanted && took <= wanted + Duration::from_millis(1), "{took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_rate_applies_to_later_bytes() {
        let pace = Pace::new(1);
        pace.set_bytes_per_second(10);
        assert_eq!(time_for(&pace, 3, 10).await, Duration::from_secs(3));
    }

    #[tokio::test(start_paused = true)]
    async fn the_slowest_rate_is_one_byte_in_a_second() {
        let pace = Pace::new(0);
        assert_eq!(time_for(&pace, 3, 1).await, Duration::from_secs(3));
    }
}
