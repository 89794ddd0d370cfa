//! Converts responses in DynamoDB's JSON to results for the history.
//!
//! Each function returns an error for a response that no injected fault can explain.

use serde_json::Value;
use stator::{EncodedItem, Item};
use stator_proto::json::{item_from_dynamodb_json, value_to_dynamodb_json};
use stator_sim::history::{Content, Input, Output};
use stator_sim::requests::{content_of, output_of};
use stator_test_workload::call_log::{Call, PartResult};
use stator_test_workload::callers::TABLE;

/// The exceptions with which an overloaded node refuses a request.
const THROTTLING: [&str; 3] =
    ["ThrottlingException", "ProvisionedThroughputExceededException", "LimitExceededException"];

/// Returns the result for each of `keys` from a successful response. `input` is that of the first.
pub(super) fn of_answer(
    call: Call,
    input: Input,
    keys: &[Item],
    body: &Value,
) -> Result<Vec<PartResult>, String> {
    match call {
        Call::One => {
            let output = match input {
                Input::Get => Output::Now(content(&body["Item"])?),
                _ => output_of(input, item(&body["Attributes"])?.as_ref())?,
            };
            Ok(vec![PartResult::Answered(output)])
        }
        Call::Query if !body["LastEvaluatedKey"].is_null() => {
            Err("a page of a few items is not the last".to_owned())
        }
        Call::Query => of_reads(keys, list(&body["Items"]), &[]),
        Call::BatchGet => {
            let unprocessed = list(&body["UnprocessedKeys"][TABLE]["Keys"]);
            of_reads(keys, list(&body["Responses"][TABLE]), unprocessed)
        }
        Call::BatchWrite => {
            let unprocessed = list(&body["UnprocessedItems"][TABLE]);
            Ok(keys.iter().map(|key| of_batch_write(key, unprocessed)).collect())
        }
    }
}

/// Returns the result for all items of a call from an error response.
pub(super) fn of_error(status: u16, body: &Value) -> Result<PartResult, String> {
    let exception = body["__type"].as_str().and_then(|name| name.rsplit('#').next());
    let exception = exception.unwrap_or_default();
    if status == 500 {
        Ok(PartResult::Unknown)
    } else if status == 503 || (status == 400 && THROTTLING.contains(&exception)) {
        Ok(PartResult::Void)
    } else if status == 400 && exception == "ConditionalCheckFailedException" {
        Ok(PartResult::Answered(Output::Failed(content(&body["Item"])?)))
    } else {
        Err(format!("unexpected status {status}: {body}"))
    }
}

fn of_reads(
    keys: &[Item],
    items: &[Value],
    unprocessed: &[Value],
) -> Result<Vec<PartResult>, String> {
    if let Some(other) = items.iter().find(|it| !keys.iter().any(|key| has_key(it, key))) {
        return Err(format!("{other} was not requested"));
    }
    let result = |key: &Item| -> Result<PartResult, String> {
        if unprocessed.iter().any(|it| has_key(it, key)) {
            return Ok(PartResult::Void);
        }
        let found = items.iter().find(|it| has_key(it, key));
        Ok(PartResult::Answered(Output::Now(found.map_or(Ok(None), content)?)))
    };
    keys.iter().map(result).collect()
}

fn of_batch_write(key: &Item, unprocessed: &[Value]) -> PartResult {
    let is_unprocessed = unprocessed.iter().any(|write| {
        has_key(&write["PutRequest"]["Item"], key) || has_key(&write["DeleteRequest"]["Key"], key)
    });
    if is_unprocessed { PartResult::Void } else { PartResult::Answered(Output::Done) }
}

fn has_key(json: &Value, key: &Item) -> bool {
    key.iter().all(|(name, value)| json[name.as_str()] == value_to_dynamodb_json(value))
}

/// The elements of an array. A missing array is empty.
fn list(json: &Value) -> &[Value] {
    json.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Decodes an item. `None` if the response has none.
fn item(json: &Value) -> Result<Option<EncodedItem>, String> {
    if json.is_null() {
        return Ok(None);
    }
    let decoded = item_from_dynamodb_json(json).map_err(|error| error.to_string())?;
    Ok(Some(EncodedItem::encode(&decoded)))
}

fn content(json: &Value) -> Result<Option<Content>, String> {
    content_of(item(json)?.as_ref())
}
