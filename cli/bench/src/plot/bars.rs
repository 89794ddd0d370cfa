//! A bar chart, in which each bar shows the spread of its measurements.

use std::fmt::Write as _;

use super::axis::Span;
use super::chart::{line, text};
use super::{WIDTH, colour, figure, inline};

const LEFT: f64 = 190.0;
const RIGHT: f64 = WIDTH - 110.0;
const TOP: f64 = 34.0;
/// The distance between two bars.
const PITCH: f64 = 26.0;
const THICK: f64 = 16.0;

/// One labelled bar of a bar chart.
#[derive(Clone, Debug)]
pub(in super::super) struct Bar {
    pub(in super::super) name: String,
    pub(in super::super) value: f64,
    /// The lowest and the highest measurement.
    pub(in super::super) spread: (f64, f64),
    /// The index of the bar's series, which selects its colour.
    pub(in super::super) series: usize,
}

/// A bar chart.
#[derive(Clone, Debug)]
pub(in super::super) struct Bars {
    /// The name of the values, with their unit.
    pub(in super::super) title: String,
    pub(in super::super) bars: Vec<Bar>,
}

impl Bars {
    /// Returns the chart as SVG.
    pub(in super::super) fn svg(&self) -> String {
        let highest = self.bars.iter().map(|bar| bar.value.max(bar.spread.1)).fold(0.0, f64::max);
        let span = Span::up_to(highest);
        let across = |value: f64| LEFT + span.at(value).unwrap_or(0.0) * (RIGHT - LEFT);
        let mut out = String::new();
        text(&mut out, "head", "start", (8.0, 18.0), &self.title);
        for (number, bar) in self.bars.iter().enumerate() {
            let top = TOP + number as f64 * PITCH;
            let middle = top + THICK / 2.0;
            text(&mut out, "", "end", (LEFT - 8.0, middle + 4.0), &bar.name);
            // Writing to a string cannot fail.
            let _ = writeln!(
                out,
                "<rect x=\"{LEFT}\" y=\"{top:.1}\" width=\"{:.1}\" height=\"{THICK}\" rx=\"2\" fill=\"{}\"/>",
                across(bar.value) - LEFT,
                colour(bar.series)
            );
            let (low, high) = (across(bar.spread.0), across(bar.spread.1));
            if high - low > 1.0 {
                line(&mut out, "whisker", (low, middle), (high, middle));
                for end in [low, high] {
                    line(&mut out, "whisker", (end, middle - 4.0), (end, middle + 4.0));
                }
            }
            let behind = across(bar.value).max(high) + 8.0;
            text(&mut out, "", "start", (behind, middle + 4.0), &figure(bar.value));
        }
        inline(TOP + self.bars.len() as f64 * PITCH + 6.0, &self.title, &out)
    }
}
