//! Calls an address without knowing which node it belongs to.

use stator_catalog::records::CATALOG_GROUP;
use stator_machine::socket::Dialer;
use stator_proto::peer::v1 as wire;

use super::grpc::{Client, Credentials, connect};
use super::introduction::{OTHER_CLUSTER, OwnIdentity};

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
