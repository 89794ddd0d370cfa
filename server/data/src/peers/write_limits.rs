//! The rates at which nodes accept writes while their merges lag (R89). Each batch of messages
//! carries that of its sender, and [`throttling`](crate::throttling) keeps to them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{OnceLock, Weak};

use stator_consensus::NodeId;
use stator_model::sync::Mutex;
use stator_proto::peer::v1::{MessageBatch, MessageClass};
use stator_replicas::Replica;
use tokio::time::Instant;

use super::full_nodes::REPORT_LIFETIME;

/// Returns the bytes per second that each writing node may write to this one.
pub(crate) trait OwnLimit: Send + Sync {
    fn for_peers(&self) -> Option<u64>;
}

#[derive(Default)]
pub struct WriteLimits {
    pub(crate) own: OnceLock<Weak<dyn OwnLimit>>,
    /// The last limit of each node, and when it arrived.
    reports: Mutex<BTreeMap<NodeId, (Instant, u64)>>,
    /// False while `reports` is empty, so that writes can skip its lock.
    any: AtomicBool,
    /// When each node last sent entries, while this node had a limit.
    writers: Mutex<BTreeMap<NodeId, Instant>>,
}

impl WriteLimits {
    pub(super) fn own(&self) -> Option<u64> {
        self.own.get()?.upgrade()?.for_peers()
    }

    /// The number of other nodes that share this node's limit.
    pub(crate) fn writer_count(&self) -> u64 {
        let mut writers = self.writers.lock();
        writers.retain(|_, at| at.elapsed() < REPORT_LIFETIME);
        writers.len() as u64
    }

    /// Records the limit in a node's batch, and whether that node writes to this one.
    pub fn update(&self, node: NodeId, batch: &MessageBatch) {
        let has_entries =
            batch.messages.iter().any(|it| it.message_class() == MessageClass::Entries);
        if has_entries && self.own().is_some() {
            self.writers.lock().insert(node, Instant::now());
        }
        let limit = batch.write_limit;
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
