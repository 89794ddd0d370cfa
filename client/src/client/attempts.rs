//! Sends the attempts of a call through the transport.

use std::sync::Arc;

use stator_model::api::{AnswerDetails, RequestOptions};
use stator_model::{Answer, Request};
use stator_proto::operation::Effect;

use super::{CallSettings, Client};
use crate::error::{Error, Result};
use crate::retry::attempts::{Attempts, in_time, is_remembered, reads_backup_store};
use crate::transport::CallOptions;

impl Client {
    /// Sends a request until it succeeds, or the retry policy or the deadline ends the call.
    pub(crate) async fn attempts(
        &self,
        mut request: Request,
        mut wanted: RequestOptions,
        settings: CallSettings,
    ) -> Result<(Answer, AnswerDetails)> {
        let shared = &*self.shared;
        if let Some(layer) = &shared.layer {
            return layer.call(request, wanted, settings).await;
        }
        let effect = Effect::of(&request);
        let mut attempts = self.begin_attempts(&mut request, &mut wanted, settings);
        let request_id = match &wanted.attempt {
            Some(attempt) => Arc::clone(&attempt.id),
            None => shared.entropy.request_id(),
        };
        let is_quick = effect == Effect::Read && !reads_backup_store(&request);
        loop {
            let until = if is_quick { attempts.read_deadline() } else { attempts.deadline() };
            let options =
                CallOptions { deadline: until.into_std(), request_id: Arc::clone(&request_id) };
            let answer = shared.transport.call_with(&request, options, wanted.clone());
            let error = match in_time(answer, until, effect).await {
                Ok(answered) => return Ok(answered),
                Err(error) => error,
            };
            if let Err(error) = attempts.retry(error, self.jitter()).await {
                return Err(Error::of_request(error, request_id));
            }
            wanted.attempt = attempts.current();
        }
    }

    /// Begins a call. Gives a transaction its token, and describes the first attempt in `wanted`.
    pub(crate) fn begin_attempts(
        &self,
        request: &mut Request,
        wanted: &mut RequestOptions,
        settings: CallSettings,
    ) -> Attempts {
        let shared = &*self.shared;
        let mut policy = shared.retry.clone();
        if let Some(resend) = settings.resend_uncertain {
            policy = policy.with_resend_uncertain_writes(resend);
        }
        if settings.is_single_attempt {
            policy.attempts_max = 1;
        }
        let timeout = settings.timeout.unwrap_or(shared.timeout);
        let id = || shared.entropy.request_id();
        let attempts = if let Request::TransactWriteItems(transaction) = request {
            transaction.client_request_token.get_or_insert_with(|| shared.entropy.token());
            Attempts::with_token(policy, timeout).with_id(id)
        } else if is_remembered(request) {
            Attempts::new(policy, Effect::Write, timeout).with_id(id)
        } else {
            Attempts::new(policy, Effect::of(request), timeout)
        };
        // A single attempt belongs to the call of a failover, which has described it.
        if !settings.is_single_attempt {
            wanted.attempt = attempts.current();
        }
        attempts
    }

    /// A random number from 0 to 1.
    pub(crate) fn jitter(&self) -> f64 {
        self.shared.entropy.fraction()
    }
}
