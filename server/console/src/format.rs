//! Numbers, times and links as pages show them.

use maud::{Markup, html};
use stator_server_data::advice;

/// A whole number with commas, as in `12,345`.
pub(super) fn count(number: u64) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}

/// A number with about three digits, as in `0.42`, `4.2` or `4,200`.
pub(super) fn figure(number: f64) -> String {
    match number {
        ..=0.0 => "0".to_owned(),
        ..1.0 => format!("{number:.2}"),
        ..10.0 => format!("{number:.1}"),
        _ => count(number.round() as u64),
    }
}

pub(super) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    match (bytes.max(1).ilog2() as usize / 10).min(UNITS.len() - 1) {
        0 => format!("{bytes} B"),
        unit => format!("{} {}", figure(bytes as f64 / (1u64 << (10 * unit)) as f64), UNITS[unit]),
    }
}

pub(super) fn duration(ms: f64) -> String {
    match ms {
        ..1e3 => format!("{} ms", figure(ms)),
        ..120e3 => format!("{} s", figure(ms / 1e3)),
        ..7200e3 => format!("{} min", figure(ms / 60e3)),
        _ => format!("{} h", figure(ms / 3600e3)),
    }
}

/// A moment in UTC.
pub(super) fn moment(ms: u64) -> Markup {
    let text = advice::time(ms);
    html! { time datetime=(text) { (text.replace('T', " ").replace('Z', " UTC")) } }
}

/// Whether a name looks like another one, as `id ` looks like `id`.
pub(super) fn has_invisible_end(name: &str) -> bool {
    let is_invisible = |letter: char| {
        letter.is_whitespace()
            || letter.is_control()
            || matches!(letter, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    };
    name.starts_with(is_invisible) || name.ends_with(is_invisible)
}

/// The name of an attribute, in quotes if one of its ends is invisible.
pub(super) fn attribute_name(name: &str) -> String {
    if has_invisible_end(name) { format!("{name:?}") } else { name.to_owned() }
}

/// A text whose commands are between backticks.
pub(super) fn with_commands(text: &str) -> Markup {
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// A path with a query string, which leaves out empty values.
pub(super) fn link(path: &str, fields: &[(&str, &str)]) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty()));
    format!("{path}?{}", query.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short() {
        assert_eq!(
            [0.0, 0.421, 4.21, 421.4, 1_234_567.0].map(figure),
            ["0", "0.42", "4.2", "421", "1,234,567"]
        );
        assert_eq!(
            [0, 1023, 1536, u64::MAX].map(bytes),
            ["0 B", "1023 B", "1.5 KiB", "16,777,216 TiB"]
        );
        assert_eq!([0.5, 1500.0, 600e3].map(duration), ["0.50 ms", "1.5 s", "10 min"]);
    }
}
