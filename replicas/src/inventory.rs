//! Finds the replicas of a node when it starts, from the records in the engine and in the log.

use std::collections::{BTreeMap, BTreeSet};

use stator_consensus::group::FIRST_MARK;
use stator_consensus::{GroupId, Recovered};
use stator_storage::engine::Engine;
use stator_storage::log::{GroupRecovery, Recovery};
use stator_storage::partition::spec::list_each_spec;
use stator_storage::partition::{AppliedRecord, Deletion, PartitionSpec, ReplicaState};
use stator_storage::{Error, Result};

use crate::lifecycle::lost_quorum::restored_start;

/// A replica to start.
pub struct FoundReplica {
    pub spec: PartitionSpec,
    pub recovered: Recovered,
    /// The replica was created, but the log has no record of it yet.
    pub fresh: bool,
}

/// The replicas of a node.
#[derive(Default)]
pub struct Inventory {
    pub start: Vec<FoundReplica>,
    /// Replicas whose deletion was interrupted.
    pub delete: Vec<Deletion>,
    /// Groups whose last replica was removed, and must never be created here again.
    pub removed: BTreeSet<GroupId>,
    /// For each group, the index of the entry that added its last replica on this node.
    pub added_at: BTreeMap<GroupId, u64>,
    /// Groups that are in the log, but not in the engine.
    pub lost: BTreeMap<GroupId, GroupRecovery>,
    /// Replicas with damaged records, each with the error. They do not start.
    pub failed: BTreeMap<GroupId, String>,
}

impl Inventory {
    /// # Errors
    /// The engine failed. A damaged record is not an error: its replica is in `failed`.
    pub fn take(engine: &dyn Engine, recovery: &Recovery) -> Result<Self> {
        let mut inventory = Self::default();
        for (group, state) in &recovery.groups {
            inventory.added_at.insert(*group, state.added_at);
            if state.tombstone {
                inventory.removed.insert(*group);
            } else {
                inventory.lost.insert(*group, state.clone());
            }
        }
        let each = list_each_spec(engine)?;
        // If one record is damaged, its replica's range is unknown, so nothing may be deleted.
        let held: Result<Vec<PartitionSpec>> = each.iter().map(|(_, spec)| spec.clone()).collect();
        for (group, spec) in each {
            inventory.lost.remove(&group);
            let (spec, record) = match spec.and_then(|spec| with_record(engine, spec)) {
                Ok(found) => found,
                Err(error @ Error::Corruption { .. }) => {
                    inventory.failed.insert(group, error.to_string());
                    continue;
                }
                Err(error) => return Err(error),
            };
            let mut known = recovery.groups.get(&group);
            // The log may still end with the tombstone of the group's previous replica (R30).
            if known.is_none_or(|known| known.added_at < spec.added_at()) {
                known = None;
                inventory.removed.remove(&group);
                inventory.added_at.insert(group, spec.added_at());
            }
            if inventory.removed.contains(&group) || record.state == ReplicaState::Deleting {
                if let Ok(held) = &held {
                    inventory.delete.push(Deletion::new(held, spec));
                }
                continue;
            }
            let (recovered, fresh) = recovered(known, &record);
            inventory.start.push(FoundReplica { spec, recovered, fresh });
        }
        Ok(inventory)
    }

    /// Whether the group has a replica here that starts, is damaged, or must be restored.
    #[must_use]
    pub fn knows(&self, group: GroupId) -> bool {
        self.start.iter().any(|found| found.spec.group == group)
            || self.lost.contains_key(&group)
            || self.failed.contains_key(&group)
    }
}

/// Returns the start state of a replica whose engine is being rebuilt, keeping its vote and log
/// (R8). The replica needs a snapshot, unless its log is complete from `FIRST_MARK` (R14) and it
/// knows the founding members, with which that log starts.
#[must_use]
pub fn recovered_without_data(known: &GroupRecovery, knows_founders: bool) -> Recovered {
    let recovered = from_log(known);
    let applied = if recovered.mark == FIRST_MARK && knows_founders { FIRST_MARK } else { (0, 0) };
    Recovered { applied, ..recovered }
}

/// The part of a replica's start state that the log contains.
fn from_log(known: &GroupRecovery) -> Recovered {
    Recovered {
        term: known.hard_state.term,
        vote: known.hard_state.vote,
        commit: known.hard_state.commit,
        mark: (known.mark.index, known.mark.term),
        terms: known.terms.clone(),
        configuration_entries: known.configurations.clone(),
        ..Recovered::default()
    }
}

fn with_record(engine: &dyn Engine, spec: PartitionSpec) -> Result<(PartitionSpec, AppliedRecord)> {
    let record = AppliedRecord::read(engine, spec.group)?.ok_or_else(|| {
        let place = format!("the replica of group {}", spec.group.0);
        Error::corruption(place, 0, "it has no applied record")
    })?;
    Ok((spec, record))
}

fn recovered(known: Option<&GroupRecovery>, record: &AppliedRecord) -> (Recovered, bool) {
    if let Some(restored) = restored_start(&record.mark, known.map_or(0, GroupRecovery::last_index))
    {
        return (restored, true);
    }
    let applied = (record.mark.index, record.mark.term);
    match known {
        Some(known) => {
            let configuration = record.mark.configuration.clone();
            (Recovered { applied, configuration, ..from_log(known) }, false)
        }
        // The node crashed before this replica's first log record. Start the replica empty: it is
        // joining an existing group, so it must not vote like a founding replica.
        None if record.state == ReplicaState::AwaitingSnapshot => (Recovered::default(), false),
        // The log has no record of the replica, so start it as new. If it has applied entries, its
        // log was lost and the start fails.
        None => (Recovered { applied, ..Recovered::fresh() }, true),
    }
}

#[cfg(test)]
mod tests;
