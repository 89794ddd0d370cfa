//! Detects pauses of the process, as by SIGSTOP, and the requests that may have waited through one.
//!
//! A task wakes every second, and stores when it is due next. The time by which it is overdue is
//! a pause. Each request compares the clock with that time itself, so it need not wait for the task.
//!
//! Sockets do not show the age of their bytes. So after a pause, the node *drains* them for a
//! moment: all requests that it reads count as having waited. The drain is measured in short
//! sleeps, so it lasts longer on a node that has much to read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::clock::Clock;

const MS: u64 = 1_000_000;
/// The interval of the task. A pause seems up to this much shorter than it was.
const INTERVAL_NS: u64 = 1000 * MS;
/// A shorter pause is ignored.
const PAUSE_MIN_NS: u64 = 500 * MS;
/// After this pause, any caller may have given up. Threads of a busy machine wait less.
const LONG_PAUSE_NS: u64 = 3000 * MS;
const DRAIN_ROUNDS: u32 = 25;
const DRAIN_ROUND_NS: u64 = 20 * MS;
/// Ends the drain of an overloaded node, whose rounds stay slow.
const DRAIN_MAX_NS: u64 = 5000 * MS;

/// The last pause of the process. It reports none unless [`Pauses::watch`] runs.
pub struct Pauses {
    /// When the task should run next. It changes last, so no reader misses a pause.
    due_ns: AtomicU64,
    length_ns: AtomicU64,
    /// When the drain ended. `u64::MAX` while it lasts.
    drained_ns: AtomicU64,
    drained: Notify,
}

/// A drain in progress.
struct Drain {
    rounds: u32,
    began_ns: u64,
}

impl Default for Pauses {
    fn default() -> Self {
        Self {
            due_ns: AtomicU64::new(u64::MAX),
            length_ns: AtomicU64::new(0),
            drained_ns: AtomicU64::new(0),
            drained: Notify::new(),
        }
    }
}

impl Pauses {
    /// Runs until it is cancelled.
    pub async fn watch(&self, clock: &dyn Clock) {
        let mut drain = None;
        loop {
            let wait_ns = self.step(&mut drain, clock.monotonic_ns());
            sleep(Duration::from_nanos(wait_ns)).await;
        }
    }

    /// Returns the time until the next step.
    fn step(&self, drain: &mut Option<Drain>, now_ns: u64) -> u64 {
        let overdue_ns = self.overdue_ns(now_ns);
        // A shorter pause must not replace the one that is being drained.
        let draining_ns = if drain.is_some() { self.length_ns.load(Ordering::Acquire) } else { 0 };
        if overdue_ns >= draining_ns.clamp(PAUSE_MIN_NS, LONG_PAUSE_NS) {
            self.length_ns.store(overdue_ns, Ordering::Release);
            self.drained_ns.store(u64::MAX, Ordering::Release);
            *drain = Some(Drain { rounds: 0, began_ns: now_ns });
        } else if let Some(Drain { rounds, began_ns }) = drain {
            *rounds += 1;
            if *rounds >= DRAIN_ROUNDS || now_ns.saturating_sub(*began_ns) >= DRAIN_MAX_NS {
                *drain = None;
                self.drained_ns.store(now_ns, Ordering::Release);
            }
        }
        let wait_ns = if drain.is_some() { DRAIN_ROUND_NS } else { INTERVAL_NS };
        self.due_ns.store(now_ns.saturating_add(wait_ns), Ordering::Release);
        if drain.is_none() {
            self.drained.notify_waiters();
        }
        wait_ns
    }

    #[inline]
    fn overdue_ns(&self, now_ns: u64) -> u64 {
        now_ns.saturating_sub(self.due_ns.load(Ordering::Acquire))
    }

    /// Whether a request may have waited through a long pause, or one that exceeds its timeout.
    #[inline]
    pub fn may_have_delayed(&self, arrived_ns: u64, timeout_ns: u64, now_ns: u64) -> bool {
        let limit_ns = timeout_ns.clamp(PAUSE_MIN_NS, LONG_PAUSE_NS);
        self.overdue_ns(now_ns) >= limit_ns
            || (arrived_ns < self.drained_ns.load(Ordering::Acquire)
                && self.length_ns.load(Ordering::Acquire) >= limit_ns)
    }

    /// Waits until new requests count as new, but at most for `time_max`.
    pub async fn wait_for_drain(&self, clock: &dyn Clock, time_max: Duration) {
        let drained = self.drained.notified();
        let now_ns = clock.monotonic_ns();
        if self.may_have_delayed(now_ns, 0, now_ns) {
            let _ = timeout(time_max, drained).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENT_NS: u64 = 60_000 * MS;

    /// A node whose task last ran at time 0.
    fn watched() -> (Pauses, Option<Drain>) {
        let (pauses, mut drain) = (Pauses::default(), None);
        pauses.step(&mut drain, 0);
        (pauses, drain)
    }

    /// Runs the task from `now_ns` on, each time `delay_ns` late. Returns when the drain ends.
    fn run_drain(pauses: &Pauses, mut now_ns: u64, delay_ns: u64) -> u64 {
        let mut drain = None;
        while pauses.step(&mut drain, now_ns) == DRAIN_ROUND_NS {
            assert!(pauses.may_have_delayed(now_ns, PATIENT_NS, now_ns));
            now_ns += DRAIN_ROUND_NS + delay_ns;
        }
        now_ns
    }

    #[test]
    fn a_request_sees_a_pause_before_the_task_does() {
        let now_ns = 4000 * MS;
        assert!(watched().0.may_have_delayed(now_ns, PATIENT_NS, now_ns));
        assert!(!Pauses::default().may_have_delayed(now_ns, PATIENT_NS, now_ns));
    }

    #[test]
    fn only_requests_from_after_the_drain_are_new() {
        let (pauses, _) = watched();
        let end_ns = run_drain(&pauses, 10_000 * MS, 0);
        assert_eq!(end_ns, 10_500 * MS);
        let is_delayed = |arrived_ns| pauses.may_have_delayed(arrived_ns, PATIENT_NS, end_ns);
        assert_eq!([0, end_ns - 1, end_ns].map(is_delayed), [true, true, false]);
    }

    #[test]
    fn a_busy_node_drains_for_longer_but_not_forever() {
        let end_ms = |delay_ms| run_drain(&watched().0, 10_000 * MS, delay_ms * MS) / MS;
        assert_eq!([80, 980].map(end_ms), [12_500, 15_000]);
    }

    #[test]
    fn a_short_pause_affects_only_shorter_timeouts() {
        let ((pauses, mut drain), now_ns) = (watched(), 3000 * MS);
        for _ in 0..2 {
            let is_delayed = |timeout_ns| pauses.may_have_delayed(now_ns, timeout_ns, now_ns);
            assert_eq!([1000 * MS, PATIENT_NS].map(is_delayed), [true, false]);
            pauses.step(&mut drain, now_ns);
        }
    }
}
