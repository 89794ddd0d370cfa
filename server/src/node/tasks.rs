//! The background tasks of a node.

use std::sync::Arc;

use futures::FutureExt as _;
use stator_replicas::runtime::until;
use stator_replicas::snapshots::outgoing::{self, Order};
use stator_replicas::transactions::Transactions;
use stator_replicas::upkeep::Upkeep;
use stator_replicas::upkeep::changes::ChangeRetention;
use stator_server_control::feeds::FeedRoutes;
use stator_server_control::jobs::Task;
use stator_server_control::membership::clocks::ClockWatch;
use stator_server_control::parts::NodeParts;
use stator_server_control::recovery::damage::DamageWatch;
use stator_server_control::recovery::rebuild;
use stator_server_control::upkeep::catch_up;
use stator_server_control::upkeep::compression;
use stator_server_control::upkeep::disk_pace::DiskWatch;
use stator_server_control::upkeep::events::EventWatch;
use stator_server_control::upkeep::reclaim::Reclaimer;
use stator_server_data::runtime::fatal_on_panic;
use stator_server_data::snapshots::send::SnapshotSender;
use stator_storage::engine::CompressionState;
use tokio::sync::mpsc::UnboundedReceiver;

use super::Node;

impl Node {
    /// Starts the background tasks.
    pub(super) fn begin_tasks(&mut self, snapshot_orders: UnboundedReceiver<Order>) {
        let node = &*self.inner;
        let NodeParts { config, state, peers, service, status, loops, resources, dir, .. } = node;
        let sender =
            SnapshotSender::new(peers.clone(), node.catalog.clone(), config.snapshot_rate.bytes());
        let applier = loops.applier.clone();
        let snapshots =
            outgoing::run(resources.clone(), applier, Arc::new(sender), snapshot_orders);
        let upkeep = Upkeep {
            node: resources.clone(),
            service: service.clone(),
            feeds: status.feeds.clone(),
            retention: ChangeRetention {
                age: config.stream_retention,
                budget_bytes: config.change_log_budget.bytes(),
            },
        };
        let clocks = ClockWatch {
            own: resources.own,
            time: node.time.clone(),
            peers: peers.clone(),
            liveness: status.liveness.clone(),
            metrics: node.metrics.clone(),
            dir: dir.clone(),
        };
        let damage = DamageWatch {
            dialer: peers.as_ref().map(|peers| peers.dialer.clone()).unwrap_or_default(),
            config: config.clone(),
            state: state.clone(),
            damage_found: node.damage_found.clone(),
            inspector: loops.damage.clone(),
            resources: resources.clone(),
            dir: dir.clone(),
        };
        let reclaim = Reclaimer {
            config: config.clone(),
            damage_found: node.damage_found.clone(),
            lifecycle: node.lifecycle.clone(),
            resources: resources.clone(),
        };
        let rebuild = rebuild::run(node.lifecycle.clone(), dir.clone(), self.old_engine.clone());
        let mut tasks: Vec<Task> = vec![
            ("the sending of snapshots", snapshots.boxed()),
            ("the membership", node.membership.clone().run().boxed()),
            ("the exchange of rosters", node.membership.clone().exchange_rosters().boxed()),
            ("the comparison of clocks", clocks.run().boxed()),
            ("the format", node.membership.clone().follow_format().boxed()),
            ("the rebuild", rebuild.boxed()),
            ("the search for damage", damage.run().boxed()),
            ("the freeing of disk space", reclaim.run().boxed()),
            ("the verification", node.verify.clone().run().boxed()),
        ];
        tasks.extend(super::jobs::tasks(node));
        if let Some(dir) = dir
            && resources.engine.compression() == CompressionState::Off
        {
            let task = compression::run(dir.clone(), resources.clone(), loops.applier.clone());
            tasks.push(("the switch to compression", task.boxed()));
        }
        let routes = FeedRoutes {
            clock: node.clock.clone(),
            catalog: node.catalog.clone(),
            regions: node.regions.clone(),
            service: service.clone(),
        };
        let transactions =
            Transactions { runtime: resources.runtime.clone(), service: service.clone() };
        let supervisor = upkeep.supervisor(Arc::new(routes));
        let supervisor = status.archives.clone().add_to(supervisor, upkeep);
        tasks.extend(transactions.add_to(supervisor, resources.clone()).into_tasks());
        #[cfg(feature = "server")]
        {
            tasks.push(("the sharing of limits", node.limits.clone().share().boxed()));
            if let Some(security) = &node.access.security {
                let files = security.clone().watch_files(node.metrics.clone());
                tasks.push(("the reloading of certificates", files.boxed()));
                tasks.push(("the keys", node.access.clone().follow(security.clone()).boxed()));
            }
        }
        if peers.is_some() {
            let events = EventWatch {
                state: state.clone(),
                catalog: node.catalog.clone(),
                status: status.clone(),
                service: service.clone(),
            };
            tasks.push(("the log of events", events.run().boxed()));
            tasks.push(("the check of lag", catch_up::run(node.membership.clone()).boxed()));
            tasks.push(("the balance of leaders", node.balancer().run().boxed()));
            let disk_pace = DiskWatch {
                disk_pace: status.disk_pace.clone(),
                status: status.clone(),
                resources: resources.clone(),
            };
            tasks.push(("the pace of the disk", disk_pace.run().boxed()));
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
    #[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only listeners use it"))]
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
