//! Exports, imports and bulk puts: the jobs that move items between a table and files in the backup
//! store or in listed buckets. Only DynamoDB's API over HTTP has them.
//!
//! A request stores a [`Transfer`] in the catalog. The node that leads the catalog works on it
//! (`controller::transfers`), and records its progress there, so the next leader continues.
//!
//! - `record`: what the catalog says about a job. `start`: checks and stores a new one.
//! - `export` writes the files of a moment. `load` writes the items that `input` reads from files.
//! - `buckets` decides where files may be, and `files` reaches them.
//! - `positions`: which exports `stator load` has loaded.

mod buckets;
mod export;
mod failed_export;
mod files;
mod input;
mod load;
mod positions;
mod record;
mod start;

use std::sync::Arc;
use std::time::Duration;

use stator_model::error::ErrorCode;
use stator_model::{Error, Result};
use stator_replicas::archive::ArchiveEvent;
use tokio::time::Instant;

pub(crate) use self::buckets::AllowedBuckets;
pub(crate) use self::record::{Csv, Export, Load, Location, Progress, State, Transfer, Work};
pub(crate) use self::start::{Request, TRANSFERS_MAX, Window};
use crate::backups::Backups;
use crate::backups::records::Stored;
use crate::config::NodeConfig;
use crate::context::CallContext;
use crate::errors::unavailable;

/// The code of a failure whose text can contain values of items.
const INVALID_ITEMS: &str = "ItemValidationError";
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const STORE_PATIENCE: Duration = Duration::from_secs(10 * 60);
/// How often a job checks whether the controller or the partitions have done their part.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a job does not continue.
#[derive(Debug)]
enum Stop {
    /// It has reached this final state.
    End(State),
    /// The store fails for the moment.
    Store(String),
    /// A bucket refuses the node's key.
    Denied(String),
    /// The cluster fails for the moment, or the job's record has changed.
    Retry(Error),
}

impl Stop {
    fn changed(how: impl std::fmt::Display) -> Self {
        Self::failed(
            "InternalServerError",
            format!("the objects have changed during the job: {how}"),
        )
    }

    fn failed(code: &str, why: impl std::fmt::Display) -> Self {
        Self::End(State::Failed { code: code.to_owned(), why: why.to_string() })
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        match error.code() {
            Some(ErrorCode::BackupStoreUnavailable) => Self::Store(error.message().to_owned()),
            _ => Self::Retry(error),
        }
    }
}

impl From<stator_backup::Error> for Stop {
    fn from(error: stator_backup::Error) -> Self {
        match error.is_temporary() {
            true => Self::Store(error.to_string()),
            false => Self::failed("InternalServerError", error),
        }
    }
}

/// Works on a job until it has ended. It can be cancelled at any point.
pub(crate) async fn run(backups: Arc<Backups>, config: Arc<NodeConfig>, id: String) {
    let (mut is_reported, mut failing) = (false, None);
    loop {
        match attempt(&backups, &config, &id, &mut failing).await {
            Ok(()) | Err(Stop::End(_)) => return,
            Err(Stop::Retry(error)) => tracing::debug!(id, %error, "a transfer will continue"),
            Err(Stop::Store(why) | Stop::Denied(why)) => {
                backups.metrics.backups.record(ArchiveEvent::StoreFailed);
                let text = format!("the export or import {id} waits: {why}");
                is_reported =
                    is_reported || backups.report(&id, text, &context(&backups)).await.is_ok();
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn attempt(
    backups: &Backups,
    config: &Arc<NodeConfig>,
    id: &str,
    failing: &mut Option<(u64, Instant)>,
) -> Result<(), Stop> {
    let stored = backups.read::<Transfer>(id, &context(backups)).await?;
    let Some(Stored(transfer, revision)) = stored.filter(|it| it.0.ended_ms.is_none()) else {
        return Ok(());
    };
    let mut job = Job { backups, config, transfer, revision, failing };
    let end = match job.transfer.work.clone() {
        _ if job.transfer.state == State::Cancelling => Err(Stop::End(State::Cancelled)),
        Work::Export(export) => job.guarded_export(&export).await.map_err(|stop| job.limit(stop)),
        Work::Import(load) => job.import(&load).await,
        Work::BulkPut(load) => job.load(&load).await.map_err(|stop| job.limit(stop)),
    };
    job.transfer.state = match end {
        Ok(()) => State::Completed,
        Err(Stop::End(state)) => state,
        Err(pause) => return Err(pause),
    };
    job.end().await
}

fn context(backups: &Backups) -> CallContext {
    backups.service.background_context(CALL_TIMEOUT)
}

/// A job that this node works on.
struct Job<'a> {
    backups: &'a Backups,
    config: &'a Arc<NodeConfig>,
    transfer: Transfer,
    revision: u64,
    /// The revision at which the store has begun to fail, and when.
    failing: &'a mut Option<(u64, Instant)>,
}

impl Job<'_> {
    /// Ends a job that the store has kept from all progress for too long. A name that the store
    /// refuses looks like an outage, and would keep other jobs waiting for ever.
    fn limit(&mut self, stop: Stop) -> Stop {
        let (Stop::Store(why) | Stop::Denied(why)) = &stop else { return stop };
        self.failing.take_if(|(revision, _)| *revision != self.revision);
        let (_, since) = self.failing.get_or_insert((self.revision, Instant::now()));
        let Progress { files, items, .. } = self.transfer.progress;
        let text = match stop {
            // A job that has begun waits, because the key may be in rotation.
            Stop::Denied(_) if files == 0 && items == 0 => "Access Denied by the bucket",
            _ if since.elapsed() >= STORE_PATIENCE => "The store has failed for ten minutes",
            _ => return stop,
        };
        tracing::warn!(id = self.transfer.id, "an export or import ends: {why}");
        Stop::failed("S3AccessDenied", format!("{text}. The nodes' logs have the cause"))
    }

    /// Records the progress. Fails if another controller has done so, or if the job is cancelled.
    async fn save(&mut self) -> Result<(), Stop> {
        let (backups, cx) = (self.backups, context(self.backups));
        if backups.write(&Stored(self.transfer.clone(), self.revision), &cx).await? {
            self.revision += 1;
            return Ok(());
        }
        match backups.read::<Transfer>(&self.transfer.id, &cx).await? {
            Some(Stored(stored, revision)) if stored.state == State::Cancelling => {
                self.revision = revision;
                Err(Stop::End(State::Cancelled))
            }
            _ => Err(unavailable("its record has changed").into()),
        }
    }

    async fn end(&mut self) -> Result<(), Stop> {
        let (backups, Transfer { id, table_name, work, state, .. }) =
            (self.backups, &self.transfer);
        let has_failed = matches!(state, State::Failed { .. });
        match state {
            State::Failed { code, why } => {
                // Those who read the log or the status may have no right to read items.
                let why = match code == INVALID_ITEMS {
                    true => "it has invalid items. DescribeImport names the first one",
                    false => why,
                };
                let text = format!("the {} {id} of {table_name} has failed: {why}", work.name());
                backups.report(id, text, &context(backups)).await?;
            }
            _ => backups.service.records(&context(backups)).delete_failure(id).await?,
        }
        self.transfer.ended_ms = Some(backups.clock.wall_ms());
        match self.save().await {
            // It was cancelled too late to change the result.
            Err(Stop::End(_)) => self.save().await?,
            saved => saved?,
        }
        backups.metrics.backups.transfers[usize::from(has_failed)].inc();
        Ok(())
    }
}
