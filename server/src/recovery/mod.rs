//! Brings a node or a cluster back after it has lost data.
//!
//! ```text
//! damage     stops a node whose engine is damaged        stale        refuses an old data directory
//! rebuild    gets the engine's data from other nodes     data_loss    starts from one nevertheless
//! lost_quorum   removes nodes without which partitions have no quorum
//! ```

pub(crate) mod damage;
pub(crate) mod data_loss;
mod lost_quorum;
pub(crate) mod rebuild;
pub(crate) mod stale;

use std::sync::Arc;

use stator_consensus::NodeId;
use stator_replicas::Resources;
use stator_replicas::lifecycle::Lifecycle;

use self::data_loss::logs::StoredLogs;
use crate::catalog::state::Catalog;
use crate::config::NodeConfig;
use crate::dir::DataDir;
use crate::membership::Membership;
use crate::peers::Peers;
use crate::serve::Service;
use crate::state::NodeState;
use crate::status::StatusReader;

/// Repairs this node's replicas and the cluster's partitions after a loss.
pub(crate) struct NodeRecovery {
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) state: Arc<NodeState>,
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) stored_logs: StoredLogs,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) service: Arc<Service>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) resources: Arc<Resources>,
    pub(crate) dir: Option<Arc<DataDir>>,
}

impl NodeRecovery {
    /// This node's id.
    fn id(&self) -> NodeId {
        self.resources.own
    }
}
