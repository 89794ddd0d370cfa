//! Creates, starts, stops and removes the replicas on this node.
//!
//! The node that leads the catalog orders replicas to be created and removed. A node that was down creates the replicas that it has missed
//! by itself. `removal` deletes their data, and `rebuild` fetches the data of all replicas from other nodes after the engine was damaged.
//!
//! # Invariants
//! - A removed replica is never created again, not even by an order that arrives late.
//! - A replica that has voted or acknowledged an entry never starts without its log, because it could break its promises (R8).

pub(crate) mod rebuild;
mod removal;

use std::sync::Arc;

use stator_consensus::group::FIRST_MARK;
use stator_consensus::{Event, GroupId, NodeId, Recovered};
use stator_replicas::applier::{ApplyEvent, ApplyMailbox, is_engine_failure};
use stator_replicas::lifecycle::{Lifecycle, create, first_mark};
use stator_replicas::snapshots::files::SnapshotFiles;
use stator_replicas::{HostMailbox, Replicas};
use stator_storage::engine::Engine;
use stator_storage::partition::PartitionSpec;
use tokio::sync::Mutex;

use self::rebuild::Rebuild;
use crate::blocking::run_blocking;
use crate::catalog::records::{CATALOG_GROUP, PartitionRecord, TableRecord};
use crate::catalog::table_cache::TableCache;
use crate::node::state::NodeState;

/// Creates, starts and removes replicas.
pub(crate) struct ReplicaLifecycle {
    pub(crate) own: NodeId,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) groups: Lifecycle,
    pub(crate) hosts: Vec<HostMailbox>,
    pub(crate) appliers: Vec<ApplyMailbox>,
    pub(crate) snapshots: Option<Arc<SnapshotFiles>>,
    pub(crate) tables: Arc<TableCache>,
    pub(crate) rebuild: Rebuild,
    pub(crate) state: Arc<NodeState>,
    pub(crate) locks: Locks,
}

#[derive(Default)]
pub(crate) struct Locks {
    /// Held while replicas are created or removed.
    change: Arc<Mutex<()>>,
    /// Held while the data of a removed replica is deleted.
    deletion: Arc<Mutex<()>>,
}

impl ReplicaLifecycle {
    /// Describes the replica of a partition on this node.
    ///
    /// # Errors
    /// The partition has no replica on this node.
    pub(crate) fn spec(
        &self,
        table: &TableRecord,
        partition: &PartitionRecord,
    ) -> Result<PartitionSpec, String> {
        let spec = table.replica_on(partition, self.own);
        spec.ok_or_else(|| "this node is not a member of the partition".to_owned())
    }

    /// Creates the replica of a partition on this node, unless it exists.
    pub(crate) async fn create_replica(
        &self,
        table: &TableRecord,
        partition: &PartitionRecord,
        is_new_group: bool,
    ) -> Result<(), String> {
        self.create_replicas(vec![self.spec(table, partition)?], is_new_group).await
    }

    /// Creates and starts the replicas that do not exist, with one flush for all of them.
    ///
    /// # Errors
    /// Why a replica cannot be created. The others are created nevertheless.
    pub(crate) async fn create_replicas(
        &self,
        specs: Vec<PartitionSpec>,
        is_new_group: bool,
    ) -> Result<(), String> {
        let lock = self.locks.change.clone().lock_owned().await;
        let mut refusal = None;
        let (mut new, mut starts) = (Vec::new(), Vec::new());
        for spec in specs {
            let known = self.rebuild.recovered(spec.group);
            match self.groups.is_missing(spec.group, known.is_some()) {
                Ok(true) => {
                    // If the log knows the replica, its votes and entries count (R8), and its group is not new.
                    let is_new_group = is_new_group && known.is_none();
                    let recovered = known.unwrap_or_else(Recovered::fresh);
                    let has_whole_log = recovered.applied == FIRST_MARK;
                    new.push((spec.clone(), has_whole_log.then(|| first_mark(&spec))));
                    starts.push((spec, recovered, is_new_group));
                }
                Ok(false) => {}
                Err(why) => refusal = refusal.or(Some(why)),
            }
        }
        if !new.is_empty() {
            let engine = self.engine.clone();
            // The lock is held until the engine has finished, even if the caller stops waiting.
            let created = run_blocking(move || (create(engine.as_ref(), &new), lock));
            let (created, _lock) = created.await.map_err(|_| "the engine failed")?;
            created
                .inspect_err(|error| self.report_engine_failure(error))
                .map_err(|error| error.to_string())?;
            for (spec, recovered, is_new_group) in starts {
                let group = spec.group;
                match self.start_replica(spec, recovered, is_new_group) {
                    Ok(()) => self.rebuild.remove_lost(group),
                    Err(why) => refusal = refusal.or(Some(why)),
                }
            }
        }
        refusal.map_or(Ok(()), Err)
    }

    /// Starts a replica that is stored in the engine.
    pub(crate) fn start_replica(
        &self,
        spec: PartitionSpec,
        recovered: Recovered,
        is_new_group: bool,
    ) -> Result<(), String> {
        self.groups.start(spec, recovered, is_new_group, self.rebuild.is_active())
    }

    /// Stops a replica because of a fault that was found outside its host.
    pub(crate) fn stop_replica(&self, group: GroupId, reason: &str) {
        tracing::error!(group = group.0, reason, "a replica stopped");
        let event = Event::Stop { group, reason: reason.to_owned() };
        self.hosts[self.host_of(group)].push(event);
        self.replicas.failed(group, reason.to_owned());
    }

    /// The index of the host that drives a group.
    fn host_of(&self, group: GroupId) -> usize {
        // Multiply by a large odd number, so that the groups of a table use all hosts.
        let mixed = group.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        usize::try_from(mixed).unwrap_or(0) % self.hosts.len()
    }

    /// The thread that applies a group's entries.
    pub(crate) fn applier_of(&self, group: GroupId) -> ApplyMailbox {
        self.appliers[self.host_of(group)].clone()
    }

    /// Reopens a failed engine. Otherwise the failure might not be noticed for a long time.
    fn report_engine_failure(&self, error: &stator_storage::Error) {
        if is_engine_failure(error) {
            self.applier_of(CATALOG_GROUP).0.push(ApplyEvent::EngineFailed { reopened: None });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
