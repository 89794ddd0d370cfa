//! Notices lost nodes and changed tables in time, for the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use stator_consensus::NodeId;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::serve::Service;
use stator_server_data::state::NodeState;

use crate::status::StatusReader;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A silent node is reported after this many checks. A single one may follow a pause of this node.
const LOST_AFTER: u32 = 3;
const CATALOG_TIMEOUT: Duration = Duration::from_secs(2);
/// The shortest pause between two reads of changed tables.
const TABLES_PAUSE: Duration = Duration::from_millis(20);

pub struct EventWatch {
    pub state: Arc<NodeState>,
    pub catalog: Arc<Catalog>,
    pub status: Arc<StatusReader>,
    pub service: Arc<Service>,
}

impl EventWatch {
    /// Runs until it is cancelled.
    pub async fn run(self) {
        join(self.watch_nodes(), self.watch_tables()).await;
    }

    async fn watch_nodes(&self) {
        let Some(peers) = &self.status.peers else { return };
        let mut silent_checks = BTreeMap::<NodeId, u32>::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // A starting node logs whom it waits for.
            for node in peers.nodes().into_iter().filter(|_| self.state.has_joined()) {
                let checks = silent_checks.entry(node).or_default();
                if self.status.is_silent(node) {
                    *checks = checks.saturating_add(1);
                    if *checks == LOST_AFTER {
                        self.status.events.warn(format!("node {node} is lost"));
                    }
                } else if std::mem::take(checks) >= LOST_AFTER {
                    self.status.events.info(format!("node {node} is back"));
                }
            }
        }
    }

    /// Reads the tables after each change. The regular reads would miss a table that lives briefly.
    async fn watch_tables(&self) {
        loop {
            self.catalog.tables.invalidated.notified().await;
            let cx = self.service.background_context(CATALOG_TIMEOUT);
            // The next regular read makes up for a failure.
            let _ = self.service.read_tables(&cx, |_| ()).await;
            tokio::time::sleep(TABLES_PAUSE).await;
        }
    }
}
