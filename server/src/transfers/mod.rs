//! Exports, imports and bulk puts: the jobs that move items between a table and files in the backup
//! store. Only DynamoDB's API over HTTP has them.
//!
//! A request stores a [`Transfer`] in the catalog. The node that leads the catalog works on it
//! (`controller::transfers`), and records its progress there, so the next leader continues.
//!
//! - `record`: what the catalog says about a job. `start`: checks and stores a new one.
//! - `export` writes the files of a moment. `load` writes the items that `input` reads from files.

mod export;
mod input;
mod load;
mod record;
mod start;

use std::sync::Arc;
use std::time::Duration;

use stator_model::error::ErrorCode;
use stator_model::{Error, Result};
use stator_replicas::archive::ArchiveEvent;
use tokio::time::Instant;

pub(crate) use self::record::{Csv, Export, Load, Location, Progress, State, Transfer, Work};
pub(crate) use self::start::{Request, TRANSFERS_MAX, Window};
use crate::backups::Backups;
use crate::backups::records::Stored;
use crate::context::CallContext;
use crate::errors::unavailable;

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
    /// The cluster fails for the moment, or the job's record has changed.
    Retry(Error),
}

impl Stop {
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
pub(crate) async fn run(backups: Arc<Backups>, id: String) {
    let (mut is_reported, mut failing) = (false, None);
    loop {
        match attempt(&backups, &id, &mut failing).await {
            Ok(()) | Err(Stop::End(_)) => return,
            Err(Stop::Retry(error)) => tracing::debug!(id, %error, "a transfer will continue"),
            Err(Stop::Store(why)) => {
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
    id: &str,
    failing: &mut Option<(u64, Instant)>,
) -> Result<(), Stop> {
    let stored = backups.read::<Transfer>(id, &context(backups)).await?;
    let Some(Stored(transfer, revision)) = stored.filter(|it| it.0.ended_ms.is_none()) else {
        return Ok(());
    };
    let mut job = Job { backups, transfer, revision, failing };
    let end = match job.transfer.work.clone() {
        _ if job.transfer.state == State::Cancelling => Err(Stop::End(State::Cancelled)),
        Work::Export(export) => job.export(&export).await.map_err(|stop| job.limit(stop)),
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
    transfer: Transfer,
    revision: u64,
    /// The revision at which the store has begun to fail, and when.
    failing: &'a mut Option<(u64, Instant)>,
}

impl Job<'_> {
    /// Ends a job that the store has kept from all progress for too long. A name that the store
    /// refuses looks like an outage, and would keep other jobs waiting for ever.
    fn limit(&mut self, stop: Stop) -> Stop {
        let Stop::Store(why) = &stop else { return stop };
        self.failing.take_if(|(revision, _)| *revision != self.revision);
        let (_, since) = self.failing.get_or_insert((self.revision, Instant::now()));
        if since.elapsed() < STORE_PATIENCE { stop } else { Stop::failed("S3AccessDenied", why) }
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
            State::Failed { why, .. } => {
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

    /// The prefix of a location's objects in the store.
    fn name_of(&self, Location { bucket, prefix }: &Location) -> Result<String, Stop> {
        let store = self.backups.store()?;
        store.name_in(bucket, prefix).map_err(|why| Stop::failed("S3AccessDenied", why))
    }
}
