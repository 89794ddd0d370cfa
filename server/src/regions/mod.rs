//! A region is a cluster that shares tables with this one. Clients never wait for another region:
//! they read and write a table as if it were in this region only.
//!
//! - `operations` connects clusters. [`updates`] adds regions to tables and removes them.
//! - `plan` and `run` do what a table's list of regions asks for.
//! - [`links`] has the connections to other clusters, and `endpoints` follows their nodes.

mod endpoints;
pub(crate) mod links;
mod operations;
mod plan;
mod run;
pub(crate) mod updates;

use std::sync::Arc;

use self::endpoints::EndpointJob;
use self::links::Links;
use self::run::RegionJob;
use crate::catalog::state::Catalog;
use crate::clock::Clock;
use crate::config::NodeConfig;
use crate::jobs::{Runner, Task};
use crate::peers::Peers;
use crate::serve::Service;
use crate::status::StatusReader;

/// The other regions of this cluster.
pub(crate) struct Regions {
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) peers: Option<Arc<Peers>>,
    pub(crate) links: Links,
    pub(crate) service: Arc<Service>,
}

impl Regions {
    pub(crate) fn tasks(self: &Arc<Self>, jobs: &Runner, status: Arc<StatusReader>) -> [Task; 2] {
        [
            jobs.task("the control of regions", RegionJob { regions: self.clone(), status }),
            jobs.task("the endpoints of regions", EndpointJob(self.clone())),
        ]
    }
}
