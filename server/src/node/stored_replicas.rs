//! Resumes the work of the last run: the replicas in the data directory.

use stator_catalog::records::CATALOG_GROUP;
use stator_consensus::NodeId;
use stator_replicas::inventory::Inventory;
use stator_server_control::membership::own_id::NodeIdentity;
use stator_server_control::parts::NodeParts;

/// Starts the replicas, continues interrupted deletions, loads the other nodes, and creates the
/// catalog if this node is a founder.
pub(super) async fn resume(
    node: &NodeParts,
    identity: &NodeIdentity,
    inventory: Inventory,
    is_rebuilt: bool,
) -> Result<(), String> {
    node.lifecycle.resume(inventory, is_rebuilt);
    // Load the identities of the other nodes before they can connect, so that a node with a
    // replaced data directory is rejected.
    node.membership.load_nodes().map_err(|error| error.to_string())?;
    node.membership.merge_roster(identity.members.clone());
    if node.membership.must_meet() {
        return Ok(());
    }
    node.membership.create_catalog().await
}

/// Loads the other nodes before the replicas start. `members.toml` may lack some, and directories
/// of older versions do not have it.
pub(super) fn load_stored_nodes(
    node: &NodeParts,
    identity: &NodeIdentity,
    inventory: &Inventory,
) -> stator_model::Result<()> {
    if let Some(catalog) = inventory.start.iter().find(|found| found.spec.group == CATALOG_GROUP) {
        node.membership.load_nodes_from(&catalog.spec)?;
    }
    node.membership.merge_roster(identity.members.clone());
    Ok(())
}

/// Loads the addresses and identities of the founders.
pub(super) fn add_founders(node: &NodeParts, identity: &NodeIdentity) {
    if let Some(peers) = &node.peers {
        for member in &identity.catalog {
            let id = NodeId(member.node_id);
            peers.set_address(id, &member.address);
            if let Some(incarnation) = member.incarnation {
                peers.set_incarnation(id, incarnation);
            }
        }
    }
}
