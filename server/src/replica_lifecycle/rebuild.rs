//! Rebuilds a damaged engine with the data of other nodes (R16).
//!
//! The operator orders this, or the engine has recorded that a file is damaged; see `docs/decisions/005`. The node asks the others whether they
//! have its data, moves its engine aside, and starts an empty one with the same log. The log keeps its votes and entries, so the node breaks no
//! promise. `node.toml` names the replica of the catalog, and the catalog names the others. Each replica starts in one of two ways:
//!
//! ```text
//!   its log is complete, behind the first index (R14) ──▶ an empty range, and the log is applied again
//!   its log starts later                              ──▶ it has no data: it asks its leader for a snapshot, and cannot lead until then
//! ```
//!
//! # Invariants
//! - A replica serves no reads until it has applied all entries that its log knew as committed. Otherwise a client could read older data than
//!   before.
//! - The marker in the data directory is deleted once all replicas have their data and the engine has flushed it. Until then, each start
//!   continues the rebuild.
//!
//! # Caveats
//! For entries that are missing in a replica's log and were committed with this node's vote, a majority of the other replicas must have its data.
//! For a group of two, that is the other one. Raft checks that their logs are complete: a replica without data votes for no replica whose log is
//! shorter than its own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use stator_consensus::{GroupId, Recovered};
use stator_proto::v1;
use stator_replicas::inventory::recovered_without_data;
use stator_storage::engine::noted_damage;
use stator_storage::log::GroupRecovery;
use tokio::time::Instant;

use super::ReplicaLifecycle;
use crate::blocking::run_blocking;
use crate::config::NodeConfig;
use crate::dir::{DataDir, Identity};
use crate::node::Inner;
use crate::node::start::{StartError, refused};
use crate::peers::grpc;

/// The error for a single node.
pub(crate) const NO_OTHER_NODE: &str =
    "rebuild_engine = true is not allowed: no other node has the data of this single node";
/// How long the other nodes may take to agree.
pub(crate) const AGREE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same if the operator orders the rebuild, and another node is still fetching its own data.
const AGREE_TIMEOUT_REBUILDING: Duration = Duration::from_secs(60);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How often to check whether all replicas have their data, and how often to log how many do not.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The state of a rebuild.
pub(crate) struct Rebuild {
    is_active: AtomicBool,
    /// The path of the old engine.
    old_engine: Option<PathBuf>,
    /// The replicas that the log knows and the engine does not have yet.
    lost: Mutex<BTreeMap<GroupId, GroupRecovery>>,
}

impl Rebuild {
    pub(crate) fn new(
        is_active: bool,
        old_engine: Option<PathBuf>,
        lost: &BTreeMap<GroupId, GroupRecovery>,
    ) -> Self {
        let is_active = AtomicBool::new(is_active);
        Self { is_active, old_engine, lost: Mutex::new(lost.clone()) }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    pub(crate) fn old_engine(&self) -> Option<&Path> {
        self.old_engine.as_deref()
    }

    /// The groups whose replicas the engine does not have yet.
    pub(crate) fn lost(&self) -> Vec<GroupId> {
        self.lock().keys().copied().collect()
    }

    /// The state from which a lost replica starts: everything that its log knows. It counts as having the data of the log's first index, if
    /// its log is complete from there on.
    pub(super) fn recovered(&self, group: GroupId) -> Option<Recovered> {
        self.lock().get(&group).map(recovered_without_data)
    }

    /// Records that the engine has a replica, with or without its data.
    pub(super) fn remove_lost(&self, group: GroupId) {
        self.lock().remove(&group);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, GroupRecovery>> {
        self.lost.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether to rebuild the engine: an earlier start has begun it, or the operator orders it or a file is damaged, and the other nodes agree.
///
/// # Errors
/// Why the operator's order is refused. Nothing was changed.
pub(crate) async fn is_needed(config: &NodeConfig, dir: &DataDir) -> Result<bool, StartError> {
    if dir.is_rebuilding().map_err(refused)? {
        return Ok(true);
    }
    if config.rebuild_engine {
        return others_agree(config, dir, AGREE_TIMEOUT_REBUILDING).await.map(|()| true);
    }
    let Some(damage) = noted_damage(&dir.engine()) else { return Ok(false) };
    match others_agree(config, dir, AGREE_TIMEOUT).await {
        Ok(()) => {
            tracing::warn!(damage, "the engine is damaged: rebuilding it from the other nodes");
            Ok(true)
        }
        // The other nodes may need the rest of its data.
        Err(why) => {
            tracing::error!(damage, %why, "the engine is damaged and cannot be rebuilt yet: starting with it");
            Ok(false)
        }
    }
}

/// Asks the other nodes whether they have this node's data. `rebuilding_timeout` applies while one of them is fetching its own data.
///
/// # Errors
/// Why they do not agree.
pub(crate) async fn others_agree(
    config: &NodeConfig,
    dir: &DataDir,
    rebuilding_timeout: Duration,
) -> Result<(), StartError> {
    let identity = dir.identity();
    let Some(own) = identity.node_id else {
        return Err(refused("rebuild_engine = true is not allowed: the data directory is new"));
    };
    let others: Vec<&str> = identity
        .catalog
        .iter()
        .filter(|member| member.node_id != own)
        .map(|member| config.peer_address(member.node_id).unwrap_or(&member.address))
        .collect();
    if others.is_empty() {
        return Err(refused(NO_OTHER_NODE));
    }
    let (begun, mut logged) = (Instant::now(), String::new());
    loop {
        let (mut why, mut timeout) = (String::new(), AGREE_TIMEOUT);
        for address in &others {
            let cluster = describe_cluster(address, &identity).await.map_err(Objection::Temporary);
            match cluster.and_then(|cluster| check(&cluster, own)) {
                Ok(()) => return Ok(()),
                Err(Objection::Permanent(objection)) => {
                    return Err(refused(format!("cannot rebuild the engine: {objection}")));
                }
                Err(Objection::Temporary(objection)) => why = format!("{address}: {objection}"),
                Err(Objection::Rebuilding(objection)) => {
                    why = format!("{address}: {objection}");
                    timeout = rebuilding_timeout;
                }
            }
        }
        if begun.elapsed() >= timeout {
            return Err(refused(format!("cannot rebuild the engine: {why}")));
        }
        if why != logged {
            tracing::info!(
                why,
                "the other nodes do not yet agree to rebuild this node's engine: asking again"
            );
            logged = why;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Asks a node for the state of the cluster.
async fn describe_cluster(
    address: &str,
    identity: &Identity,
) -> Result<v1::DescribeClusterResponse, String> {
    let call = async {
        let channel = grpc::connect(address).await?;
        grpc::describe_cluster(channel).await.map_err(|failed| failed.message)
    };
    let cluster = tokio::time::timeout(ANSWER_TIMEOUT, call).await;
    let cluster = cluster.map_err(|_| "no answer in time".to_owned())??;
    if identity.cluster_id.as_deref() != Some(&cluster.cluster_id) {
        return Err(format!("it is a node of another cluster, {}", cluster.cluster_id));
    }
    Ok(cluster)
}

/// Why the other nodes do not agree.
#[derive(Debug, PartialEq, Eq)]
enum Objection {
    /// They may agree soon.
    Temporary(String),
    /// One of them is fetching its own data.
    Rebuilding(String),
    /// They will not agree soon.
    Permanent(String),
}

/// Checks in the state of the cluster whether the other nodes have the data of the node `own`.
fn check(cluster: &v1::DescribeClusterResponse, own: u64) -> Result<(), Objection> {
    use Objection::{Permanent, Rebuilding, Temporary};
    // Without the catalog, the answer contains no versions of nodes, and no tables.
    let is_known = cluster.nodes.iter().any(|node| node.node_id == own && !node.version.is_empty());
    if !is_known || cluster.catalog_leader_node_id.is_none() {
        let why = "it cannot reach the catalog, or does not find this node there";
        return Err(Temporary(why.to_owned()));
    }
    cluster.partitions.iter().try_for_each(|partition| {
        if !partition.replicas.iter().any(|replica| replica.node_id == own) {
            return Ok(());
        }
        let name = || format!("partition {} of table {}", partition.group, partition.table_name);
        let others: Vec<_> =
            partition.replicas.iter().filter(|replica| replica.node_id != own).collect();
        if others.is_empty() {
            return Err(Permanent(format!("{} has no replica on another node", name())));
        }
        if let Some(other) = others.iter().find(|replica| replica.lacking) {
            let node = other.node_id;
            return Err(Rebuilding(format!("node {node} is missing its own data of {}", name())));
        }
        // Suspect replicas send no snapshots.
        if others.iter().all(|replica| replica.suspect) {
            let what = "the other replicas differ from the majority";
            return Err(Permanent(format!("{}: {what}", name())));
        }
        let needed = (partition.replicas.len() / 2 + 1).min(others.len());
        let whole = others.iter().filter(|replica| replica.behind.is_some()).count();
        if whole < needed {
            let counts = format!(
                "{whole} of its other replicas are complete and reachable, {needed} are needed"
            );
            return Err(Temporary(format!("{}: {counts}", name())));
        }
        Ok(())
    })
}

/// Waits until every replica has its data, and then ends the rebuild.
pub(crate) async fn run(node: Arc<Inner>) {
    let mut logged: Option<Instant> = None;
    while let Some(missing) = node.lifecycle.replicas_without_data() {
        if missing == 0 {
            match node.lifecycle.end_rebuild(node.dir.as_ref()).await {
                Ok(()) => return,
                Err(error) => tracing::error!(error, "cannot finish the rebuild yet"),
            }
        }
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            tracing::info!(
                lacking = missing,
                "rebuilding the engine: waiting for the data of some replicas"
            );
            logged = Some(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl ReplicaLifecycle {
    /// How many replicas do not have their data yet. `None` if the engine is not being rebuilt.
    pub(crate) fn replicas_without_data(&self) -> Option<usize> {
        if !self.rebuild.is_active() {
            return None;
        }
        let lost = self.rebuild.lost().into_iter().filter(|group| !self.replicas.is_gone(*group));
        let closed =
            self.replicas.all().iter().filter(|replica| replica.data.note().is_none()).count();
        Some(lost.count() + closed + self.replicas.failures().len())
    }

    /// Makes the data durable, so that the next start is normal.
    async fn end_rebuild(&self, dir: Option<&DataDir>) -> Result<(), String> {
        let engine = self.engine.clone();
        let flushed = run_blocking(move || engine.flush()).await;
        flushed.map_err(|_| "the engine failed")?.map_err(|error| error.to_string())?;
        if let Some(dir) = dir {
            dir.end_rebuild().map_err(|error| error.to_string())?;
        }
        self.rebuild.is_active.store(false, Ordering::Release);
        let former = self.rebuild.old_engine();
        tracing::info!(
            ?former,
            "the engine is rebuilt: every replica has its data, and the old engine can be deleted"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests;
