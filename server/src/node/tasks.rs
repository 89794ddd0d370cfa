//! The background tasks of a node.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::mpsc::UnboundedReceiver;

use super::Node;
use crate::catalog::replicas::ReplicaTask;
use crate::catalog::{format, reconcile_loop};
use crate::fatal::fatal_on_panic;
use crate::feeds::index_tables::IndexTask;
#[cfg(feature = "grpc")]
use crate::feeds::region_tables::RegionTask;
use crate::feeds::{sending, tombstones};
use crate::membership::{clocks, rounds};
use crate::replica_lifecycle::rebuild;
use crate::snapshots::send::{self, Order};
use crate::upkeep::{balance, changes, damage, disk_pace, expiry, reclaim};
use crate::verify;

impl Node {
    /// Starts the background tasks.
    pub(super) fn begin_tasks(&mut self, snapshot_orders: UnboundedReceiver<Order>) {
        let node = || self.inner.clone();
        let has_peers = self.inner.peers.is_some();
        let snapshots = send::run(node(), snapshot_orders);
        let mut tasks: Vec<(&'static str, BoxFuture<'static, ()>)> = vec![
            ("the sending of snapshots", snapshots.boxed()),
            ("the membership", rounds::run(node()).boxed()),
            ("the comparison of clocks", clocks::run(node()).boxed()),
            ("the format", format::run(node()).boxed()),
            ("the rebuild", rebuild::run(node()).boxed()),
            ("the search for damage", damage::run(node()).boxed()),
            ("the freeing of disk space", reclaim::run(node()).boxed()),
            ("the verification", verify::run(node()).boxed()),
            ("the trimming of changes", changes::run(node()).boxed()),
            ("the expiry of items", expiry::run(node()).boxed()),
            ("the removal of tombstones", tombstones::run(node()).boxed()),
            ("the feeds", sending::run(node()).boxed()),
            // These run on the node that leads the catalog.
            (
                "the control of replicas",
                reconcile_loop::run(node(), ReplicaTask::default()).boxed(),
            ),
            ("the control of indexes", reconcile_loop::run(node(), IndexTask).boxed()),
        ];
        if has_peers {
            #[cfg(feature = "grpc")]
            tasks.push((
                "the control of regions",
                reconcile_loop::run(node(), RegionTask::default()).boxed(),
            ));
            tasks.push(("the balance of leaders", balance::run(node()).boxed()));
            tasks.push(("the pace of the disk", disk_pace::run(node()).boxed()));
        }
        for (name, task) in tasks {
            self.until_stopped(name, task);
        }
    }

    /// Starts a task that is cancelled when the node stops. If it panics, the node fails.
    pub(super) fn until_stopped(
        &mut self,
        what: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let inner = self.inner.clone();
        self.tasks.push(tokio::spawn(fatal_on_panic(inner.state.fatal(), what, async move {
            tokio::select! {
                biased;
                () = task => {}
                () = inner.state.stopping() => {}
            }
        })));
    }

    /// Starts a task that ends by itself when the node stops. If it ends earlier, the node fails.
    #[cfg_attr(not(feature = "grpc"), allow(dead_code, reason = "only listeners use it"))]
    pub(super) fn while_serving(
        &mut self,
        what: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let inner = self.inner.clone();
        self.tasks.push(tokio::spawn(fatal_on_panic(inner.state.fatal(), what, async move {
            task.await;
            if !inner.state.is_stopping() {
                inner.state.fail(&format!("{what} ended"));
            }
        })));
    }
}
