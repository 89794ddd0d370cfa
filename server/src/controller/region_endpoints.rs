//! Keeps the endpoints of other regions current, so that replication continues when their nodes are
//! replaced.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stator_catalog::client::CatalogTransport as _;
use stator_catalog::regions::RegionRecord;
use stator_catalog::requests::{self, held};
use stator_model::Result;
use stator_proto::v1;

use super::ReconcileTask;
use crate::regions::links::RemoteNode;
use crate::regions::{ENDPOINTS_MAX, Regions, record_of};
use crate::serve::Service;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Asks each other region for its nodes. Runs on the node that leads the catalog.
pub(crate) struct EndpointTask {
    pub(crate) regions: Arc<Regions>,
    pub(crate) service: Arc<Service>,
}

impl ReconcileTask for EndpointTask {
    const NAME: &'static str = "endpoints of regions";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECHECK_INTERVAL: Duration = Duration::ZERO;

    async fn step(&mut self) -> Result<bool> {
        let regions =
            self.regions.region_records(&self.service.background_context(TIMEOUT)).await?;
        let others = regions.into_iter().filter(|region| !region.is_own);
        join_all(others.map(|region| self.refresh(region)))
            .await
            .into_iter()
            .collect::<Result<()>>()?;
        Ok(true)
    }
}

impl EndpointTask {
    /// Stores the region's endpoints again if it has a new node.
    async fn refresh(&self, region: RegionRecord) -> Result<()> {
        let Some(current) = self.nodes_of(&region, &region.endpoints).await else { return Ok(()) };
        if current.iter().all(|endpoint| region.endpoints.contains(endpoint)) {
            return Ok(());
        }
        // An endpoint that is not a node's own address may be the only way to reach the region. It
        // stays first while it answers.
        let others = region.endpoints.iter().filter(|endpoint| !current.contains(endpoint));
        let answering = join_all(others.map(|endpoint| async {
            self.nodes_of(&region, std::slice::from_ref(endpoint)).await.map(|_| endpoint.clone())
        }));
        let kept = answering.await.into_iter().flatten().take(ENDPOINTS_MAX);
        let region = RegionRecord { endpoints: kept.chain(current).collect(), ..region.clone() };
        let records = self.service.records(&self.service.background_context(TIMEOUT));
        held(records.0.put(requests::replace_region(&region)).await).map(drop)
    }

    /// The endpoints of a region's nodes, if one of `endpoints` answers as that region.
    async fn nodes_of(&self, region: &RegionRecord, endpoints: &[String]) -> Option<Vec<String>> {
        let request = v1::ListRegionsRequest {};
        let reply = self.regions.links.call(
            &region.name,
            endpoints,
            TIMEOUT,
            request,
            RemoteNode::list_regions,
        );
        let own = reply.await.ok()?.answer.regions.into_iter().find(|it| it.is_own)?;
        record_of(own).ok().filter(|it| it.cluster_id == region.cluster_id).map(|it| it.endpoints)
    }
}
