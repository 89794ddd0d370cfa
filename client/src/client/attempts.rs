//! Sends the attempts of a call through the transport.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use stator_model::api::{AnswerDetails, RequestOptions};
use stator_model::error::ErrorKind;
use stator_model::{Answer, Request};
use stator_proto::operation::Effect;
use tokio::time::{Instant, timeout_at};

use super::{CallSettings, Client};
use crate::error::{Error, Result};
use crate::retry::attempts::Attempts;
use crate::transport::CallOptions;

/// How long the client waits past the deadline, so that the transport can return its own, more
/// detailed timeout error.
pub(super) const GRACE: Duration = Duration::from_millis(100);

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
        let timeout = settings.timeout.unwrap_or(shared.timeout);
        let mut attempts = if let Request::TransactWriteItems(transaction) = &mut request {
            transaction.client_request_token.get_or_insert_with(|| shared.entropy.token());
            Attempts::with_token(policy, timeout)
        } else {
            Attempts::new(policy, effect, timeout)
        };
        let request_id = shared.entropy.request_id();
        let is_quick = effect == Effect::Read && !reads_backup_store(&request);
        loop {
            let until = if is_quick { attempts.read_deadline() } else { attempts.deadline() };
            let options =
                CallOptions { deadline: until.into_std(), request_id: Arc::clone(&request_id) };
            let answer = shared.transport.call_with(&request, options, wanted.clone());
            let error = match in_time(answer, until + GRACE, effect).await {
                Ok(answered) => return Ok(answered),
                Err(error) => error,
            };
            if let Err(error) = attempts.retry(error, shared.entropy.fraction()).await {
                return Err(Error::of_request(error, request_id));
            }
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
