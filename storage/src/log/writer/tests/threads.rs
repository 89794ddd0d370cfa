//! Tests of writes on a caller's thread, and of the user that runs between two writes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use crate::disk::CrashDisk;
use crate::log::tests::{entry, small, truncate};
use crate::log::{Log, LogUser};

const PATIENCE: Duration = Duration::from_secs(60);

fn open() -> Log {
    Log::open(Arc::new(CrashDisk::new()), &small()).unwrap().0
}

/// Appends entry `n`. Its callback reports the thread that it runs on.
fn append(log: &Log, n: u64, done: &Sender<thread::ThreadId>) {
    let batch = [entry(1, n, 1, vec![0; 300]), truncate(1, n.saturating_sub(3), 1)];
    let done = done.clone();
    let report = move |result: crate::Result<()>| {
        result.unwrap();
        done.send(thread::current().id()).unwrap();
    };
    log.append(&batch, report).unwrap();
}

/// The writes pass several segments, and alternate between the threads. None may be left unwritten.
#[test]
fn a_caller_writes_its_own_batch_if_the_log_is_idle() {
    let (log, (done, threads)) = (open(), channel());
    let mut own_writes = 0;
    for n in 1..=1000 {
        if n % 10 == 0 {
            append(&log, n, &done);
        } else {
            log.write_on_this_thread(|| append(&log, n, &done));
        }
        own_writes += u32::from(threads.recv_timeout(PATIENCE).unwrap() == thread::current().id());
        if own_writes == 0 {
            // Let the writer's thread fall asleep.
            thread::sleep(Duration::from_millis(1));
        }
    }
    assert!(own_writes > 0);
}

#[test]
fn a_write_of_a_panicking_caller_does_not_stop_the_log() {
    struct OnDrop<F: FnMut()>(F);
    impl<F: FnMut()> Drop for OnDrop<F> {
        fn drop(&mut self) {
            (self.0)();
        }
    }
    let (log, (done, threads)) = (open(), channel());
    let unwound = catch_unwind(AssertUnwindSafe(|| {
        // Let the writer's thread fall asleep.
        thread::sleep(Duration::from_millis(50));
        let _guard = OnDrop(|| log.write_on_this_thread(|| append(&log, 1, &done)));
        panic!("a fault of the program");
    }));
    assert!(unwound.is_err());
    append(&log, 2, &done);
    assert!((0..2).all(|_| threads.recv_timeout(PATIENCE).is_ok()));
}

/// Reports when it is released after a hold.
struct User {
    /// The first hold after each step fails.
    is_busy: bool,
    is_held: bool,
    has_stepped: Arc<AtomicBool>,
    released: Sender<()>,
}

impl LogUser for User {
    fn hold(&mut self) {
        self.is_held |= !std::mem::take(&mut self.is_busy);
    }
    fn step(&mut self) -> bool {
        self.is_busy = true;
        self.has_stepped.fetch_or(self.is_held, Ordering::SeqCst);
        false
    }
    fn release(&mut self) {
        if std::mem::take(&mut self.is_held) {
            let _ = self.released.send(());
        }
    }
}

#[test]
fn a_user_that_was_busy_runs_after_the_write_and_is_released_when_the_log_is_idle() {
    let (log, (done, _threads), (release, released)) = (open(), channel(), channel());
    let has_stepped = Arc::<AtomicBool>::default();
    log.set_user(User {
        is_busy: true,
        is_held: false,
        has_stepped: has_stepped.clone(),
        released: release,
    });
    // On a busy machine, the disk counts as slow for some writes, and the user is not held.
    let is_released = |n| {
        append(&log, n, &done);
        released.recv_timeout(Duration::from_millis(200)).is_ok()
    };
    assert!((1..300).any(is_released));
    assert!(has_stepped.load(Ordering::SeqCst));
}
