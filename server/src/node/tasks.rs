//! The background tasks of a node.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use stator_replicas::calls::Calls;
use stator_replicas::runtime::until;
use stator_replicas::snapshots::outgoing::{self, Order};
use stator_replicas::supervisor::Supervisor;
use stator_replicas::transactions::Transactions;
use stator_replicas::upkeep::Upkeep;
use stator_replicas::upkeep::changes::ChangeRetention;
use stator_server_base::runtime::fatal_on_panic;
use stator_server_control::feeds::FeedRoutes;
use stator_server_control::jobs::Task;
use stator_server_control::membership::Membership;
use stator_server_control::parts::NodeParts;
use stator_server_control::work::Accounting;
use stator_server_control::{all_jobs, upkeep};
use stator_server_data::snapshots::send::SnapshotSender;
use tokio::sync::mpsc::UnboundedReceiver;

use super::Node;

impl Node {
    /// Starts the background tasks.
    pub(super) fn begin_tasks(&mut self, snapshot_orders: UnboundedReceiver<Order>) {
        let node = &*self.inner;
        let NodeParts { config, peers, membership, damage_found, loops, resources, .. } = node;
        let sender = SnapshotSender::new(peers.clone(), config.snapshot_rate.bytes());
        let applier = loops.applier.clone();
        let snapshots =
            outgoing::run(resources.clone(), applier, Arc::new(sender), snapshot_orders);
        let mut tasks: Vec<Task> = Vec::new();
        // Only the peers keep the channel of orders open.
        if peers.is_some() {
            tasks.push(("the sending of snapshots", snapshots.boxed()));
        }
        let lifecycle = node.lifecycle.clone();
        let children = async move { lifecycle.start_children().await };
        tasks.push(("the start of split partitions", children.boxed()));
        let graphs = node.dir.as_ref().map(|dir| dir.path().join("graphs"));
        let graphs = stator_replicas::vectors::run(resources.clone(), graphs, graph_threads());
        tasks.push(("the building of graphs", graphs.boxed()));
        tasks.extend(membership.tasks());
        let (old_engine, inspector) = (self.old_engine.clone(), loops.damage.clone());
        tasks.extend(stator_server_recovery::tasks(
            membership,
            old_engine,
            damage_found.clone(),
            inspector,
        ));
        tasks.push(upkeep::reclaim::task(membership.clone(), damage_found.clone()));
        tasks.push(node.verify.clone().task());
        let (job_tasks, jobs) = all_jobs::tasks(node);
        tasks.extend(job_tasks);
        let supervisor = supervisor(node);
        let accounting = Accounting {
            account: node.status.account.clone(),
            replicas: supervisor.observer(),
            jobs,
            resources: resources.clone(),
            service: node.service.clone(),
        };
        tasks.extend(supervisor.into_tasks());
        tasks.push(("the account of work", accounting.run()));
        #[cfg(feature = "server")]
        {
            tasks.push(node.limits.clone().task());
            tasks.extend(node.access.clone().tasks());
        }
        if peers.is_some() {
            tasks.extend(upkeep::cluster_tasks(membership));
        }
        let faults = node.service.faults.clone();
        for (name, task) in tasks {
            self.until_stopped(name, faults.stoppable(name, task));
        }
    }

    /// Starts a task that is cancelled when the node stops. If it panics or ends earlier, the node
    /// fails.
    pub(super) fn until_stopped(
        &mut self,
        what: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let inner = self.inner.clone();
        self.while_serving(what, async move {
            until(inner.state.stopping(), task).await;
        });
    }

    /// Starts a task that ends by itself when the node stops. If it ends earlier, the node fails.
    pub(super) fn while_serving(
        &mut self,
        what: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn(what, task.boxed());
    }

    /// Not generic, because tokio's code for a task is large.
    fn spawn(&mut self, what: &'static str, task: BoxFuture<'static, ()>) {
        let running = RunningTask(self.inner.clone());
        self.tasks.push(tokio::spawn(async move {
            let state = &running.0.state;
            fatal_on_panic(state.fatal(), what, task).await;
            if !state.is_stopping() {
                state.fail(&format!("{what} ended"));
            }
        }));
    }
}

/// Makes the node fail if its task is dropped while it runs, which only the task's runtime can do.
struct RunningTask(Arc<NodeParts>);

impl Drop for RunningTask {
    fn drop(&mut self) {
        if !self.0.state.is_stopping() {
            self.0.state.fail(
                "the tokio runtime that started it has shut down. Start it in a runtime that lives as long as it is used",
            );
        }
    }
}

/// The most graphs that a node links at once. From four cores on, half of them stay free for requests.
fn graph_threads() -> usize {
    // A simulation must not depend on the real machine.
    if stator_machine::simulated().is_some() {
        return 2;
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 2).clamp(2, 16).min(cores)
}

pub(super) fn upkeep_of(node: &Membership) -> Upkeep {
    let Membership { config, service, status, resources, .. } = node;
    Upkeep {
        node: resources.clone(),
        service: service.clone(),
        feeds: status.feeds.clone(),
        retention: ChangeRetention {
            age: config.stream_retention,
            budget_bytes: config.change_log_budget.bytes(),
        },
    }
}

/// The supervisor of the tasks for the partitions that this node leads.
fn supervisor(node: &NodeParts) -> Supervisor {
    let NodeParts { service, status, resources, .. } = node;
    let upkeep = upkeep_of(&node.membership);
    let routes = FeedRoutes {
        clock: node.clock.clone(),
        catalog: node.catalog.clone(),
        regions: node.regions.clone(),
        service: service.clone(),
    };
    let transactions =
        Transactions { runtime: resources.runtime.clone(), service: service.clone() };
    let supervisor = upkeep.supervisor(Arc::new(routes));
    #[cfg(feature = "server")]
    let supervisor = {
        let (outbound, tables) = (node.membership.outbound.clone(), node.tables.clone());
        let transport =
            Arc::new(stator_server_control::outbound::HttpTransport { outbound, tables });
        service.triggers.clone().add_to(supervisor, upkeep.clone(), service.clone(), transport)
    };
    let supervisor = status.archives.clone().add_to(supervisor, upkeep);
    let calls = Calls { transactions: transactions.clone(), engine: resources.engine.clone() };
    let gate = service.clone();
    let supervisor = calls.add_to(supervisor, resources.clone(), move || gate.remembers_calls());
    let faults = service.faults.clone();
    let wrapper = Box::new(move |kind, task| faults.stoppable(kind, task));
    transactions.add_to(supervisor, resources.clone()).with_wrapper(wrapper)
}
