//! Serves the admin port.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_server_control::entry::Entry;
use stator_server_control::parts::NodeParts;
use stator_server_control::status::copies::count_copies;
use tokio::net::TcpListener;
use tokio::sync::Notify;

use super::gauges::gather;
use crate::admin::{AdminSource, KnownHosts, run_with};

/// The timeout for asking the other nodes about their replicas, for the metrics.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest pause between two counts of the cluster's replicas.
const COUNT_PAUSE: Duration = Duration::from_secs(1);
/// The pause is at least this many times as long as the count before it.
const PAUSE_FACTOR: u32 = 10;

struct Source {
    node: Arc<NodeParts>,
    scraped: Notify,
}

impl Source {
    /// Counts the cluster's replicas after each metrics scrape; the next scrape reports the result.
    /// So a scrape never waits for other nodes, and a node that is not scraped never asks them.
    async fn count_copies_after_scrapes(&self) {
        let NodeParts { clock, service, membership, metrics, .. } = &*self.node;
        loop {
            self.scraped.notified().await;
            let begun = tokio::time::Instant::now();
            let cx = service.background_context(COUNT_TIMEOUT);
            let cluster = membership.cluster_state(&cx).await;
            if let Ok(records) = &cluster.records {
                let tables = records.tables.values().filter(|it| it.settings.index_of.is_none());
                let sizes: Vec<_> = tables.map(|it| (&*it.name, cluster.size_of(it))).collect();
                metrics.cluster.tables(&sizes);
                let all: Vec<_> = records.tables.values().collect();
                metrics.cluster.splits(&all);
            }
            metrics.copies(count_copies(&cluster), clock.wall_ms());
            // Every node reports all its replicas for a count, so large clusters count less often.
            tokio::time::sleep(COUNT_PAUSE.max(PAUSE_FACTOR * begun.elapsed())).await;
        }
    }
}

impl AdminSource for Source {
    fn ready(&self) -> Result<(), Vec<String>> {
        let reasons = self.node.unready();
        if reasons.is_empty() { Ok(()) } else { Err(reasons) }
    }

    fn gather(&self) {
        self.scraped.notify_one();
        gather(&self.node);
    }
}

/// Serves the admin port until the node stops.
pub fn serve_admin(
    node: Arc<NodeParts>,
    entry: Arc<Entry>,
    listener: TcpListener,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let routes = crate::console::router(entry).merge(super::may_stop::router(node.clone()));
        let parts = Some((node.access.clone(), routes));
        let hosts = KnownHosts::of(&node.config);
        let (stopping, metrics) = (node.clone(), node.metrics.clone());
        let shutdown = async move { stopping.state.stopping().await };
        let source = Arc::new(Source { node, scraped: Notify::new() });
        let served = tokio::select! {
            biased;
            served = run_with(parts, hosts, listener, source.clone(), metrics, shutdown) => served,
            () = source.count_copies_after_scrapes() => Ok(()),
        };
        if let Err(error) = served {
            tracing::error!(%error, "the admin port failed");
        }
    })
}
