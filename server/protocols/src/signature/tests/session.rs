//! A session accepts the usual requests, and none that the full verification denies.

use proptest::prelude::*;

use super::super::Session;
use super::*;

const TIME: &str = "20261222T180000Z";

fn keys() -> AccessKeys {
    AccessKeys::one("AKID".to_owned(), SECRET.to_owned())
}

/// A request with a valid signature, which covers no `unsigned` header.
fn signed(time: &str, unsigned: &str, body: &str) -> String {
    let text = format!(
        "POST /\nhost: a:1\nx-amz-date: {time}\nx-amz-target: T\n{unsigned}authorization: \
         AWS4-HMAC-SHA256 Credential=AKID/20261222/r/dynamodb/aws4_request, \
         SignedHeaders=host;x-amz-date;x-amz-target, Signature=?\n\n{body}"
    );
    text.replacen('?', &signature(&text, SECRET, &Hex::of_hash(body.as_bytes())), 1)
}

/// A session that has accepted a request.
fn session() -> Session {
    let first = signed(TIME, "", "{}");
    let (parts, _) = request(first.as_bytes());
    let mut session = Session::of_verified(&keys(), &RequestHead::of(&parts)).expect("usual");
    assert!(accepts(&mut session, first.as_bytes(), NOW_MS));
    session
}

fn accepts(session: &mut Session, text: &[u8], now_ms: u64) -> bool {
    let (parts, body) = request(text);
    let is_accepted = session.accepts(&RequestHead::of(&parts), &body, now_ms);
    assert!(!is_accepted || open(&keys(), &parts, body.clone(), now_ms) == Ok(body));
    is_accepted
}

#[test]
fn a_session_checks_the_time_and_the_form_of_each_request() {
    let (mut session, minutes) = (session(), |count: u64| count * 60_000);
    for (time, unsigned, now_ms, is_valid) in [
        (TIME, "", NOW_MS + minutes(15), true),
        (TIME, "", NOW_MS + minutes(16), false),
        (TIME, "", NOW_MS - minutes(16), false),
        ("20261222T180001Z", "", NOW_MS, true),
        // The credential is for the day before.
        ("20261223T000000Z", "", NOW_MS + minutes(360), false),
        (TIME, "x-amz-security-token: t\n", NOW_MS, false),
        (TIME, "x-amz-content-sha256: UNSIGNED-PAYLOAD\n", NOW_MS, false),
        (TIME, "", NOW_MS, true),
    ] {
        let text = signed(time, unsigned, r#"{"a":1}"#);
        assert_eq!(accepts(&mut session, text.as_bytes(), now_ms), is_valid, "{text} {now_ms}");
    }
}

#[test]
fn a_session_accepts_a_host_that_is_signed_without_its_port() {
    let text = signed(TIME, "", "{}");
    let (old, hash) = (text.split("Signature=").nth(1).expect("signed"), Hex::of_hash(b"{}"));
    let text = text.replace(&old[..64], &signature(&text.replace("a:1", "a"), SECRET, &hash));
    assert!(accepts(&mut session(), text.as_bytes(), NOW_MS));
}

proptest! {
    #[test]
    fn a_session_accepts_no_change_that_the_full_verification_denies(
        at: prop::sample::Index,
        byte in b' '..b'~',
    ) {
        let mut text = signed(TIME, "", r#"{"a":1}"#).into_bytes();
        *at.get_mut(&mut text) = byte;
        accepts(&mut session(), &text, NOW_MS);
    }
}
