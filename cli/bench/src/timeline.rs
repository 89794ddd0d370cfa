//! The results over time: the window is divided into slices of equal length.
//!
//! An operation and its latency count in the slice in which the operation ended. So if a target
//! stalls, there is an empty slice, followed by one with long latencies. Each recorder counts the
//! operations of some clients, and adds them to a slice when the slice is over, so that clients
//! hardly wait for each other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use stator_model::sync::Mutex;

use super::measure::{Latencies, Window};

#[cfg(test)]
mod tests;

/// The minimum duration of a time slice.
const SLICE_MIN: Duration = Duration::from_millis(500);
/// The maximum number of time slices. Long runs get wider slices, to bound memory use and keep
/// charts readable.
const SLICES_MAX: u32 = 240;

/// The counts and latencies of the operations that ended in one time slice.
#[derive(Clone, Debug)]
pub(super) struct Slice {
    pub(super) done: u64,
    pub(super) errors: u64,
    pub(super) latencies: Latencies,
}

impl Slice {
    fn new() -> Self {
        Self { done: 0, errors: 0, latencies: Latencies::coarse() }
    }

    fn merge(&mut self, other: &Self) {
        self.done += other.done;
        self.errors += other.errors;
        self.latencies.merge(&other.latencies);
    }
}

/// The measurement window, divided into time slices that all clients add their results to.
#[derive(Clone, Debug)]
pub(super) struct Timeline {
    window: Window,
    width: Duration,
    slices: Arc<[Mutex<Slice>]>,
}

impl Timeline {
    pub(super) fn new(window: Window) -> Self {
        let length = window.end.saturating_duration_since(window.start);
        let width = SLICE_MIN.max(length / SLICES_MAX);
        let count = length.as_nanos().div_ceil(width.as_nanos()).max(1);
        Self { window, width, slices: (0..count).map(|_| Mutex::new(Slice::new())).collect() }
    }

    /// Creates a recorder.
    pub(super) fn recorder(&self) -> SliceRecorder {
        SliceRecorder { timeline: self.clone(), at: 0, slice: Slice::new() }
    }

    /// The length of a slice.
    pub(super) const fn width(&self) -> Duration {
        self.width
    }

    /// Returns the slices in order. Call this after all recorders were dropped. The last slice can
    /// be shorter than the others.
    pub(super) fn slices(&self) -> Vec<Slice> {
        self.slices.iter().map(|slice| slice.lock().clone()).collect()
    }
}

/// Counts the operations of some clients.
#[derive(Debug)]
pub(super) struct SliceRecorder {
    timeline: Timeline,
    /// The index of the time slice that is being counted.
    at: usize,
    slice: Slice,
}

impl SliceRecorder {
    /// Counts a completed operation.
    pub(super) fn ended(&mut self, started: Instant, ended: Instant, succeeded: bool) {
        let Timeline { window, width, .. } = &self.timeline;
        if !window.contains(ended) {
            return;
        }
        let at = ((ended - window.start).as_nanos() / width.as_nanos()) as usize;
        if at != self.at {
            self.add_slice();
            self.at = at;
        }
        if succeeded {
            self.slice.done += 1;
            // As in the report's table, an operation from the warm-up has no latency.
            if self.timeline.window.contains(started) {
                self.slice.latencies.add(ended.saturating_duration_since(started));
            }
        } else {
            self.slice.errors += 1;
        }
    }

    fn add_slice(&mut self) {
        let slice = std::mem::replace(&mut self.slice, Slice::new());
        if let Some(whole) = self.timeline.slices.get(self.at) {
            whole.lock().merge(&slice);
        }
    }
}

impl Drop for SliceRecorder {
    fn drop(&mut self) {
        self.add_slice();
    }
}
