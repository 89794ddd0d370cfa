//! Tells a busy queue of requests from a quiet one.
//!
//! A busy node gains from collecting requests: a task that yields lets others add theirs. But when a
//! task yields, tokio also wakes a sleeping thread, which finds nothing to do on a quiet node.

use std::sync::atomic::{AtomicU64, Ordering};

/// Requests that arrive further apart than this are not worth collecting.
const GAP_NS: u64 = 500_000;
/// A burst counts for at most this long, so that load in waves stays busy between them.
const BACKLOG_MAX_NS: u64 = 16 * GAP_NS;

/// The recent requests, as the time at which they would end if each took `GAP_NS`.
#[derive(Debug, Default)]
pub struct Arrivals(AtomicU64);

impl Arrivals {
    /// Records a request, and returns whether others have arrived shortly before it. Concurrent
    /// calls may count as one.
    #[inline]
    pub fn record(&self, now_ns: u64) -> bool {
        let backlog_ns = self.0.load(Ordering::Relaxed).saturating_sub(now_ns);
        let end_ns = now_ns.saturating_add(BACKLOG_MAX_NS.min(backlog_ns + GAP_NS));
        self.0.store(end_ns, Ordering::Relaxed);
        backlog_ns > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_follow_each_other_closely_are_busy() {
        let arrivals = Arrivals::default();
        let record = |us: u64| arrivals.record(us * 1000);
        assert_eq!([1_000, 2_000, 2_100, 4_000].map(record), [false, false, true, false]);
        for wave in [10_000, 15_000, 20_000] {
            let busy = (0..100).filter(|_| record(wave)).count();
            assert_eq!(busy, if wave == 10_000 { 99 } else { 100 });
        }
        assert!(!record(28_000), "a burst does not count for long");
    }
}
