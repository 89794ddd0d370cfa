//! The start of a cluster: waits for its nodes, and decides whether enough of them are ready.

use std::time::Duration;

use tokio::sync::mpsc;

use super::plan::Plan;
use super::supervise::{Event, Shared};
use crate::cli::output::Failure;

/// How long the nodes may take to be ready for the first time.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for the remaining nodes once a majority is ready.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(20);
/// The state of the nodes while the cluster starts.
pub(super) struct Start {
    ready: Vec<bool>,
    /// The exit reasons of the nodes that are not restarted.
    ended: Vec<Option<String>>,
    /// How many nodes must be ready: all of a new cluster, a majority of an existing one.
    needed: usize,
}

impl Start {
    pub(super) fn new(plan: &Plan, count: usize) -> Self {
        let needed = if plan.is_new { count } else { count / 2 + 1 };
        Self { ready: vec![false; count], ended: vec![None; count], needed }
    }

    /// Waits until the cluster can serve, and returns how many of its nodes have ended for good.
    pub(super) async fn wait(
        mut self,
        shared: &Shared,
        events: &mut mpsc::UnboundedReceiver<Event>,
    ) -> Result<usize, Failure> {
        let mut until = tokio::time::Instant::now() + READY_TIMEOUT;
        let ended = |start: &Self| start.ended.iter().flatten().count();
        loop {
            let (ready, ended) = (self.count_ready(), ended(&self));
            if self.ended.len() - ended < self.needed {
                return Err(self.too_few());
            }
            if ready + ended == self.ready.len() {
                return Ok(ended);
            }
            let event = match tokio::time::timeout_at(until, events.recv()).await {
                Ok(Some(event)) => event,
                // All tasks have ended.
                Ok(None) => return Ok(ended),
                Err(_) if ready >= self.needed => {
                    self.report_unready(shared);
                    return Ok(ended);
                }
                Err(_) => {
                    return Err(Failure::refused(format!(
                        "the nodes were not ready in {} seconds. For the reason, see their logs: {}",
                        READY_TIMEOUT.as_secs(),
                        shared.plan.dir.join("node-*").join("node.log").display()
                    )));
                }
            };
            match event {
                Event::Ready(index) => self.ready[index] = true,
                Event::Ended(index, why) | Event::Refused(index, why) => {
                    self.ready[index] = false;
                    let left = self.ended.len() - ended - 1;
                    if left >= self.needed {
                        shared.report(&format!("node {} {why}", index + 1));
                        shared.report(&advice(shared, index + 1, &why));
                    }
                    self.ended[index] = Some(why);
                }
            }
            if self.count_ready() == self.needed {
                until = until.min(tokio::time::Instant::now() + OTHERS_TIMEOUT);
            }
        }
    }

    fn count_ready(&self) -> usize {
        self.ready.iter().filter(|ready| **ready).count()
    }

    fn report_unready(&self, shared: &Shared) {
        let nodes = (1..).zip(self.ready.iter().zip(&self.ended));
        for (node, _) in nodes.filter(|(_, (ready, ended))| !**ready && ended.is_none()) {
            let log = log(shared, node);
            shared.report(&format!("node {node} is not ready yet. For the reason, see {log}"));
        }
    }

    fn too_few(&self) -> Failure {
        let ended = (1..).zip(&self.ended);
        let ended = ended.filter_map(|(node, why)| Some(format!("node {node} {}", why.as_ref()?)));
        let ended = ended.collect::<Vec<_>>().join("\n");
        let (needed, count) = (self.needed, self.ready.len());
        Failure::refused(format!("{ended}\nthe cluster needs {needed} of {count} nodes to start"))
    }
}

/// Returns the advice for a node of an existing cluster that does not start.
pub(super) fn advice(shared: &Shared, node: usize, why: &str) -> String {
    if why.contains("--rebuild-engine") {
        return format!(
            "The other nodes serve without node {node}. Its log is {}.",
            log(shared, node)
        );
    }
    let data = shared.plan.dir.join(format!("node-{node}")).join("data");
    format!(
        "The other nodes serve without node {node}. Its log is {}. Fix the cause, then stop the cluster and start it again. If the data \
         in {} is lost, the other nodes still have all of it: `stator dump` and `stator load` copy the tables to a new cluster.",
        log(shared, node),
        data.display()
    )
}

fn log(shared: &Shared, node: usize) -> String {
    shared.plan.dir.join(format!("node-{node}")).join("node.log").display().to_string()
}
