//! Begins an attempt of a bulk job, and records its progress and its end.

use std::sync::Arc;
use std::time::Duration;

use stator_model::Result;
use stator_replicas::archive::ArchiveEvent;
use stator_replicas::upkeep::UpkeepService as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::plan::{self, AT_ONCE, LIFE};
use super::{BulkRecord, INVALID_ITEMS, State, Stop, Turn, Work};
use crate::backups::Backups;
use crate::backups::record::Stored;
use crate::context::CallContext;
use crate::errors::unavailable;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a job checks whether the controller or the partitions have done their part.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn context(backups: &Backups) -> CallContext {
    backups.service.background_context(CALL_TIMEOUT)
}

/// Lets exports and imports take turns.
#[derive(Clone)]
pub(crate) struct BulkQueue {
    pub(crate) backups: Arc<Backups>,
    /// The order alone is no limit, because an older record can be stored after a newer one.
    permits: Arc<Semaphore>,
}

#[derive(Default)]
pub(crate) struct BulkMemory {
    permit: Option<OwnedSemaphorePermit>,
    /// The revision at which the store has begun to fail, and when.
    pub(crate) failing: Option<(u64, Instant)>,
    /// Whether `stator status` shows that the job waits for the store.
    is_reported: bool,
}

impl BulkQueue {
    pub(crate) fn new(backups: Arc<Backups>) -> Self {
        Self { backups, permits: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// Lists the ids and turns of the wanted jobs, and forgets the old ones among them.
    pub(crate) async fn list(
        &self,
        all: &[Stored<BulkRecord>],
        is_wanted: fn(&Work) -> bool,
    ) -> Result<Vec<(String, (String, Turn))>> {
        let (backups, mut listed) = (&self.backups, Vec::new());
        for (stored, turn) in all.iter().zip(plan::turns(all, backups.service.older_than(LIFE))) {
            match turn {
                _ if !is_wanted(&stored.0.work) => {}
                Turn::Forgotten => _ = backups.remove(stored, &context(backups)).await?,
                _ => listed.push((stored.0.arn(), (stored.0.id.clone(), turn))),
            }
        }
        Ok(listed)
    }

    /// Reads the record of a job if it may run. Ends one that is cancelled.
    pub(crate) async fn begin<'a>(
        &'a self,
        id: &str,
        turn: Turn,
        memory: &'a mut BulkMemory,
    ) -> Result<Option<Attempt<'a>>> {
        let acquire = || self.permits.clone().try_acquire_owned().ok();
        match turn {
            Turn::Due => memory.permit = memory.permit.take().or_else(acquire),
            Turn::Ended => memory.permit = None,
            _ => {}
        }
        if memory.permit.is_none() && turn != Turn::Cancelling {
            return Ok(None);
        }
        let backups = &*self.backups;
        let stored = backups.read::<BulkRecord>(id, &context(backups)).await?;
        let Some(Stored(record, revision)) = stored.filter(|it| it.0.ended_ms.is_none()) else {
            return Ok(None);
        };
        let attempt = Attempt { backups, record, revision, memory };
        if attempt.record.state == State::Cancelling {
            return attempt.finish(Err(Stop::End(State::Cancelled))).await.map(|()| None);
        }
        Ok(Some(attempt))
    }
}

/// A job that this node works on, until it ends or fails.
pub(crate) struct Attempt<'a> {
    pub(crate) backups: &'a Backups,
    pub(crate) record: BulkRecord,
    revision: u64,
    pub(crate) memory: &'a mut BulkMemory,
}

impl Attempt<'_> {
    /// Records the end of the job, or returns why it needs another attempt.
    pub(crate) async fn finish(mut self, result: Result<(), Stop>) -> Result<()> {
        let ended = match result {
            Ok(()) => self.end(State::Completed).await,
            Err(Stop::End(state)) => self.end(state).await,
            paused => paused,
        };
        let Self { backups, record: BulkRecord { id, .. }, memory, .. } = self;
        match ended {
            Ok(()) | Err(Stop::End(_)) => {
                memory.permit = None;
                Ok(())
            }
            Err(Stop::Retry(error)) => Err(error),
            Err(Stop::Store(why) | Stop::Denied(why)) => {
                backups.metrics.backups.record(ArchiveEvent::StoreFailed);
                if !memory.is_reported {
                    let text = format!("the export or import {id} waits: {why}");
                    memory.is_reported = backups.report(&id, text, &context(backups)).await.is_ok();
                }
                Err(unavailable(&why))
            }
        }
    }

    /// Ends a job that the store has kept from all progress for too long.
    pub(crate) fn limit(&mut self, stop: Stop) -> Stop {
        let (Stop::Store(why) | Stop::Denied(why)) = &stop else { return stop };
        self.memory.failing.take_if(|(revision, _)| *revision != self.revision);
        let (_, since) = self.memory.failing.get_or_insert((self.revision, Instant::now()));
        let Some(text) = plan::reason_to_give_up(&stop, &self.record.progress, since.elapsed())
        else {
            return stop;
        };
        tracing::warn!(id = self.record.id, "an export or import ends: {why}");
        Stop::failed("S3AccessDenied", format!("{text}. The nodes' logs have the cause"))
    }

    /// Records the progress. Fails if another controller has done so, or if the job is cancelled.
    pub(crate) async fn save(&mut self) -> Result<(), Stop> {
        let (backups, cx) = (self.backups, context(self.backups));
        if backups.write(&Stored(self.record.clone(), self.revision), &cx).await? {
            self.revision += 1;
            return Ok(());
        }
        match backups.read::<BulkRecord>(&self.record.id, &cx).await? {
            Some(Stored(stored, revision)) if stored.state == State::Cancelling => {
                self.revision = revision;
                Err(Stop::End(State::Cancelled))
            }
            _ => Err(unavailable("its record has changed").into()),
        }
    }

    async fn end(&mut self, state: State) -> Result<(), Stop> {
        self.record.state = state;
        let (backups, BulkRecord { id, table_name, work, state, .. }) =
            (self.backups, &self.record);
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
        self.record.ended_ms = Some(backups.clock.wall_ms());
        match self.save().await {
            // It was cancelled too late to change the result.
            Err(Stop::End(_)) => self.save().await?,
            saved => saved?,
        }
        backups.metrics.backups.bulk_jobs[usize::from(has_failed)].inc();
        Ok(())
    }
}
