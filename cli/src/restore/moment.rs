//! Moments on the command line.

use jiff::{Span, SpanRelativeTo, Timestamp};
use stator_client::ErrorCode;

use crate::endpoints::Connection;
use crate::output::{Failure, first_second, time};

/// Parses a time with its zone, or a time before now. Returns milliseconds since the Unix epoch.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    parse_at(text, stator_machine::wall_ms()).ok_or_else(|| {
        "expected a time with its zone, as in 2026-12-01T08:00:00Z, or as in \"10 minutes ago\""
            .to_owned()
    })
}

/// Formats a moment with its milliseconds, so that [`parse`] returns the same one.
pub(super) fn exact(ms: u64) -> String {
    Timestamp::from_millisecond(ms.cast_signed()).unwrap_or(Timestamp::MAX).to_string()
}

/// Formats the ends of a window, so that both are inside it: as whole seconds, if it contains one.
pub(crate) fn window(earliest_ms: u64, latest_ms: u64) -> [String; 2] {
    match first_second(earliest_ms) {
        second_ms if second_ms <= latest_ms => [second_ms, latest_ms].map(time),
        _ => [earliest_ms, latest_ms].map(exact),
    }
}

/// Converts the refusal of a restore. The server's text about a moment that is too early also names
/// the last upload as a limit, but the command waits for later ones.
pub(super) async fn failure(
    connection: &Connection,
    table: &str,
    moment_ms: Option<u64>,
    error: stator_client::Error,
) -> Failure {
    if let Some(moment_ms) = moment_ms
        && error.code() == Some(ErrorCode::InvalidRestoreTime)
        && let Ok(recovery) =
            connection.client.describe_continuous_backups().table_name(table).send().await
        && recovery.recovery_days.is_some()
        && moment_ms < recovery.earliest_ms
    {
        let [moment, first] = [moment_ms, first_second(recovery.earliest_ms)].map(time);
        let deleted = connection.client.list_backups().table_name(table).is_system(true);
        let advice = if deleted.send().await.is_ok_and(|it| !it.backups.is_empty()) {
            "A deleted table of this name has its own moments: see `stator backup list`"
        } else {
            "Choose a moment from then on with --to"
        };
        return Failure::refused(format!(
            "{table} cannot be restored to {moment}, because its recovery begins at {first}. {advice}"
        ));
    }
    connection.clone().about(table).backup_failure(error)
}

fn parse_at(text: &str, now_ms: u64) -> Option<u64> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return time.as_millisecond().try_into().ok();
    }
    if text == "now" {
        return Some(now_ms);
    }
    let span: Span = text.strip_suffix(" ago")?.parse().ok()?;
    let before = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    now_ms.checked_sub(before.as_millis().try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_moment_can_be_restored_again() {
        for ms in [1_800_000_000_000, 1_800_000_000_999] {
            assert_eq!(parse(&exact(ms)), Ok(ms));
        }
    }

    #[test]
    fn the_printed_ends_of_a_window_are_inside_it() {
        let ends = |from, to| window(from, to).map(|text| parse(&text).expect("a moment"));
        assert_eq!(ends(10_200, 12_700), [11_000, 12_000]);
        assert_eq!(ends(10_200, 11_000), [11_000, 11_000]);
        assert_eq!(ends(10_200, 10_700), [10_200, 10_700]);
    }

    #[test]
    fn a_moment_is_absolute_or_before_now() {
        const NOW: u64 = 1_000_000_000;
        for (text, expected) in [
            ("1970-01-01T01:00:01.5+01:00", Some(1500)),
            ("10 minutes ago", Some(NOW - 600_000)),
            ("1 day 2h ago", Some(NOW - 26 * 3_600_000)),
            ("now", Some(NOW)),
            ("1970-01-02T00:00:00", None),
            ("10 minutes", None),
            ("-1s ago", None),
            ("100 days ago", None),
        ] {
            assert_eq!(parse_at(text, NOW), expected, "{text}");
        }
    }
}
