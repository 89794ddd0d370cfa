//! Converts statements from their protobuf messages, and their answers to them.

use stator_model::shape::{Document, check};
use stator_model::{EncodedItem, Error, Result};
use stator_proto::v1;

use super::{
    ExecuteStatement, ExecuteTransaction, StatementInput, StatementPage, TransactionAnswer,
};

/// Bounds the memory for checking a list of statements. A valid list is much shorter.
const CHECKED_MAX: usize = 1000;

impl TryFrom<v1::ExecuteStatementRequest> for ExecuteStatement {
    type Error = Error;

    fn try_from(message: v1::ExecuteStatementRequest) -> Result<Self> {
        let v1::ExecuteStatementRequest { statement, consistent_read, limit, next_token } = message;
        let fields = [
            Document::text("Statement", &statement),
            Document::optional_number("Limit", limit),
            Document::optional_text("NextToken", next_token.as_deref()),
        ];
        check("ExecuteStatement", &fields)?;
        Self::parse(StatementInput { consistent_read, limit, next_token, ..input(statement) })
    }
}

impl TryFrom<v1::ExecuteTransactionRequest> for ExecuteTransaction {
    type Error = Error;

    fn try_from(message: v1::ExecuteTransactionRequest) -> Result<Self> {
        let (texts, token) = (message.statements, message.client_request_token);
        let list = texts.iter().map(|text| Document::Map(vec![Document::text("Statement", text)]));
        let list = ("TransactStatements".into(), Document::List(list.take(CHECKED_MAX).collect()));
        let given = Document::optional_text("ClientRequestToken", token.as_deref());
        check("ExecuteTransaction", &[list, given])?;
        Self::parse(texts.into_iter().map(input).map(Ok), token)
    }
}

fn input(text: String) -> StatementInput {
    StatementInput { text, ..StatementInput::default() }
}

impl From<StatementPage> for v1::StatementResponse {
    fn from(StatementPage { items, next_token, .. }: StatementPage) -> Self {
        Self { items: items.into_iter().map(EncodedItem::into_bytes).collect(), next_token }
    }
}

impl From<TransactionAnswer> for v1::StatementResponse {
    fn from(answer: TransactionAnswer) -> Self {
        let TransactionAnswer::Read(items) = answer else { return Self::default() };
        let items = items.into_iter().map(|item| item.unwrap_or_default().into_bytes());
        Self { items: items.collect(), next_token: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SELECT: &str = "SELECT * FROM music WHERE id = 1";

    #[test]
    fn messages_have_the_bounds_of_dynamodb() {
        let statement = |statement: String, limit| {
            let message = v1::ExecuteStatementRequest { statement, limit, ..Default::default() };
            ExecuteStatement::try_from(message).map(drop)
        };
        let transaction = |count, client_request_token| {
            let statements = vec![SELECT.to_owned(); count];
            let message = v1::ExecuteTransactionRequest { statements, client_request_token };
            ExecuteTransaction::try_from(message).map(drop)
        };
        assert_eq!(statement(format!("{SELECT:8192}"), Some(1)), Ok(()));
        assert_eq!(transaction(100, Some("a".repeat(36))), Ok(()));
        for (result, bound) in [
            (statement(format!("{SELECT:8193}"), None), "less than or equal to 8192"),
            (statement(SELECT.to_owned(), Some(0)), "greater than or equal to 1"),
            (transaction(0, None), "greater than or equal to 1"),
            (transaction(CHECKED_MAX + 1, None), "less than or equal to 100"),
            (transaction(1, Some("a".repeat(37))), "less than or equal to 36"),
        ] {
            let error = result.expect_err(bound);
            assert!(error.message().ends_with(bound), "{error}");
        }
    }
}
