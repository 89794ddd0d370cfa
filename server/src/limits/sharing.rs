//! Exchanges the use of buckets with the catalog's leader. Without it, a node keeps its shares.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_proto::peer::v1::{BucketState, BucketUse, ShareBucketsRequest};

use super::buckets::Pools;
use super::{Limits, lock};

const REPORT_EVERY: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_millis(500);

impl Limits {
    /// Reports the buckets that are in use, until the node stops.
    pub(crate) async fn share(self: Arc<Self>) {
        let Some(peers) = &self.peers else { return self.prune().await };
        let own = peers.identity().node;
        loop {
            self.state.used.notified().await;
            let report = lock(&self.state.shares).report(self.clock.monotonic_ns());
            let states = match self.router.leader_of(CATALOG_GROUP) {
                Some(leader) if leader == own => self.settle(own, &report),
                Some(leader) => {
                    let request = ShareBucketsRequest { buckets: report.clone() };
                    peers.share_buckets(leader, request, TIMEOUT).await.unwrap_or_default().buckets
                }
                None => Vec::new(),
            };
            lock(&self.state.shares).adopt(&report, &states, self.clock.monotonic_ns());
            tokio::time::sleep(REPORT_EVERY).await;
        }
    }

    /// A node that is alone has whole buckets. Its reports only drop the unused ones.
    async fn prune(&self) {
        loop {
            self.state.used.notified().await;
            lock(&self.state.shares).report(self.clock.monotonic_ns());
            tokio::time::sleep(REPORT_EVERY).await;
        }
    }

    /// Answers a node's report. The answer is empty unless this node leads the catalog.
    pub(crate) fn settle(&self, from: NodeId, report: &[BucketUse]) -> Vec<BucketState> {
        let mut pools = lock(&self.state.pools);
        if !self.service.leads_catalog() {
            *pools = Pools::default();
            return Vec::new();
        }
        pools.settle(from, report, self.clock.monotonic_ns())
    }
}
