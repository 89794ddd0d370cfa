//! Gives a broken backup store, or a missing backup key, one line in place of all its consequences.

use stator_proto::v1::DescribeClusterResponse;
use stator_server_base::wording::units::duration;

use super::backup_keys;
use crate::{Finding, Kind, ReportedCause};

/// The alarm about a store that fails now. A restore may read another store.
pub(super) fn outage(cluster: &DescribeClusterResponse) -> Option<String> {
    let uploads = cluster.backups.iter().filter(|it| !it.is_restoring);
    let mut errors = cluster
        .backup_store_warnings
        .iter()
        .chain(uploads.clone().filter_map(|it| it.problem.as_ref()))
        .chain(&cluster.settings_backup_problem);
    let why = errors.find_map(|error| match ReportedCause::decode(error)? {
        ReportedCause::StoreOutage(why) => Some(why),
        _ => None,
    })?;
    let age_ms = uploads.filter(|it| it.is_late).map(|it| it.age_ms).max();
    let loss = age_ms.map(|ms| format!(", so the last {} cannot be restored yet", duration(ms)));
    Some(format!("backups have stopped{}: {why}", loss.unwrap_or_default()))
}

/// Whether the keys of a node stop its uploads.
fn lacks_key(cluster: &DescribeClusterResponse) -> bool {
    backup_keys::finding(cluster).is_some_and(|finding| finding.level().is_problem())
}

/// Whether one line explains why all backups are late.
pub(super) fn has_cause(cluster: &DescribeClusterResponse) -> bool {
    outage(cluster).is_some() || lacks_key(cluster)
}

/// Replaces the consequences of an outage or a missing key by their cause.
pub(super) fn keep_causes(cluster: &DescribeClusterResponse, all: &mut Vec<Finding>) {
    let (outage, lacks_key) = (outage(cluster), lacks_key(cluster));
    let is_consequence = |finding: &Finding| match (finding.kind, &finding.quoted_cause) {
        (Kind::BackupOverdue, _) => outage.is_some() || lacks_key,
        (_, Some(ReportedCause::StoreOutage(_))) => outage.is_some(),
        (_, Some(ReportedCause::BackupKeys)) => lacks_key,
        _ => false,
    };
    all.retain(|finding| !finding.level().is_problem() || !is_consequence(finding));
    all.extend(outage.map(|text| Kind::BackupsStopped.found(text)));
}

#[cfg(test)]
mod tests {
    use stator_proto::v1::{BackupRisk, TableBackups, WorkReport, WorkState};
    use stator_replicas::work::WorkKind;

    use super::*;
    use crate::store_outage;
    use crate::testing::healthy;

    /// The problems of a cluster whose every use of the store has this error.
    fn problems(mut cluster: DescribeClusterResponse, why: &str) -> Vec<String> {
        for table in ["music", "notes"] {
            cluster.backups.push(TableBackups {
                table_name: table.into(),
                recovery_days: Some(1),
                is_late: true,
                age_ms: 200_000,
                problem: Some(why.into()),
                ..TableBackups::default()
            });
            cluster.work.extend([WorkKind::Archive, WorkKind::Schedule].map(|kind| WorkReport {
                kind: kind.name().into(),
                table_name: table.into(),
                state: WorkState::Stuck.into(),
                error: (kind == WorkKind::Archive).then(|| why.into()),
                ..WorkReport::default()
            }));
        }
        let risks = [format!("the backups may be damaged: {why}"), "a backup is damaged".into()];
        cluster.backup_risks =
            risks.map(|text| BackupRisk { text, is_urgent: true, is_damage: true }).into();
        cluster.backup_failures = vec![format!("the cleanup has failed: {why}")];
        cluster.settings_backup_problem = Some(why.into());
        let all = crate::findings(&cluster, 0).into_iter();
        all.filter(|it| it.level().is_problem()).map(|it| it.to_string()).collect()
    }

    #[test]
    fn a_broken_store_has_one_alarm_and_hides_no_damage() {
        assert_eq!(
            problems(healthy(), &store_outage("/mnt", "no route")),
            [
                "ALARM: a backup is damaged",
                "ALARM: backups have stopped, so the last 3 min 20 s cannot be restored yet: the \
                 backup store /mnt fails: no route"
            ]
        );
    }

    #[test]
    fn a_missing_key_has_one_alarm() {
        let mut cluster = healthy();
        cluster.backup_key_id = Some("a".into());
        cluster.nodes[0].health = Some(Default::default());
        let mut all = problems(cluster, "add the key to --backup-keys");
        all.retain(|it| it.contains("backup") || it.contains("restored"));
        assert!(all.len() == 2 && all[1].contains("key a is missing on node 1"), "{all:?}");
    }
}
