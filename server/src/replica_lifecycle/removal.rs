//! Removes replicas, and deletes their data in the background.

use std::time::Duration;

use stator_consensus::GroupId;
use stator_replicas::applier::{ApplyEvent, is_engine_failure};
use stator_replicas::lifecycle::{Removal, begin_deletions};
use stator_storage::partition::Deletion;

use super::ReplicaLifecycle;
use crate::blocking::run_blocking;
use crate::catalog::records::CATALOG_GROUP;
use crate::fatal::fatal_on_panic;

/// How long a removal waits for entries that are being applied, and then for the log. The catalog's controller tries it again.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TIMEOUT: Duration = Duration::from_secs(5);
/// How many keys one step deletes, the pause after it, and the pause after an error.
pub(super) const KEYS_PER_STEP: usize = 2000;
const STEP_PAUSE: Duration = Duration::from_millis(10);
const ERROR_PAUSE: Duration = Duration::from_secs(1);

impl ReplicaLifecycle {
    /// Removes replicas for good, whether they run, have failed or never existed. After this returns, a crash does not restore them. If it
    /// fails, the next call continues.
    pub(crate) async fn remove_replicas(&self, mut groups: Vec<GroupId>) -> Result<(), String> {
        let lock = self.locks.change.clone().lock_owned().await;
        groups.retain(|group| !self.replicas.is_gone(*group));
        if groups.is_empty() {
            return Ok(());
        }
        let removals: Vec<_> = groups.iter().map(|group| self.begin_removal(*group)).collect();
        for Removal { stopped, logged } in removals {
            let stopped = tokio::time::timeout(APPLY_TIMEOUT, stopped).await;
            stopped
                .map_err(|_| "the replica did not stop in time")?
                .map_err(|_| "the node is stopping")?;
            let logged = tokio::time::timeout(LOG_TIMEOUT, logged).await;
            logged
                .map_err(|_| "the log did not record the removal in time")?
                .map_err(|_| "the node is stopping")?;
        }
        if let Some(snapshots) = &self.snapshots {
            groups.iter().for_each(|group| snapshots.forget(*group));
        }
        let (engine, removed) = (self.engine.clone(), groups.clone());
        // The lock is held until the engine has finished, even if the caller stops waiting.
        let deletions = run_blocking(move || (begin_deletions(engine.as_ref(), &removed), lock));
        let (deletions, _lock) = deletions.await.map_err(|_| "the engine failed")?;
        let deletions = deletions.inspect_err(|error| self.report_engine_failure(error));
        for deletion in deletions.map_err(|error| error.to_string())? {
            self.delete_in_background(deletion);
        }
        groups.iter().for_each(|group| self.replicas.note_gone(*group));
        Ok(())
    }

    fn begin_removal(&self, group: GroupId) -> Removal {
        if let Some(replica) = self.replicas.get(group) {
            // Another table may soon have this name.
            self.tables.remove(&replica.spec.table_name);
        }
        self.groups.remove(group)
    }

    /// Deletes the data of a removed replica in small steps. One replica at a time, because deletions and the applied entries of all
    /// replicas use the same lock of the engine.
    pub(crate) fn delete_in_background(&self, mut deletion: Deletion) {
        let (engine, lock) = (self.engine.clone(), self.locks.deletion.clone());
        let applier = self.applier_of(CATALOG_GROUP);
        let state = self.state.clone();
        let deleting = async move {
            let mut guard = lock.lock().await;
            loop {
                let engine = engine.clone();
                let step = run_blocking(move || {
                    let is_done = deletion.step(engine.as_ref(), KEYS_PER_STEP);
                    (deletion, is_done)
                });
                let Ok((next, is_done)) = step.await else { return };
                deletion = next;
                match is_done {
                    Ok(false) => tokio::time::sleep(STEP_PAUSE).await,
                    Ok(true) => return,
                    Err(error) => {
                        tracing::error!(group = deletion.group().0, %error, "cannot delete the data of a removed replica");
                        if is_engine_failure(&error) {
                            applier.0.push(ApplyEvent::EngineFailed { reopened: None });
                        }
                        // Other deletions can continue meanwhile.
                        drop(guard);
                        tokio::time::sleep(ERROR_PAUSE).await;
                        guard = lock.lock().await;
                    }
                }
            }
        };
        // If the node stops, the next start continues the deletion.
        tokio::spawn(fatal_on_panic(self.state.fatal(), "the deletion of a replica", async move {
            tokio::select! {
                biased;
                () = deleting => {}
                () = state.stopping() => {}
            }
        }));
    }
}
