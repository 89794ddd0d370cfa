//! The state of a node's replicas at its start. A node reports this for replicas that do not run
//! yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use stator_consensus::GroupId;
use stator_replicas::inventory::Inventory;
use stator_storage::log::Recovery;
use stator_storage::partition::PartitionSpec;

#[derive(Default)]
pub struct StoredLogs(pub BTreeMap<GroupId, StoredLog>);

pub struct StoredLog {
    pub term: u64,
    pub commit: u64,
    /// `None` if the engine lacks the replica.
    pub spec: Option<Arc<PartitionSpec>>,
}

impl StoredLogs {
    pub fn of(recovery: &Recovery, inventory: &Inventory) -> Self {
        let in_use = recovery.groups.iter().filter(|(_, log)| !log.tombstone);
        let logs = in_use.map(|(group, log)| {
            let commit = log.hard_state.commit.min(log.last_index()).max(log.mark.index);
            let term = log.terms.last().copied().unwrap_or(log.mark.term).max(log.hard_state.term);
            (*group, StoredLog { term, commit, spec: None })
        });
        let mut logs: BTreeMap<_, _> = logs.collect();
        for found in &inventory.start {
            let Some(log) = logs.get_mut(&found.spec.group) else { continue };
            log.commit = log.commit.max(found.recovered.applied.0);
            log.spec = Some(Arc::new(found.spec.clone()));
        }
        Self(logs)
    }

    pub fn get(&self, group: GroupId) -> Option<&StoredLog> {
        self.0.get(&group)
    }
}
