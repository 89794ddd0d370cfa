//! Sends requests to DynamoDB's API, and repeats them until the faults let them succeed.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::journal::Journal;
use crate::cluster::address;
use crate::http::connection::{Connection, Failure};

/// Longer than a node's own deadline, so that no request is still running when it is repeated.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// A backup whose request has crashed delays the next one for two minutes.
const PATIENCE: Duration = Duration::from_secs(150);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A client that uses the nodes of a region in turn.
pub(super) struct Api {
    addresses: Vec<String>,
    requests: AtomicUsize,
    pub(super) journal: Journal,
}

impl Api {
    pub(super) fn new(nodes: RangeInclusive<u8>, journal: Journal) -> Self {
        Self { addresses: nodes.map(address).collect(), requests: AtomicUsize::new(0), journal }
    }

    /// Sends a request once.
    pub(super) async fn send(&self, operation: &str, body: &Value) -> Result<Value, String> {
        let address = &self.addresses[self.requests.fetch_add(1, Relaxed) % self.addresses.len()];
        let mut connection = Connection::new(address.clone(), REQUEST_TIMEOUT);
        match connection.post(operation, body).await {
            Ok(response) if response.status == 200 => Ok(response.body),
            Ok(response) => Err(format!("status {}: {}", response.status, response.body)),
            Err(Failure::NotSent | Failure::NoAnswer) => Err(format!("{address} does not answer")),
            Err(Failure::Invalid(what)) => panic!("{operation}: {what}"),
        }
    }

    /// Repeats a request until it succeeds.
    pub(super) async fn call(&self, operation: &str, body: &Value) -> Result<Value, String> {
        self.until(operation, || self.send(operation, body)).await
    }

    /// Repeats a request until it succeeds, or until one of the `exceptions` shows that an earlier
    /// attempt has.
    pub(super) async fn ensure(
        &self,
        operation: &str,
        body: &Value,
        exceptions: &[&str],
    ) -> Result<(), String> {
        self.until(operation, || async {
            match self.send(operation, body).await {
                Err(why) if !exceptions.iter().any(|name| why.contains(*name)) => Err(why),
                _ => Ok(()),
            }
        })
        .await
    }

    /// Describes a job until the status at `pointer` is final. Fails unless that is `wanted`.
    pub(super) async fn await_status(
        &self,
        operation: &str,
        body: &Value,
        pointer: &str,
        wanted: &str,
    ) -> Result<Value, String> {
        let ended = self.until(operation, || async {
            let answer = self.send(operation, body).await?;
            let status = text_at(&answer, pointer);
            if status == "CREATING" || status == "IN_PROGRESS" { Err(status) } else { Ok(answer) }
        });
        let answer: Value = ended.await?;
        if text_at(&answer, pointer) != wanted {
            return Err(format!("{pointer} is not {wanted}: {answer}"));
        }
        Ok(answer)
    }

    /// Reads all pages of a scan.
    pub(super) async fn scan(&self, mut body: Value) -> Result<Vec<Value>, String> {
        let mut items = Vec::new();
        loop {
            let page = self.call("Scan", &body).await?;
            items.extend(page["Items"].as_array().cloned().unwrap_or_default());
            if page["LastEvaluatedKey"].is_null() {
                return Ok(items);
            }
            body["ExclusiveStartKey"] = page["LastEvaluatedKey"].clone();
        }
    }

    /// Repeats `attempt` until it succeeds, and records its failures.
    pub(super) async fn until<T, F: Future<Output = Result<T, String>>>(
        &self,
        what: &str,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, String> {
        let begun = Instant::now();
        loop {
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(why) if begun.elapsed() > PATIENCE => {
                    return Err(format!("{what}: not in time: {why}"));
                }
                Err(why) => self.journal.note(&format!("{what}: {why}")),
            }
            // Long waits poll less often, to save CPU time.
            sleep(RETRY_PAUSE + begun.elapsed() / 16).await;
        }
    }
}

/// Returns the string at a JSON pointer, or "" if it is missing.
pub(super) fn text_at(json: &Value, pointer: &str) -> String {
    json.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}
