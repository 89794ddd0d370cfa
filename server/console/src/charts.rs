//! Line charts of the last five minutes, as SVG.

use std::fmt::Write as _;

use maud::{Markup, html};
use stator_server_data::activity::history::INTERVALS_MAX;

use super::format::figure;

/// The height in the units of the drawing. Its width has one unit for each interval.
const HEIGHT: f64 = 100.0;

pub(super) struct Line {
    pub(super) name: &'static str,
    /// The newest comes first. `None` leaves a gap.
    pub(super) values: Vec<Option<f64>>,
}

/// Draws up to three lines. The caption has their newest values.
pub(super) fn chart(title: &str, unit: &str, lines: &[Line]) -> Markup {
    let top = round_up(
        lines.iter().flat_map(|line| line.values.iter().flatten()).fold(0.0, |a, b| b.max(a)),
    );
    html! {
        figure .card.chart {
            figcaption {
                h2 { (title) }
                @for (at, line) in lines.iter().enumerate() {
                    span class={ "now series-" (at) } {
                        @if lines.len() > 1 { span .legend { (line.name) } " " }
                        strong { (line.values.first().copied().flatten().map_or_else(|| "–".to_owned(), figure)) }
                        " " (unit)
                    }
                }
            }
            div .plot {
                span .tick { (figure(top)) }
                svg viewBox={ "0 0 " (INTERVALS_MAX - 1) " " (HEIGHT) } preserveAspectRatio="none"
                    role="img" aria-label={ (title) " in the last five minutes" } {
                    path .grid d={ "M0 0H" (INTERVALS_MAX) "M0 50H" (INTERVALS_MAX) "M0 100H" (INTERVALS_MAX) } {}
                    @for (at, line) in lines.iter().enumerate().rev() {
                        path class={ "line series-" (at) } d=(path(&line.values, top)) {}
                    }
                }
                span .tick { "0" }
            }
            div .axis { span { "5 min ago" } span { "now" } }
        }
    }
}

/// The next of 1, 2, 5, 10, 20 and so on.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.max(1.0).log10().floor());
    [1.0, 2.0, 5.0]
        .map(|step| step * power)
        .into_iter()
        .find(|top| *top >= value)
        .unwrap_or(10.0 * power)
}

fn path(values: &[Option<f64>], top: f64) -> String {
    let (mut path, mut is_drawing) = (String::new(), false);
    for (x, value) in (0..INTERVALS_MAX).rev().zip(values) {
        if let Some(value) = value {
            let y = HEIGHT * (1.0 - value / top);
            // A step of length zero makes a single value a dot. Writing to a string cannot fail.
            let _ = write!(path, "{}{x} {y:.1}h0", if is_drawing { 'L' } else { 'M' });
        }
        is_drawing = value.is_some();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_ends_at_the_right_and_has_gaps() {
        assert_eq!([0.0, 1.5, 20.0, 501.0].map(round_up), [1.0, 2.0, 20.0, 1000.0]);
        let values = [Some(10.0), Some(5.0), None, Some(0.0)];
        assert_eq!(path(&values, 10.0), "M149 0.0h0L148 50.0h0M146 100.0h0");
    }
}
