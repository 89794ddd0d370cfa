//! Reports the delivery of triggers, and combines the reports of a table's leaders.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::records::TableRecord;
use stator_catalog::triggers::TriggerRecord;
use stator_consensus::GroupId;
use stator_proto::peer::v1::TriggerDelivery;
use stator_proto::v1::TriggerHealth;
use stator_server_data::advice::trigger_problems;

use super::StatusReader;
use super::state::ClusterState;

/// The description of a cluster has at most so many triggers.
const DESCRIBED_MAX: usize = 100;

impl StatusReader {
    /// The triggers of a partition that this node leads.
    pub(super) fn triggers_here(&self, group: GroupId) -> Vec<TriggerDelivery> {
        let clock = &self.resources.runtime.clock;
        let all = self.triggers.status(group).into_iter().map(|it| TriggerDelivery {
            id: it.id,
            lag_ms: Some(it.oldest_ms.map_or(0, |ms| clock.wall_ms().saturating_sub(ms))),
            problem: it.problem,
            missed_ms: it.missed_ms,
            abandoned_ms: it.abandoned_ms,
        });
        all.collect()
    }

    /// Asks the leaders of a table's partitions. Split parents deliver too.
    pub(crate) async fn trigger_statuses(&self, table: &TableRecord) -> Vec<TriggerDelivery> {
        let mut nodes: BTreeSet<_> =
            table.groups().flat_map(|it| it.replicas()).map(|it| it.node).collect();
        nodes.retain(|node| !self.is_silent(*node));
        let groups: Vec<u64> = table.groups().map(|partition| partition.group.0).collect();
        let statuses = self.statuses_on(nodes.into_iter(), &groups).await;
        statuses.into_values().flatten().flat_map(|status| status.triggers).collect()
    }
}

/// Whether the stream that a trigger reads was disabled.
pub(crate) fn has_ended(table: &TableRecord, trigger: &TriggerRecord) -> bool {
    trigger.stream.is_some() && trigger.stream != table.settings.stream().map(|it| it.begun_ms)
}

/// The worst state of a trigger in the reports about its table.
pub(crate) fn combined(trigger: &TriggerRecord, reports: &[TriggerDelivery]) -> TriggerDelivery {
    let own = || reports.iter().filter(|it| it.id == trigger.id);
    TriggerDelivery {
        id: trigger.id,
        lag_ms: own().filter_map(|it| it.lag_ms).max(),
        problem: own().find_map(|it| it.problem.clone()),
        missed_ms: own().filter_map(|it| it.missed_ms).max(),
        abandoned_ms: own().filter_map(|it| it.abandoned_ms).max(),
    }
}

/// Omits receivers and errors, because the caller may not be allowed to read the tables.
pub(crate) fn describe_triggers(cluster: &ClusterState, now_ms: u64) -> Vec<TriggerHealth> {
    let statuses = cluster.reports.values().flat_map(|report| &report.groups);
    let by_group: BTreeMap<_, _> =
        statuses.filter(|it| !it.triggers.is_empty()).map(|it| (it.group, &it.triggers)).collect();
    let mut all = Vec::new();
    for table in cluster.tables().filter(|table| !table.settings.triggers.is_empty()) {
        let reports = table.groups().filter_map(|it| by_group.get(&it.group.0).copied());
        let reports: Vec<_> = reports.flatten().cloned().collect();
        for trigger in &table.settings.triggers {
            let state = combined(trigger, &reports);
            all.push(TriggerHealth {
                table_name: table.name.clone(),
                trigger_name: trigger.name.clone(),
                lag_ms: state.lag_ms,
                is_paused: trigger.is_paused,
                is_failing: state.problem.is_some(),
                has_ended: has_ended(table, trigger),
                missed_ms: state.missed_ms,
                abandoned_ms: state.abandoned_ms,
            });
        }
    }
    all.sort_by_cached_key(|it| (trigger_problems(it, now_ms).is_empty(), Reverse(it.lag_ms)));
    all.truncate(DESCRIBED_MAX);
    all
}
