//! The state that the log's threads share: the core, and the callbacks of staged batches.

use std::collections::VecDeque;
use std::task::Waker;

use crate::error::Result;
use crate::log::LogCore;

pub(super) type Done = Box<dyn FnOnce(Result<()>) + Send>;

pub(in crate::log) struct State {
    pub(in crate::log) core: LogCore,
    /// The callbacks of batches that are not synced yet, with the numbers of their writes.
    pub(super) waiting: VecDeque<(u64, Done)>,
    pub(super) is_closing: bool,
    /// Whether the writer's thread is asleep.
    pub(super) is_idle: bool,
    /// Whether the writer was woken since it last looked for work.
    pub(super) has_work: bool,
    /// Whether a caller runs the writer, so that its thread can stay asleep.
    pub(super) is_borrowed: bool,
    /// Wakes an idle writer that runs as an async task instead of a thread.
    pub(super) waker: Option<Waker>,
}

impl State {
    /// Reports the result of a write to the core. Returns the callbacks to run.
    pub(super) fn finish(&mut self, write: crate::log::Write, result: Result<()>) -> Vec<Done> {
        let number = write.number();
        match result {
            Ok(()) => self.core.completed(write),
            Err(error) => {
                // Creating a segment is retried often, so only its first failure is logged.
                if number.is_some() || !self.core.is_disk_full() {
                    tracing::error!(%error, "cannot write to the log");
                }
                self.core.failed(&write, &error);
            }
        }
        self.over(number.unwrap_or(0))
    }

    /// The callbacks of batches that need no write. Call this only while no write is in flight.
    pub(super) fn unwritten(&mut self) -> Vec<Done> {
        let is_written = self.core.is_written();
        if is_written { self.over(self.core.staging()) } else { Vec::new() }
    }

    /// The callbacks to run: those of the batches up to this write, or all if the log has failed.
    pub(super) fn over(&mut self, number: u64) -> Vec<Done> {
        let count = if self.core.failure().is_some() {
            self.waiting.len()
        } else {
            self.waiting.partition_point(|(write, _)| *write <= number)
        };
        self.waiting.drain(..count).map(|(_, done)| done).collect()
    }
}
