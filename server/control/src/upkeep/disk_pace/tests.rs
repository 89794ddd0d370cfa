use super::*;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Simulates a disk from pairs of sync time (ms) and number of checks. Returns the checks at which
/// it became slow or healthy.
fn transitions(own: &[(u64, u32)], others: &[u64]) -> Vec<(u32, bool)> {
    let others: Vec<Duration> = others.iter().map(|took| ms(*took)).collect();
    let mut judge = Judge::new();
    let checks = own.iter().flat_map(|(took, checks)| (0..*checks).map(|_| ms(*took)));
    let turned = (1..).zip(checks).filter_map(|(check, took)| {
        let own = judge.note(took);
        judge.judge(own, &others).map(|is_slow| (check, is_slow))
    });
    turned.collect()
}

#[test]
fn a_short_latency_spike_does_not_mark_a_disk_slow() {
    // Three slow values of five raise the median, and six medians must agree.
    assert_eq!(transitions(&[(1, 20), (100, 20)], &[1, 1]), [(28, true)]);
    assert_eq!(transitions(&[(1, 20), (5_000, 2), (1, 20), (5_000, 2), (1, 20)], &[1, 1]), []);
    assert_eq!(
        transitions(&[(1, 20), (100, 5), (1, 20)], &[1, 1]),
        [],
        "the spike is too short to count"
    );
}

#[test]
fn a_disk_is_slow_only_compared_to_the_majority() {
    let is_slow = |own, others: &[u64]| !transitions(&[(own, 50)], others).is_empty();
    assert!(is_slow(100, &[25, 25]) && !is_slow(99, &[25, 25]));
    assert!(!is_slow(24, &[1, 1]), "below the absolute threshold");
    assert!(!is_slow(100, &[1, 100]) && !is_slow(399, &[100, 1]), "most are");
    assert!(is_slow(400, &[100, 1]), "two of three would be quicker");
    assert!(!is_slow(100, &[1]) && !is_slow(100, &[]), "its sync is needed whoever leads");
}

#[test]
fn recovery_takes_longer_after_each_relapse() {
    // A sync time between the two thresholds does not change the state.
    assert_eq!(transitions(&[(100, 20), (40, 100)], &[15, 15]), [(6, true)]);
    assert_eq!(transitions(&[(40, 100)], &[15, 15]), []);
    assert_eq!(transitions(&[(100, 20), (20, 100)], &[15, 15]), [(6, true), (30, false)]);

    let to_and_fro = [(100, 10), (1, 40)].repeat(20);
    let turned = transitions(&to_and_fro, &[1, 1]);
    let sound: Vec<u32> = turned.iter().filter(|turn| !turn.1).map(|turn| turn.0 % 50).collect();
    assert_eq!(sound, [20, 28, 44], "the disk is never healthy long enough to recover again");
    let long_healthy = [(100, 10), (1, 300)].repeat(3);
    let checks: Vec<u32> =
        transitions(&long_healthy, &[1, 1]).iter().map(|turn| turn.0 % 310).collect();
    assert_eq!(checks, [6, 20, 8, 20, 8, 20], "a long healthy period resets the delay");
}
