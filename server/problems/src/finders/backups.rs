//! The findings about recovery, backups and restores.

use stator_proto::v1::{BackupRisk, DescribeClusterResponse, NodeDescription, TableBackups};
use stator_replicas::disk_space::DiskSpace;
use stator_replicas::work::WorkKind;
use stator_server_base::wording::units::duration;
use stator_server_base::wording::{counted, time};

use super::backup_store::{has_cause, outage};
use super::work::problems_of;
use crate::{Finding, Kind, ReportedCause};

/// A gap stays for the whole period of recovery, but fails a check only for so long.
const RECENT_GAP_MS: u64 = 24 * 60 * 60 * 1000;

/// The start and the end of a table's last gap.
#[must_use]
pub fn gap(table: &TableBackups) -> Option<[String; 2]> {
    Some([time(table.gap_from_ms?), time(table.gap_to_ms?)])
}

pub(super) fn findings(cluster: &DescribeClusterResponse) -> Vec<Finding> {
    let mut all = Vec::new();
    let recovered = || cluster.backups.iter().filter(|table| table.recovery_days.is_some());
    if let Some(age_ms) = recovered().map(|table| table.age_ms).max() {
        let (tables, age) = (counted(recovered().count(), "table"), duration(age_ms));
        let text = format!("recovery of {tables}: the last restorable moment is {age} old");
        all.push(Kind::Fact.found(text));
    }
    let has_cause = has_cause(cluster);
    for table in &cluster.backups {
        let (name, backups) = (&table.table_name, table.backups_in_progress);
        if table.is_restoring {
            all.push(Kind::Fact.found(format!("{name} is being filled")));
        }
        if table.is_deleting && !table.is_restoring && (has_cause || table.problem.is_none()) {
            let advice = deletion_advice(name);
            all.push(
                Kind::Fact.found(format!("{name} is deleted after its last backup. {advice}")),
            );
        }
        if backups > 0 {
            all.push(Kind::Fact.found(format!("{name} has backups in progress: {backups}")));
        }
        let table = TableBackups { is_late: table.is_late && !has_cause, ..table.clone() };
        all.extend(table_warnings(&table));
    }
    all.extend(unsaved_settings(cluster));
    // The account of work has an alarm for each overdue schedule.
    let has_schedule_alarm = problems_of(cluster, WorkKind::Schedule).next().is_some();
    let risks = cluster.backup_risks.iter().map(reported_risk);
    all.extend(risks.filter(|risk| risk.kind != Kind::BackupOverdue || !has_schedule_alarm));
    all.extend(ignored_jump(cluster).map(|text| Kind::ClockJump.found(text)));
    for failure in &cluster.backup_failures {
        all.push(Kind::BackupFailed.found(failure).quoting(failure));
    }
    for warning in &cluster.backup_store_warnings {
        all.push(Kind::BackupStoreUnfit.found(warning).quoting(warning));
    }
    all
}

fn reported_risk(risk: &BackupRisk) -> Finding {
    let kind = match ReportedCause::decode(&risk.text) {
        _ if !risk.is_urgent => Kind::BackupsLimited,
        _ if risk.is_damage => Kind::BackupDamaged,
        Some(ReportedCause::OverdueSchedule) => Kind::BackupOverdue,
        _ => Kind::BackupsAtRisk,
    };
    kind.found(&risk.text).quoting(&risk.text)
}

/// Why a restore would not bring back the current settings, revocations and keys.
fn unsaved_settings(cluster: &DescribeClusterResponse) -> Option<Finding> {
    let why = cluster.settings_backup_problem.as_ref()?;
    let text = format!("the cluster's revocations, settings and keys are not backed up: {why}");
    Some(Kind::SettingsUnsaved.found(text).quoting(why))
}

/// Describes the jump of the clocks that the cluster's time does not follow yet.
fn ignored_jump(cluster: &DescribeClusterResponse) -> Option<String> {
    let jump = cluster.ignored_clock_jump?;
    let (ahead, until) = (duration(jump.ahead_ms), time(jump.accepted_ms));
    Some(format!(
        "the clocks have jumped {ahead} ahead, and the cluster ignores that until {until}. \
         Meanwhile items expire late, and restorable moments are shifted by {ahead}. If the \
         clocks are wrong, set them back"
    ))
}

/// The first reason why a restore may not give the expected items. It fails `stator status --check`,
/// even if it is only a warning.
#[must_use]
pub fn backup_risk(cluster: &DescribeClusterResponse, now_ms: u64) -> Option<String> {
    let has_recovery = cluster.backups.iter().any(|table| table.recovery_days.is_some());
    let damage = cluster.backup_risks.iter().find(|risk| risk.is_urgent);
    let is_recent = |to_ms: u64| now_ms.saturating_sub(to_ms) < RECENT_GAP_MS;
    let troubled = cluster.backups.iter().filter(|table| {
        table.is_late || table.problem.is_some() || table.gap_to_ms.is_some_and(is_recent)
    });
    let mut warnings = troubled.flat_map(table_warnings).chain(unsaved_settings(cluster));
    outage(cluster)
        .or_else(|| damage.map(|risk| risk.text.clone()))
        .or_else(|| ignored_jump(cluster).filter(|_| has_recovery))
        .or_else(|| warnings.next().map(|warning| warning.text))
}

/// The end of a warning about the disks of these nodes, if backups are on one of them.
pub(super) fn space_advice<'a>(nodes: impl IntoIterator<Item = &'a NodeDescription>) -> String {
    let bytes = nodes.into_iter().map(|node| node.backup_bytes).max();
    bytes.and_then(DiskSpace::backup_advice).map(|text| format!(". {text}")).unwrap_or_default()
}

fn deletion_advice(name: &str) -> String {
    format!("`stator table update {name} --recovery off` deletes it without one")
}

/// The warning about a table whose last backup makes no progress.
pub fn delayed_deletion(name: &str, why: &str) -> String {
    format!("the deletion of {name} waits for its last backup: {why}. {}", deletion_advice(name))
}

/// Why a table cannot be restored as far as it should.
fn table_warnings(table: &TableBackups) -> Vec<Finding> {
    let name = &table.table_name;
    let mut all = Vec::new();
    if table.is_late {
        let age = duration(table.age_ms);
        all.push(
            Kind::BackupLate.found(format!("the last {age} of {name} cannot be restored yet")),
        );
    }
    if let Some(why) = &table.problem {
        let text = match table.is_deleting {
            true => delayed_deletion(name, why),
            false => format!("{name} waits for the backup store: {why}"),
        };
        all.push(Kind::UploadFails.found(text).quoting(why));
    }
    if let Some([from, to]) = gap(table) {
        let text = format!("no moment of {name} between {from} and {to} can be restored");
        all.push(Kind::BackupGap.found(text));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_raises_only_its_own_alert() {
        let alerts = [true, false].map(|is_damage| {
            let risk = BackupRisk { text: "why".into(), is_urgent: true, is_damage };
            reported_risk(&risk).kind.alert()
        });
        assert_eq!(alerts, [Some("StatorBackupDamaged"), Some("StatorAlarm")]);
    }

    #[test]
    fn a_late_table_and_a_new_gap_fail_the_check() {
        const NOW_MS: u64 = 2 * RECENT_GAP_MS;
        let cluster = |table: &TableBackups| DescribeClusterResponse {
            backups: vec![table.clone()],
            ..Default::default()
        };
        let table_name = "music".to_owned();
        let well = TableBackups { table_name, recovery_days: Some(1), ..Default::default() };
        let gap =
            |to_ms| TableBackups { gap_from_ms: Some(0), gap_to_ms: Some(to_ms), ..well.clone() };
        let late = TableBackups { is_late: true, age_ms: 200_000, ..well.clone() };
        let fails = [&well, &gap(9000), &gap(NOW_MS), &late]
            .map(|table| backup_risk(&cluster(table), NOW_MS).is_some());
        assert_eq!(fails, [false, false, true, true]);
        let troubled = cluster(&TableBackups { is_late: true, age_ms: 200_000, ..gap(9000) });
        assert_eq!(
            Vec::from_iter(crate::findings(&troubled, 0).iter().map(ToString::to_string)),
            [
                "recovery of 1 table: the last restorable moment is 3 min 20 s old",
                "WARNING: the last 3 min 20 s of music cannot be restored yet",
                "WARNING: no moment of music between 1970-01-01T00:00:00Z and 1970-01-01T00:00:09Z can be restored",
            ]
        );
    }
}
