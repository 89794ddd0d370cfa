//! Runs the log's writer on real threads: on its own, or on that of a caller who may block.
//!
//! Waking a thread costs as much as a put. So while the disk is fast, the thread that writes also
//! runs the [`LogUser`] between two writes, and events for that user wait for the end of the write
//! instead of waking it.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use stator_model::sync::Mutex;

use super::steps::{LogWriter, WriterStep};
use super::{Log, Shared, StopOnPanic};
use crate::clock::now;

/// Minimum time between the starts of two writes under load. It combines batches into fewer writes.
/// A single caller that waits for each batch is not delayed.
const WRITE_EVERY: Duration = Duration::from_millis(1);
/// The log is under load if it writes more than this many records in a `LOAD_WINDOW`: about 2,000
/// entries a second. With fewer, a pause would combine little.
const LOAD_RECORDS: u64 = 128;
const LOAD_WINDOW: Duration = Duration::from_millis(32);
/// A disk is fast while its writes take less than this on average.
const FAST_WRITE: Duration = Duration::from_millis(2);
/// How many steps of the writer's loop a caller runs at most: for a spare segment, for its own
/// batch, and to find the log idle.
const CALLER_ROUNDS: usize = 3;

/// The code that stages batches and handles their callbacks. None of these methods may wait for the
/// log.
pub trait LogUser: Send + 'static {
    /// Keeps the user's own thread asleep, if possible. [`LogUser::step`] or [`LogUser::release`]
    /// follows soon, unless the disk stalls.
    fn hold(&mut self);
    /// Does a little of the user's waiting work, if it is held. Returns whether there was any.
    fn step(&mut self) -> bool;
    /// Leaves the user's work to its own thread again.
    fn release(&mut self);
}

/// The writer, and what its loop remembers. One thread at a time runs it.
pub(super) struct WriterLoop {
    writer: LogWriter,
    user: Box<dyn LogUser>,
    /// A moving average of the duration of writes.
    write_time: Duration,
    /// When the current `LOAD_WINDOW` began, and how many records were written until then.
    window: (Instant, u64),
    was_loaded: bool,
}

/// The result of one round of the loop.
enum Round {
    Worked,
    /// More batches have arrived during the write that started at this time.
    Followed(Instant),
    Idle,
    Closed,
}

struct NoUser;

impl LogUser for NoUser {
    fn hold(&mut self) {}
    fn step(&mut self) -> bool {
        false
    }
    fn release(&mut self) {}
}

impl WriterLoop {
    pub(super) fn new(writer: LogWriter) -> Self {
        Self {
            writer,
            user: Box::new(NoUser),
            write_time: Duration::ZERO,
            window: (now(), 0),
            was_loaded: false,
        }
    }

    fn is_disk_fast(&self) -> bool {
        self.write_time < FAST_WRITE
    }

    /// Whether the last window had many records.
    fn is_loaded(&mut self, shared: &Shared) -> bool {
        let (begun, before) = self.window;
        let elapsed = begun.elapsed();
        if elapsed >= LOAD_WINDOW {
            let records = shared.state().core.stats().records;
            let windows = elapsed.div_duration_f64(LOAD_WINDOW);
            self.was_loaded = (records - before) as f64 > LOAD_RECORDS as f64 * windows;
            self.window = (now(), records);
        }
        self.was_loaded
    }

    /// Does one whole write, if there is one, and lets the user handle its result.
    fn round(&mut self, shared: &Shared) -> Round {
        match self.writer.step() {
            WriterStep::Closed => return Round::Closed,
            WriterStep::Idle if !self.user.step() => return Round::Idle,
            _ if self.writer.writing().is_none() => return Round::Worked,
            _ => {}
        }
        let is_disk_fast = self.is_disk_fast();
        if is_disk_fast {
            self.user.hold();
        } else {
            self.user.release();
        }
        let (begun, mut end) = (now(), WriterStep::Worked);
        while self.writer.writing().is_some() {
            // The user may have been busy at first: a leader stages a batch before it sends it.
            end = self.writer.step_with(|| {
                if is_disk_fast {
                    self.user.hold();
                }
            });
        }
        self.write_time = (self.write_time * 7 + begun.elapsed()) / 8;
        // A lone caller gets its answer at the end of this step, so its next batch does not count
        // as load.
        let has_staged = self.user.step() && !shared.state().waiting.is_empty();
        let has_more = has_staged || matches!(end, WriterStep::Written { has_more: true, .. });
        if has_more { Round::Followed(begun) } else { Round::Worked }
    }

    /// Writes until the log is idle. Returns false if it is closed.
    fn run_until_idle(&mut self, shared: &Shared) -> bool {
        let is_open = loop {
            match self.round(shared) {
                Round::Followed(begun) if self.is_loaded(shared) && !shared.state().is_closing => {
                    let pause = WRITE_EVERY.saturating_sub(begun.elapsed());
                    if !pause.is_zero() {
                        std::thread::sleep(pause);
                        self.user.step();
                    }
                }
                Round::Worked | Round::Followed(_) => {}
                Round::Idle => break true,
                Round::Closed => break false,
            }
        };
        self.user.release();
        is_open
    }
}

/// The loop of the writer's thread.
pub(super) fn run(shared: &Shared, writer: &Mutex<WriterLoop>) {
    let _guard = StopOnPanic(shared);
    let mut is_timed_out = false;
    loop {
        let mut running = writer.lock();
        if is_timed_out {
            running.writer.read_again();
        }
        if !running.run_until_idle(shared) {
            return;
        }
        let pause =
            if running.writer.has_read_failed() { shared.read_again } else { Duration::MAX };
        drop(running);
        is_timed_out = shared.sleep(pause);
    }
}

impl Shared {
    /// Sleeps until the writer has work, for at most `pause`. Returns true on timeout.
    fn sleep(&self, pause: Duration) -> bool {
        let mut state = self.state();
        if state.has_work {
            return false;
        }
        state.is_idle = true;
        let (mut state, waited) =
            self.wake.wait_timeout(state, pause).unwrap_or_else(PoisonError::into_inner);
        state.is_idle = false;
        waited.timed_out()
    }
}

/// Keeps the writer's thread asleep while a caller writes, and wakes it afterwards if work is left.
struct Borrowed<'a> {
    shared: &'a Shared,
    has_work_left: bool,
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.is_borrowed = false;
        if self.has_work_left || state.has_work {
            self.shared.wake(&mut state);
        }
    }
}

impl Log {
    /// Lets the writer run `user` between its writes. Does nothing if the log has no threads.
    pub fn set_user(&self, user: impl LogUser) {
        if let Some(writer) = &self.writer {
            writer.lock().user = Box::new(user);
        }
    }

    /// Calls `stage`. If the log is idle and its disk is fast, the calling thread then writes and
    /// syncs the staged batches itself.
    pub fn write_on_this_thread(&self, stage: impl FnOnce()) {
        // `StopOnPanic` would mistake the caller's panic for a panic in the log.
        if std::thread::panicking() {
            return stage();
        }
        let writer = self.writer.as_ref().and_then(|writer| writer.try_lock());
        let Some(mut writer) = writer.filter(|writer| writer.is_disk_fast()) else {
            return stage();
        };
        let _guard = StopOnPanic(&self.shared);
        self.shared.state().is_borrowed = true;
        let mut borrowed = Borrowed { shared: &self.shared, has_work_left: true };
        stage();
        for _ in 0..CALLER_ROUNDS {
            match writer.round(&self.shared) {
                Round::Worked => continue,
                Round::Idle => borrowed.has_work_left = writer.writer.has_read_failed(),
                Round::Followed(_) | Round::Closed => {}
            }
            break;
        }
        writer.user.release();
    }
}
