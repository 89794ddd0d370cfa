//! Registers the jobs of all features.

use std::sync::Arc;

#[cfg(feature = "server")]
use futures::future::BoxFuture;

#[cfg(feature = "server")]
use crate::backups::bulk::{Attempt, QueueJob, Stop, Work, Worker};
use crate::backups::cleanup::CleanupJob;
use crate::backups::restores::RestoreJob;
use crate::controller::moves::MoveJob;
use crate::controller::records::RecordJob;
use crate::controller::remnants::RemnantJob;
use crate::controller::replicas::ReplicaJob;
use crate::controller::splits::SplitJob;
use crate::indexes::{IndexJob, IndexSplitJob, SkippedItemsJob};
use crate::jobs::{Runner, Task};
use crate::parts::NodeParts;
use crate::work::JobObserver;

/// The tasks of the jobs, and their observers for the account of work.
pub fn tasks(node: &NodeParts) -> (Vec<Task>, Vec<Arc<dyn JobObserver>>) {
    let NodeParts { config, peers, service, status, resources, backup_parts, .. } = node;
    let jobs = Runner {
        catalog: node.catalog.clone(),
        metrics: node.metrics.clone(),
        service: service.clone(),
        observers: Arc::default(),
    };
    let replicas = || ReplicaJob {
        skipped: Default::default(),
        closing: Default::default(),
        sealing: Default::default(),
        calls: Default::default(),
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
        jobs.task("the expiry of deleted streams", RemnantJob(node.tables.clone())),
        jobs.task("the control of indexes", IndexJob(node.tables.clone())),
        jobs.task("the count of skipped items", SkippedItemsJob::new(service.clone())),
        jobs.task("the control of restores", RestoreJob(node.restores.clone())),
        jobs.task("the cleanup of backups", CleanupJob::new(backup_parts)),
    ];
    tasks.extend(backup_parts.tasks(&node.backups, &jobs));
    #[cfg(feature = "server")]
    {
        let worker = BulkWorker { exports: node.exports.clone(), imports: node.imports.clone() };
        let bulk = QueueJob::new(node.bulk.clone(), Box::new(worker));
        tasks.push(jobs.task("the control of exports and imports", bulk));
        let failures = crate::triggers::cleanup::FailureCleanupJob(node.triggers.clone());
        tasks.push(jobs.task("the cleanup of abandoned batches", failures));
        if node.tables.uploads_table_settings() {
            let settings = crate::backups::settings::run::SettingsJob::new(backup_parts);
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
    }
    tasks.push(jobs.task("the upkeep of records", RecordJob { service: service.clone() }));
    let observers = std::mem::take(&mut *jobs.observers.lock());
    (tasks, observers)
}

/// Passes each bulk job to its feature.
#[cfg(feature = "server")]
struct BulkWorker {
    exports: Arc<crate::backups::exports::Exports>,
    imports: Arc<crate::backups::imports::Imports>,
}

#[cfg(feature = "server")]
impl Worker for BulkWorker {
    fn work<'a>(&'a self, attempt: &'a mut Attempt<'_>) -> BoxFuture<'a, Result<(), Stop>> {
        Box::pin(async move {
            match attempt.record.work.clone() {
                Work::Export(it) => attempt
                    .guarded_export(&it, &self.exports)
                    .await
                    .map_err(|stop| attempt.limit(stop)),
                Work::Import(it) => attempt.import(&it, &self.imports).await,
                Work::BulkPut(it) => attempt.load(&it).await.map_err(|stop| attempt.limit(stop)),
            }
        })
    }
}
