//! Runs independent seeds in parallel.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;

use crate::{Outcome, run};

/// Runs seeds on `threads` threads, including the current one. Passes the outcomes to `each`, one
/// at a time and in any order. Starts no more seeds after `each` returns `false`.
pub fn run_many(seeds: Range<u64>, threads: usize, each: impl FnMut(Outcome) -> bool + Send) {
    let next = AtomicU64::new(seeds.start);
    let is_over = AtomicBool::new(false);
    let each = Mutex::new(each);
    let work = || {
        while !is_over.load(Relaxed) {
            let seed = next.fetch_add(1, Relaxed);
            if seed >= seeds.end {
                return;
            }
            let outcome = run(seed, None);
            // Stop if `each` has panicked on another thread.
            let Ok(mut each) = each.lock() else { return };
            if !each(outcome) {
                is_over.store(true, Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(work);
        }
        work();
    });
}

/// Returns the number of available cores.
#[must_use]
pub fn all_cores() -> usize {
    thread::available_parallelism().map_or(1, std::num::NonZero::get)
}
