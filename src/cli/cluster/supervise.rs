//! The supervisor: starts the nodes, restarts those that die, and stops them.

use std::path::Path;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::{mpsc, watch};

use super::Cluster;
use super::child::Child;
use super::node_log::with_last_line;
use super::plan::{NodePlan, Plan};
use super::record::Record;
use super::start::{Start, advice};
use crate::cli::endpoints::CLUSTER_DIR;
use crate::cli::output::{Failure, note, print_error, print_status};
use crate::cli::stop::Stop;
use crate::cli::{aws, serve};

/// How long the supervisor may take to stop, with its nodes.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);
/// The initial pause before restarting a node. It doubles while the node keeps exiting.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause before restarting a node.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The restart backoff is reset if a node ran for this long.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(10);

/// The exit code of a node with an invalid setting. It is not restarted, because that would fail again. After any other exit code a restart
/// may succeed, for example once a port is free.
const WRONG_SETTING: i32 = 2;

/// The line that `--json` prints when the cluster is ready. All lists are in the order of the nodes.
#[derive(Serialize)]
struct ReadyLine<'a> {
    ready: bool,
    endpoints: &'a [String],
    admin: &'a [String],
    pids: &'a [Option<u32>],
    dir: &'a Path,
}

/// An event that the task of a node reports.
pub(super) enum Event {
    Ready(usize),
    /// The node exited and is not restarted. Holds its index and the reason.
    Ended(usize, String),
    /// The node cannot start because of an invalid setting, and is not retried. Holds its index and the reason.
    Refused(usize, String),
}

/// The state that the tasks of the nodes share.
pub(super) struct Shared {
    restart: bool,
    json: bool,
    pub(super) plan: Plan,
    record: Mutex<Record>,
    events: mpsc::UnboundedSender<Event>,
    stop: watch::Receiver<bool>,
    /// Whether the cluster has started. From then on nodes are restarted.
    started: watch::Receiver<bool>,
}

/// Runs the nodes until the supervisor is asked to stop.
pub(super) async fn run(plan: Plan, options: &Cluster, mut stop: Stop) -> Result<(), Failure> {
    let nodes = plan.nodes()?;
    let count = nodes.len();
    let (events, mut reported) = mpsc::unbounded_channel();
    let (stopping, stopped) = watch::channel(false);
    let (begin, started) = watch::channel(false);
    let record = Record { supervisor: Some(std::process::id()), ..plan.record.clone() };
    let shared = Arc::new(Shared {
        restart: !options.no_restart,
        json: options.json,
        plan,
        record: Mutex::new(record),
        events,
        stop: stopped,
        started,
    });
    shared.update(|_| {})?;
    let tasks: Vec<_> =
        nodes.into_iter().map(|node| tokio::spawn(keep_running(shared.clone(), node))).collect();

    let mut result = tokio::select! {
        started = Start::new(&shared.plan, count).wait(&shared, &mut reported) => started.map(Some),
        _ = stop.requested() => Ok(None),
    };
    if let Ok(Some(ended)) = result {
        begin.send_replace(true);
        shared.announce();
        result = tokio::select! {
            ended = wait_until_all_ended(&shared, &mut reported, count - ended) => Err(ended),
            _ = stop.requested() => Ok(None),
        };
    }
    stop.no_later_than(STOP_TIMEOUT);
    stopping.send_replace(true);
    for task in tasks {
        // Ignore a panic of the task: it has closed the node's pipe, which stops the node.
        let _ = task.await;
    }
    shared.update(|record| record.supervisor = None)?;
    result.map(drop)
}

/// Waits until all nodes have ended for good.
async fn wait_until_all_ended(
    shared: &Shared,
    events: &mut mpsc::UnboundedReceiver<Event>,
    count: usize,
) -> Failure {
    let mut left = count;
    while left > 0 {
        match events.recv().await {
            Some(Event::Ended(..)) => left -= 1,
            Some(Event::Refused(index, why)) => {
                left -= 1;
                shared.report(&format!("node {} {why}", index + 1));
                if left > 0 {
                    shared.report(&advice(shared, index + 1, &why));
                }
            }
            Some(Event::Ready(_)) => {}
            None => break,
        }
    }
    Failure::refused("all nodes have ended")
}

/// Keeps one node running.
async fn keep_running(shared: Arc<Shared>, node: NodePlan) {
    let mut stop = shared.stop.clone();
    let mut pause = None;
    let mut first = true;
    let mut rebuild = node.rebuild;
    // The last reported start failure, to avoid printing the same message on every retry.
    let mut reported = None;
    while !*stop.borrow() {
        let started = Instant::now();
        let log_start = std::fs::metadata(&node.log_file).map_or(0, |found| found.len());
        let explain = |why: String| with_last_line(why, &node, &shared.plan.dir, log_start);
        let (why, refusal) = match Child::start(&node, rebuild) {
            Ok(child) => match shared.watch(child, &node, first, &mut stop).await {
                Some(end) => {
                    // Once the node has been ready, its rebuild is complete, so later restarts omit `--rebuild-engine`.
                    rebuild &= !end.was_ready;
                    (describe(end.status), end.refusal())
                }
                None => return,
            },
            Err(error) => (format!("could not be started: {error}"), None),
        };
        let has_started = *shared.started.borrow();
        // Give up on the node with `--no-restart`, or if the cluster is still starting. A rebuilding node is retried
        // during startup too, because the peers that it needs may start later.
        if !(has_started || rebuild) || !shared.restart {
            if has_started {
                shared.report(&format!("node {} {why}", node.index + 1));
            }
            let _ = shared.events.send(Event::Ended(node.index, explain(why)));
            return;
        }
        if refusal == Some(WRONG_SETTING) {
            let _ = shared.events.send(Event::Refused(node.index, explain(why)));
            return;
        }
        let reason = refusal.map(|_| explain(why.clone()));
        match &reason {
            None => shared.report(&format!("node {} {why}; restarting it", node.index + 1)),
            Some(_) if reason == reported => {}
            Some(reason) => shared.report(&format!(
                "node {} {reason}\nThe cluster keeps trying to start node {}.",
                node.index + 1,
                node.index + 1
            )),
        }
        reported = reason;
        let now = pause_after(pause, started.elapsed());
        tokio::select! {
            () = tokio::time::sleep(now) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        pause = Some(now);
        first = false;
    }
}

/// Returns the pause before a restart, given the pause before the last one and how long the node ran since then.
fn pause_after(former: Option<Duration>, ran: Duration) -> Duration {
    match former {
        Some(former) if ran < BACKOFF_RESET_AFTER => (former * 2).min(PAUSE_MAX),
        _ => PAUSE,
    }
}

/// The exit of a node process that the supervisor did not stop.
struct End {
    status: ExitStatus,
    was_ready: bool,
}

impl End {
    /// Returns the exit code of a node that could not start and reported why. A crash has a signal or another code.
    fn refusal(&self) -> Option<i32> {
        let code = self.status.code().filter(|code| matches!(code, 1 | 2))?;
        (!self.was_ready).then_some(code)
    }
}

impl Shared {
    /// Waits until a node's process exits, and returns how it ended. If `stop` is set first, stops the process and returns `None`.
    async fn watch(
        &self,
        mut child: Child,
        node: &NodePlan,
        first: bool,
        stop: &mut watch::Receiver<bool>,
    ) -> Option<End> {
        let (index, pid) = (node.index, child.pid);
        self.try_update(|record| record.pids[index] = Some(pid));
        if !first {
            self.report(&format!("node {} is process {pid} now", index + 1));
        }
        let ready = tokio::select! {
            ready = child.ready() => Some(ready),
            _ = stop.wait_for(|stop| *stop) => None,
        };
        if ready == Some(true) {
            // Read `started` before sending the event, which may complete the cluster's start. Otherwise this node
            // could be announced twice.
            let started = *self.started.borrow();
            let _ = self.events.send(Event::Ready(index));
            if !first || started {
                self.report(&format!("node {} is ready", index + 1));
            }
        }
        let ended = tokio::select! {
            ended = child.ended(), if ready.is_some() => Some(ended),
            _ = stop.wait_for(|stop| *stop) => None,
        };
        let status = match ended {
            Some(status) => status.ok(),
            None => {
                if let Err(error) = child.stop().await {
                    print_error(&format!("cannot stop node {}: {error}", index + 1));
                }
                None
            }
        };
        self.try_update(|record| record.pids[index] = None);
        status.map(|status| End { status, was_ready: ready == Some(true) })
    }

    /// Prints that the cluster is ready, and its addresses.
    fn announce(&self) {
        let record = self.record.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if self.json {
            let line = ReadyLine {
                ready: true,
                endpoints: &record.endpoints,
                admin: &record.admin,
                pids: &record.pids,
                // Print an absolute path, because the reading program may have another working directory.
                dir: &std::path::absolute(&self.plan.dir).unwrap_or(self.plan.dir.clone()),
            };
            // This fails only for a directory whose name is not UTF-8.
            return print_status(serde_json::to_string(&line).unwrap_or_default());
        }
        print_status("ready");
        for (n, (endpoint, pid)) in (1..).zip(record.endpoints.iter().zip(&record.pids)) {
            match pid {
                Some(pid) => print_status(format_args!("node {n}: {endpoint} (process {pid})")),
                None => print_status(format_args!("node {n}: not running")),
            }
        }
        // Suggest `STATOR_ENDPOINTS` only for a non-default directory. Commands find a cluster in the default one automatically.
        if self.plan.dir != Path::new(CLUSTER_DIR) {
            print_status(format_args!("export STATOR_ENDPOINTS={}", record.endpoints.join(",")));
        }
        print_status(format_args!(
            "Stop the cluster with Ctrl-C, or with `kill {}`",
            std::process::id()
        ));
        if let Some(endpoint) = record.endpoints.first() {
            // The nodes inherit the environment of this process.
            let has_keys = aws::has_keys(serve::variables());
            print_status(format_args!(
                "To list tables with the AWS CLI, run: {}",
                aws::list_tables(endpoint, has_keys)
            ));
        }
    }

    /// Prints a status message. With `--json` it goes to standard error, so that standard output contains only JSON.
    pub(super) fn report(&self, text: &str) {
        if self.json {
            note(text);
        } else {
            print_status(text);
        }
    }

    /// Applies `change` to the cluster record, and saves it to `cluster.json`.
    fn update(&self, change: impl FnOnce(&mut Record)) -> Result<(), Failure> {
        let mut record = self.record.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut record);
        let dir = &self.plan.dir;
        let written = record.write(dir);
        written.map_err(|error| {
            Failure::refused(format!("cannot write to {}: {error}", dir.display()))
        })
    }

    /// Updates `cluster.json`. A failed write is printed, and does not stop the cluster.
    fn try_update(&self, change: impl FnOnce(&mut Record)) {
        if let Err(failure) = self.update(change) {
            let _ = failure.report();
        }
    }
}

/// Formats an exit status, to follow `node N` in a message.
fn describe(status: ExitStatus) -> String {
    format!("ended with {status}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_for_a_node_that_keeps_dying() {
        let next = |former: &Option<Duration>| Some(Some(pause_after(*former, Duration::ZERO)));
        let pauses = std::iter::successors(Some(None), next).skip(1).take(9);
        let pauses: Vec<_> = pauses.flatten().map(|pause| pause.as_millis()).collect();
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000]);
    }

    #[test]
    fn the_pause_is_reset_after_a_node_ran_for_a_while() {
        for former in [PAUSE, PAUSE_MAX] {
            assert_eq!(pause_after(Some(former), Duration::from_secs(10)), PAUSE);
            let doubled = (former * 2).min(PAUSE_MAX);
            assert_eq!(pause_after(Some(former), Duration::from_millis(9_999)), doubled);
        }
        assert_eq!(pause_after(None, Duration::from_secs(3600)), PAUSE);
    }
}
