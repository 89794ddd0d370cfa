//! Keeps a node a member of its cluster.
//!
//! In regular rounds, a node agrees on the cluster's id, stores its own record in the catalog, reads the records of the other nodes, and creates the
//! replicas that were assigned to it while it was down.

use std::sync::Arc;
use std::time::Duration;

use stator_model::api::{Query, QueryAnswer};
use stator_model::{Error, Result};
use stator_storage::partition::query;
use tokio::time::Instant;

use super::founding;
use crate::catalog::records::{CATALOG_GROUP, NodeRecord, catalog_schema, record_key};
use crate::context::CallContext;
use crate::node::Inner;
use crate::status::cluster::address_of;

/// How long one round may take, and the pause between two rounds.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);
const ROUND_PAUSE: Duration = Duration::from_secs(3);
/// The shortest pause before the next round, if an unknown node has called.
const UNKNOWN_CALLER_PAUSE: Duration = Duration::from_millis(250);
/// The pause after a round that failed.
const FAILED_PAUSE: Duration = Duration::from_millis(50);
/// How often to log that this node waits for others.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is cancelled.
pub(crate) async fn run(node: Arc<Inner>) {
    if let Err(why) = founding::create_catalog_with_founders(&node).await {
        node.state.fail(&why);
        return;
    }
    let mut logged = None;
    loop {
        if node.peers.as_ref().is_some_and(|peers| peers.is_id_taken()) {
            node.state.fail(&known_by_another_directory(&node));
            return;
        }
        let cx = node.background_context(ROUND_TIMEOUT);
        let pause = match round(&node, &cx).await {
            Ok(()) => {
                if node.state.join() {
                    tracing::info!(
                        node = node.own.0,
                        address = node.record.address,
                        "connected to the catalog"
                    );
                }
                ROUND_PAUSE
            }
            Err(error) => {
                tracing::debug!(%error, "the catalog could not be reached");
                let is_due = |logged: Instant| logged.elapsed() >= LOG_INTERVAL;
                if !node.state.has_joined() && logged.is_none_or(is_due) {
                    let others = catalog_addresses(&node);
                    tracing::info!(?others, "waiting for a majority of the catalog's nodes");
                    logged = Some(Instant::now());
                }
                FAILED_PAUSE
            }
        };
        tokio::time::sleep(pause.min(UNKNOWN_CALLER_PAUSE)).await;
        tokio::select! {
            biased;
            () = tokio::time::sleep(pause.saturating_sub(UNKNOWN_CALLER_PAUSE)) => {}
            () = unknown_caller(&node) => {}
        }
    }
}

/// Resolves when an unknown node has called: the catalog may know it.
async fn unknown_caller(node: &Inner) {
    match &node.peers {
        Some(peers) => peers.unknown_callers.notified().await,
        None => std::future::pending().await,
    }
}

async fn round(node: &Inner, cx: &CallContext) -> Result<()> {
    founding::agree_on_cluster(node, cx).await?;
    store_own_record(node, cx).await?;
    if let Some(peers) = &node.peers {
        for record in node.service.records(cx).nodes().await? {
            peers.set_address(record.id, &record.address);
            peers.set_incarnation(record.id, record.incarnation);
        }
        if let Err(error) = founding::store_identities(node, None) {
            tracing::warn!(%error, "cannot store the identities of the catalog's nodes");
        }
    }
    node.lifecycle.create_missed_replicas(&node.service.records(cx).tables().await?).await;
    Ok(())
}

/// Stores the record of this node in the catalog. A node with the same id and another data directory is another node, and must not vote for it (R8).
async fn store_own_record(node: &Inner, cx: &CallContext) -> Result<()> {
    let own = &node.record;
    let known = node.service.records(cx).get(record_key("node", &own.id.to_string())).await?;
    let known = known.map(|item| NodeRecord::from_item(&item)).transpose()?;
    if let Some(known) = &known
        && known.incarnation != own.incarnation
    {
        let what = known_by_another_directory(node);
        node.state.fail(&what);
        return Err(Error::internal(what));
    }
    if known.as_ref() != Some(own) {
        node.service.records(cx).put(&own.to_item()).await?;
    }
    Ok(())
}

/// The error for a node whose id belongs to another data directory. There may be no cluster yet.
pub(super) fn known_by_another_directory(node: &Inner) -> String {
    let is_member = node.dir.as_ref().is_some_and(|dir| dir.identity().cluster_id.is_some());
    let advice = if is_member {
        ""
    } else {
        ". Only if the cluster never contained data, delete the data directories of all nodes and start them again"
    };
    format!(
        "node {} had another data directory before: start it with that one. If it is lost, see \"A node is lost for \
         good\" in docs/operations/recovery.md. Do not delete the data directories of the other nodes: they have the \
         data{advice}",
        node.own
    )
}

/// The addresses of the other nodes with replicas of the catalog.
fn catalog_addresses(node: &Inner) -> Vec<String> {
    let others = node.catalog.nodes().filter(|id| *id != node.own);
    others.filter_map(|id| address_of(node, id)).collect()
}

/// Loads the other nodes from the local replica of the catalog. A node that has lost its data directory must not be accepted with its old id,
/// even before the catalog has a leader (R8). `node.toml` contains only the nodes with replicas of the catalog.
pub(crate) fn load_nodes(node: &Inner) -> Result<()> {
    let (Some(peers), Some(replica)) = (&node.peers, node.replicas.get(CATALOG_GROUP)) else {
        return Ok(());
    };
    let request = Query {
        key_condition_expression: "kind = :kind".into(),
        expression_attribute_values: [(":kind".to_owned(), "node".into())].into(),
        ..Query::default()
    };
    let prepared = request.prepare(&catalog_schema())?;
    let page = query(node.engine.as_ref(), &replica.spec, &prepared, &mut || false);
    let page = page.map_err(|error| Error::internal(format!("{error:?}")))?;
    for item in QueryAnswer::from(page).items {
        let record = NodeRecord::from_item(&item.decode()?)?;
        peers.set_address(record.id, &record.address);
        peers.set_incarnation(record.id, record.incarnation);
    }
    Ok(())
}
