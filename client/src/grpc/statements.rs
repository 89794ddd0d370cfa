//! Runs statements of PartiQL. They go to the next node if one cannot serve. Only a transaction is
//! repeated after an uncertain result, because it has a token.

use std::sync::Arc;
use std::time::Duration;

use stator_machine::wall_ms;
use stator_model::error::{Applied, Result};
use stator_model::partiql::Statement;
use stator_model::{Error, ErrorKind};
use stator_proto::operation::Effect;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::GrpcTransport;
use super::cluster::call;
use super::nodes::Node;
use crate::client::attempts::{TRANSACTION_TIMEOUT_MAX, final_error};
use crate::entropy::Entropy;

/// The pauses before a transaction is repeated, in milliseconds. Together they outlast an election.
const PAUSES_MS: [u64; 4] = [50, 250, 1000, 2000];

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
        call!(self.execute_statement(request), timeout, effect)
    }

    /// Runs statements of PartiQL as one transaction. Each node gets `timeout`. The request gets a
    /// token unless it has one, and is repeated up to four times while its result is unknown. The call
    /// ends after five minutes at most, so that no try outlives the token.
    ///
    /// # Errors
    /// Those of DynamoDB's `ExecuteTransaction`.
    pub async fn execute_transaction(
        &self,
        request: ExecuteTransactionRequest,
        timeout: Duration,
    ) -> Result<StatementResponse> {
        let send = |request| async move {
            call!(self.execute_transaction(request), timeout, Effect::Write)
        };
        send_with_token(request, send).await
    }
}

/// Sends a transaction until its result is known, or its token may be about to expire.
async fn send_with_token<T, F: Future<Output = Result<T>>>(
    mut request: ExecuteTransactionRequest,
    send: impl Fn(ExecuteTransactionRequest) -> F,
) -> Result<T> {
    request.client_request_token.get_or_insert_with(|| Entropy::new().token());
    let until_ms = wall_ms().saturating_add(TRANSACTION_TIMEOUT_MAX.as_millis() as u64);
    let (mut pauses, mut uncertain) = (PAUSES_MS.into_iter(), None);
    loop {
        let left = Duration::from_millis(until_ms.saturating_sub(wall_ms()));
        let mut error = match tokio::time::timeout(left, send(request.clone())).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(_) => {
                return Err(Error::uncertain("The transaction had no answer in five minutes"));
            }
        };
        if error.kind() == ErrorKind::TransactionInProgress {
            error = error.with_applied(Applied::Unknown);
        }
        if error.applied() == Applied::Unknown {
            uncertain.get_or_insert_with(|| error.clone());
        }
        let is_temporary = error.applied() == Applied::Unknown
            || matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Throttling);
        if let Some(pause_ms) = pauses.next().filter(|_| uncertain.is_some() && is_temporary) {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            if wall_ms() < until_ms {
                continue;
            }
        }
        return Err(final_error(error, uncertain));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Fails with these errors, and then succeeds. Returns the number of tries, and whether the
    /// transaction was applied according to its error.
    async fn after(errors: &[&Error]) -> (usize, Option<Applied>) {
        let tokens = RefCell::new(Vec::new());
        let send = |request: ExecuteTransactionRequest| {
            let mut tokens = tokens.borrow_mut();
            tokens.push(request.client_request_token.expect("a token"));
            assert_eq!(tokens.first(), tokens.last());
            std::future::ready(errors.get(tokens.len() - 1).copied().cloned().map_or(Ok(()), Err))
        };
        let result = send_with_token(ExecuteTransactionRequest::default(), send).await;
        (tokens.into_inner().len(), result.err().map(|error| error.applied()))
    }

    #[tokio::test(start_paused = true)]
    async fn an_uncertain_transaction_is_repeated_with_its_token() {
        let (lost, running) = (&Error::uncertain("lost"), &Error::transaction_in_progress());
        let away = &Error::new(ErrorKind::Unavailable, "away").with_applied(Applied::No);
        let cancelled = &Error::transaction_canceled(Vec::new());
        assert_eq!(after(&[lost, away, running]).await, (4, None));
        assert_eq!(after(&[cancelled]).await, (1, Some(Applied::No)));
        assert_eq!(after(&[away]).await, (1, Some(Applied::No)));
        assert_eq!(after(&[lost, cancelled]).await, (2, Some(Applied::Unknown)));
        assert_eq!(after(&[running; 9]).await, (5, Some(Applied::Unknown)));
    }
}
