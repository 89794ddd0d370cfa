//! One pass of the controller. For each table that does not match its record yet, it does the next
//! step.
//!
//! - A `CREATING` table: its replicas are created. When every partition has a leader that serves
//!   and has applied the table's settings, the table becomes `ACTIVE`.
//! - An `ACTIVE` table with new settings: all partitions apply them.
//! - A `DELETING` table: its partitions are closed, its record says so, and then its replicas are
//!   removed. When no partition has a quorum left, the table's record is deleted, which frees its
//!   name. If replicas are left, it is recorded as dropped first. If its streams outlive it, its
//!   replicas pass to a [remnant](crate::remnants) instead. A truncated table first passes its
//!   recent calls to a successor, which in the end gets its name as a `CREATING` table.
//! - A dropped table: its replicas are removed from nodes that could not be reached before. Then
//!   its record is deleted, too.
//!
//! Each step can be repeated.

mod records;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use stator_consensus::{GroupId, NodeId};
use stator_model::schema::TableStatus;
use stator_model::{Error, Result};
use stator_storage::mutation::{Mutation, planted};

pub use self::records::{Records, store_state};
use crate::nodes::NodeState;
use crate::records::{PartitionRecord, Successor, TableRecord};

/// Maximum number of replicas in one create or remove request. The replicas of a request share one
/// flush of the node's engine.
pub const REPLICAS_AT_ONCE: usize = 256;
/// Maximum number of tables reconciled concurrently. Concurrency keeps one slow node from delaying
/// the tables on other nodes.
const TABLES_AT_ONCE: usize = 16;

/// What becomes of the streams of a closed table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamFate {
    /// They are removed with the replicas.
    Dropped,
    /// The partitions are being sealed.
    Pending,
    /// A remnant has the replicas, which serve no items any more.
    Kept,
}

/// The controller's interface to the catalog and the nodes.
#[allow(
    async_fn_in_trait,
    reason = "the callers know the concrete type, and with it whether its futures are `Send`"
)]
pub trait Cluster {
    /// A client of the catalog, for one request.
    fn records(&self) -> impl Records;
    /// The records of all tables.
    async fn tables(&self) -> Result<Vec<TableRecord>> {
        self.records().tables().await
    }
    /// The records of at least those tables that are being created, changed or deleted.
    async fn unsettled_tables(&self) -> Result<Vec<TableRecord>> {
        self.tables().await
    }
    /// Makes the partitions of a table finish their transactions and commit no more. Returns
    /// whether their replicas may be removed (R54). A cluster without transactions does nothing.
    async fn close(&self, _table: &TableRecord) -> bool {
        true
    }
    /// Takes the next step to keep the streams of a closed table.
    async fn keep_streams(&self, _table: &TableRecord) -> Result<StreamFate> {
        Ok(StreamFate::Dropped)
    }
    /// Whether truncations keep the recent calls of their tables. `None` while that is unknown.
    fn keeps_calls(&self) -> Option<bool> {
        Some(false)
    }
    /// Copies more calls of a closed table to its successor. Returns whether that has all (R96).
    async fn copy_calls(&self, _table: &TableRecord, _successor: TableRecord) -> Result<bool> {
        Ok(true)
    }
    /// Returns a new id and the partitions for the successor of a truncated table.
    #[doc(hidden)]
    async fn place_successor(&self, _table: &TableRecord) -> Result<(u32, Vec<PartitionRecord>)> {
        Err(Error::internal("this cluster does not truncate tables"))
    }

    /// Waits until every current lease, and every proof that a replica lags little, has expired.
    async fn outlast_leases(&self);
    /// Creates a node's replicas of these partitions, unless they exist.
    async fn ensure(
        &self,
        to: NodeId,
        table: &TableRecord,
        partitions: &[&PartitionRecord],
    ) -> Result<(), String>;
    /// Removes a node's replicas of these partitions for good.
    async fn remove(&self, at: NodeId, partitions: &[&PartitionRecord]) -> Result<(), String>;
    /// The groups whose leader is on this node and serves requests. Empty if the node does not
    /// answer.
    async fn served(&self, at: NodeId, groups: &[u64]) -> Vec<GroupId>;
    /// Applies the table's settings to the partitions that this node leads. Returns the partitions
    /// that have applied them.
    async fn configure(&self, at: NodeId, table: &TableRecord, groups: &[u64]) -> Vec<GroupId>;
}

/// A table for the controller to check.
enum Work<'a> {
    Table(&'a TableRecord),
    /// A table's `dropped` record: its id and partitions.
    Dropped(u32, &'a [PartitionRecord]),
}

/// Does the next step for each table. Returns whether nothing is left to do. A step that fails does
/// not stop the others.
pub async fn reconcile(cluster: &impl Cluster) -> Result<bool> {
    let (tables, dropped) = (cluster.unsettled_tables().await?, cluster.records().dropped().await?);
    let of_dropped = dropped.iter().map(|(id, partitions)| Work::Dropped(*id, partitions));
    let work: Vec<Work<'_>> = tables.iter().map(Work::Table).chain(of_dropped).collect();
    let mut done = true;
    for some in work.chunks(TABLES_AT_ONCE) {
        let steps = join_all(some.iter().map(|work| step(cluster, work))).await;
        done &= steps.into_iter().all(|is_done| is_done);
    }
    Ok(done)
}

/// Does the next step for one table. Returns true if the table needs no further step.
async fn step(cluster: &impl Cluster, work: &Work<'_>) -> bool {
    let (id, stepped) = match work {
        Work::Table(table) => (table.id, next(cluster, table).await),
        Work::Dropped(id, partitions) => (*id, finish(cluster, *id, partitions).await),
    };
    stepped.unwrap_or_else(|error| {
        tracing::warn!(table_id = id, %error, "could not apply a pending change of a table: will retry");
        false
    })
}

async fn next(cluster: &impl Cluster, table: &TableRecord) -> Result<bool> {
    match table.status {
        TableStatus::Creating => create(cluster, table).await,
        // The partitions must be read after the status: see `moves::recording::confirm_steps`.
        TableStatus::Deleting if table.lineage.state.has_records => {
            let current = cluster.records().table(&table.name).await?;
            match current.filter(|it| (it.id, it.status) == (table.id, table.status)) {
                Some(current) => delete(cluster, &current).await,
                None => Ok(false),
            }
        }
        TableStatus::Deleting => delete(cluster, table).await,
        _ if table.settings.is_pending() => settle(cluster, table).await,
        _ => Ok(true),
    }
}

async fn create(cluster: &impl Cluster, table: &TableRecord) -> Result<bool> {
    Ok(start_replicas(cluster, table).await && settle(cluster, table).await?)
}

/// Creates the replicas of a new table. Returns whether every partition serves.
async fn start_replicas(cluster: &impl Cluster, table: &TableRecord) -> bool {
    let nodes = by_node(&table.partitions);
    let made = nodes.iter().map(|(to, partitions)| ensure(cluster, *to, table, partitions));
    join_all(made).await;
    all_served(cluster, &table.partitions).await
}

/// Applies the table's settings to all partitions, and then sets the table to `ACTIVE`.
async fn settle(cluster: &impl Cluster, table: &TableRecord) -> Result<bool> {
    if table.settings.is_pending() && !unconfigured(cluster, table).await.is_empty() {
        return Ok(false);
    }
    let settings = table.settings.once_taken_up();
    cluster
        .records()
        .change(table, &TableRecord { status: TableStatus::Active, settings, ..table.clone() })
        .await
}

/// Creates a table's replicas on a node. If the node cannot be reached, the next pass tries again;
/// the node also looks for missing replicas when it starts.
pub(crate) async fn ensure(
    cluster: &impl Cluster,
    to: NodeId,
    table: &TableRecord,
    partitions: &[&PartitionRecord],
) {
    for some in partitions.chunks(REPLICAS_AT_ONCE) {
        if let Err(why) = cluster.ensure(to, table, some).await {
            let table = &table.name;
            tracing::debug!(node = to.0, table, why, "cannot create some replicas yet");
            return;
        }
    }
}

/// Whether every partition has a leader that serves requests.
async fn all_served(cluster: &impl Cluster, partitions: &[PartitionRecord]) -> bool {
    let nodes = by_node(partitions);
    let groups: Vec<u64> = partitions.iter().map(|partition| partition.group.0).collect();
    let served = join_all(nodes.keys().map(|at| cluster.served(*at, &groups))).await;
    let served: BTreeSet<GroupId> = served.into_iter().flatten().collect();
    partitions.iter().all(|partition| served.contains(&partition.group))
}

/// Applies the table's settings to every partition. Returns those that have not applied them.
pub async fn unconfigured<'a>(
    cluster: &impl Cluster,
    table: &'a TableRecord,
) -> Vec<&'a PartitionRecord> {
    let nodes = by_node(&table.partitions);
    let configured = nodes.iter().map(|(at, partitions)| async move {
        let groups: Vec<u64> = partitions.iter().map(|partition| partition.group.0).collect();
        let mut done = Vec::new();
        for some in groups.chunks(REPLICAS_AT_ONCE) {
            done.extend(cluster.configure(*at, table, some).await);
        }
        done
    });
    let configured: BTreeSet<GroupId> = join_all(configured).await.into_iter().flatten().collect();
    table.partitions.iter().filter(|partition| !configured.contains(&partition.group)).collect()
}

/// Deletes a table. Its name becomes free when no partition has a quorum or a lease any more.
/// Before that, a node that does not know of the deletion could send a request for a new table with
/// this name to the old one.
async fn delete(cluster: &impl Cluster, table: &TableRecord) -> Result<bool> {
    let table = &mut table.clone();
    if !close(cluster, table).await?
        || table.is_being_replaced() && !prepare_successor(cluster, table).await?
    {
        return Ok(false);
    }
    match cluster.keep_streams(table).await? {
        StreamFate::Dropped => {}
        StreamFate::Pending => return Ok(false),
        StreamFate::Kept => return release_name(cluster, table).await.map(|()| false),
    }
    let mut partitions = possible_groups(table);
    let Removal { gone, is_confirmed } = remove_replicas(cluster, &partitions).await?;
    if partitions.iter().all(|it| it.has_lost_its_quorum(|node| gone.contains(&node))) {
        if !is_confirmed {
            cluster.outlast_leases().await;
            if partitions.len() > table.partitions.len() {
                // With the parents, all members may not fit into one record.
                for partition in &mut partitions {
                    partition.members.retain(|member| !gone.contains(&member.node));
                }
            }
            cluster.records().note_dropped(&TableRecord { partitions, ..table.clone() }).await?;
        }
        release_name(cluster, table).await?;
    }
    Ok(false)
}

/// Starts the successor of a closed table, and copies the table's calls to it. Returns whether the
/// old partitions may be removed. Each step is stored, so no change of the controller loses a call
/// (R96).
async fn prepare_successor(cluster: &impl Cluster, table: &mut TableRecord) -> Result<bool> {
    if table.lineage.successor.is_none() {
        match cluster.keeps_calls() {
            Some(true) => add_successor(cluster, table).await?,
            keeps_calls => return Ok(keeps_calls.is_some()),
        }
    }
    let Some(successor) = table.lineage.successor.clone() else { return Ok(false) };
    let new = table.of_successor(&successor);
    if successor.has_calls || !start_replicas(cluster, &new).await {
        let removed = removed_nodes(cluster).await?;
        if new.partitions.iter().any(|it| it.has_lost_its_quorum(|at| removed.contains(&at))) {
            // The nodes remove the replicas of the former successor by themselves.
            add_successor(cluster, table).await?;
        }
    } else if cluster.copy_calls(table, new).await? {
        set_successor(cluster, table, Successor { has_calls: true, ..successor }).await?;
    }
    Ok(table.lineage.successor.as_ref().is_some_and(|it| it.has_calls))
}

async fn add_successor(cluster: &impl Cluster, table: &mut TableRecord) -> Result<()> {
    let (id, partitions) = cluster.place_successor(table).await?;
    set_successor(cluster, table, Successor { id, partitions, has_calls: false }).await
}

/// Sets the successor in the catalog and in `table`, unless `table` is outdated.
async fn set_successor(
    cluster: &impl Cluster,
    table: &mut TableRecord,
    successor: Successor,
) -> Result<()> {
    if cluster.records().set_successor(table, &successor).await? {
        table.lineage.successor = Some(successor);
    }
    Ok(())
}

/// Frees the name of a table whose partitions serve no items, or gives it to its successor.
async fn release_name(cluster: &impl Cluster, table: &TableRecord) -> Result<()> {
    if !table.is_being_replaced() {
        return cluster.records().free_name(table).await;
    }
    let (id, partitions) = match table.lineage.successor.clone() {
        Some(Successor { id, partitions, .. }) => (id, partitions),
        None => cluster.place_successor(table).await?,
    };
    cluster.records().replace_table(table, id, &partitions).await.map(drop)
}

/// Returns whether the replicas of a table may be removed. That decision is stored first, because
/// the next controller cannot ask partitions whose replicas are removed (R54).
async fn close(cluster: &impl Cluster, table: &TableRecord) -> Result<bool> {
    if planted(Mutation::ClosingForgotten) {
        return Ok(cluster.close(table).await);
    }
    Ok(cluster.records().is_closed(table).await?
        || cluster.close(table).await && cluster.records().set_closed(table).await?)
}

/// The groups of a table that may have replicas. A parent that has not closed can still create its
/// reserved children, with its own members.
fn possible_groups(table: &TableRecord) -> Vec<PartitionRecord> {
    let reserved = table.lineage.state.reservations.iter().filter_map(|reservation| {
        let parent = table.current(reservation.parent)?;
        Some(reservation.children.map(|group| PartitionRecord { group, ..parent.clone() }))
    });
    table.groups().cloned().chain(reserved.flatten()).collect()
}

/// Removes the remaining replicas of a dropped table, and then its record.
async fn finish(cluster: &impl Cluster, id: u32, partitions: &[PartitionRecord]) -> Result<bool> {
    let Removal { gone, .. } = remove_replicas(cluster, partitions).await?;
    let all = by_node(partitions).keys().all(|at| gone.contains(at));
    if all {
        cluster.records().forget_dropped(id).await?;
    }
    Ok(all)
}

/// The result of removing the replicas of a table.
struct Removal {
    /// The nodes that have no replica left, or have been removed from the cluster.
    gone: BTreeSet<NodeId>,
    /// Whether every node has confirmed that it has no replica left.
    is_confirmed: bool,
}

/// Removes the replicas of these partitions.
async fn remove_replicas(
    cluster: &impl Cluster,
    partitions: &[PartitionRecord],
) -> Result<Removal> {
    let nodes = by_node(partitions);
    let removed = nodes.iter().map(|(at, partitions)| remove(cluster, *at, partitions));
    let removed = nodes.keys().zip(join_all(removed).await);
    let mut gone: BTreeSet<_> =
        removed.filter_map(|(at, is_done)| is_done.then_some(*at)).collect();
    let is_confirmed = gone.len() == nodes.len();
    if !is_confirmed {
        gone.extend(removed_nodes(cluster).await?);
    }
    Ok(Removal { gone, is_confirmed })
}

/// The nodes that have been removed from the cluster.
async fn removed_nodes(cluster: &impl Cluster) -> Result<BTreeSet<NodeId>> {
    let nodes = cluster.records().all_nodes().await?;
    Ok(nodes.iter().filter(|it| it.state == NodeState::Removed).map(|it| it.id).collect())
}

/// Removes a node's replicas of these partitions. Returns whether it has none left.
pub(crate) async fn remove(
    cluster: &impl Cluster,
    at: NodeId,
    partitions: &[&PartitionRecord],
) -> bool {
    for some in partitions.chunks(REPLICAS_AT_ONCE) {
        if let Err(why) = cluster.remove(at, some).await {
            tracing::debug!(node = at.0, why, "cannot remove some replicas yet");
            return false;
        }
    }
    true
}

/// Groups partitions by the nodes that have a replica.
fn by_node(partitions: &[PartitionRecord]) -> BTreeMap<NodeId, Vec<&PartitionRecord>> {
    let mut nodes: BTreeMap<NodeId, Vec<&PartitionRecord>> = BTreeMap::new();
    for partition in partitions {
        for member in partition.replicas() {
            nodes.entry(member.node).or_default().push(partition);
        }
    }
    nodes
}

#[cfg(test)]
mod closing_tests;
#[cfg(test)]
mod tests;
