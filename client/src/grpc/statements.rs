//! Runs statements of PartiQL. They go to the next node if one cannot serve. Only a transaction is
//! repeated after an uncertain result, because it has a token.

use std::time::Duration;

use stator_model::error::Result;
use stator_model::partiql::Statement;
use stator_proto::operation::Effect;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::GrpcTransport;
use super::any_node::Rpc;
use crate::entropy::Entropy;
use crate::retry::RetryPolicy;
use crate::retry::attempts::{Attempts, in_time};

impl GrpcTransport {
    /// Runs a statement of PartiQL, and returns one page of items. Each node gets `timeout`.
    ///
    /// # Errors
    /// Those of DynamoDB's `ExecuteStatement`.
    pub async fn execute_statement(
        &self,
        request: ExecuteStatementRequest,
        timeout: Duration,
    ) -> Result<StatementResponse> {
        let is_read = Statement::parse(&request.statement, &[]).is_ok_and(|it| it.is_read());
        let effect = if is_read { Effect::Read } else { Effect::Write };
        Rpc { effect, ..self.shared.rpc(timeout) }.send(request).await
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
        let send = |request: ExecuteTransactionRequest, left| {
            let rpc = self.shared.rpc(left);
            Rpc { effect: Effect::Write, connecting_max: None, ..rpc }.send(request)
        };
        send_with_token(request, timeout, send).await
    }
}

/// Sends a transaction until its result is known. `send` gets the time that is left.
async fn send_with_token<T, F: Future<Output = Result<T>>>(
    mut request: ExecuteTransactionRequest,
    timeout: Duration,
    send: impl Fn(ExecuteTransactionRequest, Duration) -> F,
) -> Result<T> {
    let entropy = Entropy::new();
    request.client_request_token.get_or_insert_with(|| entropy.token());
    let mut attempts = Attempts::with_token(RetryPolicy::default(), timeout);
    loop {
        // Each node that is tried gets all the time that is left.
        let sending = send(request.clone(), attempts.time_left());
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
        let send = |request: ExecuteTransactionRequest, _| {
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
        let send = async |_, _| {
            sleep(TIMEOUT * 2 / 3).await;
            Err::<(), _>(Error::uncertain("lost"))
        };
        let begun = Instant::now();
        let result = send_with_token(ExecuteTransactionRequest::default(), TIMEOUT, send).await;
        assert!(result.is_err() && (TIMEOUT..TIMEOUT * 102 / 100).contains(&begun.elapsed()));
    }
}
