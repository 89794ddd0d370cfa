//! Exchanges the use of buckets with the catalog's leader. Without it, a node keeps its shares.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_proto::peer::v1::{BucketState, BucketUse, ShareBucketsRequest};

use super::Limits;
use super::buckets::Pools;

const REPORT_EVERY: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_millis(500);

impl Limits {
    /// Reports the buckets that are in use, until the node stops.
    pub(super) async fn share(self: Arc<Self>) {
        loop {
            self.used.notified().await;
            let report = self.shares.lock().report(self.service.clock.monotonic_ns());
            // A node that is alone has whole buckets. Its reports only drop the unused ones.
            if let Some(peers) = &self.router.peers
                && let Some(leader) = self.router.leader_of(CATALOG_GROUP)
            {
                let states = if leader == self.router.own {
                    self.settle(leader, &report)
                } else {
                    let request = ShareBucketsRequest { buckets: report.clone() };
                    peers.share_buckets(leader, request, TIMEOUT).await.unwrap_or_default().buckets
                };
                self.shares.lock().adopt(&report, &states, self.service.clock.monotonic_ns());
            }
            tokio::time::sleep(REPORT_EVERY).await;
        }
    }

    /// Answers a node's report. The answer is empty unless this node leads the catalog.
    pub fn settle(&self, from: NodeId, report: &[BucketUse]) -> Vec<BucketState> {
        let mut pools = self.pools.lock();
        if !self.service.leads_catalog() {
            *pools = Pools::default();
            return Vec::new();
        }
        pools.settle(from, report, self.service.clock.monotonic_ns())
    }
}
