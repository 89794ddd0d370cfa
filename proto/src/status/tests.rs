//! Round trips of errors, and statuses from other sources.

use std::time::Duration;

use stator_model::EncodedItem;
use stator_model::error::ErrorCode;

use super::*;

fn item(bytes: usize) -> EncodedItem {
    EncodedItem::from_bytes(vec![7; bytes].into())
}

fn route() -> RouteHint {
    RouteHint {
        table_id: 3,
        generation: 9,
        first_hash: 1 << 62,
        last_hash: u64::MAX,
        leader_endpoint: "http://10.0.0.2:7000".to_owned(),
    }
}

/// Errors of different kinds, each with its expected gRPC code. Some also set an optional field,
/// such as the retry advice.
fn errors() -> Vec<(Code, Error)> {
    let new = |kind| Error::new(kind, format!("the text of {kind:?}: ü"));
    vec![
        (Code::InvalidArgument, new(ErrorKind::Validation)),
        (Code::FailedPrecondition, Error::conditional_check_failed(Some(item(100)))),
        (Code::NotFound, new(ErrorKind::ResourceNotFound).with_retry(Retry::Now)),
        (Code::AlreadyExists, new(ErrorKind::ResourceInUse).with_code(ErrorCode::TableInUse)),
        (Code::AlreadyExists, new(ErrorKind::DuplicateItem)),
        (Code::ResourceExhausted, new(ErrorKind::LimitExceeded)),
        (Code::ResourceExhausted, new(ErrorKind::ItemCollectionSizeLimitExceeded)),
        (Code::ResourceExhausted, new(ErrorKind::ProvisionedThroughputExceeded)),
        (
            Code::ResourceExhausted,
            new(ErrorKind::Throttling).with_retry(Retry::After(Duration::from_millis(1234))),
        ),
        (Code::Unavailable, new(ErrorKind::Unavailable)),
        (Code::DeadlineExceeded, new(ErrorKind::DeadlineExceeded)),
        (Code::Unimplemented, new(ErrorKind::UnknownOperation)),
        (Code::Internal, new(ErrorKind::InternalServerError)),
        (Code::Unknown, new(ErrorKind::Uncertain)),
    ]
}

#[test]
fn every_error_survives_a_round_trip() {
    for (expected, error) in errors() {
        for route in [None, Some(route())] {
            let status = to_status(&error, route.clone(), DETAIL_BYTES_DEFAULT);
            assert_eq!(status.code(), expected, "{error:?}");
            assert_eq!(status.message(), error.message());
            let exception = status.metadata().get(EXCEPTION).unwrap();
            assert_eq!(exception, error.kind().name());
            for effect in [Effect::Read, Effect::Write] {
                let received = from_status(&status, effect);
                assert_eq!(received.error, error);
                assert_eq!(received.error.item(), error.item());
                assert_eq!(received.route, route);
                assert!(received.from_stator);
            }
        }
    }
}

#[test]
fn uncertain_errors_always_have_the_code_unknown() {
    for (_, error) in errors() {
        let error = error.with_applied(Applied::Unknown);
        let status = to_status(&error, None, DETAIL_BYTES_DEFAULT);
        assert_eq!(status.code(), Code::Unknown, "{error:?}");
        assert_eq!(from_status(&status, Effect::Write).error, error);
    }
}

#[test]
fn an_item_that_does_not_fit_is_omitted_and_marked() {
    let error = Error::conditional_check_failed(Some(item(5000)));
    let small = to_status(&error, None, DETAIL_BYTES_DEFAULT);
    assert!(small.details().len() < DETAIL_BYTES_DEFAULT);
    assert!(detail_of(&small).unwrap().item_omitted);
    assert_eq!(from_status(&small, Effect::Write).error.item(), None);

    let large = to_status(&error, None, 6000);
    assert!(!detail_of(&large).unwrap().item_omitted);
    assert_eq!(from_status(&large, Effect::Write).error.item(), error.item());
}

#[test]
fn a_long_text_is_cut_at_a_character() {
    let error = Error::validation("ü".repeat(5000));
    let status = to_status(&error, None, DETAIL_BYTES_DEFAULT);
    assert_eq!(status.message().len(), MESSAGE_BYTES_MAX + "...".len());
    assert_eq!(from_status(&status, Effect::Write).error.message(), status.message());
}

#[test]
fn statuses_from_other_sources_do_not_rule_out_a_write() {
    for code in (1..=16).map(Code::from_i32) {
        let status = Status::new(code, "from a proxy");
        let write = from_status(&status, Effect::Write);
        assert!(!write.from_stator);
        let refused = matches!(
            code,
            Code::InvalidArgument
                | Code::Unimplemented
                | Code::PermissionDenied
                | Code::Unauthenticated
        );
        let expected = if refused { Applied::No } else { Applied::Unknown };
        assert_eq!(write.error.applied(), expected, "{code:?}");
        assert_eq!(from_status(&status, Effect::Read).error.applied(), Applied::No, "{code:?}");
    }
}

#[test]
fn broken_details_fall_back_to_the_code() {
    for details in [&b""[..], b"\xff\xff\xff", b"\x1a\x05\x0a\x03abc"] {
        let status = Status::with_details(Code::Unavailable, "?", Bytes::from_static(details));
        let received = from_status(&status, Effect::Write);
        assert!(!received.from_stator);
        assert_eq!(received.error.kind(), ErrorKind::Uncertain);
    }
}

#[test]
fn an_unknown_detail_counts_as_the_worst_case() {
    let detail = v1::ErrorDetail { exception: "NewException".to_owned(), ..Default::default() };
    let error = from_detail(&detail);
    assert_eq!(error.kind(), ErrorKind::InternalServerError);
    assert_eq!(error.applied(), Applied::Unknown);
    assert_eq!(error.retry(), Retry::Never);
    assert!(error.message().contains("NewException"));
}

#[test]
fn a_broken_connection_names_its_cause_once() {
    let mut status = Status::unknown("transport error");
    status.set_source(std::sync::Arc::new(std::io::Error::other("connection reset")));
    let message = |status| from_status(status, Effect::Read).error.message().to_owned();
    assert_eq!(message(&status), "Unknown: transport error: connection reset");
    let named = Status::from_error("connection reset".into());
    assert_eq!(message(&named), "Unknown: connection reset");
}
