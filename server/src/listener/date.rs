//! The header `date` of responses.

use tonic::codegen::http::header::DATE;
use tonic::codegen::http::{HeaderValue, Response};

/// In a simulation, sets the `date` header to the simulated time. On a real machine, hyper sets the header.
pub(super) fn add_simulated_date<B>(response: &mut Response<B>) {
    if let Some(machine) = stator_machine::simulated()
        && let Some(date) = format(machine.wall_ms())
    {
        response.headers_mut().insert(DATE, date);
    }
}

fn format(wall_ms: u64) -> Option<HeaderValue> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(wall_ms).ok()?).ok()?;
    let text = jiff::fmt::rfc2822::DateTimePrinter::new().timestamp_to_rfc9110_string(&time);
    HeaderValue::try_from(text.ok()?).ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_date_has_whole_seconds() {
        let date = super::format(784_111_777_999).expect("a date");
        assert_eq!(date, "Sun, 06 Nov 1994 08:49:37 GMT");
    }
}
