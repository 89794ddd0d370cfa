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
