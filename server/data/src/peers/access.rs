//! The calls between nodes about access keys, TLS and rate limits.

use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_machine::socket::Dialer;
use stator_proto::peer::v1 as wire;

use super::grpc::connect;
use super::{CallFailure, Peers};

impl Peers {
    /// Makes a node adopt a change of keys, certificates or settings.
    pub async fn refresh_access(
        &self,
        node: NodeId,
        request: wire::RefreshAccessRequest,
        timeout: Duration,
    ) -> Result<wire::RefreshAccessResponse, CallFailure> {
        self.call(node, timeout, |client| client.refresh_access(request)).await
    }

    /// Reports the use of buckets to the catalog's leader.
    pub async fn share_buckets(
        &self,
        node: NodeId,
        request: wire::ShareBucketsRequest,
        timeout: Duration,
    ) -> Result<wire::ShareBucketsResponse, CallFailure> {
        self.call(node, timeout, |client| client.share_buckets(request)).await
    }

    /// Asks a node for its state, on a new connection from `dialer`.
    pub async fn report_through(
        &self,
        node: NodeId,
        dialer: &Dialer,
    ) -> Result<wire::ReplicaStatusResponse, String> {
        let address = self.connect_address(node).ok_or("its address is unknown")?;
        let client = self.client_on(node, connect(&address, dialer).await?);
        let request = wire::ReplicaStatusRequest { groups: vec![CATALOG_GROUP.0] };
        client.replica_status(request).await.map_err(|failed| failed.message)
    }
}
