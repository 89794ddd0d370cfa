//! The latencies of the last five minutes, as one histogram for each interval.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use stator_proto::peer::v1::RequestInterval;

pub(crate) const INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const INTERVALS_MAX: usize = 150;
/// The upper bound of the first bucket, in seconds.
const FIRST_BOUND: f32 = 50e-6;
/// The bound doubles after this many buckets, so a percentile is at most 19% too high.
const STEPS: f32 = 4.0;
/// The last bucket has everything from about a minute.
const BUCKETS: usize = 82;

pub(super) struct History {
    current: [AtomicU32; BUCKETS],
    /// The newest comes first.
    ended: Mutex<VecDeque<RequestInterval>>,
}

impl Default for History {
    fn default() -> Self {
        Self { current: [const { AtomicU32::new(0) }; BUCKETS], ended: Mutex::default() }
    }
}

impl History {
    /// Counts a request. Returns a number that no other request of the interval gets.
    pub(super) fn count(&self, took: Duration) -> u64 {
        let bucket = ((took.as_secs_f32() / FIRST_BOUND).log2() * STEPS).ceil() as usize;
        let bucket = bucket.min(BUCKETS - 1);
        u64::from(self.current[bucket].fetch_add(1, Relaxed)) * BUCKETS as u64 + bucket as u64
    }

    /// Begins the next interval. Returns the number of requests in the last one.
    pub(super) fn end_interval(&self) -> u64 {
        let mut latencies: Vec<_> = self.current.iter().map(|it| it.swap(0, Relaxed)).collect();
        latencies.truncate(latencies.iter().rposition(|count| *count > 0).map_or(0, |at| at + 1));
        let count = latencies.iter().copied().map(u64::from).sum();
        let mut ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        ended.truncate(INTERVALS_MAX - 1);
        ended.push_front(RequestInterval { latencies });
        count
    }

    pub(super) fn intervals(&self) -> Vec<RequestInterval> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }
}

/// The sum of several nodes' requests in one interval.
#[derive(Clone, Debug)]
pub(crate) struct Latencies([u64; BUCKETS]);

impl Latencies {
    pub(crate) fn sum<'a>(intervals: impl IntoIterator<Item = &'a RequestInterval>) -> Self {
        let mut sum = [0; BUCKETS];
        for interval in intervals {
            sum.iter_mut().zip(&interval.latencies).for_each(|(sum, it)| *sum += u64::from(*it));
        }
        Self(sum)
    }

    pub(crate) fn per_second(&self) -> f64 {
        self.0.iter().sum::<u64>() as f64 / INTERVAL.as_secs_f64()
    }

    /// The latency in milliseconds that this share of the requests does not exceed. `None` without
    /// requests.
    pub(crate) fn quantile_ms(&self, share: f64) -> Option<f64> {
        let wanted = (self.0.iter().sum::<u64>() as f64 * share).max(1.0);
        let mut seen = 0;
        let bucket = self.0.iter().position(|count| {
            seen += count;
            seen as f64 >= wanted
        })?;
        Some(f64::from(FIRST_BOUND * (bucket as f32 / STEPS).exp2()) * 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentiles_of_two_nodes_are_those_of_all_their_requests() {
        let nodes = [(98, 1), (2, 200)].map(|(count, ms)| {
            let history = History::default();
            (0..count).for_each(|_| _ = history.count(Duration::from_millis(ms)));
            assert_eq!(history.end_interval(), count);
            history.intervals().remove(0)
        });
        let sum = Latencies::sum(&nodes);
        assert_eq!(sum.per_second(), 50.0);
        for (share, ms) in [(0.5, 1.0), (0.99, 200.0)] {
            assert!((ms..ms * 1.19).contains(&sum.quantile_ms(share).expect("requests")));
        }
        assert_eq!(Latencies::sum([]).quantile_ms(0.5), None);
    }

    #[test]
    fn any_latency_counts_and_old_intervals_are_dropped() {
        let history = History::default();
        [Duration::ZERO, Duration::MAX].into_iter().for_each(|took| _ = history.count(took));
        assert_eq!(history.end_interval(), 2);
        (0..INTERVALS_MAX).for_each(|_| _ = history.end_interval());
        assert_eq!(history.intervals(), vec![RequestInterval::default(); INTERVALS_MAX]);
    }
}
