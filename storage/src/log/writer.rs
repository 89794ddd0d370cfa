//! Writes the log: callers stage batches, and the [`LogWriter`] writes and syncs them.
//!
//! [`Log::append`] stages a batch on the caller's thread: it refuses the batch, or assigns its
//! position and checksums. The writer writes all staged batches together, syncs them once, and then
//! calls their callbacks in order. Batches that arrive during a write form the next one (group
//! commit). Meanwhile, the [`SegmentFiller`] fills the next segment with zeros, one piece at a
//! time.
//!
//! The writer and the filler run in steps. [`Log::open`] starts a thread for each. With
//! [`Log::open_stepped`], the caller runs the steps.
//!
//! # Invariants
//! - The lock of the log's state, which callers need, is not held during a disk operation or a
//!   callback.
//! - The callback of an accepted batch runs exactly once, with `Ok` only after the batch is synced.
//!   The callback of a refused batch never runs.
//! - Between two writes, the writer reads only the entries that
//!   [`LogCore::stranded`](super::LogCore::stranded) lists. Their number is limited.
//!
//! # Caveats
//! Callbacks run on the thread that writes (see `thread`), so they must be quick and must not wait
//! for the log. If a callback panics, this is logged, and the log continues.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use stator_model::sync::Mutex;

use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::log::read::read_entries;
use crate::log::{
    Files, LogEntry, LogOptions, LogStats, Mark, Pressure, Record, Recovery, recover,
};
use crate::machine::GroupId;
use crate::mutation::{Mutation, planted};

mod state;
mod steps;
#[cfg(test)]
mod tests;
mod thread;

use self::state::{Done, State};
pub use self::steps::{LogWriter, SegmentFiller, WriterStep};
pub use self::thread::LogUser;
use self::thread::WriterLoop;

/// How long an idle writer waits before it retries a failed read of the entries that it must copy
/// out of the oldest segment.
const READ_AGAIN: Duration = Duration::from_secs(1);

/// A node's log. Several hosts can share it.
pub struct Log {
    pub(super) shared: Arc<Shared>,
    /// `None` if the caller runs the steps.
    writer: Option<Arc<Mutex<WriterLoop>>>,
    threads: Vec<JoinHandle<()>>,
}

/// Shows how far a log is synced, without its lock and without keeping it open.
#[derive(Clone, Debug, Default)]
pub struct SyncedPosition(Arc<AtomicU64>);

impl SyncedPosition {
    /// A synced position that covers each batch whose callback has run: see
    /// [`Position::to_number`](super::Position::to_number).
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    fn update(&self, state: &State) {
        self.0.store(state.core.synced().to_number(), Ordering::Release);
    }
}

pub(super) struct Shared {
    synced: SyncedPosition,
    state: Mutex<State>,
    wake: Condvar,
    /// Wakes the thread that fills segments.
    wake_filling: Condvar,
    pub(super) files: Files,
    batches_max: usize,
    /// The pause before a failed read of old entries is retried: [`READ_AGAIN`], except in tests.
    read_again: Duration,
}

impl Log {
    /// Opens the log of a directory, or creates one, and starts its threads.
    ///
    /// # Errors
    /// `Corruption`, `Version`, `LogMisuse` for invalid options, or an error of the disk.
    pub fn open(disk: Arc<dyn Disk>, options: &LogOptions) -> Result<(Self, Recovery)> {
        Self::open_with(disk, options, READ_AGAIN)
    }

    fn open_with(
        disk: Arc<dyn Disk>,
        options: &LogOptions,
        read_again: Duration,
    ) -> Result<(Self, Recovery)> {
        let (mut log, writer, filler, recovery) = Self::open_parts(disk, options, read_again)?;
        let (shared, writer) = (log.shared.clone(), Arc::new(Mutex::new(WriterLoop::new(writer))));
        log.writer = Some(writer.clone());
        log.start("stator-log", move || thread::run(&shared, &writer))?;
        log.start("stator-log-fill", || filler.run())?;
        Ok((log, recovery))
    }

    /// Opens the log like [`Log::open`], but without threads: the caller runs the steps of the
    /// writer and of the filler.
    ///
    /// # Errors
    /// The errors of [`Log::open`].
    pub fn open_stepped(
        disk: Arc<dyn Disk>,
        options: &LogOptions,
    ) -> Result<(Self, LogWriter, SegmentFiller, Recovery)> {
        Self::open_parts(disk, options, READ_AGAIN)
    }

    fn open_parts(
        disk: Arc<dyn Disk>,
        options: &LogOptions,
        read_again: Duration,
    ) -> Result<(Self, LogWriter, SegmentFiller, Recovery)> {
        let (core, files, recovery) = recover(disk, options)?;
        let state = State {
            core,
            waiting: VecDeque::new(),
            is_closing: false,
            is_idle: false,
            has_work: false,
            is_borrowed: false,
            waker: None,
        };
        let synced = SyncedPosition::default();
        synced.update(&state);
        let shared = Arc::new(Shared {
            synced,
            state: Mutex::new(state),
            wake: Condvar::new(),
            wake_filling: Condvar::new(),
            files,
            batches_max: options.pending_batches,
            read_again,
        });
        let (writer, filler) = (LogWriter::new(shared.clone()), SegmentFiller::new(shared.clone()));
        Ok((Self { shared, writer: None, threads: Vec::new() }, writer, filler, recovery))
    }

    fn start(&mut self, name: &str, run: impl FnOnce() + Send + 'static) -> Result<()> {
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(run);
        self.threads.push(thread.map_err(|error| Error::io("start a thread of the log", &error))?);
        Ok(())
    }

    /// Appends a batch. `done` runs on the thread that writes, when the batch is synced, or with
    /// the error that stopped the log. The callbacks run in the order of the batches.
    ///
    /// # Errors
    /// `LogBusy`, `LogFull`, `LogMisuse` or `LogFailed`. The batch is then refused, and `done`
    /// never runs.
    pub fn append(
        &self,
        batch: &[Record],
        done: impl FnOnce(Result<()>) + Send + 'static,
    ) -> Result<()> {
        self.shared.append(Box::new(done), batch)
    }

    /// Reads synced entries from the disk, from the start of the range: at least one, then as many
    /// as fit in `max_bytes`. Does not return entries that are not synced yet, because the caller
    /// has them in memory.
    ///
    /// # Errors
    /// `LogTruncated` if the range starts at or before the group's mark, `Corruption`, or an error
    /// of the disk.
    pub fn entries(
        &self,
        group: GroupId,
        range: Range<u64>,
        max_bytes: u64,
    ) -> Result<Vec<LogEntry>> {
        read_entries(&self.shared.files, group, || {
            let state = self.shared.state();
            let located = state.core.locate(group, range.clone(), max_bytes)?;
            Ok(located.into_iter().filter_map(|at| state.core.source(at)).collect())
        })
    }

    /// The term of the entry at `index`, which may be staged or be the group's truncation mark.
    /// `None` for any other index.
    #[must_use]
    pub fn term(&self, group: GroupId, index: u64) -> Option<u64> {
        self.shared.state().core.term(group, index)
    }

    /// The group's truncation mark: the entry just before its log starts. `None` for an unknown or
    /// removed group.
    #[must_use]
    pub fn mark(&self, group: GroupId) -> Option<Mark> {
        self.shared.state().core.mark(group)
    }

    /// The index of the group's last entry, including staged ones. Without entries, the index of
    /// its truncation mark.
    #[must_use]
    pub fn last_index(&self, group: GroupId) -> Option<u64> {
        self.shared.state().core.last_index(group)
    }

    /// The groups to truncate, and how far: see
    /// [`LogCore::request_truncation`](super::LogCore::request_truncation). If the log stays full,
    /// the next call asks for more.
    #[must_use]
    pub fn pressure(&self) -> Vec<Pressure> {
        self.shared.state().core.request_truncation()
    }

    /// The number of the write that will contain what is staged now. Numbers start from one.
    #[must_use]
    pub fn staging(&self) -> u64 {
        self.shared.state().core.staging()
    }

    /// Whether a record drops others and so releases segments: see
    /// [`LogCore::releases`](super::LogCore::releases).
    #[must_use]
    pub fn releases(&self, record: &Record) -> bool {
        self.shared.state().core.releases(record)
    }

    /// Whether a host may accept more entries: see
    /// [`LogCore::accepts_entries`](super::LogCore::accepts_entries).
    #[must_use]
    pub fn accepts_entries(&self) -> bool {
        let mut state = self.shared.state();
        let accepts = state.core.accepts_entries();
        if !accepts {
            // Wake the writer, which may have to create a segment. No batch will wake it while
            // entries are refused.
            self.shared.wake(&mut state);
        }
        accepts
    }

    /// Returns a view of the synced position.
    #[must_use]
    pub fn synced_position(&self) -> SyncedPosition {
        self.shared.synced.clone()
    }

    /// Whether the log must be truncated soon, or it will refuse entries.
    #[must_use]
    pub fn is_nearly_full(&self) -> bool {
        self.shared.state().core.is_nearly_full()
    }

    /// Statistics of the log.
    #[must_use]
    pub fn stats(&self) -> LogStats {
        self.shared.state().core.stats()
    }

    /// Writes the staged batches and a last mark that confirms them, and ends the threads. Dropping
    /// the log does the same.
    ///
    /// # Errors
    /// The error that stopped the log.
    pub fn close(mut self) -> Result<()> {
        self.end();
        let failure = self.shared.state().core.failure();
        failure.map_or(Ok(()), Err)
    }

    fn end(&mut self) {
        let mut state = self.shared.state();
        state.is_closing = true;
        self.shared.wake(&mut state);
        drop(state);
        self.shared.wake_filling.notify_one();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the log panicked");
            }
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.end();
    }
}

impl Shared {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn wake(&self, state: &mut State) {
        state.has_work = true;
        if !state.is_borrowed && std::mem::take(&mut state.is_idle) {
            self.wake.notify_one();
        }
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    fn append(&self, done: Done, batch: &[Record]) -> Result<()> {
        let mut state = self.state();
        if state.is_closing {
            return Err(Error::LogFailed("the log is closed".to_owned()));
        }
        let waiting = state.waiting.len();
        if waiting >= self.batches_max {
            return Err(Error::LogBusy(format!("{waiting} batches wait")));
        }
        // The writer is woken below even if the batch is refused, because it may have to create a
        // segment.
        let staged = state.core.stage(batch);
        if staged.is_ok() && planted(Mutation::PersistedBeforeSync) {
            drop(state);
            done(Ok(()));
            return staged;
        }
        if staged.is_ok() {
            let number = state.core.staging();
            state.waiting.push_back((number, done));
        }
        self.wake(&mut state);
        staged
    }

    /// Runs callbacks without the lock.
    fn complete<'a>(
        &'a self,
        state: MutexGuard<'a, State>,
        done: Vec<Done>,
    ) -> MutexGuard<'a, State> {
        if done.is_empty() {
            return state;
        }
        self.synced.update(&state);
        let outcome = state.core.failure().map_or(Ok(()), Err);
        drop(state);
        for done in done {
            run_done(done, outcome.clone());
        }
        self.state()
    }
}

fn run_done(done: Done, outcome: Result<()>) {
    if catch_unwind(AssertUnwindSafe(|| done(outcome))).is_err() {
        tracing::error!("a callback of the log panicked");
    }
}

/// Stops the log if one of its threads panics, and reports this to all waiting callers.
struct StopOnPanic<'a>(&'a Shared);

impl Drop for StopOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut state = self.0.state();
            state.is_closing = true;
            for (_, done) in std::mem::take(&mut state.waiting) {
                run_done(done, Err(Error::LogFailed("a thread of the log panicked".to_owned())));
            }
            self.0.wake.notify_one();
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("stats", &self.stats()).finish_non_exhaustive()
    }
}
