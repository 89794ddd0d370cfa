//! Which format the cluster writes: of logs, engines, records of the catalog, and messages between nodes.
//!
//! A node reads every format up to the newest that it knows, and writes the cluster's. The catalog's `cluster` record has two numbers:
//! `format_version`, which a program has to know to start, and `written_format`, which the nodes write. The node that leads the catalog raises
//! them one after the other, each when every node of the cluster answers that it knows the next format. Until the first is raised, each node can
//! go back to the older program.
//!
//! Two steps are needed because an older program can start between the poll and the change of the record. It reads `format_version` only
//! when it starts. After that number is raised no older program starts, so a second poll finds all that run.
//!
//! The leader polls the running programs, because the catalog's record of a node can describe a newer program that has been replaced by an
//! older one (R37). A node that does not answer keeps the numbers as they are until it is removed: it may come back with the older program.
//!
//! A change of a format checks [`Catalog::written_format`](super::state::Catalog::written_format) wherever it writes, and raises [`NEWEST`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_consensus::NodeId;
use stator_model::{Error, Item, Result};
use stator_proto::peer::v1 as wire;

use super::records::{CATALOG_GROUP, record_key};
use super::requests::{held, raise_format, write_format};
use crate::context::CallContext;
use crate::node::state::NodeState;
use crate::serve::Service;

/// The newest format that this program knows.
pub(crate) const NEWEST: u32 = WITH_MEMBER_CHANGES;
/// The format from which the members of groups may change (R36).
pub(crate) const WITH_MEMBER_CHANGES: u32 = 5;
/// The first released format. New clusters start with it, because their founders may run different versions. It is also
/// assumed for nodes that do not report their newest format.
pub(crate) const FIRST: u32 = 4;

/// How often a node reads the cluster's format.
const READ_EVERY: Duration = Duration::from_secs(3);
/// Replaces `READ_EVERY` while the cluster writes an older format than this program knows.
const READ_EVERY_UNTIL_RAISED: Duration = Duration::from_millis(500);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// Periodically reads the cluster's format version, and raises it when possible, until the node stops.
pub(crate) async fn run(service: Arc<Service>, state: Arc<NodeState>) {
    loop {
        let is_raised = service.router.peers.is_none()
            || service.catalog.written_format() >= service.config.newest_format;
        tokio::time::sleep(if is_raised { READ_EVERY } else { READ_EVERY_UNTIL_RAISED }).await;
        if service.catalog.written_format() > 0
            && let Err(error) =
                step(&service, &state, &service.background_context(STEP_TIMEOUT)).await
        {
            tracing::debug!(%error, "cannot read or raise the cluster's format version");
        }
    }
}

/// Reads the cluster's format, and takes the next step to raise it if this node leads the catalog and every node knows the next one.
pub(crate) async fn step(service: &Service, state: &NodeState, cx: &CallContext) -> Result<()> {
    let cluster = service.records(cx).get(record_key("cluster", "cluster")).await?;
    let cluster = cluster.unwrap_or_default();
    let written = check(service, state, &cluster)?;
    let next = written + 1;
    // An embedded database has no use for the newer formats, so older programs can still open it.
    if next > service.config.newest_format
        || service.router.peers.is_none()
        || !service.leads_catalog()
        || !all_know(service, next, &cluster, cx).await?
    {
        return Ok(());
    }
    let is_required = number(&cluster, "format_version") == Some(next);
    let change = if is_required { write_format(written) } else { raise_format(written) };
    if held(Box::pin(service.write(&change, &cx.to_catalog())).await)? && is_required {
        tracing::info!(
            format = next,
            "all nodes support this format version: the cluster writes it"
        );
    }
    Ok(())
}

fn number(cluster: &Item, name: &str) -> Option<u32> {
    cluster.get(name)?.as_n()?.to_u64()?.try_into().ok()
}

/// Records the formats of the cluster, and returns the one that it writes.
///
/// # Errors
/// The record has no format version, or this program does not support the required one. The latter also stops the node.
pub(crate) fn check(service: &Service, state: &NodeState, cluster: &Item) -> Result<u32> {
    let format = number(cluster, "format_version");
    let format = format.ok_or_else(|| Error::internal("the catalog has no format version"))?;
    let written = number(cluster, "written_format").unwrap_or(format);
    service.catalog.set_formats(written, format);
    let newest = service.config.newest_format;
    if format > newest {
        let why = format!(
            "the cluster uses format {format}, and this program supports up to {newest}: start a newer version of Stator on this node"
        );
        state.fail(&why);
        return Err(Error::internal(why));
    }
    Ok(written)
}

/// Whether every other node reports that it supports `format`. This includes founders without a catalog record, which
/// may still be starting.
async fn all_know(
    service: &Service,
    format: u32,
    cluster: &Item,
    cx: &CallContext,
) -> Result<bool> {
    let founders = number(cluster, "founders").map_or(0, u64::from);
    let mut others: BTreeSet<NodeId> = (1..=founders).map(NodeId).collect();
    for record in service.records(cx).all_nodes().await? {
        match record.state {
            stator_catalog::nodes::NodeState::Removed => others.remove(&record.id),
            _ => others.insert(record.id),
        };
    }
    others.remove(&service.own);
    let newest = join_all(others.into_iter().map(|other| newest_on(service, other))).await;
    Ok(newest.into_iter().all(|newest| newest.is_some_and(|newest| newest >= format)))
}

/// The newest format that the program on a node knows, if it answers.
async fn newest_on(service: &Service, other: NodeId) -> Option<u32> {
    let request = wire::ReplicaStatusRequest { groups: vec![CATALOG_GROUP.0] };
    let answer = service.router.peers.as_ref()?.replica_status(other, request, POLL_TIMEOUT).await;
    answer.ok().map(|answer| answer.newest_format.max(FIRST))
}
