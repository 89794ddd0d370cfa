//! The alarms about background work that is stuck, nears a loss, or has lost changes.

use stator_consensus::GroupId;
use stator_proto::v1::{DescribeClusterResponse, TriggerHealth, WorkReport, WorkState};
use stator_replicas::work::WorkKind;
use stator_server_base::wording::counted;
use stator_server_base::wording::units::duration;

use crate::{Finding, Kind, ReportedCause, SCHEDULED_BACKUP};

/// So many problems get a line each.
const LINES_MAX: usize = 20;
/// The description of a cluster lists at most so much work.
pub const WORK_LISTED_MAX: usize = 200;

/// A state of a later version is worse than the known ones, too.
pub(super) fn is_problem(report: &WorkReport) -> bool {
    report.state >= WorkState::NearLoss as i32
}

fn kind_of(report: &WorkReport) -> Option<WorkKind> {
    WorkKind::named(&report.kind)
}

/// Whether this work has an alarm, so that advice about its lag would mislead.
pub(super) fn has_alarm(
    cluster: &DescribeClusterResponse,
    kind: WorkKind,
    subject: [&str; 2],
) -> bool {
    problems_of(cluster, kind).any(|it| [&it.table_name, &it.name] == subject)
}

pub(super) fn problems_of(
    cluster: &DescribeClusterResponse,
    kind: WorkKind,
) -> impl Iterator<Item = &WorkReport> {
    cluster.work.iter().filter(move |it| is_problem(it) && it.kind == kind.name())
}

/// The subject of a report, if that is a trigger and the cluster lists it.
#[must_use]
pub fn trigger_of<'a>(
    cluster: &'a DescribeClusterResponse,
    report: &WorkReport,
) -> Option<&'a TriggerHealth> {
    let mut all = cluster.triggers.iter().filter(|_| kind_of(report) == Some(WorkKind::Trigger));
    all.find(|it| (&it.table_name, &it.trigger_name) == (&report.table_name, &report.name))
}

pub(super) fn findings(cluster: &DescribeClusterResponse) -> Vec<Finding> {
    let mut problems = cluster.work.iter().filter(|it| is_problem(it));
    let with_trigger = |report: &WorkReport| alarm(report, trigger_of(cluster, report));
    let mut all: Vec<_> = problems.by_ref().take(LINES_MAX).map(with_trigger).collect();
    let others = problems.count();
    if others > 0 {
        all.push(Kind::WorkStuck.found(format!(
            "background work has {}: `stator status --output json` lists them",
            counted(others, "more problem")
        )));
    }
    all
}

/// `trigger` is from [`trigger_of`].
pub(super) fn alarm(report: &WorkReport, trigger: Option<&TriggerHealth>) -> Finding {
    let (subject, remedy) = subject_and_remedy(report);
    let error = report.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
    let (table, name) = (&report.table_name, &report.name);
    let command = |verb: &str| format!("`stator trigger {verb} {table} {name}`");
    let lag = duration(report.lag_ms);
    let repair =
        format!("update its receiver from a scan of the table, and run {}", command("dismiss"));
    let text = match report.state() {
        // Its worker has not stored this loss, so nobody can dismiss it yet.
        WorkState::Lost if report.group.is_some() => format!(
            "{subject} has lost changes: they have expired while it did not advance {}{error}. To \
             mend it, {remedy}. Then {repair}",
            place(report)
        ),
        WorkState::Lost => {
            let resend = format!("{} sends abandoned batches again", command("resend"));
            let advice = match trigger.map(|it| (it.stored_failures > 0, it.has_missed_changes)) {
                Some((true, false)) => resend,
                Some((false, true)) => repair,
                _ => format!("{resend}. After expired changes, {repair}"),
            };
            format!("{subject} has lost changes{error}: {advice}")
        }
        WorkState::Ended => format!(
            "{subject} gets no changes, because its stream was disabled: run {}, and create it again",
            command("delete")
        ),
        WorkState::NearLoss if kind_of(report) == Some(WorkKind::Trigger) => {
            let advice = match trigger.map(|it| it.is_paused) {
                Some(true) => format!(": run {}", command("resume")),
                _ if report.error.is_some() => format!(" {}{error}: {remedy}", place(report)),
                Some(false) => ": speed its receiver up".to_owned(),
                None => ": resume it if it is paused, or speed its receiver up".to_owned(),
            };
            format!("{subject} lags by {lag}, and its changes expire soon{advice}")
        }
        WorkState::NearLoss => {
            format!("{subject} lags by {lag}, and its changes expire soon{error}: {remedy}")
        }
        _ if kind_of(report) == Some(WorkKind::Schedule) => {
            let cause = report.error.as_deref().unwrap_or(&remedy);
            format!("{subject} is overdue: {cause}")
        }
        _ => format!(
            "{subject} is stuck: no advance for {} {}{error}. To mend it, {remedy}",
            duration(report.stalled_ms),
            place(report)
        ),
    };
    let finding = problem_kind(report).found(text);
    match &report.error {
        Some(error) => finding.quoting(error),
        None => finding,
    }
}

fn problem_kind(report: &WorkReport) -> Kind {
    match kind_of(report) {
        Some(WorkKind::Trigger) => match report.state() {
            WorkState::Lost | WorkState::Ended => Kind::TriggerLoss,
            _ => Kind::TriggerStuck,
        },
        Some(WorkKind::Index | WorkKind::Graph) => Kind::IndexStuck,
        Some(WorkKind::Region) => Kind::RegionStuck,
        Some(WorkKind::Archive) => Kind::UploadStuck,
        Some(WorkKind::Schedule) => Kind::BackupOverdue,
        Some(WorkKind::Split) => Kind::SplitStuck,
        _ => Kind::WorkStuck,
    }
}

/// Names the work of a report, as in `the index year of music`.
#[must_use]
pub fn work_subject(report: &WorkReport) -> String {
    subject_and_remedy(report).0
}

fn subject_and_remedy(report: &WorkReport) -> (String, String) {
    const STORE: &str = "check the backup store";
    const LOG: &str = "read that node's log, and restart the node if it names no cause";
    const QUORUM: &str =
        "give each partition a quorum: start the stopped nodes, or remove the lost ones";
    let (table, name) = (&report.table_name, &report.name);
    let cause = report.error.as_deref().and_then(ReportedCause::decode);
    let (subject, remedy) = match kind_of(report) {
        Some(WorkKind::Trigger) if cause != Some(ReportedCause::FailingDeliveries) => {
            (format!("the trigger {name} of {table}"), LOG)
        }
        Some(WorkKind::Trigger) => {
            let remedy =
                format!("repair the cause that `stator trigger show {table} {name}` names");
            return (format!("the trigger {name} of {table}"), remedy);
        }
        Some(WorkKind::Index) => (format!("the index {name} of {table}"), LOG),
        Some(WorkKind::Region) => {
            (format!("the replication of {table} to region {name}"), "check that region")
        }
        Some(WorkKind::Archive) => (format!("the upload of {table}"), STORE),
        Some(WorkKind::Schedule) => (format!("{SCHEDULED_BACKUP} {table}"), STORE),
        Some(WorkKind::Restore) => (format!("the restore of {table}"), STORE),
        Some(WorkKind::Transfer) => (format!("the {name} of {table}"), "check its bucket"),
        Some(WorkKind::Graph) => {
            (format!("the graph of {table}"), "raise --vector-memory, or read that node's log")
        }
        Some(WorkKind::Snapshot) => {
            (format!("a snapshot of {table}"), "check the network and the nodes' disks")
        }
        Some(WorkKind::Move) => {
            (format!("a move of a replica of {table}"), "check the node that gets it")
        }
        Some(WorkKind::Split) => {
            let remedy = format!("remove the obstacle that `stator table splits {table}` names");
            return (format!("the split of {table}"), remedy);
        }
        Some(WorkKind::Table) => (format!("the {name} of the table {table}"), QUORUM),
        _ if table.is_empty() => (name.clone(), LOG),
        _ => (format!("{name} in {table}"), LOG),
    };
    (subject, remedy.to_owned())
}

/// Names the worst worker, as in `on node 2, from partition music/0 to music:year/31`.
fn place(report: &WorkReport) -> String {
    let table = &report.table_name;
    let mut text = format!("on node {}", report.node_id);
    let source = report.group.map(|group| GroupId(group).name_in(table));
    match (source, report.target_group.filter(|group| *group > 0)) {
        (Some(source), Some(target)) if kind_of(report) == Some(WorkKind::Index) => {
            let target = GroupId(target).name_in(&format!("{table}:{}", report.name));
            text += &format!(", from partition {source} to {target}");
        }
        (Some(source), _) => text += &format!(", in partition {source}"),
        (None, _) => {}
    }
    if report.workers > 1 {
        text += &format!(", like {} more", report.workers - 1);
    }
    text
}

#[cfg(test)]
mod tests {
    use stator_replicas::work::DELIVERIES_FAIL;

    use super::*;
    use crate::Level;
    use crate::testing::{health, healthy};

    #[test]
    fn a_stuck_index_has_an_alarm_in_place_of_the_advice_about_its_lag() {
        let mut cluster = healthy();
        health(&mut cluster).index_lags_ms = [("music:year".into(), 99_000)].into();
        cluster.work.push(WorkReport {
            kind: "index".into(),
            table_name: "music".into(),
            name: "year".into(),
            state: WorkState::Running.into(),
            workers: 2,
            node_id: 3,
            group: Some(1 << 32),
            target_group: Some((2 << 32) + 31),
            stalled_ms: 61_000,
            error: Some("no leader".into()),
            ..WorkReport::default()
        });
        let all = crate::findings(&cluster, 0);
        assert_eq!(Vec::from_iter(all.iter().map(|it| it.level())), [Level::Warning]);
        cluster.work[0].set_state(WorkState::Stuck);
        let [alarm] = &crate::findings(&cluster, 0)[..] else { panic!("one finding") };
        let wanted = "ALARM: the index year of music is stuck: no advance for 61 s on node 3, from \
                      partition music/0 to music:year/31, like 1 more (no leader).";
        assert!(alarm.to_string().starts_with(wanted), "{alarm}");
    }

    #[test]
    fn the_alarm_of_a_trigger_has_only_the_remedies_that_apply() {
        use WorkState::{Lost, NearLoss, Stuck};
        let remedies = ["resume", "speed", "trigger show", "node's log", "resend", "dismiss"];
        let fails = Some(DELIVERIES_FAIL);
        for (state, group, error, (is_paused, stored_failures, has_missed_changes), expected) in [
            (NearLoss, Some(1), None, (true, 0, false), "resume"),
            (NearLoss, Some(1), None, (false, 0, false), "speed"),
            (NearLoss, Some(1), fails, (false, 0, false), "trigger show"),
            (Stuck, Some(1), fails, (false, 0, false), "trigger show"),
            (Stuck, Some(1), None, (false, 0, false), "node's log"),
            (Stuck, Some(1), Some("its task has not started"), (false, 0, false), "node's log"),
            (Lost, Some(1), fails, (false, 0, false), "trigger show, dismiss"),
            (Lost, None, None, (false, 0, true), "dismiss"),
            (Lost, None, None, (false, 1, false), "resend"),
            (Lost, None, None, (false, 1, true), "resend, dismiss"),
        ] {
            let mut cluster = healthy();
            cluster.triggers = vec![TriggerHealth {
                is_paused,
                stored_failures,
                has_missed_changes,
                ..TriggerHealth::default()
            }];
            cluster.work = vec![WorkReport {
                kind: WorkKind::Trigger.name().into(),
                state: state.into(),
                group,
                error: error.map(str::to_owned),
                ..WorkReport::default()
            }];
            let text = findings(&cluster).remove(0).text;
            let named = Vec::from_iter(remedies.into_iter().filter(|it| text.contains(*it)));
            assert_eq!(named.join(", "), expected, "{text}");
        }
    }

    #[test]
    fn each_overdue_schedule_has_one_alarm() {
        let mut cluster = healthy();
        let text = format!("{SCHEDULED_BACKUP} music and 1 more is overdue: why");
        cluster.backup_risks.push(stator_proto::v1::BackupRisk {
            text,
            is_urgent: true,
            is_damage: false,
        });
        cluster.work.extend(["music", "notes"].map(|table| WorkReport {
            kind: WorkKind::Schedule.name().into(),
            table_name: table.into(),
            state: WorkState::Stuck.into(),
            error: Some("why".into()),
            ..WorkReport::default()
        }));
        let texts = Vec::from_iter(crate::findings(&cluster, 0).into_iter().map(|it| it.text));
        let wanted =
            |table: &str| format!("the scheduled backup of the table {table} is overdue: why");
        assert_eq!(texts, ["music", "notes"].map(wanted));
    }
}
