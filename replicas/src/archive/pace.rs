//! Keeps the copies of a node's partitions to a rate, and slows them while writes need the processors.
//!
//! The lowest priority is not enough to protect requests. A processor that runs a copy is not idle,
//! so it does not take over the threads that wait for other processors.

use std::time::Duration;

/// After slow steps, the copies catch up by this much at most.
const LAG_MAX: Duration = Duration::from_secs(5);
/// Busy processors make a step this many times as long, but add at most `BUSY_PAUSE_MAX`, because the
/// partition uploads no changes meanwhile.
const BUSY_SLOWDOWN: u32 = 8;
const BUSY_PAUSE_MAX: Duration = Duration::from_millis(350);
/// A shorter wait for a processor can be a single time slice of another thread.
const WAIT_MIN: Duration = Duration::from_millis(4);

/// Whether other work needs the processors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Light,
    Busy,
}

impl Load {
    /// Runs a step. The processors are busy if it waits for one longer than it runs. `times`
    /// returns how long the thread has run and waited so far.
    pub(super) fn during<T>(
        mut times: impl FnMut() -> [Duration; 2],
        step: impl FnOnce() -> T,
    ) -> (T, Self) {
        let (before, result, after) = (times(), step(), times());
        let [ran, waited] = [0, 1].map(|at| after[at].saturating_sub(before[at]));
        (result, if waited > ran.max(WAIT_MIN) { Self::Busy } else { Self::Light })
    }
}

/// The rate holds on average, so a stall of the disk or the store does not lengthen a backup.
pub(super) struct Pace {
    bytes_per_second: u64,
    /// How far the steps have fallen behind the rate.
    lag: Duration,
}

impl Pace {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), lag: Duration::ZERO }
    }

    /// Keeps a new copy from catching up for earlier ones.
    pub(super) fn forget_lag(&mut self) {
        self.lag = Duration::ZERO;
    }

    /// Counts a step that has copied `bytes`, and returns the pause before the next one.
    pub(super) fn pause_after(&mut self, bytes: usize, took: Duration, load: Load) -> Duration {
        let allowed = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let allowed = match load {
            Load::Light => allowed,
            Load::Busy => (allowed * BUSY_SLOWDOWN).min(allowed + BUSY_PAUSE_MAX),
        };
        let used = self.lag + took;
        self.lag = used.saturating_sub(allowed).min(LAG_MAX);
        allowed.saturating_sub(used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_steps_make_up_for_a_slow_one_within_a_limit() {
        let mut pace = Pace::new(100);
        let pause =
            |seconds| pace.pause_after(400, Duration::from_secs(seconds), Load::Light).as_secs();
        assert_eq!([1, 8, 1, 1, 1, 100, 1, 1, 1].map(pause), [3, 0, 0, 2, 3, 0, 0, 1, 3]);
        pace.pause_after(400, Duration::from_secs(100), Load::Light);
        pace.forget_lag();
        assert_eq!(pace.pause_after(400, Duration::from_secs(1), Load::Light).as_secs(), 3);
    }

    #[test]
    fn a_step_that_waits_longer_than_it_runs_slows_the_copy() {
        let pauses = [[110, 509], [110, 511], [101, 503]].map(|after| {
            let mut times = [[100, 500], after].into_iter().map(|ms| ms.map(Duration::from_millis));
            let ((), load) = Load::during(|| times.next().expect("two readings"), || ());
            [1, 100]
                .map(|bytes| Pace::new(100).pause_after(bytes, Duration::ZERO, load).as_millis())
        });
        assert_eq!(pauses, [[10, 1000], [80, 1350], [10, 1000]]);
    }
}
