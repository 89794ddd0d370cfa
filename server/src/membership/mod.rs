//! Which nodes belong to the cluster.
//!
//! ```text
//! founding     creates a cluster                    identity      determines a node's id at its start
//! joining      adds nodes                           join_check    refuses `--join` for another cluster
//! operations   drains and removes nodes             rounds        keeps a node a member
//! roster       tracks all nodes and the catalog     addresses     finds nodes that have moved
//! format       raises the cluster's format          clocks        warns about wrong clocks
//! description  describes the cluster and its routes
//! ```

mod addresses;
pub(crate) mod clocks;
pub(crate) mod description;
mod format;
pub(crate) mod founding;
pub(crate) mod identity;
pub(crate) mod join_check;
pub(crate) mod joining;
pub(crate) mod operations;
pub(crate) mod roster;
pub(crate) mod rounds;

use std::sync::Arc;

use stator_catalog::records::NodeRecord;
use stator_consensus::NodeId;
use stator_replicas::Resources;
use stator_replicas::lifecycle::Lifecycle;

use crate::catalog::state::Catalog;
use crate::clock::cluster::ClusterClock;
use crate::config::NodeConfig;
use crate::dir::DataDir;
use crate::peers::Peers;
use crate::routing::Router;
use crate::serve::Service;
use crate::state::NodeState;
use crate::status::StatusReader;

/// The advice for a node that cannot continue with its data directory, and whose data other nodes
/// have.
pub(crate) const JOIN_AGAIN: &str =
    "start the node with an empty --data-dir and with --join ADDRESS instead of --initial-nodes";

/// This node's membership in its cluster.
pub(crate) struct Membership {
    /// This node's record for the catalog.
    pub(crate) record: NodeRecord,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) time: Arc<ClusterClock>,
    pub(crate) state: Arc<NodeState>,
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) router: Arc<Router>,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) service: Arc<Service>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) resources: Arc<Resources>,
    pub(crate) dir: Option<Arc<DataDir>>,
    pub(crate) roster: roster::Roster,
}

impl Membership {
    /// The URL of a node, if it is known.
    pub(crate) fn endpoint_of(&self, id: NodeId) -> Option<String> {
        self.address_of(id).map(|address| format!("http://{address}"))
    }

    /// The address of a node, if it is known.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        if id == self.record.id {
            Some(self.record.address.clone())
        } else {
            self.peers.as_ref()?.address(id)
        }
    }
}
