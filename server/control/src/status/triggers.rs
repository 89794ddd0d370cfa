//! Reports the delivery of triggers, and combines the reports of a table's leaders.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::records::TableRecord;
use stator_catalog::triggers::TriggerRecord;
use stator_consensus::GroupId;
use stator_proto::peer::v1::{GroupStatus, ReplicaRole, TriggerDelivery};
use stator_proto::v1::TriggerHealth;
use stator_server_data::advice::{TRIGGER_LAG_MS, trigger_problems};
use stator_storage::partition::Settings;

use super::state::ClusterState;
use super::{StatusReader, has_split};

/// The description of a cluster has at most so many triggers.
const DESCRIBED_MAX: usize = 100;

/// The report of each group's newest leader.
pub(crate) type Leaders<'a> = BTreeMap<u64, &'a GroupStatus>;

impl StatusReader {
    /// The triggers of a partition that this node leads. An ended one has only its stored state.
    pub(super) fn triggers_here(&self, group: GroupId, stored: &Settings) -> Vec<TriggerDelivery> {
        let (clock, tasks) = (&self.resources.runtime.clock, self.triggers.status(group));
        let all = stored.triggers.iter().map(|trigger| {
            let (id, has_ended) = (trigger.of.id, trigger.has_ended());
            let missed_ms = Some(trigger.losses.missed_ms).filter(|ms| *ms > 0);
            let Some(task) = tasks.iter().find(|it| it.id == id && !has_ended) else {
                let lag_ms = has_ended.then_some(0);
                return TriggerDelivery { id, lag_ms, missed_ms, ..TriggerDelivery::default() };
            };
            let lag_ms = task.oldest_ms.map(|ms| clock.wall_ms().saturating_sub(ms));
            TriggerDelivery {
                id,
                // A task with a problem may not have read its changes.
                lag_ms: lag_ms.or((task.is_lag_known && task.problem.is_none()).then_some(0)),
                problem: task.problem.clone(),
                missed_ms: task.missed_ms.max(missed_ms),
                abandoned_ms: task.abandoned_ms,
            }
        });
        all.collect()
    }

    /// Asks the leaders of a table's partitions. Split parents deliver too.
    pub(crate) async fn trigger_statuses(&self, table: &TableRecord) -> Vec<GroupStatus> {
        let mut nodes: BTreeSet<_> =
            table.groups().flat_map(|it| it.replicas()).map(|it| it.node).collect();
        nodes.retain(|node| !self.is_silent(*node));
        let groups: Vec<u64> = table.groups().map(|partition| partition.group.0).collect();
        let statuses = self.statuses_on(nodes.into_iter(), &groups).await;
        statuses.into_values().flatten().collect()
    }
}

/// Whether the stream that a trigger reads was disabled.
pub(crate) fn has_ended(table: &TableRecord, trigger: &TriggerRecord) -> bool {
    trigger.stream.is_some() && trigger.stream != table.settings.stream().map(|it| it.begun_ms)
}

pub(crate) fn leaders<'a>(statuses: impl IntoIterator<Item = &'a GroupStatus>) -> Leaders<'a> {
    let mut all = Leaders::new();
    for status in statuses.into_iter().filter(|it| it.role() == ReplicaRole::Leader) {
        let newest = all.entry(status.group).or_insert(status);
        if status.term > newest.term {
            *newest = status;
        }
    }
    all
}

/// The worst state of a trigger in its table. Its lag is unknown if that of any partition is,
/// unless another partition lags enough for a warning.
pub(crate) fn combined(table: &TableRecord, id: u64, leaders: &Leaders<'_>) -> TriggerDelivery {
    let lag_ms = table.groups().try_fold(0_u64, |max, partition| {
        let leader = leaders.get(&partition.group.0).copied().filter(|it| it.serves)?;
        let is_parent = has_split(leader);
        match leader.triggers.iter().find(|it| it.id == id) {
            // The catalog does not list its children yet.
            _ if is_parent && table.current(partition.group).is_some() => None,
            Some(report) => Some(max.max(report.lag_ms?)),
            // A parent lacks the triggers that are newer than its split.
            None => is_parent.then_some(max),
        }
    });
    let reports = table.groups().filter_map(|it| leaders.get(&it.group.0).copied());
    let reports: Vec<_> = reports.flat_map(|it| &it.triggers).filter(|it| it.id == id).collect();
    let own = || reports.iter();
    TriggerDelivery {
        id,
        lag_ms: lag_ms
            .or(own().filter_map(|it| it.lag_ms).max().filter(|ms| *ms >= TRIGGER_LAG_MS)),
        problem: own().find_map(|it| it.problem.clone()),
        missed_ms: own().filter_map(|it| it.missed_ms).max(),
        abandoned_ms: own().filter_map(|it| it.abandoned_ms).max(),
    }
}

/// Omits receivers and errors, because the caller may not be allowed to read the tables.
pub fn describe_triggers(cluster: &ClusterState) -> Vec<TriggerHealth> {
    let leaders = leaders(cluster.reports.values().flat_map(|report| &report.groups));
    let mut all = Vec::new();
    for table in cluster.tables().filter(|table| !table.settings.triggers.is_empty()) {
        for trigger in &table.settings.triggers {
            let state = combined(table, trigger.id, &leaders);
            all.push(TriggerHealth {
                table_name: table.name.clone(),
                trigger_name: trigger.name.clone(),
                lag_ms: state.lag_ms,
                is_paused: trigger.is_paused,
                is_failing: state.problem.is_some(),
                has_ended: has_ended(table, trigger),
                missed_ms: state.missed_ms,
                abandoned_ms: state.abandoned_ms,
                stored_failures: 0,
                has_missed_changes: state.missed_ms.is_some(),
            });
        }
    }
    all.sort_by_cached_key(|it| (trigger_problems(it).is_empty(), Reverse(it.lag_ms)));
    all.truncate(DESCRIBED_MAX);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::testing::table;

    #[test]
    fn the_lag_is_known_only_if_every_leader_reports_it() {
        let mut songs = table("songs", 1, 3);
        songs.partitions.push(table("songs", 2, 3).partitions.remove(0));
        let leader = |group, lag_ms| GroupStatus {
            group,
            role: ReplicaRole::Leader.into(),
            serves: true,
            triggers: vec![TriggerDelivery { id: 7, lag_ms, ..TriggerDelivery::default() }],
            ..GroupStatus::default()
        };
        let (first, second) = (leader(1, Some(0)), || leader(2, Some(5)));
        for (others, expected) in [
            (vec![second()], Some(5)),
            (vec![GroupStatus { term: 2, ..second() }, leader(2, Some(9))], Some(5)),
            (vec![], None),
            (vec![leader(2, None)], None),
            (vec![GroupStatus { serves: false, ..second() }], None),
            (vec![GroupStatus { triggers: Vec::new(), ..second() }], None),
        ] {
            let state = combined(&songs, 7, &leaders(others.iter().chain([&first])));
            assert_eq!(state.lag_ms, expected, "{others:?}");
        }
        let lagging = leader(1, Some(TRIGGER_LAG_MS));
        assert_eq!(combined(&songs, 7, &leaders([&lagging])).lag_ms, Some(TRIGGER_LAG_MS));
    }
}
