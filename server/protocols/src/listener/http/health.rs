//! `GET /` and `HEAD /`, which load balancers and scripts poll. They need no access key.

use stator_server_entry::Entry;
use tonic::codegen::http::StatusCode;

use super::TEXT;
use super::call::{Answer, JSON};
use crate::listener::HttpOptions;

/// DynamoDB Local's answer to a request without a signature.
pub const UNSIGNED: &str = concat!(
    r#"{"__type":"com.amazonaws.dynamodb.v20120810#MissingAuthenticationToken","#,
    r#""Message":"Request must contain either a valid (registered) AWS access key ID or X.509 certificate."}"#
);

/// Answers a health check. `host` is the address that the client used.
pub fn answer(entry: &Entry, options: &HttpOptions, host: &str) -> Answer {
    match entry.unavailable() {
        Some(why) => Answer {
            status: StatusCode::SERVICE_UNAVAILABLE,
            ..Answer::ok(TEXT, format!("unavailable: {why}\n"))
        },
        None if options.answers_as_dynamodb_local => {
            Answer { status: StatusCode::BAD_REQUEST, ..Answer::ok(JSON, UNSIGNED) }
        }
        // DynamoDB's answer also ends with a space.
        None => Answer::ok(TEXT, format!("healthy: {host} ")),
    }
}
