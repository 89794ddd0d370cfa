//! Runs the passes of a job while this node leads the catalog, and reports lasting failures.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use stator_catalog::archives::Failure;
use stator_model::Result;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::clock::Clock;
use stator_server_data::context::CallContext;
use stator_server_data::metrics::Metrics;
use stator_server_data::serve::Service;
use stator_server_data::serve::records::poll_pause;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, sleep};

use super::steps::{REPORT_AFTER, Steps};
use super::{CATALOG_TIMEOUT, Job, Task};

/// How often a line in `stator status` is written again, because the cleanup deletes old ones.
const RENEW_INTERVAL: Duration = Duration::from_secs(3600);

/// Turns jobs into tasks of a node.
#[derive(Clone)]
pub struct Runner {
    pub catalog: Arc<Catalog>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<Metrics>,
    pub service: Arc<Service>,
}

impl Runner {
    /// The task that runs `job`. Dropping it cancels all steps.
    pub fn task<J: Job>(&self, name: &'static str, job: J) -> Task {
        let runner = self.clone();
        let run = async move {
            loop {
                let changed = runner.catalog.changed.notified();
                if runner.service.leads_catalog() {
                    runner.lead(name, &job).await;
                    job.resign();
                }
                wait::<J>(changed, J::INTERVAL).await;
            }
        };
        (name, run.boxed())
    }

    /// Makes passes until this node loses the leadership. The last pass runs to its end, because no
    /// other node repeats the work that follows a step's write to the catalog.
    async fn lead<J: Job>(&self, name: &'static str, job: &J) {
        let mut steps = Steps::new(name, job, &self.metrics.job_failures);
        // The catalog's applied index when nothing was left to do.
        let mut done_at = None;
        let (mut checked, mut woken) = (Instant::now(), Instant::now());
        // The line of an earlier leader stays until this one can know whether the failure lasts.
        let (mut is_shown, mut line_due) = (false, Instant::now() + REPORT_AFTER);
        while self.service.leads_catalog() {
            let changed = self.catalog.changed.notified();
            let (applied, mut pause) = (self.service.catalog_applied(), J::INTERVAL);
            if applied != done_at || checked.elapsed() >= J::RECHECK_INTERVAL {
                checked = Instant::now();
                let is_done = steps.pass().await;
                done_at = applied.filter(|_| is_done);
                if !is_done && J::IS_URGENT {
                    pause = poll_pause(woken.elapsed(), J::INTERVAL);
                }
            }
            let line = steps.lasting_failure();
            if line.is_some() != is_shown || line_due <= Instant::now() {
                is_shown = line.is_some();
                let shown = steps.run_during(self.show(name, line)).await;
                line_due = Instant::now() + shown.map_or(REPORT_AFTER, |()| RENEW_INTERVAL);
            }
            if steps.run_during(wait::<J>(changed, pause)).await {
                woken = Instant::now();
            }
        }
    }

    /// Writes or deletes the line of a job in `stator status`.
    async fn show(&self, name: &str, line: Option<String>) -> Result<()> {
        let (id, cx) = (format!("job/{name}"), self.service.background_context(CATALOG_TIMEOUT));
        let records = self.service.records(&cx);
        match line {
            Some(text) => report(&self.service, &*self.clock, &id, text, &cx).await,
            None if records.failure(&id).await?.is_some() => records.delete_failure(&id).await,
            None => Ok(()),
        }
    }
}

/// Waits for the next pass. Returns whether a write to the catalog has ended the pause.
async fn wait<J: Job>(changed: Notified<'_>, pause: Duration) -> bool {
    tokio::select! {
        biased;
        () = changed, if J::IS_URGENT => true,
        () = sleep(pause) => false,
    }
}

/// Logs a failure, and makes `stator status` show it. It replaces an earlier one with this id.
pub(crate) async fn report(
    service: &Service,
    clock: &dyn Clock,
    id: &str,
    text: String,
    cx: &CallContext,
) -> Result<()> {
    tracing::warn!("{text}");
    let failure = Failure { id: id.to_owned(), text, at_ms: clock.wall_ms() };
    service.records(cx).put_failure(&failure).await
}
