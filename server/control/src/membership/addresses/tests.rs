use super::*;

#[test]
fn a_missing_connection_is_reported_once_in_each_long_absence() {
    let misses = Misses::default();
    let reports =
        |count| (0..count).filter(|_| misses.is_overdue(Connection::Catalog, false)).count();
    assert_eq!(reports(MISSES_BEFORE_WARNING - 1), 0);
    assert!(!misses.is_overdue(Connection::Catalog, true));
    assert_eq!([MISSES_BEFORE_WARNING - 1, 1, 100].map(reports), [0, 1, 0]);
}
