use std::collections::BTreeSet;
use std::time::Duration;

use stator_model::api::Scan;

use super::{
    LONG_ID_BYTES, Rate, RequestIds, SLOW_LINES_PER_SECOND, SlowLog, is_request_id, shortened,
};
use crate::metrics::Outcome;

#[test]
fn request_ids_are_short_and_unique_over_restarts() {
    let mut seen = BTreeSet::new();
    for starts in 1..4 {
        let ids = RequestIds::new(0xfeed_beef_9f03_ac01, starts);
        for _ in 0..1000 {
            let id = ids.make();
            assert!(id.len() <= 16 && is_request_id(&id), "{id}");
            assert!(seen.insert(id));
        }
    }
    assert!(seen.contains("03ac01-2-1f"), "digits of the node, start and count");
    let long = RequestIds::new(0xfeed_beef_9f03_ac01, 2).make_long();
    assert_eq!(&*long, format!("03AC01Z2Z{:043}", 1));
    let longest = RequestIds::new(u64::MAX, u64::MAX);
    assert_eq!(longest.make_long().len(), LONG_ID_BYTES);
    longest.next.store(u64::MAX, std::sync::atomic::Ordering::Relaxed);
    assert!(is_request_id(&longest.make()));
}

#[test]
fn a_callers_id_is_kept_if_it_is_valid() {
    let ids = RequestIds::new(1, 1);
    for given in ["a", "7f9c-b2", "Root=1:2.3_4", &"x".repeat(64)] {
        if is_request_id(given) {
            assert_eq!(&*ids.given_or_made(Some(given)), given);
        } else {
            assert_eq!(given, "Root=1:2.3_4");
        }
    }
    for odd in ["", "a b", "a\nERROR all is lost", "ä", "a\"b", &"x".repeat(65)] {
        let made = ids.given_or_made(Some(odd));
        assert!(made.starts_with("000001-1-"), "{made}");
    }
    assert!(ids.given_or_made(None).starts_with("000001-1-"));
}

#[test]
fn requests_are_slow_from_the_threshold_on() {
    let log = SlowLog::new(1, Duration::from_millis(100));
    let ended = |log: &SlowLog, ms| {
        log.ended("id", &Scan::default().into(), Outcome::Ok, Duration::from_millis(ms))
    };
    assert!(!ended(&log, 99));
    assert!(ended(&log, 100));
    assert!(!ended(&SlowLog::new(1, Duration::ZERO), 1_000_000), "switched off");
}

#[test]
fn long_table_names_are_truncated_in_the_log() {
    let name = |name: &str| shortened(name).to_owned();
    assert_eq!([name(""), name("music")], ["", "music"]);
    let longest = "m".repeat(255);
    assert_eq!(name(&longest), longest);
    // The name is too long for a table, but an invalid request can still contain it.
    assert_eq!(name(&"é".repeat(200)), "é".repeat(127));
}

#[test]
fn the_slow_log_is_rate_limited_and_counts_dropped_lines() {
    let rate = Rate::default();
    for _ in 0..SLOW_LINES_PER_SECOND {
        assert_eq!(rate.take(7), Some(0));
    }
    for _ in 0..5 {
        assert_eq!(rate.take(7), None);
    }
    assert_eq!(rate.take(8), Some(5), "the next second tells how many were left out");
    assert_eq!(rate.take(8), Some(0));
}

#[cfg(feature = "cli")]
#[test]
fn an_invalid_filter_is_refused_in_one_line() {
    use crate::config::LogFormat;
    let line = super::install(LogFormat::Text, "info,=x=y").expect_err("refused").to_string();
    assert!(line.starts_with("invalid log_filter = info,=x=y: expected error, "), "{line}");
    assert_eq!(line.lines().count(), 1);
}
