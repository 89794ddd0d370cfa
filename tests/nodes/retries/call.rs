//! The calls of an SDK in DynamoDB's JSON, and their attempts.

use std::time::Duration;

use serde_json::{Value, json};
use stator_test_workload::http::{Connection, Failure};
use tokio::time::sleep;

use crate::cluster::address;
use crate::mutations::TABLE;

/// The attribute that additions and puts write.
pub(super) const VALUE: &str = "n";
/// The attributes to which a transfer adds 1, in its first and in its second item.
pub(super) const SENT: &str = "sent";
pub(super) const RECEIVED: &str = "received";

/// Longer than an election.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The most attempts that [`Call::complete`] sends.
pub(super) const ATTEMPTS_MAX: u32 = 50;
/// The exceptions with status 400 that SDKs retry.
const RETRIED: [&str; 4] = [
    "ThrottlingException",
    "ProvisionedThroughputExceededException",
    "LimitExceededException",
    "TransactionInProgressException",
];

/// A request, with the id that all its attempts share.
#[derive(Clone, Debug)]
pub(super) struct Call {
    id: String,
    operation: &'static str,
    body: Value,
}

/// The result of an attempt.
#[derive(Debug)]
pub(super) enum Reply {
    Success(Value),
    /// No answer, or an error that SDKs retry.
    Retry,
    /// Another error, by the name of its exception.
    Refused(String),
}

impl Call {
    /// Adds 1 to an item, and returns the sum.
    pub(super) fn add(id: &str, key: &str) -> Self {
        let mut body = addition(key, VALUE);
        body["ReturnValues"] = json!("UPDATED_NEW");
        Self { id: id.to_owned(), operation: "UpdateItem", body }
    }

    pub(super) fn put(id: &str, key: &str, value: u64) -> Self {
        let item = json!({"id": {"S": key}, VALUE: {"N": value.to_string()}});
        let body = json!({"TableName": TABLE, "Item": item});
        Self { id: id.to_owned(), operation: "PutItem", body }
    }

    /// Puts the item whose key is the call's id, unless it exists.
    pub(super) fn put_new(id: &str) -> Self {
        let mut call = Self::put(id, id, 1);
        call.body["ConditionExpression"] = json!("attribute_not_exists(id)");
        call
    }

    /// A transaction whose token is the call's id.
    pub(super) fn transfer(id: &str, from: &str, to: &str) -> Self {
        let actions = json!([{"Update": addition(from, SENT)}, {"Update": addition(to, RECEIVED)}]);
        let body = json!({"ClientRequestToken": id, "TransactItems": actions});
        Self { id: id.to_owned(), operation: "TransactWriteItems", body }
    }

    /// Another call with the token of this transfer, and its actions in reverse order.
    pub(super) fn reversed(&self) -> Self {
        let mut body = self.body.clone();
        body["TransactItems"].as_array_mut().expect("a transfer").reverse();
        Self { id: format!("{}-reversed", self.id), operation: self.operation, body }
    }

    /// A strongly consistent get.
    pub(super) fn get(key: &str) -> Self {
        let body = json!({"TableName": TABLE, "Key": {"id": {"S": key}}, "ConsistentRead": true});
        Self { id: "get".to_owned(), operation: "GetItem", body }
    }

    /// Sends one attempt on a new connection, which it closes after the answer or the timeout.
    pub(super) async fn send(&self, node: u8, attempt: u32, timeout: Duration) -> Reply {
        let headers =
            format!("amz-sdk-invocation-id: {}\r\namz-sdk-request: attempt={attempt}\r\n", self.id);
        let mut connection = Connection::new(address(node), timeout);
        let response = match connection.post_with(self.operation, &headers, &self.body).await {
            Ok(response) => response,
            Err(Failure::NotSent | Failure::NoAnswer) => return Reply::Retry,
            Err(Failure::Invalid(what)) => return Reply::Refused(what),
        };
        let exception = response.body["__type"].as_str().and_then(|name| name.rsplit('#').next());
        let exception = exception.unwrap_or_default().to_owned();
        match response.status {
            200 => Reply::Success(response.body),
            500 | 503 => Reply::Retry,
            _ if RETRIED.contains(&exception.as_str()) => Reply::Retry,
            _ => Reply::Refused(exception),
        }
    }

    /// Sends attempts to one node, from the number `first` on, until an SDK would stop.
    pub(super) async fn complete(&self, node: u8, first: u32) -> Reply {
        for attempt in first..first + ATTEMPTS_MAX {
            match self.send(node, attempt, TIMEOUT).await {
                Reply::Retry => sleep(Duration::from_millis(100)).await,
                reply => return reply,
            }
        }
        Reply::Retry
    }

    /// The same for a call that must succeed. Returns its answer.
    pub(super) async fn succeed(&self, node: u8, first: u32) -> Result<Value, String> {
        match self.complete(node, first).await {
            Reply::Success(answer) => Ok(answer),
            reply => Err(format!("{self:?} ends with {reply:?} on node {node}")),
        }
    }
}

fn addition(key: &str, attribute: &str) -> Value {
    json!({
        "TableName": TABLE,
        "Key": {"id": {"S": key}},
        "UpdateExpression": "ADD #a :one",
        "ExpressionAttributeNames": {"#a": attribute},
        "ExpressionAttributeValues": {":one": {"N": "1"}},
    })
}

/// The number in an attribute of a get's answer. 0 if it is missing.
pub(super) fn number_in(answer: &Value, attribute: &str) -> u64 {
    answer["Item"][attribute]["N"].as_str().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Reads a number with a strongly consistent get.
pub(super) async fn read(node: u8, key: &str, attribute: &str) -> Result<u64, String> {
    let answer = Call::get(key).succeed(node, 1).await?;
    Ok(number_in(&answer, attribute))
}
