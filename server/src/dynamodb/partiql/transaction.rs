//! `ExecuteTransaction`: the statements run as one TransactGetItems or TransactWriteItems.

use stator_model::api::{Answer, Request, TransactGetItems, TransactWriteItems};
use stator_model::error::{CancellationCode, CancellationReason};
use stator_model::partiql::{TransactPlan, TransactStatement};
use stator_model::policy::Need;
use stator_model::{AttributeValue, Error, ErrorKind, Result};

use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::dynamodb::answer::to_json;
use crate::dynamodb::fields::Fields;
use crate::dynamodb::items::returns_old;
use crate::dynamodb::transactions::TransactionBody;
use crate::dynamodb::{large, unwritable};
use crate::parts::NodeParts;

/// The statements of a transaction.
#[derive(Debug)]
pub(crate) struct Transaction {
    /// The statements up to the first one that cannot be parsed.
    elements: Vec<Element>,
    /// The error of that statement. It waits, because earlier statements can have errors that only
    /// their tables reveal.
    parse_error: Option<Error>,
    token: Option<String>,
}

#[derive(Debug)]
struct Element {
    statement: TransactStatement,
    /// Whether the reason for a false condition contains the item.
    returns_old: bool,
}

impl Transaction {
    pub(in crate::dynamodb) fn read(mut fields: Fields<'_>) -> Result<Self> {
        let mut given: Vec<_> = fields.structures("TransactStatements").collect();
        let parameters = given.iter_mut().map(parameters).collect::<Result<Vec<_>>>()?;
        let mut elements = Vec::with_capacity(given.len());
        let parsed = given.iter_mut().zip(parameters).try_for_each(|(fields, parameters)| {
            let text = fields.text("Statement").unwrap_or_default();
            let statement = TransactStatement::parse(&text, &parameters)?;
            elements.push(Element { statement, returns_old: returns_old(fields) });
            Ok(())
        });
        let parse_error = parsed.err().map(|error| of_statement(elements.len(), error));
        Ok(Self { elements, parse_error, token: fields.text("ClientRequestToken") })
    }

    /// Whether all statements only read.
    pub(in crate::dynamodb) fn is_read(&self) -> bool {
        self.elements.iter().all(|element| element.statement.is_read())
    }

    pub(in crate::dynamodb) fn needs(&self) -> Vec<Need<'_>> {
        self.elements.iter().map(|element| element.statement.need()).collect()
    }

    /// Runs the transaction and writes the answer.
    pub(in crate::dynamodb) async fn answer(
        &self,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<Vec<u8>> {
        let request = self.plan(node, cx).await?;
        let answer = node.serve(&request, cx).await.map_err(|error| self.reword(error))?;
        let consumed = cx.consumed_capacity();
        let bytes = large::item_bytes(&answer);
        let write = move || {
            let body = match &answer {
                Answer::TransactGetItems(it) => {
                    TransactionBody::of_read(it.items.iter().map(Option::as_ref), &consumed)
                }
                Answer::TransactWriteItems(it) => {
                    TransactionBody::of_write(it, &consumed).with_empty_responses()
                }
                _ => {
                    return Err(Error::internal(
                        "A transaction has the answer of another operation",
                    ));
                }
            };
            to_json(&body).map_err(unwritable)
        };
        large::translate(&node.admission, bytes, write).await
    }

    /// Turns the statements into one request.
    ///
    /// # Errors
    /// The first invalid statement refuses the request. If all are valid, missing tables and keys
    /// that do not fit their tables cancel it, each with its reason.
    async fn plan(&self, node: &NodeParts, cx: &CallContext) -> Result<Request> {
        let (mut gets, mut actions) = (Vec::new(), Vec::new());
        let mut reasons = vec![CancellationReason::default(); self.elements.len()];
        for (at, Element { statement, returns_old }) in self.elements.iter().enumerate() {
            let plan = |table: &Table| statement.plan(table.schema(), *returns_old);
            match node.service.prepare_for_table(statement.table_name(), cx, plan).await {
                Ok((_, TransactPlan::Read(get))) => gets.push(get),
                Ok((_, TransactPlan::Write(action))) => actions.push(action),
                Ok(_) => return Err(Error::internal("A statement neither reads nor writes")),
                Err(error) => match (error.kind(), error.cancellation_reasons()) {
                    (_, [reason]) => reasons[at] = reason.clone(),
                    (ErrorKind::ResourceNotFound, _) => reasons[at] = error.into(),
                    (ErrorKind::Validation, _) => return Err(of_statement(at, error)),
                    _ => return Err(error),
                },
            }
        }
        if let Some(error) = &self.parse_error {
            return Err(error.clone());
        }
        let is_read = |element: &Element| element.statement.is_read();
        if self.elements.iter().any(is_read) && !self.elements.iter().all(is_read) {
            return Err(Error::validation(
                "ExecuteTransaction API does not support both read and write operations in the same request.",
            ));
        }
        if reasons.iter().any(|reason| reason.code != CancellationCode::None) {
            return Err(Error::transaction_canceled(reasons));
        }
        if self.is_read() {
            return Ok(TransactGetItems::new(gets).into());
        }
        let mut request = TransactWriteItems::new(actions);
        request.client_request_token.clone_from(&self.token);
        Ok(request.into())
    }

    /// Gives a cancellation the reasons of the statements instead of those of their actions.
    fn reword(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::TransactionCanceled {
            return error;
        }
        let reasons = self.elements.iter().zip(error.cancellation_reasons());
        let reasons = reasons.map(|(element, reason)| element.statement.reword(reason.clone()));
        Error::transaction_canceled(reasons.collect())
    }
}

/// Reads the parameters of a statement. Their errors do not name the statement.
fn parameters(fields: &mut Fields<'_>) -> Result<Vec<AttributeValue>> {
    let parameters = fields.value_list("Parameters")?.unwrap_or_default();
    TransactStatement::check_parameters(&parameters)?;
    Ok(parameters)
}

/// Adds the position of a statement, counted from 0, to its error.
fn of_statement(at: usize, error: Error) -> Error {
    let message = format!("Validation failed in TransactStatements[{at}]: {}", error.message());
    error.with_message(message)
}
