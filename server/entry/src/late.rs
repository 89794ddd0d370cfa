//! Refuses a write whose caller may have given up, because it could replace newer data.
//!
//! A caller has given up if it has closed its connection. After a pause of the node, the connection
//! proves nothing: a proxy may keep it open, and a timeout only counts from when it is read.
//! The leader's host refuses a write whose deadline passes later.

use std::sync::Arc;

use futures::future::BoxFuture;
use stator_model::Error;
use stator_server_base::clock::Clock;
use stator_server_base::errors::unavailable;
use stator_server_base::metrics::Metrics;
use stator_server_base::pauses::Pauses;
use stator_server_base::planted::{PlantedBug, planted};
use stator_server_data::context::{CallContext, Caller};

const CLOSED: &str = "The connection was closed before the write began, so it was not applied: \
     keep both directions open until the answer arrives";
const PAUSED: &str = "The node was paused, so it did not apply the write: try again";

/// The check before a write starts.
pub struct LateWrites {
    pauses: Pauses,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
}

impl LateWrites {
    pub(crate) fn new(clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> Self {
        Self { pauses: Pauses::default(), clock, metrics }
    }

    /// Runs until it is cancelled. Without it, the node ignores its pauses.
    pub async fn watch_pauses(&self) {
        self.pauses.watch(&*self.clock).await;
    }

    /// Whether a write must not start. A caller in this process pauses with it, and is never late.
    #[inline]
    pub fn is_late(&self, cx: &CallContext) -> bool {
        if !matches!(cx.caller, Caller::Remote(..) | Caller::Node(_))
            || planted(PlantedBug::LateWriteServed)
        {
            return false;
        }
        let timeout_ns = cx.deadline_ns.saturating_sub(cx.arrived_ns);
        cx.is_abandoned
            || self.pauses.may_have_delayed(cx.arrived_ns, timeout_ns, self.clock.monotonic_ns())
    }

    /// Counts a late write, and returns its error. After a pause, the error waits until the node
    /// serves writes again, so that a caller loses only one of its attempts.
    #[cold]
    pub fn refuse<'a>(&'a self, cx: &'a CallContext) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            self.metrics.late_write(cx.is_abandoned);
            if cx.is_abandoned {
                return unavailable(CLOSED);
            }
            let time_max = cx.left(self.clock.monotonic_ns()) / 2;
            self.pauses.wait_for_drain(&*self.clock, time_max).await;
            unavailable(PAUSED)
        })
    }
}
