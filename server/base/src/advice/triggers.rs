//! Describes the triggers, and their part of the account of work.

use stator_proto::v1::{DescribeClusterResponse, TriggerHealth, WorkReport, WorkState};
use stator_replicas::work::WorkKind;

use super::work::{alarm, has_alarm, is_problem};
use super::{Finding, Level, counted};

/// The lag from which a trigger has a problem.
#[doc(hidden)]
pub const TRIGGER_LAG_MS: u64 = 60_000;
/// So many triggers get a line without a problem.
const LINES_MAX: usize = 10;

pub(super) fn findings(cluster: &DescribeClusterResponse) -> impl Iterator<Item = Finding> {
    let without_alarm = cluster.triggers.iter();
    let without_alarm = without_alarm
        .filter(|it| !has_alarm(cluster, WorkKind::Trigger, [&it.table_name, &it.trigger_name]));
    let lines = without_alarm.clone().take(LINES_MAX).map(|it| {
        let state = match (it.is_paused, it.is_failing) {
            (true, _) => "paused, ",
            (false, true) => "failing, ",
            (false, false) => "",
        };
        let lag = it.lag_ms.map_or_else(|| "unknown".to_owned(), |ms| format!("{ms} ms"));
        let (table, name) = (&it.table_name, &it.trigger_name);
        Level::Info.of(format!("trigger {name} of {table}: {state}lag {lag}"))
    });
    // Nodes before version 0.1.4 have no account.
    lines.chain(without_alarm.flat_map(trigger_problems))
}

/// What the stored state of a trigger adds to the reports of its workers.
#[doc(hidden)]
#[must_use]
pub fn trigger_report(it: &TriggerHealth) -> WorkReport {
    let abandoned = (it.stored_failures > 0)
        .then(|| format!("{} abandoned", counted(it.stored_failures, "batch")));
    let missed =
        it.has_missed_changes.then(|| "some have expired before their delivery".to_owned());
    let losses = Vec::from_iter(abandoned.into_iter().chain(missed));
    let state = match it {
        _ if !losses.is_empty() => WorkState::Lost,
        TriggerHealth { has_ended: true, .. } => WorkState::Ended,
        TriggerHealth { is_paused: true, .. } => WorkState::Paused,
        TriggerHealth { lag_ms: Some(0), .. } => WorkState::Idle,
        _ => WorkState::Running,
    };
    WorkReport {
        kind: WorkKind::Trigger.name().to_owned(),
        table_name: it.table_name.clone(),
        name: it.trigger_name.clone(),
        state: state.into(),
        lag_ms: it.lag_ms.unwrap_or(0),
        error: (!losses.is_empty()).then(|| losses.join(", and ")),
        ..WorkReport::default()
    }
}

/// The problems that one trigger's description shows.
#[doc(hidden)]
#[must_use]
pub fn trigger_problems(it: &TriggerHealth) -> Vec<Finding> {
    let (table, name) = (&it.table_name, &it.trigger_name);
    let command = |verb: &str| format!("`stator trigger {verb} {table} {name}`");
    let lag = it.lag_ms.filter(|ms| *ms >= TRIGGER_LAG_MS).map(|ms| {
        let (level, advice) = match (it.is_paused, it.is_failing) {
            (true, _) => (Level::Note, format!("run {} before changes expire", command("resume"))),
            (false, true) => (Level::Warning, format!("{} has the error", command("show"))),
            (false, false) => (Level::Warning, "check its receiver and its window".to_owned()),
        };
        level.of(format!("the trigger {name} of {table} lags by {} s: {advice}", ms / 1000))
    });
    let stored = Some(trigger_report(it)).filter(is_problem);
    lag.into_iter().chain(stored.map(|report| alarm(&report, Some(it)))).collect()
}
