//! The speed of the log's disk. `upkeep::disk_pace` compares it to that of other nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use stator_model::sync::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Measures how long the log's syncs take, including the writes that each one flushes.
#[derive(Debug, Default)]
pub struct Syncs(Mutex<SyncTimes>);

#[derive(Debug, Default)]
struct SyncTimes {
    /// The total duration of the syncs since the last check.
    took: Duration,
    /// The number of syncs since the last check.
    count: u32,
    /// When the current sync began.
    begun: Option<Instant>,
}

impl Syncs {
    pub fn begin(&self) {
        self.0.lock().begun = Some(Instant::now());
    }

    pub fn end(&self, took: Duration) {
        let mut times = self.0.lock();
        times.begun = None;
        times.took += took;
        times.count += 1;
    }

    /// Returns the mean sync time since the last call, or the age of the running sync if that is
    /// greater. `None` if there was no sync.
    fn take(&self) -> Option<Duration> {
        let mut times = self.0.lock();
        let mean = std::mem::take(&mut times.took).checked_div(std::mem::take(&mut times.count));
        mean.max(times.begun.map(|begun| begun.elapsed()))
    }
}

/// The speed of the log's disk.
pub struct DiskPace {
    syncs: Arc<Syncs>,
    recent_us: AtomicU64,
    is_slow: AtomicBool,
    /// Notified when the disk becomes slow.
    slowed: Notify,
}

impl DiskPace {
    pub fn new(syncs: Arc<Syncs>) -> Self {
        let (recent_us, is_slow) = (AtomicU64::new(0), AtomicBool::new(false));
        Self { syncs, recent_us, is_slow, slowed: Notify::new() }
    }

    /// The mean time of the syncs since the last call, as [`Syncs::take`] returns it.
    pub fn take_sync_time(&self) -> Option<Duration> {
        self.syncs.take()
    }

    pub fn set_recent(&self, took: Duration) {
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.recent_us.store(took_us, Ordering::Relaxed);
    }

    /// How long recent syncs took, in microseconds; 0 if there were none.
    pub fn recent_us(&self) -> u64 {
        self.recent_us.load(Ordering::Relaxed)
    }

    /// Whether the disk is slow, so that other nodes should lead.
    pub fn is_slow(&self) -> bool {
        self.is_slow.load(Ordering::Relaxed)
    }

    /// Resolves when the disk becomes slow.
    pub async fn slowed(&self) {
        self.slowed.notified().await;
    }

    pub fn note(&self, is_slow: bool) {
        self.is_slow.store(is_slow, Ordering::Relaxed);
        if is_slow {
            self.slowed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_does_not_end_counts_by_its_age() {
        let (syncs, ms) = (Syncs::default(), Duration::from_millis);
        assert_eq!(syncs.take(), None);
        syncs.begin();
        syncs.end(ms(10));
        syncs.begin();
        syncs.end(ms(20));
        assert_eq!(syncs.take(), Some(ms(15)));
        assert_eq!(syncs.take(), None, "since then");
        syncs.begin();
        std::thread::sleep(ms(20));
        assert!(syncs.take() >= Some(ms(20)) && syncs.take() >= Some(ms(20)));
        syncs.end(ms(30));
        assert_eq!((syncs.take(), syncs.take()), (Some(ms(30)), None));
    }
}
