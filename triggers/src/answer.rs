//! Reads the answers of handlers, with Lambda's rules for `batchItemFailures`.

use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::{HeaderMap, StatusCode};
use serde_json::Value;
use stator_model::api::Record;

use crate::{Failure, is_word};

pub(crate) const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The header with which a service of AWS names its own error.
const ERROR_TYPE: &str = "x-amzn-errortype";

pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    /// `None` if it exceeds [`ANSWER_BYTES_MAX`].
    pub(crate) body: Option<Bytes>,
}

impl Answer {
    /// Creates an answer with the status 200.
    pub(crate) fn with_body(body: &[u8]) -> Self {
        let body = Some(Bytes::copy_from_slice(body));
        Self { status: StatusCode::OK, headers: HeaderMap::new(), body }
    }

    /// Parses the body. An empty one is null.
    pub(crate) fn json(&self) -> Option<Value> {
        match self.body.as_ref()?.trim_ascii() {
            [] => Some(Value::Null),
            text => serde_json::from_slice(text).ok(),
        }
    }

    /// Returns the name of the error. Its message is not used, because it may quote items or tokens.
    pub(crate) fn error_type(&self) -> Option<String> {
        let json = self.json().unwrap_or_default();
        let header = self.headers.get(ERROR_TYPE).and_then(|it| it.to_str().ok());
        let name = header.or(json["errorType"].as_str()).or(json["__type"].as_str())?;
        let name = name.split(':').next()?.rsplit('#').next()?;
        is_word(name, 100, "._").then(|| name.to_owned())
    }

    /// Appends the name of the error to a text.
    pub(crate) fn describe(&self, what: &str) -> String {
        self.error_type().map_or_else(|| what.to_owned(), |name| format!("{what} ({name})"))
    }

    /// Checks that the handler has run and returned. `is_invoke` is true for Lambda's API.
    pub(crate) fn check_handler(&self, is_invoke: bool) -> Result<(), Failure> {
        let status = self.status;
        if !status.is_success() {
            let note = if status.is_redirection() { "; redirects are not followed" } else { "" };
            let message = self.describe(&format!("the receiver answered {status}{note}"));
            let is_from_lambda = is_invoke && self.headers.contains_key(ERROR_TYPE);
            let is_unavailable = status == StatusCode::TOO_MANY_REQUESTS
                || (is_from_lambda && status != StatusCode::PAYLOAD_TOO_LARGE);
            return Err(match is_unavailable {
                true => Failure::unavailable(message),
                false => Failure::rejected(message),
            });
        }
        // An emulator without Lambda's headers shows a failure only in the body.
        let is_error =
            |json: Value| json["errorType"].is_string() && json["errorMessage"].is_string();
        let is_emulator = is_invoke && !self.headers.contains_key("x-amz-executed-version");
        if self.headers.contains_key("x-amz-function-error")
            || (is_emulator && self.json().is_some_and(is_error))
        {
            return Err(Failure::rejected(self.describe("the function failed")));
        }
        Ok(())
    }

    /// Fails from the first record in `batchItemFailures`. An invalid answer fails all records.
    pub(crate) fn check_items(&self, records: &[Record]) -> Result<(), Failure> {
        let invalid = |what: &str| {
            Failure::rejected(format!("invalid answer with batchItemFailures: expected {what}"))
        };
        let json = self.json().filter(|it| it.is_null() || it.is_object());
        let json = json.ok_or_else(|| invalid("a JSON object of at most 1 MiB"))?;
        let failures = match &json["batchItemFailures"] {
            Value::Null => return Ok(()),
            Value::Array(failures) => failures,
            _ => return Err(invalid("a list")),
        };
        let ids: BTreeSet<&str> =
            failures.iter().map(|it| it["itemIdentifier"].as_str().unwrap_or_default()).collect();
        let has_failed = |record: &Record| ids.contains(record.sequence_number.as_str());
        if records.iter().filter(|it| has_failed(it)).count() < ids.len() {
            return Err(invalid("a sequence number of the batch in each itemIdentifier"));
        }
        let Some(delivered) = records.iter().position(has_failed) else { return Ok(()) };
        let message =
            format!("the handler reported {} of {} records as failed", ids.len(), records.len());
        Err(Failure { delivered, ..Failure::rejected(message) })
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;
    use crate::FailureKind::{Rejected, Unavailable};
    use crate::fuzz::sample_record;

    #[test]
    fn the_lowest_failure_counts_and_an_invalid_answer_fails_all() {
        let records = [1, 2, 3].map(sample_record);
        let check = |body: &str| {
            Answer::with_body(body.as_bytes()).check_items(&records).map_err(|it| it.delivered)
        };
        assert_eq!(["", "null\n", "{}"].map(check), [Ok(()); 3]);
        assert_eq!(["ok", "[]", "{"].map(check), [Err(0); 3]);
        for (list, expected) in [
            ("null", Ok(())),
            ("[]", Ok(())),
            (r#"[{"itemIdentifier":"3"},{"itemIdentifier":"2"}]"#, Err(1)),
            (r#"[{"itemIdentifier":"3"},{"itemIdentifier":"3"}]"#, Err(2)),
            (r#"[{"itemIdentifier":"3"},{"itemIdentifier":"4"}]"#, Err(0)),
            (r#"[{"itemIdentifier":null}]"#, Err(0)),
            (r#"[{"id":"3"}]"#, Err(0)),
            ("3", Err(0)),
        ] {
            assert_eq!(check(&format!(r#"{{"batchItemFailures":{list}}}"#)), expected, "{list}");
        }
    }

    #[test]
    fn only_a_handler_that_has_run_uses_up_an_attempt() {
        for (is_invoke, status, header, expected) in [
            (false, 200, "other", None),
            (false, 500, ERROR_TYPE, Some(Rejected)),
            (false, 429, "other", Some(Unavailable)),
            (false, 200, "x-amz-function-error", Some(Rejected)),
            (true, 200, "x-amz-executed-version", None),
            (true, 200, "other", Some(Rejected)),
            (true, 404, ERROR_TYPE, Some(Unavailable)),
            (true, 413, ERROR_TYPE, Some(Rejected)),
        ] {
            let mut answer = Answer::with_body(br#"{"errorType":"Bad","errorMessage":"hush"}"#);
            answer.status = StatusCode::from_u16(status).expect("a status");
            answer.headers.insert(header, HeaderValue::from_static("Bad:hush"));
            let failure = answer.check_handler(is_invoke).err();
            assert!(failure.iter().all(|it| it.message.ends_with(" (Bad)")), "{failure:?}");
            assert_eq!(failure.map(|it| it.kind), expected, "{status} {header}");
        }
    }
}
