//! The steps of the log's writer and of its filler.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use super::state::State;
use super::{Shared, StopOnPanic};
use crate::error::Result;
use crate::log::read::read_sources;
use crate::log::{DiskOp, Write};
use crate::mutation::{Mutation, planted};

/// After a failed read of old entries to copy, the writer retries only after this many writes
/// (about a second on a fast disk).
const PASSED_OVER: u32 = 1024;

/// The result of a step of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterStep {
    /// The writer has started a write, done one of its operations, or run callbacks. There is more
    /// to do.
    Worked,
    /// A write is synced or has failed, and the callbacks of its batches have run.
    Written {
        /// The number of the write. Writes that contain no batches have none.
        number: Option<u64>,
        /// Whether more batches were staged during the write.
        has_more: bool,
    },
    /// A write has failed. This stops the log, unless the write only created a spare segment.
    Failed,
    /// There is nothing to write.
    Idle,
    /// The log is closed, and everything is written.
    Closed,
}

/// Writes and syncs staged batches, with one disk operation in each step.
pub struct LogWriter {
    shared: Arc<Shared>,
    /// The write in progress, and how many of its operations are done.
    write: Option<(Write, usize)>,
    /// Whether the writer has issued the final head record, which confirms all earlier writes when
    /// the log closes.
    is_marked: bool,
    /// The number of writes left until the writer retries a failed read of old entries. This avoids
    /// reading a failing disk before every write.
    pass_over: u32,
}

impl LogWriter {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared, write: None, is_marked: false, pass_over: 0 }
    }

    /// The write in progress, and how many of its operations are done.
    #[must_use]
    pub const fn writing(&self) -> Option<(&Write, usize)> {
        match &self.write {
            Some((write, done)) => Some((write, *done)),
            None => None,
        }
    }

    /// Whether the next operation is a sync.
    #[must_use]
    pub fn is_before_sync(&self) -> bool {
        let next = self.write.as_ref().and_then(|(write, done)| write.ops.get(*done));
        matches!(next, Some(DiskOp::Sync { .. }))
    }

    /// Does the next step like [`LogWriter::step`], but instead of returning `Idle`, wakes the task
    /// when there is work again.
    pub fn poll_step(&mut self, cx: &Context<'_>) -> Poll<WriterStep> {
        let step = match &self.write {
            Some(_) => self.step(),
            None => self.begin(Some(cx.waker())),
        };
        if step == WriterStep::Idle { Poll::Pending } else { Poll::Ready(step) }
    }

    /// Does the next step.
    pub fn step(&mut self) -> WriterStep {
        self.step_with(|| ())
    }

    /// Like [`LogWriter::step`]. If the step ends a write, it calls `before_callbacks`.
    pub(super) fn step_with(&mut self, before_callbacks: impl FnOnce()) -> WriterStep {
        let Some((write, done)) = &mut self.write else {
            return self.begin(None);
        };
        let result = write.ops.get(*done).map_or(Ok(()), |op| self.shared.files.perform(op));
        if result.is_err()
            && planted(Mutation::SyncTriedAgain)
            && matches!(write.ops.get(*done), Some(DiskOp::Sync { .. }))
        {
            return WriterStep::Worked;
        }
        *done += 1;
        if result.is_ok() && *done < write.ops.len() {
            return WriterStep::Worked;
        }
        before_callbacks();
        self.end(result)
    }

    /// Whether a read of old entries has failed, and waits to be retried.
    pub(super) const fn has_read_failed(&self) -> bool {
        self.pass_over > 0
    }

    /// Retries a failed read of old entries before the next write.
    pub(super) const fn read_again(&mut self) {
        self.pass_over = 0;
    }

    /// Starts the next write. If there is nothing to write, `waker` is woken when that changes.
    fn begin(&mut self, waker: Option<&Waker>) -> WriterStep {
        let shared = Arc::clone(&self.shared);
        let mut state = shared.state();
        if self.pass_over > 0 {
            self.pass_over -= 1;
        } else {
            let is_read;
            (state, is_read) = rewrite_stranded(&shared, state);
            self.pass_over = if is_read { 0 } else { PASSED_OVER };
        }
        state.has_work = false;
        let closing = state.is_closing && !self.is_marked;
        let write = state.core.flush().or_else(|| {
            self.is_marked |= closing;
            if closing { state.core.flush_mark() } else { None }
        });
        if let Some(write) = write {
            self.write = Some((write, 0));
            return WriterStep::Worked;
        }
        // A batch that changes nothing needs no write, because everything staged before it is
        // synced.
        let done = state.unwritten();
        if !done.is_empty() {
            drop(shared.complete(state, done));
            return WriterStep::Worked;
        }
        if state.is_closing {
            debug_assert!(state.core.failure().is_some() || state.waiting.is_empty());
            return WriterStep::Closed;
        }
        state.waker = waker.cloned();
        WriterStep::Idle
    }

    /// Ends the write in progress, and runs the callbacks of its batches.
    fn end(&mut self, result: Result<()>) -> WriterStep {
        let Some((write, _)) = self.write.take() else { return WriterStep::Idle };
        let (number, is_failed) = (write.number(), result.is_err());
        let mut state = self.shared.state();
        let done = state.finish(write, result);
        // Check for waiting batches before the callbacks run. Otherwise, a lone caller's next batch
        // would count as load, and be delayed.
        let has_more = !state.waiting.is_empty();
        if state.core.wants_filling() {
            self.shared.wake_filling.notify_one();
        }
        drop(self.shared.complete(state, done));
        if is_failed { WriterStep::Failed } else { WriterStep::Written { number, has_more } }
    }
}

/// Fills the next segment with zeros, one piece in each step, so that writes to it do not change
/// the file system's metadata.
pub struct SegmentFiller {
    shared: Arc<Shared>,
}

impl SegmentFiller {
    pub(super) const fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Writes zeros to the next part of a spare segment, and syncs it. Returns false if no segment
    /// is due for zeroing.
    pub fn step(&mut self) -> bool {
        let Some(fill) = self.shared.state().core.fill() else { return false };
        let filled = fill.ops().iter().try_for_each(|op| self.shared.files.perform(op));
        if let Err(error) = &filled {
            tracing::warn!(%error, "cannot prepare the log's next segment");
        }
        self.shared.state().core.filled(fill, filled.is_ok());
        true
    }

    /// The loop of the filler's thread.
    pub(super) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let _guard = StopOnPanic(&shared);
        loop {
            let state = shared.state();
            if state.is_closing {
                return;
            }
            if state.core.wants_filling() {
                drop(state);
                self.step();
            } else {
                drop(shared.wake_filling.wait(state).unwrap_or_else(PoisonError::into_inner));
            }
        }
    }
}

/// Reads the entries that keep the oldest segment from being released, and stages them again.
/// Returns whether they could be read.
fn rewrite_stranded<'a>(
    shared: &'a Shared,
    state: MutexGuard<'a, State>,
) -> (MutexGuard<'a, State>, bool) {
    let stranded = state.core.stranded();
    if stranded.is_empty() {
        return (state, true);
    }
    drop(state);
    let read = read_sources(&shared.files, &stranded);
    let mut state = shared.state();
    match read {
        Ok(entries) => {
            state.core.rewrite(&stranded, &entries);
            (state, true)
        }
        Err(error) => {
            tracing::error!(%error, "cannot read the entries that keep the log from shrinking");
            state.core.unreadable(&error);
            let done = state.over(0);
            (shared.complete(state, done), false)
        }
    }
}
