//! The header `date` of responses.

use tonic::codegen::http::header::DATE;
use tonic::codegen::http::{HeaderValue, Response};

/// In a simulation, sets the `date` header to the simulated time. On a real machine, hyper sets the
/// header.
pub(super) fn add_simulated_date<B>(response: &mut Response<B>) {
    if let Some(machine) = stator_machine::simulated()
        && let Some(Ok(date)) = format(machine.wall_ms()).map(HeaderValue::try_from)
    {
        response.headers_mut().insert(DATE, date);
    }
}

/// The text of the header, which is formatted once a second.
#[derive(Default)]
pub(super) struct DateCache {
    second: Option<u64>,
    text: String,
}

impl DateCache {
    pub(super) fn at(&mut self, wall_ms: u64) -> &str {
        if self.second.replace(wall_ms / 1000) != self.second {
            self.text = format(wall_ms).unwrap_or_default();
        }
        &self.text
    }
}

fn format(wall_ms: u64) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(wall_ms).ok()?).ok()?;
    let text = jiff::fmt::rfc2822::DateTimePrinter::new().timestamp_to_rfc9110_string(&time);
    text.ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_date_has_whole_seconds() {
        let mut date = super::DateCache::default();
        assert_eq!(date.at(784_111_777_999), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(date.at(784_111_778_000), "Sun, 06 Nov 1994 08:49:38 GMT");
    }
}
