//! The steps of a restore: chooses its objects, and opens or deletes the table when all partitions
//! have ended. A store that refuses writes stops none of them.

use std::time::Duration;

use stator_backup::{Locator, Manifest, Store as _, document, names};
use stator_catalog::archives::{ArchiveSetting, Filling, Recovery, Restored};
use stator_catalog::records::TableRecord;
use stator_model::error::ErrorCode;
use stator_model::schema::TableStatus;
use stator_model::{Error, Result};

use crate::advice::counted;
use crate::backups::records::{RestoreJob, partition_count};
use crate::backups::{Backups, Planned, failure_id};
use crate::context::CallContext;

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The text about a partial restore has the reasons of at most so many partitions.
const REASONS_MAX: usize = 3;

struct RestoreStep<'a> {
    backups: &'a Backups,
    table: &'a TableRecord,
    filling: &'a Filling,
    job: RestoreJob,
    /// The name for the job's manifest, if it needs one.
    manifest: String,
}

/// Takes the next step of the restore that fills a table.
pub(super) async fn step(backups: &Backups, table: &TableRecord, filling: &Filling) -> Result<()> {
    if table.status != TableStatus::Active || table.settings.is_pending() {
        return Ok(());
    }
    let job = RestoreJob::of(table).ok_or_else(|| Error::internal("the job is invalid"))?;
    let cluster = backups.cluster_folder(&backups.service.background_context(CALL_TIMEOUT)).await?;
    let manifest = names::job(&cluster, &table.id.to_string());
    let step = RestoreStep { backups, table, filling, job, manifest };
    if filling.manifest.is_none() { step.plan().await } else { step.check_end().await }
}

impl RestoreStep<'_> {
    fn context(&self) -> CallContext {
        self.backups.service.background_context(CALL_TIMEOUT)
    }

    async fn change(&self, new: TableRecord) -> Result<bool> {
        self.backups.service.records(&self.context()).change(self.table, &new).await
    }

    async fn report(&self, what: String) -> Result<()> {
        let text = format!("the restore of the table {} {what}", self.table.name);
        self.backups.report(&failure_id(&self.table.name), text, &self.context()).await
    }

    async fn plan(&self) -> Result<()> {
        let Self { backups, table, job, .. } = self;
        let (name, moment_ms) = (job.archive.clone(), job.moment_ms);
        let by_partitions = Locator { store: None, name, moment_ms: Some(moment_ms) }.to_string();
        let source = (&*job.source_name, &*job.archive, partition_count(table));
        let locator = match backups.plan(source, [moment_ms; 2], &self.context()).await? {
            Planned::Pending(_) => return Ok(()),
            Planned::Lost(_) if job.allows_partial => by_partitions,
            Planned::Lost(why) => return self.fail(&why).await,
            Planned::Ready(parts) => {
                let manifest = Manifest { moment_ms, about: Default::default(), parts };
                match document::put(backups.store()?, &self.manifest, &manifest).await {
                    Ok(()) => self.manifest.clone(),
                    Err(_) if backups.knows_sources() => by_partitions,
                    Err(error) => return Err(backups.store_failed(error)),
                }
            }
        };
        let filling = Filling { manifest: Some(locator), ..self.filling.clone() };
        let settings = table.settings.with_filling(Some(filling));
        self.change(TableRecord { settings, ..self.table.clone() }).await.map(drop)
    }

    async fn check_end(&self) -> Result<()> {
        let partitions = self.backups.status.progress_of(self.table).await.partitions;
        let (all, statuses) = (partitions.len(), || partitions.iter().flatten());
        let reasons = Vec::from_iter(statuses().filter_map(|it| it.restore_failure.as_deref()));
        let (failed, intact) = (reasons.len(), statuses().filter(|it| it.is_restored).count());
        let is_empty = failed == all && statuses().all(|it| it.item_count == 0);
        match reasons.first() {
            Some(why) if !self.job.allows_partial || is_empty => self.fail(why).await,
            _ if failed + intact < all => Ok(()),
            None => self.open(None).await,
            Some(_) => {
                let why = reasons[..failed.min(REASONS_MAX)].join("; ");
                let loss = format!(
                    "items of {failed} of {} are missing: {why}",
                    counted(all, "partition")
                );
                self.open(Some(loss)).await
            }
        }
    }

    async fn open(&self, loss: Option<String>) -> Result<()> {
        let Self { backups, table, job, .. } = self;
        let (mut settings, is_whole) = (table.settings.with_filling(None), loss.is_none());
        if let Some(days) = job.recovery_days {
            let recovery = Some(Recovery { days, since_ms: backups.clock.wall_ms() });
            match backups.begin_archive(table, &self.context()).await {
                Ok(archive) => settings.archive = Some(ArchiveSetting { recovery, ..archive }),
                Err(error) if error.code() == Some(ErrorCode::BackupStoreUnavailable) => {
                    let why = error.message();
                    self.report(format!("has failed to turn its recovery on: {why}")).await?;
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(loss) = &loss {
            backups.request_scan(&job.archive, loss, &self.context()).await?;
            self.report(format!("is partial: {loss}")).await?;
        }
        // This node may not have read the format yet for which the request has waited.
        let is_known = backups.knows_sources() || job.allows_partial || job.is_successor;
        settings.restored = is_known.then(|| Restored { loss, ..job.origin() });
        if self.change(TableRecord { settings, ..self.table.clone() }).await? {
            backups.metrics.backups.restores[usize::from(!is_whole)].inc();
            if is_whole {
                tracing::info!(
                    table = table.name,
                    from = job.source_name,
                    "all items are restored"
                );
            }
            if self.filling.manifest.as_ref() == Some(&self.manifest) {
                drop(backups.store()?.delete(&self.manifest).await);
            }
        }
        Ok(())
    }

    /// Deletes the table, so that it never looks complete.
    async fn fail(&self, why: &str) -> Result<()> {
        self.backups.request_scan(&self.job.archive, why, &self.context()).await?;
        self.report(format!("has failed: {why}")).await?;
        if self.change(TableRecord { status: TableStatus::Deleting, ..self.table.clone() }).await? {
            self.backups.metrics.backups.restores[1].inc();
        }
        Ok(())
    }
}
