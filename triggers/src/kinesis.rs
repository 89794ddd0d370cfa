//! Writes the requests of Kinesis' PutRecords, and reads its answers.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::json;
use stator_model::api::Record;
use stator_model::{AttributeValue, EncodedItem};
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
    // Some emulators know streams only by name.
    let (arn, name) = (json!(stream_arn), json!(stream_arn.rsplit('/').next()));
    let mut request = format!(r#"{{"StreamARN":{arn},"StreamName":{name},"Records":["#);
    let (mut keys, mut bytes) = (BTreeSet::new(), 0);
    for record in records.iter().take(RECORDS_MAX) {
        let key = xxh3_128(record.keys.as_bytes());
        if keys.contains(&key) {
            break;
        }
        let data = record_data(in_microseconds, source, record)?;
        bytes += data.len();
        if bytes > DATA_BYTES_MAX && !keys.is_empty() {
            break;
        }
        let comma = if keys.is_empty() { "" } else { "," };
        request += &format!(r#"{comma}{{"PartitionKey":"{key:032X}","Data":""#);
        BASE64.encode_string(data, &mut request);
        request += r#""}"#;
        keys.insert(key);
    }
    request += "]}";
    Ok((request.into_bytes(), keys.len()))
}

/// Writes a record. As in DynamoDB, its binaries are encoded in base64 twice.
fn record_data(in_microseconds: bool, source: &Source, record: &Record) -> Result<Vec<u8>, String> {
    let (format, mut data) = (Format::Kinesis { in_microseconds }, Vec::with_capacity(1024));
    Object::new(format, source, record).write(&mut data)?;
    // Most items have no binaries, and need no decoding.
    if std::str::from_utf8(&data)
        .is_ok_and(|it| it.contains(r#"{"B":"#) || it.contains(r#"{"BS":"#))
    {
        let mut copy = record.clone();
        for stored in copy.new_image.iter_mut().chain(&mut copy.old_image).chain([&mut copy.keys]) {
            let mut item = stored.decode().map_err(|_| "a stored item is not well-formed")?;
            item.values_mut().for_each(encode_binaries);
            *stored = EncodedItem::encode(&item);
        }
        data.clear();
        Object::new(format, source, &copy).write(&mut data)?;
    }
    Ok(data)
}

fn encode_binaries(value: &mut AttributeValue) {
    let encode = |bytes: &Bytes| Bytes::from(BASE64.encode(bytes));
    match value {
        AttributeValue::B(bytes) => *bytes = encode(bytes),
        AttributeValue::Bs(set) => *set = set.iter().map(encode).collect(),
        AttributeValue::L(list) => list.iter_mut().for_each(encode_binaries),
        AttributeValue::M(map) => map.values_mut().for_each(encode_binaries),
        _ => {}
    }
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
    use serde_json::Value;

    use super::*;
    use crate::fuzz::{encode_item, sample_record, sample_source};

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
    fn binaries_are_encoded_twice() {
        let flat = |text: &str| json!({"a": {"B": text}, "b": {"S": "AP8="}});
        let nested = |text: &str| json!({"a": {"L": [{"M": {"b": {"BS": [text]}}}]}});
        for (item, expected) in
            [(flat("AP8="), flat("QVA4PQ==")), (nested("AP8="), nested("QVA4PQ=="))]
        {
            let record = Record { old_image: Some(encode_item(&item)), ..sample_record(1) };
            let data = record_data(false, &sample_source(), &record).expect("valid");
            let json: Value = serde_json::from_slice(&data).expect("JSON");
            assert_eq!(json["dynamodb"]["OldImage"], expected);
        }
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
