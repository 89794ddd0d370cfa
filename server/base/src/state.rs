//! Whether the node runs, is stopping, or has failed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stator_replicas::Fatal;
use tokio::sync::watch;

/// The state of a node.
pub struct NodeState {
    /// Why the node cannot continue, once it has failed.
    failure: watch::Sender<Option<String>>,
    /// Whether `failure` is set. Every request checks this flag, which needs no lock.
    has_failed: AtomicBool,
    /// Whether the node has connected to the catalog.
    has_joined: AtomicBool,
    is_replacing: AtomicBool,
    is_stop_announced: AtomicBool,
    /// Whether the node hands over its leaderships before it stops.
    is_leaving: AtomicBool,
    stop: watch::Sender<bool>,
    /// Counts the executor's running tasks and blocking jobs: each holds one receiver until it
    /// ends.
    tasks: watch::Sender<()>,
}

impl NodeState {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            failure: watch::channel(None).0,
            has_failed: AtomicBool::new(false),
            has_joined: AtomicBool::new(false),
            is_replacing: AtomicBool::new(true),
            is_stop_announced: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
            stop: watch::channel(false).0,
            tasks: watch::channel(()).0,
        })
    }

    /// Returns a function that makes the node fail.
    pub fn fatal(self: &Arc<Self>) -> Fatal {
        let state = self.clone();
        Arc::new(move |why| state.fail(&why))
    }

    /// Makes the node stop, because it cannot continue. Only the first reason counts.
    pub fn fail(&self, why: &str) {
        if !self.has_failed.swap(true, Ordering::Release) {
            tracing::error!(why, "the node must stop");
            self.failure.send_replace(Some(why.to_owned()));
        }
    }

    /// Whether the node has failed. It accepts no requests then.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Why the node has failed, if it has.
    pub fn failure(&self) -> Option<String> {
        self.failure.borrow().clone()
    }

    /// Resolves with the reason when the node fails.
    pub async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        // Waiting cannot fail, because `self` owns the sender.
        let _ = failure.wait_for(Option::is_some).await;
        self.failure().unwrap_or_default()
    }

    /// Records that the node has connected to the catalog. Returns whether this is the first time.
    pub fn join(&self) -> bool {
        !self.has_joined.swap(true, Ordering::AcqRel)
    }

    /// Whether the node has connected to the catalog since its start.
    pub fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Acquire)
    }

    /// Whether the node may still have to take over replicas of removed nodes since its start.
    pub fn is_replacing(&self) -> bool {
        self.is_replacing.load(Ordering::Acquire)
    }

    pub fn end_replacement(&self) {
        self.is_replacing.store(false, Ordering::Release);
    }

    /// Fails the readiness checks, and changes nothing else.
    pub fn announce_stop(&self) {
        self.is_stop_announced.store(true, Ordering::Release);
    }

    /// Whether the node is stopping, or has announced that it will.
    pub fn stops_soon(&self) -> bool {
        self.is_stop_announced.load(Ordering::Acquire) || self.is_stopping()
    }

    /// Marks the node as stopping, while its tasks and listeners continue.
    pub fn leave(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    /// Stops the tasks and listeners of the node.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Whether the node is stopping. It hands over its leaderships and accepts none.
    pub fn is_stopping(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire) || self.is_stopped()
    }

    /// Whether [`NodeState::stop`] has been called.
    #[inline]
    pub fn is_stopped(&self) -> bool {
        *self.stop.borrow()
    }

    /// Counts a task as running until the result is dropped.
    pub(crate) fn track_task(&self) -> watch::Receiver<()> {
        self.tasks.subscribe()
    }

    /// Resolves when no tracked task is running.
    pub async fn tasks_ended(&self) {
        self.tasks.closed().await;
    }

    /// Resolves when tasks and listeners have to stop.
    pub async fn stopping(&self) {
        let mut stop = self.stop.subscribe();
        // Waiting cannot fail, because `self` owns the sender.
        let _ = stop.wait_for(|stop| *stop).await;
    }
}
