//! The attempts of one call: its deadline, its pauses, and the error that it returns.

use std::time::Duration;

use stator_machine::wall_ms;
use stator_model::error::{Applied, Error, ErrorKind, Result};
use stator_model::limits::TRANSACTION_TOKEN_MS;
use stator_proto::operation::Effect;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Decision, RetryPolicy};
use crate::error::is_late;

/// How long the client waits past the deadline, so that the transport can return its own, more
/// detailed timeout error.
pub(crate) const GRACE: Duration = Duration::from_millis(100);

/// The longest timeout. A longer one could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The longest timeout of a writing transaction. It is half the life of a token, so that the
/// database still knows the token when the last retry arrives, even if the clocks disagree.
pub(crate) const TRANSACTION_TIMEOUT_MAX: Duration =
    Duration::from_millis(TRANSACTION_TOKEN_MS / 2);

/// The state of a call between its attempts.
pub(crate) struct Attempts {
    policy: RetryPolicy,
    effect: Effect,
    /// The number of the current attempt, from 1.
    number: u32,
    /// The start of the current attempt.
    begun: Instant,
    deadline: Instant,
    /// The monotonic clock stops while the machine is suspended, but a token keeps aging.
    wall_deadline_ms: Option<u64>,
    last_error: Option<Error>,
    /// The first error after which the write may have been applied.
    uncertain: Option<Error>,
}

impl Attempts {
    /// Begins the first attempt.
    pub(crate) fn new(policy: RetryPolicy, effect: Effect, timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            policy,
            effect,
            number: 1,
            begun: now,
            deadline: now + timeout.min(TIMEOUT_MAX),
            wall_deadline_ms: None,
            last_error: None,
            uncertain: None,
        }
    }

    /// Begins the first attempt of a transaction that has a token, which makes it safe to repeat.
    pub(crate) fn with_token(policy: RetryPolicy, timeout: Duration) -> Self {
        let policy = policy.with_resend_uncertain_writes(true);
        let last_ms = wall_ms().saturating_add(TRANSACTION_TIMEOUT_MAX.as_millis() as u64);
        let attempts = Self::new(policy, Effect::Write, timeout.min(TRANSACTION_TIMEOUT_MAX));
        Self { wall_deadline_ms: Some(last_ms), ..attempts }
    }

    /// The end of the whole call.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The end of the current attempt, if it is a read that another node could serve.
    pub(crate) fn read_deadline(&self) -> Instant {
        self.deadline.min(self.begun + self.policy.read_attempt_timeout.min(TIMEOUT_MAX))
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Pauses after a failed attempt, and begins the next one. `jitter` is a random number from 0
    /// to 1.
    ///
    /// # Errors
    /// The policy or the deadline ends the call. The error is the one for its caller.
    pub(crate) async fn retry(&mut self, mut error: Error, jitter: f64) -> Result<()> {
        // An earlier request with this token is running, and may still commit.
        if error.kind() == ErrorKind::TransactionInProgress {
            error = error.with_applied(Applied::Unknown);
        }
        let (number, left) = (self.number, self.time_left());
        let Decision::Wait(pause) = self.policy.decide(&error, self.effect, number, left, jitter)
        else {
            // The previous error is more useful than a timeout before any node was reached.
            let error = self.last_error.take().filter(|_| is_late(&error)).unwrap_or(error);
            return Err(self.final_error(error));
        };
        sleep(pause).await;
        (self.number, self.begun) = (number + 1, Instant::now());
        if self.begun >= self.deadline || self.wall_deadline_ms.is_some_and(|it| wall_ms() >= it) {
            return Err(self.final_error(error));
        }
        if self.effect == Effect::Write && error.applied() == Applied::Unknown {
            self.uncertain.get_or_insert_with(|| error.clone());
        }
        self.last_error = Some(error);
        Ok(())
    }

    /// Returns `error`, made uncertain if an earlier attempt may have been applied. That attempt's
    /// write could be the cause of `error`, for example of a failed condition.
    fn final_error(&self, error: Error) -> Error {
        match &self.uncertain {
            Some(before) if error.applied() == Applied::No => {
                Error::uncertain(format!("{} (a retry failed: {error})", before.message()))
            }
            _ => error,
        }
    }
}

/// Waits for an answer until a deadline.
pub(crate) async fn in_time<T>(
    answering: impl Future<Output = Result<T>>,
    until: Instant,
    effect: Effect,
) -> Result<T> {
    let text = "The deadline passed without an answer";
    match timeout_at(until + GRACE, answering).await {
        Ok(result) => result,
        Err(_) if effect == Effect::Read => Err(Error::new(ErrorKind::DeadlineExceeded, text)),
        Err(_) => Err(Error::uncertain(text)),
    }
}
