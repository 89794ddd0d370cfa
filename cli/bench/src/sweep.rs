//! The results of a *sweep*: one run for each of several rates, on the same records.

use std::fmt::Write as _;

use serde_json::{Value, json};

use super::plot::figure;
use super::report::Report;

/// The titles of the values of [`cells`].
pub(super) const COLUMNS: [&str; 8] =
    ["due/s", "done/s", "p50 ms", "p99 ms", "max ms", "CPU us", "backlog", "errors"];

/// Returns the main results of one run. The CPU time is that of the measured processes.
pub(super) fn cells(report: &Report<'_>) -> [String; 8] {
    let tally = &report.run.tally;
    let all = tally.all();
    [
        figure(report.settings.rate.unwrap_or_default()),
        figure(report.rate()),
        figure(all.quantile_ms(0.5)),
        figure(all.quantile_ms(0.99)),
        figure(all.max_ms()),
        report.pids_cpu_us().map_or_else(|| "-".to_owned(), figure),
        tally.backlog.to_string(),
        tally.errors.to_string(),
    ]
}

/// Returns all results as JSON. Each run has the same fields as a single one.
pub(super) fn json(reports: &[Report<'_>]) -> Value {
    json!({ "sweep": reports.iter().map(Report::json).collect::<Vec<_>>() })
}

/// Returns a line for each rate, and then the problems of each run.
pub(super) fn text(reports: &[Report<'_>]) -> String {
    let mut out = reports.first().map(Report::heading).unwrap_or_default();
    for line in std::iter::once(COLUMNS.map(str::to_owned)).chain(reports.iter().map(cells)) {
        out.push('\n');
        for cell in line {
            // Writing to a string cannot fail.
            let _ = write!(out, " {cell:>9}");
        }
    }
    for (name, value) in problems(reports) {
        let _ = write!(out, "\n{name}: {value}");
    }
    out
}

/// Lists the problems of all runs, each with its rate.
pub(super) fn problems(reports: &[Report<'_>]) -> Vec<(String, String)> {
    let mut entries = Vec::new();
    for report in reports {
        let rate = figure(report.settings.rate.unwrap_or_default());
        for (name, value) in report.problems() {
            entries.push((format!("at {rate}/s, {name}"), value));
        }
    }
    entries
}
