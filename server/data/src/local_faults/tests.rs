use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;
use stator_model::EncodedItem;

use super::FaultKind::{ErrorBefore, StaleRead, Throttle};
use super::*;

const MS: u64 = 1_000_000;

fn with(fault: Fault) -> Faults {
    let faults = Faults::default();
    faults.add(fault).expect("valid");
    faults
}

fn get(table: &str) -> Subject<'_> {
    Subject { operation: OperationKind::GetItem, targets: vec![(table, None)], now_ns: 0 }
}

/// Which of 2,000 requests get a fault.
fn sequence(faults: &Faults, kind: FaultKind) -> Vec<usize> {
    (0..2000).filter(|_| faults.draw(kind, &get("a")).is_some()).collect()
}

fn replace(faults: &Faults, old: impl Into<Bytes>, written_ns: u64) {
    let item = Some(EncodedItem::from_bytes(old.into()));
    faults.record(OldVersion { table_id: 1, key: Bytes::from("k"), item, written_ns });
}

fn stale_item(faults: &Faults, table_id: u32, now_ns: u64) -> Option<Bytes> {
    let injection = faults.draw(StaleRead, &Subject { now_ns, ..get("a") }).expect("a fault");
    faults.old_items(&injection, table_id).pop_first()?.1.map(EncodedItem::into_bytes)
}

#[test]
fn only_matching_requests_use_up_the_count() {
    let faults = with(Fault::new(Throttle).operation("GetItem").table("a").count(2));
    assert!(faults.draw(Throttle, &get("b")).is_none());
    assert!(faults.draw(ErrorBefore, &get("a")).is_none());
    assert!(
        faults.draw(Throttle, &Subject { operation: OperationKind::Scan, ..get("a") }).is_none()
    );
    assert_eq!(sequence(&faults, Throttle), [0, 1]);
    assert!(!faults.is_active());
}

#[test]
fn other_operations_and_indexes_must_be_named() {
    let list = Subject { operation: OperationKind::ListTables, targets: Vec::new(), now_ns: 0 };
    assert!(with(Fault::new(Throttle)).draw(Throttle, &list).is_none());
    assert!(with(Fault::new(Throttle).operation("ListTables")).draw(Throttle, &list).is_some());
    let reads =
        Subject { targets: vec![("a", None), ("a", Some("i")), ("a", Some("j"))], ..get("") };
    let injection = with(Fault::new(Throttle).index("i")).draw(Throttle, &reads);
    assert_eq!(injection.expect("a fault").targets, [1]);
}

#[test]
fn the_seed_and_the_kind_decide_the_sequence() {
    let of = |kind, seed| sequence(&with(Fault::new(kind).rate(0.25, seed)), kind);
    let first = of(Throttle, 1);
    assert!((400..600).contains(&first.len()), "{}", first.len());
    assert_eq!(first, of(Throttle, 1));
    assert_ne!(first, of(Throttle, 2));
    assert_ne!(first, of(ErrorBefore, 1));
}

#[test]
fn ordered_faults_come_first_and_clearing_restarts_the_mix() {
    for fault in Fault::realistic(7) {
        assert_eq!(fault.check(), Ok(()));
    }
    let faults = Faults::default();
    faults.add_realistic(7);
    let first = sequence(&faults, Throttle);
    assert!(!first.is_empty());
    faults.add(Fault::new(Throttle)).expect("valid");
    sequence(&faults, Throttle);
    assert_eq!(faults.list()[0].injected, 2000);
    faults.clear();
    assert_eq!(sequence(&faults, Throttle), first);
}

#[test]
fn a_lag_hides_each_write_for_its_time() {
    let faults = with(Fault::new(StaleRead).delay(Duration::from_millis(100)));
    replace(&faults, "first", 1000 * MS);
    replace(&faults, "second", 1050 * MS);
    assert_eq!(stale_item(&faults, 1, 1099 * MS), Some(Bytes::from("first")));
    assert_eq!(stale_item(&faults, 2, 1099 * MS), None);
    assert_eq!(stale_item(&faults, 1, 1101 * MS), Some(Bytes::from("second")));
    assert_eq!(stale_item(&faults, 1, 1151 * MS), None);
}

#[test]
fn a_fault_hides_no_write_from_before_its_order() {
    let faults = with(Fault::new(FaultKind::IndexLag));
    replace(&faults, "first", 0);
    faults.add(Fault::new(StaleRead)).expect("valid");
    replace(&faults, "second", 0);
    assert_eq!(stale_item(&faults, 1, u64::MAX), Some(Bytes::from("second")));
}

#[test]
fn faults_and_old_versions_are_bounded() {
    let faults = with(Fault::new(Throttle).count(1));
    let added = (0..FAULTS_MAX).filter(|_| faults.add(Fault::new(StaleRead)).is_ok()).count();
    assert_eq!(added, FAULTS_MAX - 1);
    assert!(faults.draw(Throttle, &get("a")).is_some());
    faults.add(Fault::new(StaleRead)).expect("it replaces the fault that has ended");

    let large = Bytes::from(vec![0_u8; 1 << 20]);
    (0..100).for_each(|_| replace(&faults, large.clone(), 0));
    let bytes = faults.0.lock().history.bytes;
    assert!((history::BYTES_MAX / 2..=history::BYTES_MAX).contains(&bytes), "{bytes}");
    faults.clear();
    assert_eq!(faults.0.lock().history.bytes, 0);
}

#[test]
fn json_is_read_or_its_problem_is_named() {
    let saved = "\u{feff}{\"kind\": \"throttle\",\r\n\"operation\": \"Scan\", \"table\": null}";
    assert_eq!(Fault::from_json(saved.as_bytes()), Ok(Fault::new(Throttle).operation("Scan")));
    for (json, expected) in [
        ("{}", "missing field `kind`"),
        (r#"{"kind": "slow"}"#, "`latency`"),
        (r#"{"kind": "throttle", "times": 1}"#, "unknown field `times`"),
        (r#"{"kind": "throttle", "operation": "put_item"}"#, "unknown operation"),
        (r#"{"kind": "throttle", "operation": true}"#, "a list of names"),
        (r#"{"kind": "throttle", "rate": 50}"#, "from 0 to 1"),
        (r#"{"kind": "throttle", "ms": 5}"#, "have `ms`"),
        (r#"{"kind": "latency"}"#, "needs a delay"),
        (r#"{"kind": "short_page", "items": 0}"#, "at least 1"),
        (r#"{"kind": "conflict", "operation": ["PutItem", "Scan"]}"#, "Scan cannot have"),
    ] {
        let error = Fault::from_json(json.as_bytes()).expect_err(json);
        assert!(error.message().contains(expected), "{json}: {error}");
    }
}

const KINDS: [&str; 4] = ["throttle", "short_page", "stale_read", "latency"];
const FIELDS: [&str; 8] = ["operation", "table", "index", "count", "rate", "seed", "ms", "items"];
const VALUES: [&str; 7] = ["null", "1", "0.5", "-1", "18446744073709551615", "\"Scan\"", "[]"];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_accepted_fault_survives_its_listing_and_a_request(
        kind in select(KINDS.to_vec()),
        fields in subsequence(FIELDS.to_vec(), 0..3),
        value in select(VALUES.to_vec()),
    ) {
        let fields: Vec<_> = fields.iter().map(|name| format!(r#", "{name}": {value}"#)).collect();
        let json = format!(r#"{{"kind": "{kind}"{}}}"#, fields.concat());
        if let Ok(fault) = Fault::from_json(json.as_bytes()) {
            with(fault.clone()).draw(fault.kind, &get("a"));
            let listed = serde_json::to_vec(&fault).expect("JSON");
            prop_assert_eq!(Fault::from_json(&listed), Ok(fault));
        }
    }
}
