//! The clocks of a node. Every component gets the time from here, so that tests and the simulator
//! can set it.
//!
//! Leases and promises use only the monotonic clock. It also advances while the machine sleeps
//! (`CLOCK_BOOTTIME` on Linux), so that a node finds its leases expired when it wakes up. Leases
//! are not safe on a virtual machine that stops all clocks while it is paused, so strong reads
//! use them only with `reads = "lease"`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// A reading of a node's monotonic clock and wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub monotonic_ns: u64,
    pub wall_ms: u64,
}

/// A source of time.
pub trait Clock: Send + Sync + 'static {
    /// Nanoseconds since a fixed moment, the same for the whole process. Never goes back, and
    /// advances while the machine sleeps.
    fn monotonic_ns(&self) -> u64;
    /// Milliseconds since 1970 by the wall clock, which may jump forwards or backwards.
    fn wall_ms(&self) -> u64;

    /// The wall time that the nodes agree on. `None` while their clocks differ.
    fn agreed_ms(&self) -> Option<u64> {
        Some(self.wall_ms())
    }

    /// How much of the wall time does not count for deletions yet, because the clock could be ahead.
    fn unconfirmed_ms(&self) -> u64 {
        0
    }

    /// Whether the system reports that a time server has set the wall clock since the boot.
    fn is_synchronized(&self) -> bool {
        false
    }

    /// Reads both clocks.
    fn now(&self) -> Now {
        Now { monotonic_ns: self.monotonic_ns(), wall_ms: self.wall_ms() }
    }
}

/// The machine's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealClock;

/// Linux needs `Boottime`, because its `Monotonic` clock stops while the machine sleeps.
#[cfg(any(target_os = "linux", target_os = "android"))]
const MONOTONIC: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const MONOTONIC: ClockId = ClockId::Monotonic;

impl Clock for RealClock {
    /// `systemd-timesyncd` creates this file. The kernel's own flag needs `adjtimex`, which is
    /// `unsafe`, and which kills a service that has `SystemCallFilter=@system-service`.
    fn is_synchronized(&self) -> bool {
        std::path::Path::new("/run/systemd/timesync/synchronized").exists()
    }

    fn monotonic_ns(&self) -> u64 {
        let time = clock_gettime(MONOTONIC);
        // This is the time since boot, so neither part is negative, and 64 bits are enough for 584
        // years.
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        let nanoseconds = u64::try_from(time.tv_nsec).unwrap_or(0);
        seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)
    }

    fn wall_ms(&self) -> u64 {
        // A time before 1970 counts as 0. Item stamps still increase, because they continue from
        // the latest known stamp.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Clocks that change only when a test sets them.
#[derive(Debug, Default)]
pub struct TestClock {
    monotonic_ns: AtomicU64,
    wall_ms: AtomicU64,
    /// 0 while it equals the wall clock.
    agreed_ms: AtomicU64,
}

impl TestClock {
    #[must_use]
    pub fn new(monotonic_ns: u64, wall_ms: u64) -> Self {
        Self { monotonic_ns: monotonic_ns.into(), wall_ms: wall_ms.into(), agreed_ms: 0.into() }
    }

    /// Advances both clocks.
    pub fn advance_ms(&self, ms: u64) {
        self.monotonic_ns.fetch_add(ms * 1_000_000, Ordering::SeqCst);
        self.wall_ms.fetch_add(ms, Ordering::SeqCst);
    }

    /// Sets the wall clock, forwards or backwards.
    pub fn set_wall_ms(&self, wall_ms: u64) {
        self.wall_ms.store(wall_ms, Ordering::SeqCst);
    }

    /// Sets the time that the nodes agree on.
    pub fn set_agreed_ms(&self, agreed_ms: u64) {
        self.agreed_ms.store(agreed_ms, Ordering::SeqCst);
    }

    /// Sets the monotonic clock. An earlier time is ignored.
    pub fn set_monotonic_ns(&self, monotonic_ns: u64) {
        self.monotonic_ns.fetch_max(monotonic_ns, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn monotonic_ns(&self) -> u64 {
        self.monotonic_ns.load(Ordering::SeqCst)
    }

    fn wall_ms(&self) -> u64 {
        self.wall_ms.load(Ordering::SeqCst)
    }

    fn agreed_ms(&self) -> Option<u64> {
        let agreed_ms = self.agreed_ms.load(Ordering::SeqCst);
        Some(if agreed_ms == 0 { self.wall_ms() } else { agreed_ms })
    }
}
