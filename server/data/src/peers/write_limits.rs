//! The rates at which nodes accept writes while their merges lag (R89). Each batch of messages
//! carries that of its sender, and [`throttling`](crate::throttling) keeps to them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{OnceLock, Weak};

use stator_consensus::NodeId;
use stator_model::sync::Mutex;
use stator_replicas::Replica;
use tokio::time::Instant;

use super::full_nodes::REPORT_LIFETIME;

/// Returns the bytes per second that each other node may write to this one.
pub(crate) trait OwnLimit: Send + Sync {
    fn for_peers(&self) -> Option<u64>;
}

#[derive(Default)]
pub struct WriteLimits {
    pub(crate) own: OnceLock<Weak<dyn OwnLimit>>,
    /// The last limit of each node, and when it arrived.
    reports: Mutex<BTreeMap<NodeId, (Instant, u64)>>,
    /// Whether there are any reports. Every write checks this, and usually there are none.
    any: AtomicBool,
}

impl WriteLimits {
    pub(super) fn own(&self) -> Option<u64> {
        self.own.get()?.upgrade()?.for_peers()
    }

    /// Records the limit of a node, in bytes per second, or that it has none.
    pub fn update(&self, node: NodeId, limit: Option<u64>) {
        if limit.is_none() && !self.any.load(Ordering::Relaxed) {
            return;
        }
        let mut reports = self.reports.lock();
        reports.retain(|from, (at, _)| *from != node && at.elapsed() < REPORT_LIFETIME);
        reports.extend(limit.map(|limit| (node, (Instant::now(), limit))));
        self.any.store(!reports.is_empty(), Ordering::Relaxed);
    }

    /// The lowest limit of the other voters of a partition.
    pub(crate) fn of_voters(&self, replica: &Replica) -> Option<u64> {
        if !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let (configuration, reports) = (replica.configuration(), self.reports.lock());
        configuration.voters().filter_map(|voter| Some(reports.get(&voter.node)?.1)).min()
    }
}
