//! Calls DynamoDB's API from inside the node, for the operations that have no typed request. gRPC
//! and the console run PartiQL in this way, and gRPC sets and lists tags.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_model::api::{DescribeTable, OperationKind};
use stator_model::codec::ItemWriter;
use stator_model::stream::table_arn;
use stator_model::{EncodedItem, Error, Result};
use stator_proto::json::{parse, read_item};
use stator_proto::operation::Effect;
use stator_proto::v1::{ExecuteStatementRequest, ExecuteTransactionRequest, StatementResponse};

use super::tags::TAGS_MAX;
use super::{Call, ClientInfo, Region, large, operations, unwritable};
use crate::context::CallContext;
use crate::entry::Entry;
use crate::runtime::give_way;

/// Enters with a request in DynamoDB's JSON. Returns the answer, and what the request has done.
///
/// # Errors
/// Those of the operation.
pub(crate) async fn call(
    entry: &Entry,
    kind: OperationKind,
    body: &Value,
    cx: &CallContext,
) -> Result<(Vec<u8>, Effect)> {
    let (target, body) = (format!("{}{}", operations::DYNAMODB, kind.name()), body.to_string());
    let call = {
        let _permit = entry.admit_decoding(body.len())?;
        Call::read(Some(&target), body.as_bytes())?
    };
    let client = ClientInfo { host: "", region: Region::new(None) };
    let answer = Box::pin(call.answer(entry, client, body.len(), cx)).await?;
    Ok((answer, call.effect()))
}

/// Sets the `new` tags of a table. Without them, returns the table's tags.
///
/// # Errors
/// Those of `TagResource` or `ListTagsOfResource`.
pub(crate) async fn set_or_list_tags(
    entry: &Entry,
    table_name: String,
    new: Option<BTreeMap<String, String>>,
    cx: &CallContext,
) -> Result<BTreeMap<String, String>> {
    let mut body = json!({"ResourceArn": table_arn(&table_name)});
    DescribeTable { table_name }.validate()?;
    let mut kind = OperationKind::ListTagsOfResource;
    if let Some(new) = new {
        kind = OperationKind::TagResource;
        // One tag beyond the limit is enough to get the error.
        let new = new.iter().take(TAGS_MAX + 1);
        body["Tags"] = new.map(|(key, value)| json!({"Key": key, "Value": value})).collect();
    }
    let (answer, _) = call(entry, kind, &body, cx).await?;
    let answer = if answer.is_empty() { Value::Null } else { parse(&answer)? };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let tags = answer["Tags"].as_array().into_iter().flatten();
    Ok(tags.map(|tag| (text(&tag["Key"]), text(&tag["Value"]))).collect())
}

/// A request with statements of PartiQL.
pub(crate) trait Statements {
    const KIND: OperationKind;

    fn to_json(&self) -> Value;
}

impl Statements for ExecuteStatementRequest {
    const KIND: OperationKind = OperationKind::ExecuteStatement;

    fn to_json(&self) -> Value {
        json!({
            "Statement": self.statement,
            "ConsistentRead": self.consistent_read,
            "Limit": self.limit,
            "NextToken": self.next_token,
        })
    }
}

impl Statements for ExecuteTransactionRequest {
    const KIND: OperationKind = OperationKind::ExecuteTransaction;

    fn to_json(&self) -> Value {
        let statements = self.statements.iter().map(|text| json!({"Statement": text}));
        json!({
            "TransactStatements": Value::from_iter(statements),
            "ClientRequestToken": self.client_request_token,
        })
    }
}

/// Runs statements. Returns their items, and whether they read or write.
///
/// # Errors
/// Those of the operation.
pub(crate) async fn execute<Q: Statements>(
    entry: &Entry,
    request: &Q,
    cx: &CallContext,
) -> Result<(StatementResponse, Effect)> {
    let (answer, effect) = call(entry, Q::KIND, &request.to_json(), cx).await?;
    let bytes = answer.len();
    Ok((large::translate(entry.admission(), bytes, move || read_answer(&answer)).await?, effect))
}

/// The answer of a statement or a transaction.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Executed<'a> {
    #[serde(borrow, default)]
    items: Vec<&'a RawValue>,
    #[serde(borrow, default)]
    responses: Vec<BTreeMap<String, &'a RawValue>>,
    next_token: Option<String>,
}

fn read_answer(json: &[u8]) -> Result<StatementResponse> {
    let Executed { items, responses, next_token } =
        serde_json::from_slice(json).map_err(unwritable)?;
    let responses = responses.iter().map(|it| it.get("Item").map_or("{}", |item| item.get()));
    let (mut writer, mut values_left) = (ItemWriter::default(), usize::MAX);
    let items = items.iter().map(|item| item.get()).chain(responses).map(|item| {
        give_way();
        let item = read_item(item, &mut writer, &mut values_left).map(EncodedItem::into_bytes);
        item.ok_or_else(|| Error::internal("The answer has an invalid item"))
    });
    Ok(StatementResponse { items: items.collect::<Result<_>>()?, next_token })
}
