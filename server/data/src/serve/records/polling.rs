//! Waits until the catalog shows a change.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::Records;
use crate::context::CallContext;

/// The longest time for which an answer is held.
const HOLD_MAX: Duration = Duration::from_secs(5);
/// The longest pause between two reads of a record that is expected to change.
const POLL_PAUSE_MAX: Duration = Duration::from_millis(100);

/// The pause before the next check of something that has been pending for `elapsed`. The check then
/// adds at most a quarter to the time, or one tick of the timer.
pub fn poll_pause(elapsed: Duration, longest: Duration) -> Duration {
    (elapsed / 4).max(Duration::from_micros(1)).min(longest)
}

impl Records {
    /// Repeats `check` until it returns a value, for at most `limit`. On the catalog's leader, each
    /// write to the catalog causes a check at once.
    pub async fn poll_catalog<T, F: Future<Output = Option<T>>>(
        &self,
        limit: Duration,
        check: impl Fn() -> F,
    ) -> Option<T> {
        let begun = Instant::now();
        let polled = async {
            loop {
                let changed = self.catalog.changed.notified();
                if let Some(value) = check().await {
                    return value;
                }
                let _ = timeout(poll_pause(begun.elapsed(), POLL_PAUSE_MAX), changed).await;
            }
        };
        timeout(limit, polled).await.ok()
    }

    /// How long a request may wait for a change. It leaves time to answer before the deadline.
    pub fn hold_limit(&self, cx: &CallContext) -> Duration {
        HOLD_MAX.min(cx.left(self.clock.monotonic_ns()) * 3 / 4)
    }
}
