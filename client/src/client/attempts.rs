//! The attempts of one call: its deadline, its retries, and the error that it returns.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use stator_machine::wall_ms;
use stator_model::api::{AnswerDetails, RequestOptions};
use stator_model::error::{Applied, ErrorKind};
use stator_model::limits::TRANSACTION_TOKEN_MS;
use stator_model::{Answer, Request};
use stator_proto::operation::Effect;
use tokio::time::{Instant, sleep, timeout_at};

use super::{CallSettings, Client};
use crate::error::{Error, Result, is_late};
use crate::retry::Decision;
use crate::transport::CallOptions;

/// How long the client waits past the deadline, so that the transport can return its own, more
/// detailed timeout error.
pub(super) const GRACE: Duration = Duration::from_millis(100);

/// The longest timeout. A longer one could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Returns `now + time`, with `time` capped at [`TIMEOUT_MAX`].
fn add_timeout(now: Instant, time: Duration) -> Instant {
    now + time.min(TIMEOUT_MAX)
}

/// The longest timeout of a writing transaction. It is half the life of a token, so that the
/// database still knows the token when the last retry arrives, even if the clocks disagree.
pub(crate) const TRANSACTION_TIMEOUT_MAX: Duration =
    Duration::from_millis(TRANSACTION_TOKEN_MS / 2);

impl Client {
    /// Sends a request until it succeeds, or the retry policy or the deadline ends the call.
    pub(super) async fn attempts(
        &self,
        mut request: Request,
        wanted: RequestOptions,
        settings: CallSettings,
    ) -> Result<(Answer, AnswerDetails)> {
        let shared = &*self.shared;
        let effect = Effect::of(&request);
        let mut policy = shared.retry.clone();
        if let Some(resend) = settings.resend_uncertain {
            policy.resend_uncertain_writes = resend;
        }
        let mut timeout = settings.timeout.unwrap_or(shared.timeout);
        // The monotonic clock stops while the machine is suspended, but a token keeps aging.
        let mut wall_deadline_ms = None;
        if let Request::TransactWriteItems(transaction) = &mut request {
            transaction.client_request_token.get_or_insert_with(|| shared.entropy.token());
            policy.resend_uncertain_writes = true;
            timeout = timeout.min(TRANSACTION_TIMEOUT_MAX);
            let longest_ms = TRANSACTION_TIMEOUT_MAX.as_millis() as u64;
            wall_deadline_ms = Some(wall_ms().saturating_add(longest_ms));
        }
        let mut now = Instant::now();
        let deadline = add_timeout(now, timeout);
        let request_id = shared.entropy.request_id();
        let mut uncertain_before = None;
        let mut last_error: Option<stator_model::Error> = None;
        let mut attempt = 1;
        loop {
            // If the retry pause ran past the deadline, return the previous attempt's error, which
            // is more useful than a timeout.
            if (now >= deadline || wall_deadline_ms.is_some_and(|last| wall_ms() >= last))
                && let Some(error) = last_error
            {
                return Err(Error::of_request(final_error(error, uncertain_before), request_id));
            }
            let mut until = deadline;
            if effect == Effect::Read && !reads_backup_store(&request) {
                until = until.min(add_timeout(now, policy.read_attempt_timeout));
            }
            let options =
                CallOptions { deadline: until.into_std(), request_id: Arc::clone(&request_id) };
            let until = until + GRACE;
            let answer = shared.transport.call_with(&request, options, wanted.clone());
            let error = match in_time(answer, until, effect).await {
                Ok(answered) => return Ok(answered),
                // An earlier request with this token is running, and may still commit.
                Err(error) if error.kind() == ErrorKind::TransactionInProgress => {
                    error.with_applied(Applied::Unknown)
                }
                Err(error) => error,
            };
            let remaining = deadline.saturating_duration_since(Instant::now());
            let jitter = shared.entropy.fraction();
            match policy.decide(&error, effect, attempt, remaining, jitter) {
                Decision::Wait(pause) => sleep(pause).await,
                Decision::Stop => {
                    // If this attempt timed out before it reached a node, return the previous
                    // attempt's error, which is more useful.
                    let error = last_error.filter(|_| is_late(&error)).unwrap_or(error);
                    let error = final_error(error, uncertain_before);
                    return Err(Error::of_request(error, request_id));
                }
            }
            if effect == Effect::Write && error.applied() == Applied::Unknown {
                uncertain_before.get_or_insert(error.clone());
            }
            last_error = Some(error);
            attempt += 1;
            now = Instant::now();
        }
    }
}

/// Whether a read can take long on a healthy node, so that another attempt would only begin again.
const fn reads_backup_store(request: &Request) -> bool {
    matches!(
        request,
        Request::DescribeContinuousBackups(_)
            | Request::ListStoredTables(_)
            | Request::VerifyBackup(_)
    )
}

/// Waits for an answer until a deadline.
async fn in_time<T>(
    answering: impl Future<Output = stator_model::Result<T>>,
    until: Instant,
    effect: Effect,
) -> stator_model::Result<T> {
    let text = "The deadline passed without an answer";
    match timeout_at(until, answering).await {
        Ok(result) => result,
        Err(_) if effect == Effect::Read => {
            Err(stator_model::Error::new(ErrorKind::DeadlineExceeded, text))
        }
        Err(_) => Err(stator_model::Error::uncertain(text)),
    }
}

/// Returns `error`, made uncertain if an earlier attempt may have been applied. That attempt's
/// write could be the cause of `error`, for example of a failed condition.
pub(crate) fn final_error(
    error: stator_model::Error,
    uncertain_before: Option<stator_model::Error>,
) -> stator_model::Error {
    match uncertain_before {
        Some(before) if error.applied() == Applied::No => stator_model::Error::uncertain(format!(
            "{} (a retry failed: {error})",
            before.message()
        )),
        _ => error,
    }
}
