//! Runs statements of PartiQL. They are not retried, except on the next node if one cannot serve.

use std::sync::Arc;
use std::time::Duration;

use stator_model::error::Result;
use stator_model::partiql::Statement;
use stator_proto::operation::Effect;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::GrpcTransport;
use super::cluster::call;
use super::nodes::Node;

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

    /// Runs statements of PartiQL as one transaction. Each node gets `timeout`.
    ///
    /// # Errors
    /// Those of DynamoDB's `ExecuteTransaction`.
    pub async fn execute_transaction(
        &self,
        request: ExecuteTransactionRequest,
        timeout: Duration,
    ) -> Result<StatementResponse> {
        call!(self.execute_transaction(request), timeout, Effect::Write)
    }
}
