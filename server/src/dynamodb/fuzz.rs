//! The fuzzing entry point for parsing DynamoDB requests.

use super::Call;

/// Reads a request: a line with the operation, and the body. Returns whether it is valid.
///
/// # Panics
/// If an error is not answered with JSON.
#[must_use]
pub fn fuzz_request(data: &[u8]) -> bool {
    let end = data.iter().position(|byte| *byte == b'\n').unwrap_or(data.len());
    let (operation, body) = data.split_at(end);
    let target = format!("DynamoDB_20120810.{}", String::from_utf8_lossy(operation));
    let Err(refusal) = Call::read(Some(&target), body.get(1..).unwrap_or_default()) else {
        return true;
    };
    let answer = serde_json::from_slice::<serde_json::Value>(&refusal.body());
    assert!(answer.is_ok_and(|answer| answer["__type"].is_string()));
    false
}
