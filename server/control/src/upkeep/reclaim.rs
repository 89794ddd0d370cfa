//! Frees the disk space of deleted data, in the background.
//!
//! The engine decides whether there is enough to free, and works in small steps. After each step
//! the node rests for as long as the step has worked, unless the disk is nearly full.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use stator_replicas::Resources;
use stator_replicas::lifecycle::Lifecycle;
use stator_server_data::config::NodeConfig;
use stator_server_data::dir::ASIDE;
use stator_server_data::runtime::run_on_storage;
use stator_storage::{Error, Result};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The pause after a step that left the engine with no more space to free.
const INTERVAL: Duration = Duration::from_secs(5);
/// Replaces `INTERVAL` when the disk may soon be too full to merge files. Each step also lets the
/// engine delete files that merges have replaced.
const INTERVAL_TIGHT: Duration = Duration::from_millis(100);
/// The shortest pause between two steps, so that other threads can take the locks that a step
/// holds.
const REST_MIN: Duration = Duration::from_millis(20);

/// Makes the engine free disk space.
pub struct Reclaimer {
    pub config: Arc<NodeConfig>,
    pub damage_found: Arc<Notify>,
    pub lifecycle: Arc<Lifecycle>,
    pub resources: Arc<Resources>,
}

impl Reclaimer {
    /// Makes the engine free disk space step by step, until it is cancelled.
    pub async fn run(self) {
        let (mut is_failing, mut checked) = (false, None::<Instant>);
        loop {
            let is_short = self.resources.disk_space.is_short();
            let (begun, paused) = (Instant::now(), self.resources.engine.merge_pauses());
            // Look for old engines to delete at most once per `INTERVAL`, although steps may be
            // only milliseconds apart.
            let is_due = checked.is_none_or(|checked| begun - checked >= INTERVAL);
            // During a rebuild, delete old engines sooner, to make space for the incoming data. The
            // other nodes have confirmed that they have all of it.
            let is_needed = match self.lifecycle.is_rebuilding() {
                true => !self.resources.disk_space.is_ample(),
                false => is_short,
            };
            let old_engines = (is_needed && is_due).then(|| {
                checked = Some(begun);
                self.config.data_dir.clone()
            });
            let step = run_on_storage(&self.resources, move |resources| {
                if let Some(dir) = old_engines {
                    delete_old_engines(&dir);
                }
                resources.engine.reclaim(is_short)
            });
            let Ok(step) = step.await else { return };
            if matches!(step, Err(Error::Corruption { .. })) {
                self.damage_found.notify_one();
            }
            // Pauses are subtracted twice: they were no work, and they were rest already.
            let paused = self.resources.engine.merge_pauses().saturating_sub(paused);
            let rest = match log_first_failure(step, &mut is_failing) {
                true if is_short => REST_MIN,
                true => REST_MIN.max(begun.elapsed().saturating_sub(2 * paused)),
                false if self.resources.disk_space.is_tight() => INTERVAL_TIGHT,
                false => INTERVAL,
            };
            tokio::time::sleep(rest).await;
        }
    }
}

/// Deletes the old engines of earlier rebuilds, because the disk needs the space.
fn delete_old_engines(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if !entry.file_name().to_string_lossy().starts_with(ASIDE) {
            continue;
        }
        let (path, is_deleted) = (entry.path(), fs::remove_dir_all(entry.path()));
        tracing::warn!(path = %path.display(), ?is_deleted, "the disk is nearly full: deleting an engine that was set aside for a rebuild");
    }
}

/// Returns whether there is more to do. Only the first of several failures is logged.
fn log_first_failure(step: Result<bool>, is_failing: &mut bool) -> bool {
    match step {
        Ok(is_more) => {
            *is_failing = false;
            is_more
        }
        Err(error) => {
            if !std::mem::replace(is_failing, true) {
                tracing::warn!(%error, "cannot free the disk space of deleted data");
            }
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_engines_that_were_set_aside_are_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["engine", "engine.aside-1", "engine.aside-2", "log"] {
            fs::create_dir_all(dir.path().join(name).join("data")).expect("made");
        }
        delete_old_engines(dir.path());
        let left = fs::read_dir(dir.path()).expect("read").flatten();
        let mut left: Vec<_> = left.map(|it| it.file_name().into_string().expect("text")).collect();
        left.sort();
        assert_eq!(left, ["engine", "log"]);
    }
}
