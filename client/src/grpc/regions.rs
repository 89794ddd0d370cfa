//! Manages the regions that a cluster knows: other clusters that can have replicas of its tables.

use std::time::Duration;

use stator_model::error::Result;
use stator_proto::v1;

use super::GrpcTransport;
use crate::endpoints::parse_endpoints;

/// The timeout for adding, removing and listing regions. It is long because the node may have to
/// call a distant cluster.
const TIMEOUT: Duration = Duration::from_secs(15);

impl GrpcTransport {
    /// Connects this cluster with the cluster of another region, so that tables can be in both.
    /// `endpoints` are those of the other cluster. One is enough.
    ///
    /// # Errors
    /// `ValidationException` if the other cluster has another region name, `UnavailableException`
    /// if it does not answer.
    pub async fn add_region(
        &self,
        region_name: &str,
        endpoints: &[String],
    ) -> Result<v1::RegionDescription> {
        let region_name = region_name.to_owned();
        let endpoints = endpoints.iter().flat_map(|given| parse_endpoints(given)).collect();
        let request = v1::AddRegionRequest { region_name, endpoints };
        Ok(self.shared.rpc(TIMEOUT).send(request).await?.region.unwrap_or_default())
    }

    /// Removes a region from this cluster. If `is_lost` is true, the region is lost for good:
    /// tables that are in it continue without it, and writes that were not replicated from there
    /// are lost.
    ///
    /// # Errors
    /// `ResourceInUseException` if tables are in the region and `is_lost` is false.
    pub async fn remove_region(&self, region_name: &str, is_lost: bool) -> Result<()> {
        let request = v1::RemoveRegionRequest { region_name: region_name.to_owned(), is_lost };
        self.shared.rpc(TIMEOUT).send(request).await.map(drop)
    }

    /// Lists the known regions. The cluster's own region is included if there are others.
    ///
    /// # Errors
    /// `UnavailableException` if no node answers.
    pub async fn regions(&self) -> Result<Vec<v1::RegionDescription>> {
        Ok(self.shared.rpc(TIMEOUT).send(v1::ListRegionsRequest {}).await?.regions)
    }
}
