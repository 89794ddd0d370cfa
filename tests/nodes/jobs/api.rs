//! Sends requests to DynamoDB's API, and repeats them until the faults let them succeed.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use serde_json::Value;
use stator_model::sync::Mutex;
use stator_test_workload::http::{Connection, Failure};
use tokio::time::{Instant, sleep, timeout};

use super::journal::Journal;
use crate::cluster::address;

/// Longer than a node's own deadline, so that no request is still running when it is repeated.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// A backup whose request has crashed delays its table's deletion for two minutes.
const PATIENCE: Duration = Duration::from_secs(150);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A client that uses the nodes of a region in turn.
pub(crate) struct Api {
    hosts: Mutex<Vec<u8>>,
    requests: AtomicUsize,
    pub(crate) journal: Journal,
}

impl Api {
    pub(crate) fn new(nodes: RangeInclusive<u8>, journal: Journal) -> Self {
        Self { hosts: Mutex::new(nodes.collect()), requests: AtomicUsize::new(0), journal }
    }

    pub(crate) fn hosts(&self) -> Vec<u8> {
        self.hosts.lock().clone()
    }

    pub(crate) fn change_hosts(&self, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.hosts.lock());
    }

    /// Sends a request once.
    pub(crate) async fn send(&self, operation: &str, body: &Value) -> Result<Value, String> {
        let hosts = self.hosts();
        let address = address(hosts[self.requests.fetch_add(1, Relaxed) % hosts.len()]);
        let mut connection = Connection::new(address.clone(), REQUEST_TIMEOUT);
        match connection.post(operation, body).await {
            Ok(response) if response.status == 200 => Ok(response.body),
            Ok(response) => Err(format!("status {}: {}", response.status, response.body)),
            Err(Failure::NotSent | Failure::NoAnswer) => Err(format!("{address} does not answer")),
            Err(Failure::Invalid(what)) => panic!("{operation}: {what}"),
        }
    }

    /// Repeats a request until it succeeds.
    pub(crate) async fn call(&self, operation: &str, body: &Value) -> Result<Value, String> {
        self.until(operation, || self.send(operation, body)).await
    }

    /// Repeats a request until it succeeds, or until one of the `exceptions` shows that an earlier
    /// attempt has.
    pub(crate) async fn ensure(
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
    pub(crate) async fn await_status(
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
    pub(crate) async fn scan(&self, mut body: Value) -> Result<Vec<Value>, String> {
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
    pub(crate) async fn until<T, F: Future<Output = Result<T, String>>>(
        &self,
        what: &str,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, String> {
        let begun = Instant::now();
        loop {
            // An attempt may wait for a job, or repeat requests itself.
            let ended = timeout(PATIENCE + REQUEST_TIMEOUT * 2, attempt()).await;
            match ended.unwrap_or_else(|_| Err("it still waits".to_owned())) {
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
pub(crate) fn text_at(json: &Value, pointer: &str) -> String {
    json.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}
