//! Names the triggers that lag, or that have lost changes.

use stator_proto::v1::{DescribeClusterResponse, TriggerHealth};

use super::{Finding, Level, time};

/// The lag from which a trigger has a problem.
#[doc(hidden)]
pub const TRIGGER_LAG_MS: u64 = 60_000;
/// How long missed changes and abandoned batches are reported.
const MISSED_SHOWN_MS: u64 = 24 * 3_600_000;
const ABANDONED_SHOWN_MS: u64 = 3_600_000;
/// So many triggers get a line without a problem.
const LINES_MAX: usize = 10;

pub(super) fn findings(
    cluster: &DescribeClusterResponse,
    now_ms: u64,
) -> impl Iterator<Item = Finding> {
    let lines = cluster.triggers.iter().take(LINES_MAX).map(|it| {
        let state = match (it.is_paused, it.is_failing) {
            (true, _) => "paused, ",
            (false, true) => "failing, ",
            (false, false) => "",
        };
        let lag = it.lag_ms.map_or_else(|| "unknown".to_owned(), |ms| format!("{ms} ms"));
        let (table, name) = (&it.table_name, &it.trigger_name);
        Level::Info.of(format!("trigger {name} of {table}: {state}lag {lag}"))
    });
    lines.chain(cluster.triggers.iter().flat_map(move |it| trigger_problems(it, now_ms)))
}

/// The problems of one trigger.
#[doc(hidden)]
#[must_use]
pub fn trigger_problems(it: &TriggerHealth, now_ms: u64) -> Vec<Finding> {
    let (table, name, mut all) = (&it.table_name, &it.trigger_name, Vec::new());
    let command = |verb: &str| format!("`stator trigger {verb} {table} {name}`");
    let mut add = |level: Level, text: &str| {
        all.push(level.of(format!("the trigger {name} of {table} {text}")));
    };
    if let Some(ms) = it.lag_ms.filter(|ms| *ms >= TRIGGER_LAG_MS) {
        let (level, advice) = match (it.is_paused, it.is_failing) {
            (true, _) => (Level::Note, format!("run {} before changes expire", command("resume"))),
            (false, true) => (Level::Warning, format!("{} has the error", command("show"))),
            (false, false) => (Level::Warning, "check its receiver and its window".to_owned()),
        };
        add(level, &format!("lags by {} s: {advice}", ms / 1000));
    }
    if let Some(ms) = it.missed_ms.filter(|ms| now_ms.saturating_sub(*ms) < MISSED_SHOWN_MS) {
        let advice = "update its receiver from a scan of the table";
        add(Level::Warning, &format!("has missed changes that expired by {}: {advice}", time(ms)));
    }
    if it.abandoned_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < ABANDONED_SHOWN_MS) {
        let list = command("failures");
        add(Level::Warning, &format!("has abandoned batches in the last hour: see {list}"));
    }
    if it.has_ended {
        let advice = format!("run {}, and create it again", command("delete"));
        add(Level::Warning, &format!("gets no changes, because its stream was disabled: {advice}"));
    }
    all
}
