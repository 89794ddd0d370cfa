//! Runs work that may block, such as reads of the disk, on threads of its own.
//!
//! All such work of a node starts here, because a simulation has only one thread.

use std::fmt;

/// The work panicked, or the runtime is shutting down. The panic is in the log.
#[derive(Debug)]
pub(crate) struct WorkFailed;

impl fmt::Display for WorkFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the work panicked, or the node is stopping")
    }
}

/// Runs work on a thread that may block, and returns its result. Work that has started also ends if nobody waits for it
/// any more.
#[expect(clippy::disallowed_methods, reason = "all other code uses this function")]
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, WorkFailed> {
    let running = match stator_machine::simulated() {
        None => tokio::task::spawn_blocking(work),
        // Other tasks run before and after it, as they would beside a thread.
        Some(machine) => tokio::spawn(async move {
            machine.pause().await;
            let result = work();
            machine.pause().await;
            result
        }),
    };
    running.await.map_err(|_| WorkFailed)
}
