//! Waits for conditions, with a timeout.
//!
//! [`eventually`] blocks, and [`until`] is for async tests. A loop that returns a value, or reports
//! what it saw last, uses a [`Wait`].

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// The general timeout of tests. It is much longer than necessary, because the machine can be busy.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Polls a condition, and returns whether it becomes true within [`PATIENCE`].
pub fn eventually(is_met: impl FnMut() -> bool) -> bool {
    Wait::start().eventually(is_met)
}

/// Polls a condition, and fails the test after [`PATIENCE`].
pub async fn until(what: &str, mut is_met: impl AsyncFnMut() -> bool) {
    let wait = Wait::start();
    while !is_met().await {
        wait.again(format!("waiting for {what}")).await;
    }
}

/// The deadline of a loop that polls, and the pause between its attempts.
pub struct Wait {
    deadline: Instant,
    pause: Duration,
}

impl Wait {
    /// Starts a wait of at most [`PATIENCE`].
    pub fn start() -> Self {
        Self::at_most(PATIENCE)
    }

    /// Starts a wait with another timeout.
    pub fn at_most(timeout: Duration) -> Self {
        Self { deadline: Instant::now() + timeout, pause: Duration::from_millis(10) }
    }

    /// Changes the pause, such as for attempts that are expensive.
    #[must_use]
    pub fn every_ms(self, ms: u64) -> Self {
        Self { pause: Duration::from_millis(ms), ..self }
    }

    /// Pauses before the next attempt. After the deadline, fails the test with the reason why the
    /// last attempt failed.
    #[track_caller]
    pub fn again(&self, why: impl Into<String>) -> Sleep {
        match self.try_again(why) {
            Ok(pause) => pause,
            Err(why) => panic!("timed out: {why}"),
        }
    }

    /// Like [`Self::again`], but does not panic.
    ///
    /// # Errors
    /// `why`, after the deadline.
    pub fn try_again(&self, why: impl Into<String>) -> Result<Sleep, String> {
        if Instant::now() < self.deadline { Ok(sleep(self.pause)) } else { Err(why.into()) }
    }

    /// Blocks until a condition is true. Returns false after the deadline.
    pub fn eventually(&self, mut is_met: impl FnMut() -> bool) -> bool {
        // A test may have paused tokio's clock, which then stands still while the thread sleeps.
        let deadline = std::time::Instant::now() + (self.deadline - Instant::now());
        while std::time::Instant::now() < deadline {
            if is_met() {
                return true;
            }
            std::thread::sleep(self.pause);
        }
        false
    }
}
