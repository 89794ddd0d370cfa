//! The background tasks of a node.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_replicas::runtime::until;
use stator_replicas::snapshots::outgoing::{self, Order};
use stator_replicas::upkeep::Upkeep;
use stator_replicas::upkeep::changes::ChangeRetention;
use tokio::sync::mpsc::UnboundedReceiver;

use super::Node;
use crate::catalog::replicas::ReplicaTask;
use crate::catalog::{format, reconcile_loop};
use crate::feeds::FeedRoutes;
use crate::feeds::index_tables::IndexTask;
#[cfg(feature = "grpc")]
use crate::feeds::region_tables::RegionTask;
use crate::membership::{clocks, rounds};
use crate::node::rebuild;
use crate::runtime::fatal_on_panic;
use crate::snapshots::send::SnapshotSender;
use crate::upkeep::{balance, damage, disk_pace, reclaim};
use crate::verify;

impl Node {
    /// Starts the background tasks.
    pub(super) fn begin_tasks(&mut self, snapshot_orders: UnboundedReceiver<Order>) {
        let node = || self.inner.clone();
        let has_peers = self.inner.peers.is_some();
        let config = &self.inner.config;
        let sender = SnapshotSender::new(self.inner.peers.clone(), config.snapshot_rate.bytes());
        let applier = self.inner.loops.applier.clone();
        let snapshots =
            outgoing::run(self.inner.resources.clone(), applier, Arc::new(sender), snapshot_orders);
        let upkeep = Upkeep {
            node: self.inner.resources.clone(),
            service: node(),
            feeds: self.inner.feeds.clone(),
            retention: ChangeRetention {
                age: config.stream_retention,
                budget_bytes: config.change_log_budget.bytes(),
            },
        };
        let mut tasks: Vec<(&'static str, BoxFuture<'static, ()>)> = vec![
            ("the sending of snapshots", snapshots.boxed()),
            ("the membership", rounds::run(node()).boxed()),
            ("the comparison of clocks", clocks::run(node()).boxed()),
            ("the format", format::run(node()).boxed()),
            ("the rebuild", rebuild::run(node()).boxed()),
            ("the search for damage", damage::run(node()).boxed()),
            ("the freeing of disk space", reclaim::run(node()).boxed()),
            ("the verification", verify::run(node()).boxed()),
            // These run on the node that leads the catalog.
            (
                "the control of replicas",
                reconcile_loop::run(node(), ReplicaTask::default()).boxed(),
            ),
            ("the control of indexes", reconcile_loop::run(node(), IndexTask).boxed()),
        ];
        tasks.extend(upkeep.tasks(Arc::new(FeedRoutes { node: node() })));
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
            until(inner.state.stopping(), task).await;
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
