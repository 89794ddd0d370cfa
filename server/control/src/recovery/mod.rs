//! Brings a node or a cluster back after it has lost data.
//!
//! ```text
//! damage     stops a node whose engine is damaged        stale        refuses an old data directory
//! rebuild    gets the engine's data from other nodes     data_loss    starts from one nevertheless
//! lost_quorum   removes nodes without which partitions have no quorum
//! ```

pub mod damage;
pub mod data_loss;
mod lost_quorum;
pub mod rebuild;
pub mod stale;

use std::sync::Arc;

use stator_consensus::NodeId;
use stator_replicas::Resources;
use stator_replicas::lifecycle::Lifecycle;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::config::NodeConfig;
use stator_server_data::dir::DataDir;
use stator_server_data::peers::Peers;
use stator_server_data::serve::Service;
use stator_server_data::state::NodeState;

use self::data_loss::logs::StoredLogs;
use crate::membership::Membership;
use crate::status::StatusReader;

/// Repairs this node's replicas and the cluster's partitions after a loss.
pub struct NodeRecovery {
    pub config: Arc<NodeConfig>,
    pub state: Arc<NodeState>,
    pub peers: Option<Arc<Peers>>,
    pub catalog: Arc<Catalog>,
    pub stored_logs: StoredLogs,
    pub status: Arc<StatusReader>,
    pub membership: Arc<Membership>,
    pub service: Arc<Service>,
    pub lifecycle: Arc<Lifecycle>,
    pub resources: Arc<Resources>,
    pub dir: Option<Arc<DataDir>>,
}

impl NodeRecovery {
    /// This node's id.
    fn id(&self) -> NodeId {
        self.resources.own
    }
}
