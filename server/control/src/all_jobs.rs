//! Registers the jobs of all features.

use std::sync::Arc;

#[cfg(feature = "server")]
use crate::bulk::{Attempt, BulkJob, Stop, Work};
use crate::cleanup::CleanupJob;
use crate::controller::moves::MoveJob;
use crate::controller::records::RecordJob;
use crate::controller::replicas::ReplicaJob;
use crate::controller::splits::SplitJob;
use crate::indexes::{IndexJob, IndexSplitJob, SkippedItemsJob};
use crate::jobs::{Runner, Task};
use crate::parts::NodeParts;
use crate::restores::RestoreJob;
use crate::work::JobObserver;

/// The tasks of the jobs, and their observers for the account of work.
pub fn tasks(node: &NodeParts) -> (Vec<Task>, Vec<Arc<dyn JobObserver>>) {
    let NodeParts { config, peers, service, status, resources, backups, .. } = node;
    let jobs = Runner {
        catalog: node.catalog.clone(),
        metrics: node.metrics.clone(),
        service: service.clone(),
        observers: Arc::default(),
    };
    let replicas = || ReplicaJob {
        skipped: Default::default(),
        closing: Default::default(),
        config: config.clone(),
        catalog: node.catalog.clone(),
        resources: resources.clone(),
        peers: peers.clone(),
        status: status.clone(),
        lifecycle: node.lifecycle.clone(),
        tables: node.tables.clone(),
        service: service.clone(),
    };
    let mut tasks = vec![
        jobs.task("the control of replicas", replicas()),
        jobs.task("the control of indexes", IndexJob(node.tables.clone())),
        jobs.task("the count of skipped items", SkippedItemsJob::new(service.clone())),
        jobs.task("the control of restores", RestoreJob(backups.clone())),
        jobs.task("the cleanup of backups", CleanupJob(backups.clone())),
    ];
    tasks.extend(backups.tasks(&jobs));
    #[cfg(feature = "server")]
    {
        let bulk = BulkJob::new(backups.clone(), |attempt| Box::pin(move_items(attempt)));
        tasks.push(jobs.task("the control of exports and imports", bulk));
        let failures = crate::triggers::cleanup::FailureCleanupJob(node.triggers.clone());
        tasks.push(jobs.task("the cleanup of abandoned batches", failures));
        if peers.is_some() && node.dir.is_some() {
            let settings = crate::backups::settings::run::SettingsJob(backups.clone());
            tasks.push(jobs.task("the backup of settings", settings));
        }
    }
    if peers.is_some() {
        #[cfg(feature = "server")]
        tasks.extend(node.regions.tasks(&jobs, status.clone()));
        tasks.push(
            jobs.task("the moves of replicas", MoveJob::new(replicas(), node.verify.clone())),
        );
        let (own, chooser) = (node.splits.clone(), Default::default());
        let splits = SplitJob { replicas: replicas(), own, chooser };
        tasks.push(jobs.task("the control of splits", splits));
        tasks.push(jobs.task("the splits of indexes", IndexSplitJob(node.tables.clone())));
        let records = RecordJob { catalog: node.catalog.clone(), service: service.clone() };
        tasks.push(jobs.task("the upkeep of records", records));
    }
    let observers = std::mem::take(&mut *jobs.observers.lock());
    (tasks, observers)
}

#[cfg(feature = "server")]
async fn move_items(attempt: &mut Attempt<'_>) -> Result<(), Stop> {
    match attempt.record.work.clone() {
        Work::Export(it) => attempt.guarded_export(&it).await.map_err(|stop| attempt.limit(stop)),
        Work::Import(it) => attempt.import(&it).await,
        Work::BulkPut(it) => attempt.load(&it).await.map_err(|stop| attempt.limit(stop)),
    }
}
