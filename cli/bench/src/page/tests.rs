use crate::report::tests::{report, settings};

use super::*;

#[test]
fn the_page_has_the_results_and_is_self_contained() {
    let settings = settings(&["--workload", "a"]);
    let mut report = report(&settings);
    report.target_version = "<stator> & 1".to_owned();
    let page = html(&report);
    for part in
        ["&lt;stator&gt; &amp; 1", "<dd>100</dd>", "Broken", "process 7", "byte of the values"]
    {
        assert!(page.contains(part), "{part:?} is not in {page}");
    }
    assert_eq!(page.matches("<svg").count(), 4);
    assert_eq!(page.matches("<svg").count(), page.matches("</svg>").count());
    // The SVG namespace is the only address in the page, and browsers do not request it.
    let addresses = page.matches("http").count();
    let named = page.matches("xmlns=\"http://www.w3.org/2000/svg\"").count();
    assert_eq!(addresses, named + settings.endpoints.len(), "{page}");
    assert!(!page.contains("<script") && !page.contains("NaN"), "{page}");
}

#[test]
fn a_sweep_is_plotted_from_the_lowest_rate_to_the_highest() {
    let runs = settings(&["--rate", "300,100,200"]).runs();
    let reports: Vec<_> = runs.iter().map(report).collect();
    let chart = latency_by_rate(&reports);
    for (line, ms) in [(&chart.lines[0], 5.0), (&chart.lines[1], 10.0)] {
        let points: Vec<_> = line.points.iter().map(|it| (it.0, it.1.round())).collect();
        assert_eq!(points, [(100.0, ms), (200.0, ms), (300.0, ms)]);
    }
    let page = sweep_html(&reports);
    assert!(page.contains(&chart.svg()) && page.contains("at 200/s, Broken"), "{page}");
}
