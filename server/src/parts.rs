//! The parts of a running node.

use std::sync::Arc;

use stator_consensus::NodeId;
use stator_replicas::Resources;
use stator_replicas::lifecycle::Lifecycle;
use stator_replicas::wiring::LoopHandles;
use tokio::sync::Notify;

use crate::admission::Admission;
use crate::backups::Backups;
use crate::catalog::state::Catalog;
use crate::clock::Clock;
use crate::clock::cluster::ClusterClock;
use crate::config::NodeConfig;
use crate::dir::DataDir;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::recovery::NodeRecovery;
use crate::regions::Regions;
use crate::routing::Router;
use crate::serve::Service;
use crate::snapshots::ReceivedSnapshots;
use crate::state::NodeState;
use crate::status::StatusReader;
use crate::tables::TableOperations;
use crate::telemetry::{RequestIds, SlowLog};
use crate::verify::Verify;

/// The parts of a node, for its listeners and its start. Each part owns its state, and holds the
/// other parts that it needs.
pub(crate) struct NodeParts {
    pub(crate) config: Arc<NodeConfig>,
    #[cfg(feature = "server")]
    pub(crate) verifier: Arc<crate::signature::Verifier>,
    #[cfg(feature = "server")]
    pub(crate) access: Arc<crate::access::AccessControl>,
    #[cfg(not(feature = "server"))]
    pub(crate) access: crate::security::NoAccessControl,
    #[cfg(feature = "server")]
    pub(crate) limits: Arc<crate::limits::Limits>,
    #[cfg(feature = "server")]
    pub(crate) activity: Arc<crate::activity::Activity>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) time: Arc<ClusterClock>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) router: Arc<Router>,
    /// Notified when a read finds damaged data.
    pub(crate) damage_found: Arc<Notify>,
    pub(crate) state: Arc<NodeState>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) request_ids: RequestIds,
    pub(crate) slow_log: SlowLog,
    /// The other nodes. `None` for an embedded database.
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) service: Arc<Service>,
    pub(crate) tables: Arc<TableOperations>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) verify: Arc<Verify>,
    pub(crate) snapshots: ReceivedSnapshots,
    pub(crate) loops: LoopHandles,
    pub(crate) recovery: Arc<NodeRecovery>,
    pub(crate) regions: Arc<Regions>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) resources: Arc<Resources>,
    pub(crate) dir: Option<Arc<DataDir>>,
}

impl NodeParts {
    /// This node's id.
    pub(crate) fn id(&self) -> NodeId {
        self.resources.own
    }
}
