//! Facts that other nodes repeat in their batches of messages. A report expires, because its node
//! may have failed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::sync::Mutex;
use tokio::time::Instant;

/// How long a report stays valid. A node repeats it with every ping.
pub(super) const REPORT_LIFETIME: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Reports<T> {
    /// The last report of each node, and when it arrived.
    last: Mutex<BTreeMap<NodeId, (Instant, T)>>,
    /// False while `last` is empty, so that writes can skip its lock.
    any: AtomicBool,
}

impl<T> Default for Reports<T> {
    fn default() -> Self {
        Self { last: Mutex::default(), any: AtomicBool::new(false) }
    }
}

impl<T: Copy> Reports<T> {
    /// Replaces or clears the report of a node, and returns the previous one.
    pub(super) fn set(&self, node: NodeId, report: Option<T>) -> Option<T> {
        if report.is_none() && !self.any.load(Ordering::Relaxed) {
            return None;
        }
        let mut last = self.last.lock();
        let previous = match report {
            Some(report) => last.insert(node, (Instant::now(), report)),
            None => last.remove(&node),
        };
        self.any.store(!last.is_empty(), Ordering::Relaxed);
        previous.map(|(_, report)| report)
    }

    /// The reports that have not expired.
    pub(super) fn valid(&self) -> Vec<(NodeId, T)> {
        if !self.any.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let last = self.last.lock();
        let valid = last.iter().filter(|(_, (at, _))| at.elapsed() < REPORT_LIFETIME);
        valid.map(|(node, (_, report))| (*node, *report)).collect()
    }
}
