//! Keeps the copies of a node's partitions to a rate, and slows them while writes need the processors.
//!
//! The lowest priority is not enough to protect requests. A processor that runs a copy is not idle,
//! so it does not take over the threads that wait for other processors.

use std::time::Duration;

use crate::runtime::Executor;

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
    /// Runs a step. The processors are busy if it waits for one longer than it runs.
    pub(super) fn during<T>(executor: &dyn Executor, step: impl FnOnce() -> T) -> (T, Self) {
        let (before, result, after) = (executor.thread_times(), step(), executor.thread_times());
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
    use std::sync::Mutex;

    use futures::future::BoxFuture;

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

    /// Reports these milliseconds of running and waiting, one pair after the other.
    struct Scheduler(Mutex<std::array::IntoIter<[u64; 2], 2>>);

    impl Executor for Scheduler {
        fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
            unreachable!()
        }

        fn spawn(&self, _: BoxFuture<'static, ()>) {}

        fn run_blocking(&self, _: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
            unreachable!()
        }

        fn thread_times(&self) -> [Duration; 2] {
            crate::lock(&self.0).next().expect("two readings").map(Duration::from_millis)
        }
    }

    #[test]
    fn a_step_that_waits_longer_than_it_runs_slows_the_copy() {
        let pauses = [[110, 509], [110, 511], [101, 503]].map(|after| {
            let scheduler = Scheduler(Mutex::new([[100, 500], after].into_iter()));
            let ((), load) = Load::during(&scheduler, || ());
            [1, 100]
                .map(|bytes| Pace::new(100).pause_after(bytes, Duration::ZERO, load).as_millis())
        });
        assert_eq!(pauses, [[10, 1000], [80, 1350], [10, 1000]]);
    }
}
