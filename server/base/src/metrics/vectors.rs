//! The metrics of vector indexes.

use prometheus_client::metrics::counter::Counter;
use stator_replicas::vectors::{SearchMethod, VectorUsage};

use super::Level;
use super::registration::Registration;

/// Counts searches, and shows the state of this node's graphs.
pub struct VectorMetrics {
    /// In the order of [`SearchMethod`].
    searches: [Counter; 3],
    memory: Level,
    unindexed: Level,
    over_budget: Level,
}

impl VectorMetrics {
    pub(super) fn register(t: &mut Registration<'_>) -> Self {
        let help = "Searches of a partition of a vector index: by a graph, exactly in memory, or by a scan of the engine";
        Self {
            searches: t.labelled("vector_searches", help, "method", ["graph", "exact", "scan"]),
            memory: t.bytes("vector_memory", "Memory of vectors and their graphs"),
            unindexed: t.level(
                "vector_unindexed_entries",
                "Entries of vector indexes that this node has yet to load, link or unlink",
            ),
            over_budget: t.level(
                "vector_over_budget_entries",
                "Entries of vector indexes that do not fit in this node's memory for vectors",
            ),
        }
    }

    #[doc(hidden)]
    pub fn count_search(&self, method: SearchMethod) {
        self.searches[method as usize].inc();
    }

    pub fn set(&self, usage: VectorUsage) {
        self.memory.set(usage.bytes);
        self.unindexed.set(usage.unindexed);
        self.over_budget.set(usage.over_budget);
    }
}
