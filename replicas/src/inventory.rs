//! Finds the replicas of a node when it starts, from the records in the engine and in the log.

use std::collections::{BTreeMap, BTreeSet};

use stator_consensus::group::FIRST_MARK;
use stator_consensus::{GroupId, Recovered};
use stator_storage::engine::Engine;
use stator_storage::log::{GroupRecovery, Recovery};
use stator_storage::partition::spec::list_each_spec;
use stator_storage::partition::{AppliedRecord, Deletion, PartitionSpec, ReplicaState};
use stator_storage::{Error, Result};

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
    /// Groups that must never be created here again.
    pub removed: BTreeSet<GroupId>,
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
            if inventory.removed.contains(&group) || record.state == ReplicaState::Deleting {
                if let Ok(held) = &held {
                    inventory.delete.push(Deletion::new(held, spec));
                }
                continue;
            }
            let known = recovery.groups.get(&group);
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

/// Returns the start state of a replica whose engine is being rebuilt, keeping its vote and log (R8). Unless the log is
/// complete from `FIRST_MARK` (R14), the replica needs a snapshot.
#[must_use]
pub fn recovered_without_data(known: &GroupRecovery) -> Recovered {
    let mark = (known.mark.index, known.mark.term);
    Recovered {
        term: known.hard_state.term,
        vote: known.hard_state.vote,
        commit: known.hard_state.commit,
        mark,
        terms: known.terms.clone(),
        applied: if mark == FIRST_MARK { FIRST_MARK } else { (0, 0) },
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
    let applied = (record.mark.index, record.mark.term);
    match known {
        Some(known) => (
            Recovered {
                term: known.hard_state.term,
                vote: known.hard_state.vote,
                commit: known.hard_state.commit,
                mark: (known.mark.index, known.mark.term),
                terms: known.terms.clone(),
                applied,
            },
            false,
        ),
        // The node crashed before this replica's first log record. Start the replica empty: it is joining an existing
        // group, so it must not vote like a founding replica.
        None if record.state == ReplicaState::AwaitingSnapshot => (Recovered::default(), false),
        // The log has no record of the replica, so start it as new. If it has applied entries, its log was lost and the
        // start fails.
        None => (Recovered { applied, ..Recovered::fresh() }, true),
    }
}

#[cfg(test)]
mod tests;
