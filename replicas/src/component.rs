//! The interface of a node's loops, and the thread that runs one.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crate::clock::{Clock, Now};
use crate::mailbox::{Drained, Inbox};

/// A loop that runs in steps.
pub trait Component: Send + 'static {
    type Event: Send;

    /// Handles the events and does the work that is due. Returns the monotonic time at which to run next. An event can cause an earlier run, which is harmless.
    /// `now` must be read after the events were taken, because the host checks leases with it (R4).
    fn step(&mut self, events: &mut Vec<Self::Event>, now: Now) -> Option<u64>;
}

/// A callback that stops the node. Its argument is the reason.
pub type Fatal = Arc<dyn Fn(String) + Send + Sync>;

/// Stops the node if the thread panics, because no other thread does its work.
pub struct FatalOnPanic(pub Fatal);

impl Drop for FatalOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let name = std::thread::current().name().unwrap_or("a thread").to_owned();
            (self.0)(format!("{name} panicked"));
        }
    }
}

/// Runs a component on its own thread until its mailbox is closed and empty.
pub fn spawn<C: Component>(
    name: String,
    mut component: C,
    mut inbox: Inbox<C::Event>,
    clock: Arc<dyn Clock>,
    fatal: Fatal,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name).spawn(move || {
        let _guard = FatalOnPanic(fatal);
        let mut events = Vec::new();
        let mut due_ns = component.step(&mut events, clock.now());
        loop {
            let wait = due_ns.map(|due_ns| due_ns.saturating_sub(clock.monotonic_ns()));
            if inbox.drain(&mut events, wait.map(Duration::from_nanos)) == Drained::Closed {
                return;
            }
            due_ns = component.step(&mut events, clock.now());
        }
    })
}
