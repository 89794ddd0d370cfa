//! Notices lost nodes and changed tables in time, for the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use stator_consensus::NodeId;

use crate::membership::Membership;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A silent node is reported after this many checks. A single one may follow a pause of this node.
const LOST_AFTER: u32 = 3;
const CATALOG_TIMEOUT: Duration = Duration::from_secs(2);
/// The shortest pause between two reads of changed tables.
const TABLES_PAUSE: Duration = Duration::from_millis(20);

/// Runs until it is cancelled.
pub(super) async fn run(node: Arc<Membership>) {
    join(watch_nodes(&node), watch_tables(&node)).await;
}

async fn watch_nodes(Membership { state, status, .. }: &Membership) {
    let Some(peers) = &status.peers else { return };
    let mut silent_checks = BTreeMap::<NodeId, u32>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A starting node logs whom it waits for.
        for node in peers.nodes().into_iter().filter(|_| state.has_joined()) {
            let checks = silent_checks.entry(node).or_default();
            if status.is_silent(node) {
                *checks = checks.saturating_add(1);
                if *checks == LOST_AFTER {
                    status.events.warn(format!("node {node} is lost"));
                }
            } else if std::mem::take(checks) >= LOST_AFTER {
                status.events.info(format!("node {node} is back"));
            }
        }
    }
}

/// Reads the tables after each change. The regular reads would miss a table that lives briefly.
async fn watch_tables(Membership { catalog, service, .. }: &Membership) {
    loop {
        catalog.tables.invalidated.notified().await;
        let cx = service.background_context(CATALOG_TIMEOUT);
        // The next regular read makes up for a failure.
        let _ = service.read_tables(&cx, |_| ()).await;
        tokio::time::sleep(TABLES_PAUSE).await;
    }
}
