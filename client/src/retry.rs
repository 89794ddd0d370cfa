//! When a failed request is sent again, and after which pause.
//!
//! The client retries reads, and writes that were certainly not applied. It also retries a write
//! with an unknown outcome, for up to five minutes, if the node remembers the call: all attempts
//! then take effect once. From data format 9 on, nodes remember writes of items, batches, PartiQL,
//! and the calls that create, delete and truncate tables, or create and delete backups.
//!
//! Other uncertain writes are retried only if the caller allows it, because even a plain put is not
//! idempotent: a repeated put can overwrite another client's later write. A transaction has a
//! token, which makes it idempotent, so the client always retries it.
//!
//! If no retry of an uncertain write succeeds, the error is uncertain. Only a failed condition of a
//! remembered call proves that no attempt was applied.
//!
//! Pauses grow exponentially and are random ("full jitter"), so that clients that failed together
//! do not retry together. If a pause would exceed the deadline, the error is returned at once.

use std::time::Duration;

use stator_model::backoff::Backoff;
use stator_model::error::{Applied, Error, ErrorKind, Retry};
use stator_proto::operation::Effect;

pub(crate) mod attempts;
#[cfg(test)]
mod tests;

/// The retry policy of a client.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicU32, Ordering};
///
/// use stator_client::transport::BoxFuture;
/// use stator_client::{
///     Answer, CallOptions, Client, ErrorKind, ModelError, Request, RetryPolicy, Transport,
/// };
///
/// /// An overloaded database that counts the attempts.
/// struct Busy(Arc<AtomicU32>);
///
/// impl Transport for Busy {
///     fn call<'a>(
///         &'a self,
///         _: &'a Request,
///         _: CallOptions,
///     ) -> BoxFuture<'a, Result<Answer, ModelError>> {
///         self.0.fetch_add(1, Ordering::Relaxed);
///         Box::pin(async { Err(ModelError::new(ErrorKind::Throttling, "Later")) })
///     }
/// }
///
/// let attempts = Arc::new(AtomicU32::new(0));
/// let policy = RetryPolicy::default().with_attempts_max(3);
/// let client = Client::builder(Busy(attempts.clone())).retry(policy).build();
/// let error = client.list_tables().send().await.expect_err("the database is overloaded");
/// assert!(error.is_throttled() && attempts.load(Ordering::Relaxed) == 3);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RetryPolicy {
    /// The maximum number of attempts, including the first one.
    pub attempts_max: u32,
    /// The upper bound of the random pause before the first retry. The bound doubles with each
    /// further retry.
    pub pause_base: Duration,
    /// The longest pause between two attempts, unless the database asks for a longer one.
    pub pause_max: Duration,
    /// How long one attempt of a read may take before another node is tried. It doubles after
    /// each attempt that has used it up. Attempts of writes have no such limit: they are abandoned
    /// only if their node stops answering. Nor have `describe_continuous_backups`,
    /// `list_stored_tables` and `verify_backup`, which can wait for the backup store.
    pub read_attempt_timeout: Duration,
    /// Whether to retry writes that may have been applied, although the node does not remember
    /// them. They may then be applied twice. Transactions are retried in any case, and are applied
    /// only once.
    pub resend_uncertain_writes: bool,
    /// Whether to retry writes that may have been applied, if the node remembers them. They are
    /// applied only once.
    pub resend_remembered_writes: bool,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            attempts_max: 10,
            pause_base: Duration::from_millis(10),
            pause_max: Duration::from_secs(1),
            read_attempt_timeout: Duration::from_secs(2),
            resend_uncertain_writes: false,
            resend_remembered_writes: true,
        }
    }
}

/// Whether to retry a request after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Send the request again after this pause.
    Wait(Duration),
    /// Return the error to the caller.
    Stop,
}

impl RetryPolicy {
    /// A policy without retries.
    #[must_use]
    pub fn never() -> Self {
        Self { attempts_max: 1, ..Self::default() }
    }

    /// Sets the maximum number of attempts, including the first one.
    #[must_use]
    pub fn with_attempts_max(mut self, attempts: u32) -> Self {
        self.attempts_max = attempts;
        self
    }

    /// Sets whether to retry all writes that may already have been applied, or none. By default,
    /// the client retries those that the node remembers.
    #[must_use]
    pub fn with_resend_uncertain_writes(mut self, resend: bool) -> Self {
        self.resend_uncertain_writes = resend;
        self.resend_remembered_writes = resend;
        self
    }

    /// Decides whether and when to retry a failed request. `attempt` counts from 1, `remaining` is
    /// the time until the deadline, and `jitter` is a random number from 0 to 1. The write counts as
    /// one that the node does not remember.
    #[must_use]
    pub fn decide(
        &self,
        error: &Error,
        effect: Effect,
        attempt: u32,
        remaining: Duration,
        jitter: f64,
    ) -> Decision {
        let reads = effect == Effect::Read;
        let may_resend = error.applied() == Applied::No || reads || self.resend_uncertain_writes;
        if attempt >= self.attempts_max || !may_resend || error.kind() == ErrorKind::AnswerLost {
            return Decision::Stop;
        }
        let growing = self.backoff(attempt).mul_f64(jitter.clamp(0.0, 1.0));
        // If the error asks for a pause, wait at least half of it.
        let with_jitter = |pause: Duration| pause / 2 + pause.mul_f64(jitter.clamp(0.0, 1.0));
        let pause = match error.retry() {
            // Retry the first failure without a pause, because another node may succeed at once.
            // Back off after later failures.
            Retry::Now | Retry::Elsewhere if attempt == 1 => Duration::ZERO,
            Retry::Now | Retry::Elsewhere => growing,
            Retry::After(pause) => with_jitter(pause).max(growing),
            Retry::Never if self.should_try_another_node(error, reads) => growing,
            Retry::Never => return Decision::Stop,
        };
        if pause < remaining { Decision::Wait(pause) } else { Decision::Stop }
    }

    /// Whether to retry although the error says `Retry::Never`: true if the outcome is uncertain or
    /// a read timed out.
    fn should_try_another_node(&self, error: &Error, reads: bool) -> bool {
        match error.kind() {
            ErrorKind::Uncertain => true,
            ErrorKind::DeadlineExceeded => reads,
            _ => error.applied() == Applied::Unknown && !reads,
        }
    }

    /// Returns the upper bound of the random pause after failed attempt number `attempt`.
    fn backoff(&self, attempt: u32) -> Duration {
        Backoff::new(self.pause_base, self.pause_max).pause_after(attempt.saturating_sub(1))
    }
}
