//! The results of a row, which `scripts/measure/rows/in_rust.py` reads.

use std::fmt::Display;
use std::time::Duration;

use serde_json::{Value, json};

use crate::{Scale, plot};

/// The result of a row.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    figures: Vec<(String, String)>,
    /// Charts, with their file names.
    plots: Vec<(String, String)>,
    /// For each result with a target: its name, its value, the target, and whether it was reached.
    pub(crate) verdicts: Vec<(String, String, String, bool)>,
    /// The requirements for the full scale that were not met.
    misses: Vec<String>,
    /// The requirements for every scale that were not met.
    failures: Vec<String>,
}

impl Outcome {
    pub(crate) fn to_json(&self, claim: &str) -> Value {
        json!({
            "claim": claim,
            "figures": self.figures,
            "plots": self.plots,
            "verdicts": self.verdicts,
            "misses": self.misses,
            "failures": self.failures,
        })
    }

    /// Adds a value to report.
    pub(crate) fn figure(&mut self, name: impl Into<String>, value: impl Display) {
        let (name, value) = (name.into(), value.to_string());
        println!("  {name}: {value}");
        self.figures.push((name, value));
    }

    /// Adds a chart as an SVG file, with its colours and a background.
    pub(crate) fn plot(&mut self, name: impl Into<String>, chart: &str) {
        let paper = "<rect width=\"100%\" height=\"100%\" fill=\"var(--paper)\"/>";
        // The first element is the SVG element itself.
        let svg =
            chart.replacen(">\n", &format!(">\n<style>{}</style>\n{paper}\n", plot::STYLE), 1);
        self.plots.push((name.into(), svg));
    }

    /// Adds a requirement for every scale and machine.
    pub(crate) fn require(&mut self, holds: bool, what: impl Into<String>) {
        if !holds {
            self.failures.push(what.into());
        }
    }

    /// Adds a requirement for the full scale, which needs an optimized build and an idle machine.
    pub(crate) fn require_in_full(&mut self, scale: Scale, holds: bool, what: impl Into<String>) {
        if !holds && scale == Scale::Full {
            self.misses.push(what.into());
        }
    }
}

/// Formats seconds with milliseconds.
pub(crate) fn seconds(time: Duration) -> String {
    format!("{:.3} s", time.as_secs_f64())
}

/// Formats bytes as MiB.
pub(crate) fn mib(bytes: u64) -> String {
    #[allow(clippy::cast_precision_loss)]
    let mib = bytes as f64 / f64::from(1 << 20);
    format!("{mib:.0} MiB")
}

/// The median; the upper one of two.
pub(crate) fn median<T: Ord + Copy>(values: &[T]) -> Option<T> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// The median. For an even count, returns the upper middle value. Panics without figures.
pub(crate) fn float_median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}
