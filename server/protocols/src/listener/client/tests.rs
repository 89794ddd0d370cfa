use super::*;

fn parse(text: &str) -> Option<Duration> {
    let mut metadata = MetadataMap::new();
    metadata.insert("grpc-timeout", text.parse().expect("text"));
    timeout(&metadata)
}

#[test]
fn grpc_timeouts_are_parsed() {
    assert_eq!(timeout(&MetadataMap::new()), None);
    assert_eq!(parse("2H"), Some(Duration::from_secs(7200)));
    assert_eq!(parse("3M"), Some(Duration::from_secs(180)));
    assert_eq!(parse("4S"), Some(Duration::from_secs(4)));
    assert_eq!(parse("5m"), Some(Duration::from_millis(5)));
    assert_eq!(parse("6u"), Some(Duration::from_micros(6)));
    assert_eq!(parse("7n"), Some(Duration::from_nanos(7)));
    assert_eq!(parse("0S"), Some(Duration::ZERO));
    assert_eq!(parse("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)), "the longest");
    for no in ["", "S", "5", "5s", "5h", "100000000S", "-5S", "+5S", "5.5S", " 5S", "5 S", "5SS"] {
        assert_eq!(parse(no), None, "{no:?}");
    }
}
