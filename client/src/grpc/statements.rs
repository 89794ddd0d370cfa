//! Runs statements of PartiQL. They go to the next node if one cannot serve. Writes are retried by
//! the default [`RetryPolicy`].

use std::time::Duration;

use stator_model::api::WriteAttempt;
use stator_model::error::Result;
use stator_model::partiql::Statement;
use stator_proto::operation::Effect;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::GrpcTransport;
use super::any_node::Rpc;
use super::method::MethodRequest;
use crate::entropy::Entropy;
use crate::retry::RetryPolicy;
use crate::retry::attempts::{Attempts, in_time};

impl GrpcTransport {
    /// Runs a statement of PartiQL, and returns one page of items. For a read, each node gets
    /// `timeout`. A write is retried by the default [`RetryPolicy`], until `timeout` has passed.
    ///
    /// # Errors
    /// Those of DynamoDB's `ExecuteStatement`.
    pub async fn execute_statement(
        &self,
        request: ExecuteStatementRequest,
        timeout: Duration,
    ) -> Result<StatementResponse> {
        let is_read = Statement::parse(&request.statement, &[]).is_ok_and(|it| it.is_read());
        if is_read {
            return self.shared.rpc(timeout).send(request).await;
        }
        let attempts = Attempts::new(RetryPolicy::default(), Effect::Write, timeout);
        send_write(attempts, |left, attempt| self.send_attempt(request.clone(), left, attempt))
            .await
    }

    /// Runs statements of PartiQL as one transaction. The request gets a token unless it has one.
    /// It is retried by the default [`RetryPolicy`], until `timeout` or five minutes have passed.
    ///
    /// # Errors
    /// Those of DynamoDB's `ExecuteTransaction`.
    pub async fn execute_transaction(
        &self,
        request: ExecuteTransactionRequest,
        timeout: Duration,
    ) -> Result<StatementResponse> {
        let send = |request, left, attempt| self.send_attempt(request, left, attempt);
        send_with_token(request, timeout, send).await
    }

    /// Sends one attempt of a write. Each node that is tried gets all the time that is left.
    async fn send_attempt<R: MethodRequest>(
        &self,
        request: R,
        left: Duration,
        attempt: Option<WriteAttempt>,
    ) -> Result<R::Response> {
        let (rpc, attempt) = (self.shared.rpc(left), attempt.as_ref());
        Rpc { effect: Effect::Write, connecting_max: None, attempt, ..rpc }.send(request).await
    }
}

/// Gives a transaction a token, and sends it until its result is known.
async fn send_with_token<T, F: Future<Output = Result<T>>>(
    mut request: ExecuteTransactionRequest,
    timeout: Duration,
    send: impl Fn(ExecuteTransactionRequest, Duration, Option<WriteAttempt>) -> F,
) -> Result<T> {
    request.client_request_token.get_or_insert_with(|| Entropy::new().token());
    let attempts = Attempts::with_token(RetryPolicy::default(), timeout);
    send_write(attempts, |left, attempt| send(request.clone(), left, attempt)).await
}

/// Sends a write until it succeeds, or `attempts` end. `send` gets the time that is left.
async fn send_write<T, F: Future<Output = Result<T>>>(
    attempts: Attempts,
    send: impl Fn(Duration, Option<WriteAttempt>) -> F,
) -> Result<T> {
    let entropy = Entropy::new();
    let mut attempts = attempts.with_id(|| entropy.request_id());
    loop {
        let sending = send(attempts.time_left(), attempts.current());
        match in_time(sending, attempts.deadline(), Effect::Write).await {
            Ok(answer) => return Ok(answer),
            Err(error) => attempts.retry(error, entropy.fraction()).await?,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use stator_model::error::{Applied, Error, ErrorKind};
    use tokio::time::{Instant, sleep};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Fails with these errors, and then succeeds. Returns the number of tries, and whether the
    /// transaction was applied according to its error.
    async fn after(errors: &[&Error]) -> (usize, Option<Applied>) {
        let tokens = RefCell::new(Vec::new());
        let send = |request: ExecuteTransactionRequest, _, _| {
            let mut tokens = tokens.borrow_mut();
            tokens.push(request.client_request_token.expect("a token"));
            assert_eq!(tokens.first(), tokens.last());
            std::future::ready(errors.get(tokens.len() - 1).copied().cloned().map_or(Ok(()), Err))
        };
        let result = send_with_token(ExecuteTransactionRequest::default(), TIMEOUT, send).await;
        (tokens.into_inner().len(), result.err().map(|error| error.applied()))
    }

    #[tokio::test(start_paused = true)]
    async fn an_uncertain_transaction_is_repeated_with_its_token() {
        let (lost, running) = (&Error::uncertain("lost"), &Error::transaction_in_progress());
        let away = &Error::new(ErrorKind::Unavailable, "away").with_applied(Applied::No);
        let cancelled = &Error::transaction_canceled(Vec::new());
        assert_eq!(after(&[lost, away, running]).await, (4, None));
        assert_eq!(after(&[cancelled]).await, (1, Some(Applied::No)));
        assert_eq!(after(&[lost, cancelled]).await, (2, Some(Applied::Unknown)));
        assert_eq!(after(&[running; 20]).await, (10, Some(Applied::Unknown)));
    }

    #[tokio::test(start_paused = true)]
    async fn all_attempts_share_the_timeout() {
        let send = async |_, _, _| {
            sleep(TIMEOUT * 2 / 3).await;
            Err::<(), _>(Error::uncertain("lost"))
        };
        let begun = Instant::now();
        let result = send_with_token(ExecuteTransactionRequest::default(), TIMEOUT, send).await;
        assert!(result.is_err() && (TIMEOUT..TIMEOUT * 102 / 100).contains(&begun.elapsed()));
    }
}
