use super::*;

#[test]
fn pieces_cover_the_range_without_gaps() {
    for (first, last) in [(0, u64::MAX), (5, 5), (10, 17), (u64::MAX - 3, u64::MAX)] {
        for count in [1, 2, 3, 7, 1000] {
            let pieces: Vec<_> = pieces(first..=last, count).collect();
            assert!(pieces.len() as u64 <= count, "{pieces:?}");
            assert_eq!((*pieces[0].start(), *pieces[pieces.len() - 1].end()), (first, last));
            assert!(pieces.windows(2).all(|pair| pair[0].end() + 1 == *pair[1].start()));
        }
    }
}
