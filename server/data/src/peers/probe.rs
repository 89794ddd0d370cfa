//! Calls an address without knowing which node it belongs to.

use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_machine::socket::Dialer;
use stator_proto::peer::v1 as wire;

use super::grpc::{Client, Credentials, connect};
use super::introduction::{NOT_A_MEMBER, OTHER_CLUSTER, OwnIdentity};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether the node at `address` belongs to any cluster.
///
/// The call names a cluster and a node that cannot exist. A member rejects the cluster, and any
/// other node with the same `founders` rejects the node.
///
/// # Errors
/// The node gives neither answer.
pub async fn has_cluster(
    address: &str,
    founders: &[String],
    dialer: &Dialer,
) -> Result<bool, String> {
    let credentials = Credentials::new(&OwnIdentity::new(NodeId(0), 0, founders), Some("none"));
    let call = async {
        let client = Client::new(connect(address, dialer).await?, credentials);
        let request = wire::ReplicaStatusRequest { groups: vec![CATALOG_GROUP.0] };
        let Err(failed) = client.replica_status(request).await else {
            return Err(format!("{address} does not answer as a node"));
        };
        match failed.refusal.as_deref() {
            Some(OTHER_CLUSTER) => Ok(true),
            Some(NOT_A_MEMBER) => Ok(false),
            _ => Err(format!("{address}: {}", failed.message)),
        }
    };
    let answer = tokio::time::timeout(PROBE_TIMEOUT, call).await;
    answer.unwrap_or_else(|_| Err(format!("{address}: no answer in time")))
}

/// Whether the node at `address` belongs to this cluster. `None` if that is unknown.
///
/// Each node checks the cluster of a caller, so the answer needs no quorum and waits for no third
/// node.
pub async fn is_same_cluster(
    address: &str,
    own: &OwnIdentity,
    cluster_id: &str,
    dialer: &Dialer,
) -> Option<bool> {
    let channel = connect(address, dialer).await.ok()?;
    let client = Client::new(channel, Credentials::new(own, Some(cluster_id)));
    let request = wire::ReplicaStatusRequest { groups: vec![CATALOG_GROUP.0] };
    match client.replica_status(request).await {
        Ok(_) => Some(true),
        Err(failed) => (failed.refusal.as_deref() == Some(OTHER_CLUSTER)).then_some(false),
    }
}

/// The roster of the node at `address`. `None` if it does not answer as a member of this cluster.
pub async fn describe_members_at(
    address: &str,
    own: &OwnIdentity,
    cluster_id: &str,
    request: wire::DescribeMembersRequest,
    dialer: &Dialer,
) -> Option<wire::ClusterMembers> {
    let channel = connect(address, dialer).await.ok()?;
    let client = Client::new(channel, Credentials::new(own, Some(cluster_id)));
    client.describe_members(request).await.ok()
}
