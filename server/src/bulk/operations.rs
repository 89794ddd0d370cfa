//! Stores new jobs, finds repeated requests, and cancels jobs.

use serde_json::Value;
use stator_machine::random;
use stator_model::{Error, ErrorKind, Result};

use super::{BulkRecord, Progress, State, Work};
use crate::backups::Backups;
use crate::backups::record::Stored;
use crate::context::CallContext;

const UNFINISHED_MAX: usize = 50;
/// How long a token identifies its request.
const TOKEN_LIFE_MS: u64 = 8 * 60 * 60 * 1000;

/// What all requests for a job have.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) table_name: String,
    pub(crate) table_arn: String,
    pub(crate) parameters: Value,
}

impl Backups {
    /// Returns the job that has the token of a request. Its parameters may differ.
    ///
    /// # Errors
    /// `LimitExceededException` if the token is new and too many jobs are in progress.
    pub(crate) async fn earlier_bulk_job(
        &self,
        kind: &str,
        parameters: &Value,
        cx: &CallContext,
    ) -> Result<Option<BulkRecord>> {
        self.store()?;
        self.service.await_format("Exports and imports", cx).await?;
        let all: Vec<_> = self.all::<BulkRecord>(cx).await?.into_iter().map(|it| it.0).collect();
        let token = parameters.get("ClientToken");
        let has_token = |it: &&BulkRecord| {
            it.work.name() == kind
                && token.is_some_and(|token| it.parameters.get("ClientToken") == Some(token))
                && self.clock.wall_ms().saturating_sub(it.started_ms) < TOKEN_LIFE_MS
        };
        let earlier = all.iter().find(has_token);
        if earlier.is_none()
            && all.iter().filter(|it| it.ended_ms.is_none()).count() >= UNFINISHED_MAX
        {
            let text = format!("Only {UNFINISHED_MAX} exports and imports can be in progress");
            return Err(Error::new(ErrorKind::LimitExceeded, text));
        }
        Ok(earlier.cloned())
    }

    pub(crate) fn new_bulk_job(&self, request: Request, table_id: u32, work: Work) -> BulkRecord {
        let (Request { table_name, table_arn, parameters }, started_ms) =
            (request, self.clock.wall_ms());
        BulkRecord {
            id: format!("{started_ms:014}-{:08x}", random() as u32),
            table_name,
            table_id,
            table_arn,
            parameters,
            work,
            started_ms,
            ended_ms: None,
            state: State::Running,
            progress: Progress::default(),
        }
    }

    /// Stores the record of a job, unless it has one.
    pub(crate) async fn store_bulk_job(
        &self,
        record: BulkRecord,
        cx: &CallContext,
    ) -> Result<BulkRecord> {
        let stored = Stored(record, 0);
        self.write(&stored, cx).await.map(|_| stored.0)
    }

    /// Asks a running job to stop. Returns it as it is afterwards.
    pub(crate) async fn cancel_bulk_job(
        &self,
        mut stored: Stored<BulkRecord>,
        cx: &CallContext,
    ) -> Result<BulkRecord> {
        while stored.0.state == State::Running {
            stored.0.state = State::Cancelling;
            if !self.write(&stored, cx).await? {
                stored = self.read(&stored.0.id, cx).await?.unwrap_or(stored);
            }
        }
        Ok(stored.0)
    }
}
