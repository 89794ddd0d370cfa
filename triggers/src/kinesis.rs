//! Writes the requests of Kinesis' PutRecords, and reads its answers.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hyper::StatusCode;
use serde_json::{Value, json};
use stator_model::api::Record;
use xxhash_rust::xxh3::xxh3_128;

use crate::answer::Answer;
use crate::event::{Format, Object};
use crate::{Failure, Source, is_word};

const RECORDS_MAX: usize = 500;
/// A stream may refuse a record above this size. Such a record is sent alone, and so fails alone.
const DATA_BYTES_MAX: usize = 1_000_000;

/// Writes a request with the first record and those that fit after it. Also returns their number.
///
/// PutRecords does not keep the order of its records, so a request has each key only once.
pub(crate) fn put_records(
    stream_arn: &str,
    in_microseconds: bool,
    source: &Source,
    records: &[Record],
) -> Result<(Vec<u8>, usize), String> {
    let (mut entries, mut keys) = (Vec::<Value>::new(), BTreeSet::new());
    let (mut data, mut bytes) = (Vec::new(), 0);
    for record in records.iter().take(RECORDS_MAX) {
        let key = xxh3_128(record.keys.as_bytes());
        if !keys.insert(key) {
            break;
        }
        data.clear();
        Object::new(Format::Kinesis { in_microseconds }, source, record).write(&mut data)?;
        bytes += data.len();
        if bytes > DATA_BYTES_MAX && !entries.is_empty() {
            break;
        }
        entries.push(json!({"PartitionKey": format!("{key:032X}"), "Data": BASE64.encode(&data)}));
    }
    let count = entries.len();
    // Some emulators know streams only by name.
    let mut request = json!({"StreamARN": stream_arn, "StreamName": stream_arn.rsplit('/').next()});
    request["Records"] = Value::Array(entries);
    Ok((request.to_string().into_bytes(), count))
}

/// Checks the answer to `count` records. Only a refusal of their content counts as an attempt.
pub(crate) fn check_answer(answer: &Answer, count: usize) -> Result<(), Failure> {
    if !answer.status.is_success() {
        let message = answer.describe(&format!("Kinesis answered {}", answer.status));
        let is_invalid = answer.status == StatusCode::PAYLOAD_TOO_LARGE
            || answer.error_type().as_deref() == Some("ValidationException");
        return Err(if is_invalid {
            Failure::rejected(message)
        } else {
            Failure::unavailable(message)
        });
    }
    let json = answer.json().unwrap_or_default();
    let Some(results) = json["Records"].as_array().filter(|it| it.len() == count) else {
        let message = "invalid answer of Kinesis: expected a result for each record";
        return Err(Failure::unavailable(message.to_owned()));
    };
    let Some(delivered) = results.iter().position(|it| !it["SequenceNumber"].is_string()) else {
        return Ok(());
    };
    let code = results[delivered]["ErrorCode"].as_str().filter(|it| is_word(it, 100, ""));
    let message = format!("Kinesis refused a record ({})", code.unwrap_or("no error code"));
    Err(Failure { delivered, ..Failure::unavailable(message) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::{sample_record, sample_source};

    #[test]
    fn a_request_has_dynamodbs_records_and_no_key_twice() {
        let records = [1, 2, 1, 3].map(|id| Record { new_image: None, ..sample_record(id) });
        let (body, count) =
            put_records("a:stream/s", true, &sample_source(), &records).expect("valid");
        let request: Value = serde_json::from_slice(&body).expect("JSON");
        assert_eq!((count, request["StreamName"].as_str()), (2, Some("s")));
        let data = BASE64.decode(request["Records"][1]["Data"].as_str().expect("a text"));
        let expected = json!({
            "awsRegion": "local", "eventID": "e2", "eventName": "INSERT", "userIdentity": null,
            "recordFormat": "application/json", "tableName": "orders", "eventSource": "aws:dynamodb",
            "dynamodb": {
                "ApproximateCreationDateTime": 5_678_000, "Keys": {"id": {"N": "2"}},
                "ApproximateCreationDateTimePrecision": "MICROSECOND", "SizeBytes": 40,
            },
        });
        assert_eq!(
            serde_json::from_slice::<Value>(&data.expect("base64")).expect("JSON"),
            expected
        );
    }

    #[test]
    fn records_count_as_delivered_up_to_the_first_error() {
        let check = |results: Value| {
            let answer = Answer::with_body(json!({"Records": results}).to_string().as_bytes());
            check_answer(&answer, 3).map_err(|it| it.delivered)
        };
        let stored = json!({"SequenceNumber": "1"});
        assert_eq!(check(json!([stored, stored, stored])), Ok(()));
        assert_eq!(check(json!([stored, {"ErrorCode": "InternalFailure"}, stored])), Err(1));
        assert_eq!(check(json!([stored, stored])), Err(0));
    }
}
