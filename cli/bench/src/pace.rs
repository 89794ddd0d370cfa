//! Decides when operations start.
//!
//! In a *closed loop*, each client starts an operation when its previous one has ended. This
//! measures the maximum throughput. But a target that stalls for a second receives no requests
//! during that time, so the measured latencies are better than those of real users. At a fixed
//! *rate*, operations are due at predetermined times, even if all clients are busy, and latency is
//! measured from those times. This avoids "coordinated omission".
//!
//! A separate thread releases operations when they are due, because the runtime's timers have a
//! resolution of a millisecond. Clients take them in order. The operations that no client has
//! started at the end are the *backlog*.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

#[cfg(test)]
mod tests;

/// The longest sleep of the pacing thread, so that it exits promptly when the run is cancelled.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// The times at which operations are due, at a fixed rate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Schedule {
    start: Instant,
    per_second: f64,
}

impl Schedule {
    pub(super) const fn new(start: Instant, per_second: f64) -> Self {
        Self { start, per_second }
    }

    /// Returns when the operation with this number is due, counted from 0.
    pub(super) fn due(&self, number: u64) -> Instant {
        self.start + Duration::from_secs_f64(number as f64 / self.per_second)
    }

    /// Returns the number of operations that are due by this time.
    pub(super) fn due_by(&self, now: Instant) -> u64 {
        let Some(elapsed) = now.checked_duration_since(self.start) else { return 0 };
        // Add 1 for operation 0, which is due at the start. The loops below correct floating-point
        // rounding.
        let mut count = (elapsed.as_secs_f64() * self.per_second) as u64 + 1;
        while count > 0 && self.due(count - 1) > now {
            count -= 1;
        }
        while self.due(count) <= now {
            count += 1;
        }
        count
    }
}

/// Says when a client starts its next operation.
#[derive(Clone, Debug)]
pub(super) enum Arrivals {
    /// Each client starts its next operation as soon as its previous one finishes, until `end`.
    Closed { end: Instant },
    /// Operations become due at a fixed rate, whether or not earlier ones have finished.
    Open(Arc<Open>),
}

impl Arrivals {
    /// Starts a run at a fixed rate or, if it is `None`, in a closed loop.
    pub(super) fn start(start: Instant, end: Instant, per_second: Option<f64>) -> Self {
        match per_second {
            None => Self::Closed { end },
            Some(per_second) => Self::Open(Open::start(Schedule::new(start, per_second), end)),
        }
    }

    /// Waits until the next operation is due. Returns the time from which its latency is measured,
    /// or `None` at the end.
    pub(super) async fn next(&self) -> Option<Instant> {
        match self {
            Self::Closed { end } => {
                let now = Instant::now();
                (now < *end).then_some(now)
            }
            Self::Open(open) => open.next().await,
        }
    }

    /// Returns the due times of the operations that no client started. Call this after the run has
    /// ended.
    pub(super) fn backlog(&self) -> Vec<Instant> {
        match self {
            Self::Closed { .. } => Vec::new(),
            Self::Open(open) => open.backlog(),
        }
    }
}

/// The state that all clients share in a fixed-rate (open-loop) run.
#[derive(Debug)]
pub(super) struct Open {
    schedule: Schedule,
    end: Instant,
    /// Has a permit for each operation that is due and was not started. Closed at the end.
    due: Semaphore,
    started: AtomicU64,
}

impl Open {
    const fn new(schedule: Schedule, end: Instant) -> Self {
        Self { schedule, end, due: Semaphore::const_new(0), started: AtomicU64::new(0) }
    }

    fn start(schedule: Schedule, end: Instant) -> Arc<Self> {
        let open = Arc::new(Self::new(schedule, end));
        let clock = Arc::downgrade(&open);
        std::thread::spawn(move || {
            let mut released = 0;
            while let Some(open) = clock.upgrade() {
                let Some(pause) = open.release_due(&mut released, Instant::now()) else { return };
                drop(open);
                std::thread::sleep(pause);
            }
        });
        open
    }

    /// Adds a permit for each newly due operation, and updates the running total `released`.
    /// Returns how long to sleep, or `None` if the run has ended.
    fn release_due(&self, released: &mut u64, now: Instant) -> Option<Duration> {
        if now >= self.end {
            self.due.close();
            return None;
        }
        let count = self.schedule.due_by(now);
        // Stay within the semaphore's permit limit. Operations that get no permit count as backlog.
        let capacity = Semaphore::MAX_PERMITS - self.due.available_permits();
        self.due.add_permits(usize::try_from(count - *released).unwrap_or(capacity).min(capacity));
        *released = count;
        let until = self.schedule.due(count).min(self.end);
        Some(until.saturating_duration_since(now).min(SLEEP_MAX))
    }

    async fn next(&self) -> Option<Instant> {
        self.due.acquire().await.ok()?.forget();
        Some(self.schedule.due(self.started.fetch_add(1, Ordering::Relaxed)))
    }

    fn backlog(&self) -> Vec<Instant> {
        let started = self.started.load(Ordering::Relaxed);
        (started..self.schedule.due_by(self.end)).map(|number| self.schedule.due(number)).collect()
    }
}
