use super::*;

#[test]
fn a_node_reports_its_written_bytes() {
    let page = "HTTP/1.1 200 OK\r\n\r\n# TYPE stator_log_written_bytes counter\nstator_log_written_bytes_total 12\n\
        stator_engine_journal_written_bytes_total 34\n\
        stator_engine_tables_written_bytes_total 56\n# EOF\n";
    assert_eq!(
        parts_in(page),
        Some(WrittenBytes { log_bytes: 12, journal_bytes: 34, tables_bytes: 56 })
    );
    assert_eq!(parts_in("stator_log_written_bytes_total 12\n"), None);
}

#[tokio::test]
async fn one_unknown_value_makes_the_sum_unknown() {
    let own = std::process::id();
    // No server listens on port 1, so the request for metrics fails.
    let measured = MeasuredProcesses {
        pids: vec![own],
        admin: vec!["127.0.0.1:1".to_owned()],
        ..Default::default()
    };
    let cost = ResourceUsage::until_now(&measured).await.unwrap();
    assert_eq!(cost.parts, None);
    assert!(cost.cpu().is_some() && cost.since(&cost).cpu() == Some(Duration::ZERO));
    let empty = ResourceUsage::until_now(&MeasuredProcesses::default()).await.unwrap();
    assert_eq!((empty.cpu(), empty.written_bytes()), (None, None));
    let mut two = cost.clone();
    two.processes = vec![
        (1, ProcessUsage { written_bytes: Some(1), ..ProcessUsage::default() }),
        (2, ProcessUsage { written_bytes: None, ..ProcessUsage::default() }),
    ];
    assert_eq!(two.written_bytes(), None);
    let exited = MeasuredProcesses { pids: vec![u32::MAX], ..Default::default() };
    assert!(ResourceUsage::until_now(&exited).await.is_err());
}
