//! Raises an older directory together with the other members, before the log and the engine open.
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

use std::sync::Arc;

use futures::FutureExt as _;
use stator_replicas::disk_space::make_room_to_open;
use stator_server_base::config::NodeConfig;
use stator_server_base::dir::{DataDir, UpgradeStep};
use stator_server_base::errors::{StartError, refused};
use stator_server_control::membership::own_id::NodeIdentity;
use stator_server_control::upgrade::directory::DirectoryUpgrade;
use stator_server_data::identity::Security;
use stator_server_data::peers::introduction::OwnIdentity;
use stator_server_protocols::admin::starting::serve_upgrade_step;
use tokio::sync::watch;

use super::discovery::answer_checks;
use super::sockets::Sockets;

/// Raises the directory to the floor, and answers on the node's ports meanwhile.
pub(super) async fn raise_directory(
    config: &NodeConfig,
    mut sockets: Sockets,
    dir: &DataDir,
    identity: &NodeIdentity,
    security: Option<Arc<Security>>,
) -> Result<Sockets, StartError> {
    let (stored, step) = (dir.identity(), dir.upgrade_step().map_err(refused)?);
    if step == UpgradeStep::Done {
        return Ok(sockets);
    }
    make_room_to_open(dir.path(), config.min_free.bytes());
    let mut others = identity.members.others(identity.own.0, &identity.catalog);
    // Version 0.1.0 stores no roster, and only three founders.
    if identity.members.nodes.is_empty() {
        let founders = (1..).zip(config.initial_nodes.iter().map(String::as_str));
        others.extend(founders.filter(|(node, _)| *node != identity.own.0));
    }
    for (node, address) in &mut others {
        *address = config.peer_address(*node).unwrap_or(address);
    }
    let Some(cluster_id) = stored.cluster_id.as_deref().filter(|_| !others.is_empty()) else {
        return dir.finish_upgrade().map(|()| sockets).map_err(refused);
    };
    answer_checks(&mut sockets, security.clone()).map_err(refused)?;
    let (step, shown_step) = watch::channel(step);
    let own = OwnIdentity::new(identity.own, stored.incarnation, &[]);
    let dialer = &Security::dialer(security.as_ref(), None);
    let without = &config.upgrade_without;
    let upgrade = DirectoryUpgrade { dir, own, cluster_id, others, without, dialer, step };

    let mut result = Ok(());
    let run = async { result = upgrade.run().await }.boxed();
    let node = (cluster_id.to_owned(), identity.own);
    let serve = |listener| serve_upgrade_step(listener, security, node, shown_step, run);
    let sockets = sockets.lend_listener(serve).await;
    result.and(sockets)
}
