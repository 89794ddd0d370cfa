//! The tasks that change the cluster until it matches the catalog's records.
//!
//! They run on the node that leads the catalog. Each task does the next step for each record, and
//! checks again after a pause. Every step can be repeated, and two nodes may do the same step at
//! once while the catalog gets a new leader.
//!
//! ```text
//! replicas   creates and removes replicas      regions            decides in which regions a table is
//! moves      replaces and moves replicas       region_endpoints   follows the nodes of other regions
//! indexes    fills and deletes global indexes  backups            completes backups and restores
//! cleanup    deletes old objects of backups    transfers          runs exports and imports
//! settings   backs up settings and keys        checks             finds damage in backups
//! ```

pub(crate) mod backups;
pub(crate) mod checks;
pub(crate) mod cleanup;
mod closing;
mod comparisons;
pub(crate) mod indexes;
pub(crate) mod moves;
#[cfg(feature = "server")]
pub(crate) mod region_endpoints;
#[cfg(feature = "server")]
pub(crate) mod regions;
pub(crate) mod replicas;
mod restores;
#[cfg(feature = "server")]
pub(crate) mod settings;
#[cfg(feature = "server")]
pub(crate) mod transfers;

use std::sync::Arc;
use std::time::Duration;

use stator_model::Result;
use tokio::time::Instant;

use crate::catalog::state::Catalog;
use crate::serve::Service;
use crate::serve::records::poll_pause;

/// A task of the node that leads the catalog.
pub(crate) trait ReconcileTask {
    /// The name for logs.
    const NAME: &'static str;
    /// The pause between two checks.
    const INTERVAL: Duration;
    /// How often to check although the catalog has not changed.
    const RECHECK_INTERVAL: Duration = Duration::MAX;
    /// Whether a client may be waiting for the task. If so, a write to the catalog wakes it, and
    /// the pauses after that write are short until nothing is left to do.
    const IS_URGENT: bool = false;

    /// Does the next step for each record. Returns whether nothing is left to do.
    async fn step(&mut self) -> Result<bool>;

    /// Forgets the state of earlier steps, because another node leads the catalog.
    fn reset(&mut self) {}
}

/// Runs the steps of `task` whenever this node leads the catalog. The task must tolerate being
/// cancelled between any two steps.
pub(crate) async fn run<T: ReconcileTask>(
    catalog: Arc<Catalog>,
    service: Arc<Service>,
    mut task: T,
) {
    // The catalog's applied index when nothing was left to do.
    let mut done_at = None;
    let (mut checked, mut woken, mut has_failed) = (Instant::now(), Instant::now(), false);
    loop {
        let changed = catalog.changed.notified();
        let mut pause = T::INTERVAL;
        if service.leads_catalog() {
            let applied = service.catalog_applied();
            if applied != done_at || checked.elapsed() >= T::RECHECK_INTERVAL {
                checked = Instant::now();
                match task.step().await {
                    Ok(is_done) => {
                        has_failed = false;
                        done_at = applied.filter(|_| is_done);
                        if !is_done && T::IS_URGENT {
                            pause = poll_pause(woken.elapsed(), T::INTERVAL);
                        }
                    }
                    Err(error) if std::mem::replace(&mut has_failed, true) => {
                        tracing::debug!(task = T::NAME, %error, "still cannot read the catalog");
                    }
                    Err(error) => {
                        tracing::warn!(task = T::NAME, %error, "cannot read the catalog");
                    }
                }
            }
        } else {
            done_at = None;
            task.reset();
        }
        tokio::select! {
            biased;
            () = changed, if T::IS_URGENT => woken = Instant::now(),
            () = tokio::time::sleep(pause) => {}
        }
    }
}
