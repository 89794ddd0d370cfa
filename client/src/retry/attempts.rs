//! The attempts of one call: its deadline, its pauses, their numbers, and the error that it returns.

use std::sync::Arc;
use std::time::Duration;

use stator_machine::wall_ms;
use stator_model::Request;
use stator_model::api::WriteAttempt;
use stator_model::error::{Applied, Cause, Error, ErrorKind, Result};
use stator_model::limits::TRANSACTION_TOKEN_MS;
use stator_proto::operation::Effect;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Decision, RetryPolicy};
use crate::error::is_late;

#[cfg(test)]
mod tests;

/// How long the client waits past the deadline, so that the transport can return its own, more
/// detailed timeout error.
pub(crate) const GRACE: Duration = Duration::from_millis(100);

/// A refused write is sent again only with this much time left, or a twentieth of its timeout.
/// An attempt that the deadline cuts off would turn a clear refusal into an uncertain error.
const LAST_WRITE_TIME: Duration = Duration::from_millis(50);

/// The longest timeout. A longer one could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The longest timeout of a writing transaction. It is half the life of a token, so that the
/// database still knows the token when the last retry arrives, even if the clocks disagree. The
/// database remembers calls equally long, so this also limits the retries of an uncertain write.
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
    /// The limit of a read's attempt. It grows, so that a read succeeds even if all nodes are slow.
    read_time: Duration,
    last_write_time: Duration,
    /// The monotonic clock stops while the machine is suspended, but a token keeps aging.
    wall_deadline_ms: Option<u64>,
    last_error: Option<Error>,
    /// The first error after which the write may have been applied.
    uncertain: Option<Error>,
    has_token: bool,
    /// The current attempt, if the write has an id and the policy may repeat it.
    write: Option<WriteAttempt>,
    /// When the database may forget the id, by the monotonic clock and by the wall clock.
    remembered_until: Option<(Instant, u64)>,
    /// Whether an attempt may have been applied by a node that remembers it.
    has_remembered: bool,
    /// Whether an attempt may have been applied by a node that does not.
    has_unremembered: bool,
}

impl Attempts {
    /// Begins the first attempt.
    pub(crate) fn new(policy: RetryPolicy, effect: Effect, timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            read_time: policy.read_attempt_timeout.min(TIMEOUT_MAX),
            policy,
            effect,
            number: 1,
            begun: now,
            deadline: now + timeout.min(TIMEOUT_MAX),
            last_write_time: LAST_WRITE_TIME.min(timeout / 20),
            wall_deadline_ms: None,
            last_error: None,
            uncertain: None,
            has_token: false,
            write: None,
            remembered_until: None,
            has_remembered: false,
            has_unremembered: false,
        }
    }

    /// Begins the first attempt of a transaction that has a token, which makes it safe to repeat.
    pub(crate) fn with_token(policy: RetryPolicy, timeout: Duration) -> Self {
        let policy = policy.with_resend_uncertain_writes(true);
        let attempts = Self::new(policy, Effect::Write, timeout.min(TRANSACTION_TIMEOUT_MAX));
        Self { wall_deadline_ms: Some(last_retry_ms()), has_token: true, ..attempts }
    }

    /// Names a write of a kind that nodes remember, if the policy may repeat it.
    pub(crate) fn with_id(mut self, id: impl FnOnce() -> Arc<str>) -> Self {
        let is_always_repeated = self.policy.resend_uncertain_writes;
        let may_repeat = is_always_repeated || self.policy.resend_remembered_writes;
        if may_repeat && self.policy.attempts_max > 1 {
            let number = (!self.has_token).then_some(1);
            self.write = Some(WriteAttempt { id: id(), number, failures: 0, is_always_repeated });
            self.remembered_until = Some((self.begun + TRANSACTION_TIMEOUT_MAX, last_retry_ms()));
        }
        self
    }

    /// Describes the current attempt for the transport.
    pub(crate) fn current(&self) -> Option<WriteAttempt> {
        self.write.clone()
    }

    /// The end of the whole call.
    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The end of the current attempt, if it is a read that another node could serve.
    pub(crate) fn read_deadline(&self) -> Instant {
        self.deadline.min(self.begun + self.read_time)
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
        // A node gives up shortly before the limit.
        if self.begun.elapsed() >= self.read_time / 4 * 3 {
            self.read_time = (self.read_time * 2).min(TIMEOUT_MAX);
        }
        let mut policy = self.policy.clone();
        if self.effect == Effect::Write && error.applied() == Applied::Unknown {
            policy.resend_uncertain_writes |= self.record_uncertain(&error);
        }
        let (number, mut left) = (self.number, self.time_left());
        if self.effect == Effect::Write && self.uncertain.is_none() {
            left = left.saturating_sub(self.last_write_time);
        }
        let Decision::Wait(pause) = policy.decide(&error, self.effect, number, left, jitter) else {
            // The previous error is more useful than a timeout before any node was reached.
            let error = self.last_error.take().filter(|_| is_late(&error)).unwrap_or(error);
            return Err(self.final_error(error));
        };
        sleep(pause).await;
        (self.number, self.begun) = (number + 1, Instant::now());
        if self.begun >= self.deadline || self.wall_deadline_ms.is_some_and(|it| wall_ms() >= it) {
            return Err(self.final_error(error));
        }
        if let Some(write) = &mut self.write {
            write.failures = number;
            // Until then, the node needs no fence against an earlier attempt.
            if self.has_remembered {
                write.number = write.number.map(|it| it.saturating_add(1));
            }
        }
        self.last_error = Some(error);
        Ok(())
    }

    /// Records that the current attempt may have been applied. Returns whether its node remembers
    /// it.
    fn record_uncertain(&mut self, error: &Error) -> bool {
        self.uncertain.get_or_insert_with(|| error.clone());
        // The error can come from another call, which a transport has made with a client of its own.
        let is_remembered = matches!(
            (error.reason(), &self.write),
            (Some(Cause::RememberedCall { id }), Some(write)) if *id == write.id
        );
        self.has_remembered |= is_remembered;
        self.has_unremembered |= !is_remembered;
        if is_remembered && let Some((until, until_ms)) = self.remembered_until {
            self.deadline = self.deadline.min(until);
            self.wall_deadline_ms = Some(until_ms);
        }
        is_remembered
    }

    /// Returns `error`, made uncertain if an earlier attempt may have been applied. That attempt's
    /// write could be the cause of `error`, for example of a failed condition.
    fn final_error(&self, error: Error) -> Error {
        // A partition evaluates a retry only if no remembered attempt was applied, or ever will be.
        let is_proved = !self.has_unremembered
            && matches!(error.kind(), ErrorKind::ConditionalCheckFailed | ErrorKind::DuplicateItem);
        match &self.uncertain {
            Some(before) if error.applied() == Applied::No && !is_proved => {
                Error::uncertain(format!("{} (a retry failed: {error})", before.message()))
            }
            _ => error,
        }
    }
}

/// The wall time at which the retries of a write that begins now must end.
fn last_retry_ms() -> u64 {
    wall_ms().saturating_add(TRANSACTION_TIMEOUT_MAX.as_millis() as u64)
}

/// Whether nodes recognize the retries of this write by the id of its call.
pub(crate) const fn is_remembered(request: &Request) -> bool {
    matches!(
        request,
        Request::PutItem(_)
            | Request::UpdateItem(_)
            | Request::DeleteItem(_)
            | Request::BatchWriteItem(_)
            | Request::CreateTable(_)
            | Request::DeleteTable(_)
            | Request::TruncateTable(_)
            | Request::CreateBackup(_)
            | Request::DeleteBackup(_)
    )
}

/// Whether a read can take long on a healthy node, so that another attempt would only begin again.
pub(crate) const fn reads_backup_store(request: &Request) -> bool {
    matches!(
        request,
        Request::DescribeContinuousBackups(_)
            | Request::ListStoredTables(_)
            | Request::ListStoredClusters(_)
            | Request::ListStoredBackups(_)
            | Request::VerifyStoredTable(_)
            | Request::VerifyBackup(_)
    )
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
