//! Runs a decoded request of DynamoDB's API. Both ways to read HTTP end here.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::http::StatusCode;
use bytes::Bytes;
use stator_model::key::hash64;
use stator_proto::metadata::ANSWER_BYTES_DEFAULT;
use stator_proto::operation::Effect;
use stator_server_base::telemetry::log_invalid_request;
use stator_server_data::context::Caller;
use stator_server_data::serve::retries::NamedAttempt;
use stator_server_entry::{Entry, Failure as _};

use super::coding::Coding;
use crate::dynamodb::{Call, ClientInfo, Refusal, Region};
use crate::listener::answers::Reservation;
use crate::listener::client::reserve_answer;
use crate::listener::connections::ConnectionState;
use crate::request_head::RequestHead;
use crate::signature;

pub(super) const JSON: &str = "application/x-amz-json-1.0";
/// The content type that some clients use. Their answers get the same type.
const PLAIN_JSON: &str = "application/json";

/// An answer over HTTP.
pub struct Answer {
    pub status: StatusCode,
    pub(super) content_type: &'static str,
    pub(super) coding: Option<Coding>,
    pub body: Bytes,
    pub(super) held: Option<Reservation>,
}

impl Answer {
    pub(super) fn ok(content_type: &'static str, body: impl Into<Bytes>) -> Self {
        Self { status: StatusCode::OK, content_type, coding: None, body: body.into(), held: None }
    }

    /// Compresses the body, if the client accepts that and the body is long enough.
    pub(super) async fn compress_for(&mut self, head: &RequestHead<'_>) {
        if let Some(coding) = Coding::for_answer(head, self.body.len())
            && let Some(compressed) = Box::pin(coding.compress(&self.body)).await
        {
            (self.coding, self.body) = (Some(coding), compressed);
        }
    }
}

/// A request whose head has arrived.
pub(super) struct Exchange<'a> {
    pub(super) entry: &'a Entry,
    pub(super) conn: &'a Arc<ConnectionState>,
    pub(super) head: &'a RequestHead<'a>,
    pub(super) id: &'a Arc<str>,
    /// The result of [`json_type`].
    pub(super) json: Option<&'static str>,
}

/// A request whose signature is verified and whose body is read.
pub(super) struct Decoded {
    call: Call,
    caller: Caller,
    body_bytes: usize,
    /// The hash of the body, if the request writes and its retries are to be recognized.
    body_hash: Option<[u8; 8]>,
}

impl Exchange<'_> {
    /// Reads a body that is not compressed.
    pub(super) fn decode(&self, caller: Caller, body: &[u8]) -> Result<Decoded, Refusal> {
        let target = self.head.text("x-amz-target");
        let call = Call::read(target, body).inspect_err(|refusal| {
            let operation = target.and_then(|it| it.rsplit('.').next()).unwrap_or_default();
            log_invalid_request(self.id, &caller, operation, refusal.name());
        })?;
        let is_once = call.effect() == Effect::Write && self.entry.config().has_extensions;
        let body_hash = is_once.then(|| hash64(body).to_be_bytes());
        Ok(Decoded { call, caller, body_bytes: body.len(), body_hash })
    }

    pub(super) async fn run(&self, decoded: &Decoded) -> Result<Answer, Refusal> {
        let Decoded { call, caller, body_bytes, body_hash } = decoded;
        let mut cx = self.entry.context(caller.clone(), self.id.clone(), None);
        cx.needs_index_opt_in = true;
        // A server for tests serves late writes.
        cx.is_abandoned =
            self.conn.has_input_ended.load(Ordering::Relaxed) && self.entry.faults().is_none();
        if let Some(attempt) = body_hash.as_ref().and_then(|hash| named_attempt(self.head, hash)) {
            cx.call = self.entry.identify(attempt, &cx).await?;
        }
        let cx = self.entry.traced(cx, |name| self.head.text(name));
        // An answer grows as JSON, and must fit into memory. SDKs ask for the remaining items.
        let bytes_max =
            ANSWER_BYTES_DEFAULT + if call.may_return_writes() { *body_bytes } else { 0 };
        let cx = cx.with_message_bytes_max(bytes_max).with_capacity(call.capacity);
        let faults = self.entry.faults().filter(|faults| faults.is_active());
        let has_arns = call.has_arns() || faults.is_some();
        let signed_for = has_arns.then(|| signature::region(self.head)).flatten();
        let mut region = Region::new(signed_for.as_deref());
        if has_arns && self.entry.faults().is_none() {
            region = region.at(self.entry.arn_scope());
        }
        let client = ClientInfo { host: self.head.host(), region };
        let body = match faults {
            None => call.answer(self.entry, client, *body_bytes, &cx).await?,
            Some(it) => call.answer_with_faults(self.entry, it, client, *body_bytes, &cx).await?,
        };
        let held = reserve_answer(self.entry, self.conn, call.effect(), body.len())?;
        Ok(Answer { held: Some(held), ..self.json_answer(body) })
    }

    /// Builds an error response. It can contain an item, so it counts against the answer budget.
    /// If the budget is exhausted, the client gets a short throttling error instead.
    pub(super) fn refused(&self, refusal: &Refusal) -> Answer {
        let answer = |refusal: &Refusal| Answer {
            status: StatusCode::from_u16(refusal.status()).unwrap_or_default(),
            ..self.json_answer(refusal.body())
        };
        let first = answer(refusal);
        match reserve_answer(self.entry, self.conn, Effect::Read, first.body.len()) {
            Ok(held) => Answer { held: Some(held), ..first },
            Err(error) => answer(&error.into()),
        }
    }

    fn json_answer(&self, body: Vec<u8>) -> Answer {
        Answer::ok(self.json.unwrap_or(PLAIN_JSON), body)
    }
}

/// The attempt that an SDK's headers name, such as `attempt=2; max=3`.
fn named_attempt<'a>(head: &RequestHead<'a>, request: &'a [u8]) -> Option<NamedAttempt<'a>> {
    // The SDK for PHP has other names.
    let id = head.first("amz-sdk-invocation-id").or_else(|| head.first("aws-sdk-invocation-id"))?;
    let mut pairs = head.text("amz-sdk-request").unwrap_or_default().split(';');
    let number = pairs.find_map(|pair| pair.trim().strip_prefix("attempt=")?.parse().ok());
    // Older SDKs send the number of retries before a slash.
    let number = number.or_else(|| {
        let retries = head.text("amz-sdk-retry").or_else(|| head.text("aws-sdk-retry"))?;
        retries.split('/').next()?.parse::<u32>().ok()?.checked_add(1)
    });
    Some(NamedAttempt { id, number, operation: head.text("x-amz-target")?, request })
}

/// The request's content type, which the answer uses too. `None` if DynamoDB does not accept it.
pub(super) fn json_type(head: &RequestHead<'_>) -> Option<&'static str> {
    let given = head.text("content-type")?.split(';').next().unwrap_or_default().trim();
    [JSON, PLAIN_JSON].into_iter().find(|known| given.eq_ignore_ascii_case(known))
}

#[cfg(test)]
mod tests {
    use httparse::Header;

    use super::*;

    #[test]
    fn each_sdk_names_its_attempts() {
        let number = |id_name, name, value: &'static str| {
            let headers = [("x-amz-target", "PutItem"), (id_name, "7"), (name, value)]
                .map(|(name, value)| Header { name, value: value.as_bytes() });
            named_attempt(&RequestHead::post(&headers), b"").map(|it| it.number)
        };
        let id = "amz-sdk-invocation-id";
        assert_eq!(number(id, "amz-sdk-request", "ttl=1; attempt=2; max=3"), Some(Some(2)));
        assert_eq!(number(id, "amz-sdk-retry", "0/0/500"), Some(Some(1)));
        assert_eq!(number("aws-sdk-invocation-id", "aws-sdk-retry", "2/100"), Some(Some(3)));
        assert_eq!(number(id, "amz-sdk-request", "attempt=x"), Some(None));
        assert_eq!(number("other", "amz-sdk-request", "attempt=2"), None);
    }
}
