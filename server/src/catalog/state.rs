//! What this node knows about the catalog: its table, the cached records of other tables, and the cluster's format.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use stator_consensus::NodeId;
use stator_model::Result;
use tokio::sync::Notify;

use super::table::Table;
use super::table_cache::TableCache;
use crate::routing::unavailable;

/// The catalog, as this node knows it.
pub(crate) struct Catalog {
    /// The catalog's own table.
    pub(crate) table: Arc<Table>,
    /// The cached records of all tables except the catalog's own.
    pub(crate) tables: Arc<TableCache>,
    /// Notified after a write to the catalog on this node.
    pub(crate) changed: Notify,
    written_format: AtomicU32,
    required_format: AtomicU32,
}

impl Catalog {
    /// `nodes` are the nodes with replicas of the catalog.
    pub(crate) fn new(nodes: &[NodeId]) -> Self {
        Self {
            table: Arc::new(Table::catalog(nodes)),
            tables: Arc::default(),
            changed: Notify::new(),
            written_format: AtomicU32::new(0),
            required_format: AtomicU32::new(0),
        }
    }

    /// The nodes with replicas of the catalog, in order of their rank.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.table.partitions()[0].members.iter().map(|member| member.node)
    }

    /// How many nodes have created the cluster.
    pub(crate) fn founders(&self) -> usize {
        self.nodes().count()
    }

    /// The format that the cluster writes; 0 before this node has read it.
    pub(crate) fn written_format(&self) -> u32 {
        self.written_format.load(Ordering::Relaxed)
    }

    /// The format that a program must support to start in this cluster; 0 before this node has read it.
    pub(crate) fn required_format(&self) -> u32 {
        self.required_format.load(Ordering::Relaxed)
    }

    pub(super) fn set_formats(&self, written: u32, required: u32) {
        self.written_format.store(written, Ordering::Relaxed);
        self.required_format.store(required, Ordering::Relaxed);
    }

    /// Checks that all nodes support a format.
    ///
    /// # Errors
    /// `Unavailable` if the cluster still writes an older format, or if this node has not read the catalog yet.
    pub(crate) fn check_format(&self, format: u32) -> Result<()> {
        if self.written_format() < format {
            return Err(unavailable("The cluster is still starting: try again in a few seconds"));
        }
        Ok(())
    }
}
