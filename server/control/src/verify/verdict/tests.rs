use stator_storage::partition::Counters;

use super::*;

fn sum(sum: u64, counted: u64) -> ChecksumResult {
    let counters = |item_count| Counters { item_count, size_bytes: 10 * item_count };
    let recorded = counters(5);
    ChecksumResult::Sum(PartitionChecksum { index: 9, sum, counted: counters(counted), recorded })
}

/// `a`, `b` and `c` are replicas with different data. `-` could not be compared, `l` lacks an item
/// that it has recorded, `!` is damaged.
fn checksums(replicas: &str) -> Vec<ChecksumResult> {
    let one = |replica| match replica {
        'a'..='c' => sum(replica.into(), 5),
        'l' => sum(9, 4),
        '!' => ChecksumResult::Damaged("an item has another checksum".into()),
        _ => ChecksumResult::Unknown("it is unavailable".into()),
    };
    replicas.chars().map(one).collect()
}

/// Returns the suspects; `None` if there is no result, because not all replicas could be compared
/// and the others are equal.
fn suspects_of(replicas: &str, is_whole: bool, before: u64) -> Option<u64> {
    let verdict = judge(&checksums(replicas), is_whole);
    assert!(
        !verdict.is_equal(replicas.len()) || verdict.suspects_after(replicas.len(), before) == 0
    );
    let has_result = verdict.differs || verdict.is_equal(replicas.len());
    assert_eq!(has_result && !verdict.differs, verdict.is_equal(replicas.len()));
    has_result.then(|| verdict.suspects_after(replicas.len(), before))
}

#[test]
fn replicas_that_differ_from_the_majority_are_suspects() {
    for (replicas, differs, suspects) in [
        ("aaa", false, Some(0)),
        ("aab", true, Some(0b100)),
        ("baa", true, Some(0b001)),
        ("abc", true, Some(0)),
        ("a-a", false, None),
        ("a--", false, None),
        ("---", false, None),
        ("a-b", true, Some(0)),
        ("a", false, Some(0)),
        ("ab", true, Some(0)),
        ("aabac", true, Some(0b10100)),
        ("", false, None),
    ] {
        assert_eq!(judge(&checksums(replicas), true).differs, differs, "{replicas}");
        assert_eq!(suspects_of(replicas, true, 0), suspects, "{replicas}");
    }
}

#[test]
fn a_replica_that_differs_from_its_own_records_is_a_suspect() {
    assert_eq!(suspects_of("l-a", true, 0), Some(0b001));
    assert_eq!(
        suspects_of("l-a", false, 0),
        Some(0),
        "only whole partitions are compared with their records"
    );
    assert_eq!(suspects_of("l", true, 0), Some(0), "a single replica continues");
    assert_eq!(suspects_of("l--", true, 0), Some(0), "even if the others are only unavailable");
    assert_eq!(suspects_of("lll", true, 0), Some(0), "all of them continue");
    for alone in ["l", "l--", "lll"] {
        assert!(judge(&checksums(alone), true).differs, "but the difference is reported: {alone}");
    }
}

#[test]
fn a_damaged_replica_equals_no_other() {
    for is_whole in [true, false] {
        assert_eq!(suspects_of("!aa", is_whole, 0), Some(0b001));
        assert_eq!(suspects_of("!-a", is_whole, 0), Some(0b001));
        for (replicas, why) in [
            ("!", "a single replica continues"),
            (
                "!!a",
                "most can be damaged in different places; the intact one must not be a suspect",
            ),
            ("!!!", "no replica is intact"),
            ("!--", "the others are unavailable"),
        ] {
            assert_eq!(suspects_of(replicas, is_whole, 0), Some(0), "{replicas}: {why}");
            assert!(judge(&checksums(replicas), is_whole).differs, "{replicas}");
        }
    }
}

#[test]
fn a_suspect_stays_one_until_it_equals_the_majority() {
    let a = 0b001;
    assert_eq!(suspects_of("ab-", true, a), Some(a), "the majority is unavailable");
    assert_eq!(suspects_of("-bc", true, a), Some(a), "the suspect is unavailable");
    assert_eq!(suspects_of("aba", true, a), Some(0b010), "it was rebuilt, and another one differs");
    assert_eq!(
        suspects_of("-b!", true, a),
        Some(0b100),
        "both would be too many: the available one is a suspect"
    );
    assert_eq!(suspects_of("aaa", true, a), Some(0));
    assert_eq!(
        suspects_of("-aabb", true, a),
        Some(a),
        "three of five replicas give no other result"
    );
    assert_eq!(suspects_of("-aaab", true, a), Some(0b10001));
}
