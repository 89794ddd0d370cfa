//! Creates and removes replicas until they match the catalog's records. Runs on the node that leads
//! the catalog.
//!
//! [`reconcile`](stator_catalog::reconcile) decides the next step for each table. Replicas are
//! created at most once, and a record is changed only if it is still the one that was read. So each
//! step can be repeated, and two nodes may do it at the same time.
//!
//! A paused node accepts calls and does not answer. It delays a pass by one call: the rest of the
//! pass skips it, and so do the following passes until it answers again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::mirror::TableMirror;
use stator_catalog::reconcile::{Cluster, Records, StreamFate, reconcile};
use stator_catalog::records::{CATALOG_GROUP, PartitionRecord, TableRecord};
use stator_consensus::{GroupId, NodeId};
use stator_model::Result;
use stator_model::schema::TableStatus;
use stator_model::sync::Mutex;
use stator_proto::peer::v1 as wire;
use stator_replicas::Resources;
use stator_replicas::lifecycle::{Lifecycle, ReplicaName};
use stator_replicas::runtime::until;
use stator_server_base::config::NodeConfig;
use stator_server_base::join::join_all;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::peers::Peers;
use stator_server_data::serve::Service;
use tokio::time::{Instant, timeout};

use super::calls::TruncatedCalls;
use super::closing::Closing;
use super::remnants::Sealing;
use crate::jobs::{self, CATALOG_TIMEOUT, Job, Work, WorkKind};
use crate::status::StatusReader;
use crate::tables::TableOperations;

/// How long a node may take to report the state of its replicas or to apply settings.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a node may take to create or remove replicas.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(10);
/// If a call takes at least this long and then fails, its node is skipped until it answers again.
const SKIP_AFTER: Duration = Duration::from_secs(1);
/// The timeout of the probe that is sent to each skipped node before a pass.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a pass waits for the new groups whose only voter is on this node.
const ALONE_TIMEOUT: Duration = Duration::from_millis(5);
/// A change of a large table takes longer.
const PATIENCE_PER_PARTITION: Duration = Duration::from_millis(250);

/// Creates and removes the replicas of all tables.
pub struct ReplicaJob {
    /// The nodes that did not answer in the last pass.
    pub skipped: Mutex<BTreeSet<NodeId>>,
    pub closing: Closing,
    pub sealing: Sealing,
    pub calls: TruncatedCalls,
    pub config: Arc<NodeConfig>,
    pub catalog: Arc<Catalog>,
    pub peers: Option<Arc<Peers>>,
    pub status: Arc<StatusReader>,
    pub lifecycle: Arc<Lifecycle>,
    pub service: Arc<Service>,
    pub resources: Arc<Resources>,
    pub tables: Arc<TableOperations>,
}

impl Job for ReplicaJob {
    type Record = ();
    type Memory = ();
    const INTERVAL: Duration = Duration::from_millis(500);
    const IS_URGENT: bool = true;

    async fn list(&self) -> Result<Vec<(String, ())>> {
        Ok(jobs::whole_cluster())
    }

    async fn step(&self, (): (), (): &mut ()) -> Result<bool> {
        self.retry_skipped().await;
        reconcile(self).await
    }

    fn pending(&self, tables: &TableMirror) -> Vec<Work> {
        tables.all().filter_map(|it| Some(self.calls.describe(it, pending_change(it)?))).collect()
    }
}

/// The change of a table that its replicas have yet to follow.
fn pending_change(table: &TableRecord) -> Option<Work> {
    let what = match table.status {
        TableStatus::Creating => "creation",
        TableStatus::Deleting if table.is_being_replaced() => "truncation",
        TableStatus::Deleting => "deletion",
        _ if table.settings.is_pending() => "change",
        _ => return None,
    };
    // A table that keeps changing is pending at many times, but each time with later settings.
    let position = (u64::from(table.id) << 32) + table.settings.version;
    let mut work = Work::new(WorkKind::Table, &table.name, what, position);
    work.patience += PATIENCE_PER_PARTITION * u32::try_from(table.partitions.len()).unwrap_or(0);
    // The upload of its last backup reports itself.
    Some(work.queued_if(table.status == TableStatus::Deleting && table.settings.archive.is_some()))
}

impl ReplicaJob {
    /// Makes a call to a node, unless the node is skipped. The call ends early if the node falls
    /// silent.
    async fn call<T>(
        &self,
        to: NodeId,
        call: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        if self.skipped.lock().contains(&to) || self.status.is_silent(to) {
            return Err("the node did not answer a moment ago".to_owned());
        }
        let begun = Instant::now();
        let silence = async {
            while !self.status.is_silent(to) {
                tokio::time::sleep(RETRY_TIMEOUT).await;
            }
        };
        let answer =
            until(silence, call).await.unwrap_or_else(|| Err("the node is silent".to_owned()));
        if answer.is_err() && begun.elapsed() >= SKIP_AFTER {
            self.skipped.lock().insert(to);
        }
        answer
    }

    /// Probes the skipped nodes, and stops skipping those that answer.
    pub(super) async fn retry_skipped(&self) {
        let mut skipped = self.skipped.lock().clone();
        skipped.retain(|node| !self.status.is_silent(*node));
        let answers = join_all(skipped.iter().map(|node| async {
            let groups = [CATALOG_GROUP.0];
            let statuses = self.status.replica_statuses(*node, &groups, RETRY_TIMEOUT).await;
            statuses.ok().map(|_| *node)
        }));
        for node in answers.await.into_iter().flatten() {
            self.skipped.lock().remove(&node);
        }
    }
}

impl Cluster for ReplicaJob {
    fn records(&self) -> impl Records {
        self.service.records(&self.service.background_context(CATALOG_TIMEOUT))
    }

    async fn tables(&self) -> Result<Vec<TableRecord>> {
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        self.service.read_tables(&cx, |all| all.all().map(|it| (**it).clone()).collect()).await
    }

    async fn unsettled_tables(&self) -> Result<Vec<TableRecord>> {
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        let unsettled = self.service.read_tables(&cx, TableMirror::unsettled).await?;
        self.calls.retain(&unsettled);
        Ok(unsettled)
    }

    async fn close(&self, table: &TableRecord) -> bool {
        // The last backups need the replicas.
        if !self.catalog.has_started() || table.settings.archive.is_some() {
            return false;
        }
        !table.key_schema.behind.is_empty()
            || self.closing.close(&self.service, &self.status, table).await
    }

    async fn keep_streams(&self, table: &TableRecord) -> Result<StreamFate> {
        // The cluster's format decides whether streams stay, and the node reads it as it starts.
        if !self.catalog.has_started() {
            return Ok(StreamFate::Pending);
        }
        Box::pin(self.sealing.step(self, table)).await
    }

    /// A server for tests forgets calls and tokens, because each test starts afresh.
    fn keeps_calls(&self) -> Option<bool> {
        let keeps = || self.service.remembers_calls() && !self.tables.is_for_tests;
        self.catalog.has_started().then(keeps)
    }

    async fn copy_calls(&self, table: &TableRecord, successor: TableRecord) -> Result<bool> {
        Box::pin(self.calls.step(self, table, successor)).await
    }

    async fn place_successor(&self, table: &TableRecord) -> Result<(u32, Vec<PartitionRecord>)> {
        self.tables.place_successor(table, &self.service.background_context(CATALOG_TIMEOUT)).await
    }

    async fn outlast_leases(&self) {
        // A replica that is cut off serves eventually consistent reads for longer than a lease
        // lasts, and its clock may be slow (R90).
        let reads_end = stator_consensus::lag::LAG_MAX * 5 / 4;
        tokio::time::sleep(self.config.timing.election_timeout().max(reads_end)).await;
    }

    async fn ensure(
        &self,
        to: NodeId,
        table: &TableRecord,
        partitions: &[&PartitionRecord],
    ) -> Result<(), String> {
        let call = async {
            if to == self.resources.own {
                let lifecycle = &self.lifecycle;
                let specs =
                    partitions.iter().map(|partition| lifecycle.new_replica(table, partition));
                let created = lifecycle.create_replicas(specs.collect::<Result<_, _>>()?, true);
                return with_timeout(created).await;
            }
            let Some(peers) = &self.peers else {
                return Err("this node has no peers".to_owned());
            };
            let specs = partitions.iter();
            let specs = specs
                .map(|partition| stator_server_data::wire::to_replica_spec(table, partition, to));
            let request = wire::EnsureReplicasRequest { specs: specs.collect() };
            let created = peers.ensure_replicas(to, request, REPLICAS_TIMEOUT).await;
            created.map(|_| ()).map_err(|why| why.to_string())
        };
        self.call(to, call).await
    }

    async fn remove(&self, at: NodeId, partitions: &[&PartitionRecord]) -> Result<(), String> {
        let call = async {
            if at == self.resources.own {
                let names = partitions.iter().filter_map(|partition| {
                    let added_at = partition.on(at)?.replica.added_at();
                    Some(ReplicaName { group: partition.group, added_at })
                });
                return with_timeout(self.lifecycle.remove_replicas(names.collect())).await;
            }
            let Some(peers) = &self.peers else { return Ok(()) };
            let name = |partition: &&PartitionRecord| {
                let member = partition.on(at)?;
                Some(wire::ReplicaName { group: partition.group.0, replica_id: member.replica.0 })
            };
            let replicas = partitions.iter().filter_map(name).collect();
            let request = wire::RemoveReplicasRequest { replicas };
            let removed = peers.remove_replicas(at, request, REPLICAS_TIMEOUT).await;
            removed.map(|_| ()).map_err(|why| why.to_string())
        };
        self.call(at, call).await
    }

    async fn served(&self, at: NodeId, groups: &[u64]) -> Vec<GroupId> {
        if at == self.resources.own {
            // The only voter of a new group serves sooner than a timer could cause the next pass.
            let replicas = groups.iter().filter_map(|it| self.resources.replicas.get(GroupId(*it)));
            let alone: Vec<_> = replicas.filter(|replica| !replica.has_other_voters()).collect();
            let _ =
                timeout(ALONE_TIMEOUT, join_all(alone.iter().map(|it| it.until_serving()))).await;
        }
        let call = async {
            let statuses = self.status.replica_statuses(at, groups, CALL_TIMEOUT).await;
            statuses.map_err(|why| why.to_string())
        };
        let statuses = self.call(at, call).await.into_iter().flatten();
        statuses.filter(|status| status.serves).map(|status| GroupId(status.group)).collect()
    }

    async fn configure(&self, at: NodeId, table: &TableRecord, groups: &[u64]) -> Vec<GroupId> {
        let settings = table.settings.for_partitions();
        let call = async {
            if at == self.resources.own {
                return Ok(self.service.apply_settings(groups, &settings, CALL_TIMEOUT).await);
            }
            let Some(peers) = &self.peers else { return Ok(Vec::new()) };
            let settings = Some(stator_server_data::wire::to_table_settings(&settings));
            let request = wire::ConfigureRequest { groups: groups.to_vec(), settings };
            let answer = peers.configure(at, request, CALL_TIMEOUT * 2).await;
            answer.map(|answer| answer.groups).map_err(|why| why.to_string())
        };
        self.call(at, call).await.into_iter().flatten().map(GroupId).collect()
    }
}

/// Runs local work with `REPLICAS_TIMEOUT`, the timeout that also applies to calls to other nodes.
async fn with_timeout(work: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let done = timeout(REPLICAS_TIMEOUT, work).await;
    done.unwrap_or_else(|_| Err("this node did not finish in time".to_owned()))
}
