use super::*;

#[test]
fn the_answers_must_cover_all_hashes() {
    let covers = |ranges: &[(u64, u64)]| {
        let answer = |(first_hash, last_hash)| ConfirmIndexResponse { first_hash, last_hash };
        covers_all_hashes(ranges.iter().copied().map(answer).collect())
    };
    assert!(covers(&[(0, u64::MAX)]) && covers(&[(8, u64::MAX), (0, 7)]));
    assert!(!covers(&[]) && !covers(&[(0, 7)]) && !covers(&[(1, u64::MAX)]));
    assert!(!covers(&[(0, 7), (9, u64::MAX)]));
}
