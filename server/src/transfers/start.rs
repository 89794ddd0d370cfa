//! Checks and stores new jobs, and cancels them.

use serde_json::Value;
use stator_catalog::archives::Filling;
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_machine::random;
use stator_model::api::CreateTable;
use stator_model::error::ErrorCode;
use stator_model::{Error, ErrorKind, Result};

use super::{Export, Load, Location, Progress, State, Transfer, Work};
use crate::backups::records::{Stored, invalid_json, partition_count};
use crate::backups::{Backups, recovery_not_enabled, show_time};
use crate::catalog::table::Table;
use crate::context::CallContext;

/// How many jobs the catalog remembers, and how many of them can be unfinished.
pub(crate) const TRANSFERS_MAX: usize = 1000;
const UNFINISHED_MAX: usize = 50;
const HOUR_MS: u64 = 60 * 60 * 1000;
/// How long a token identifies its request.
const TOKEN_LIFE_MS: u64 = 8 * HOUR_MS;
/// The longest period of an incremental export.
const PERIOD_MAX_MS: u64 = 24 * HOUR_MS;

/// What all requests for a job have.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) table_name: String,
    pub(crate) table_arn: String,
    pub(crate) parameters: Value,
}

/// The time that an export asks for. The default end is the present.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Window {
    Moment(Option<u64>),
    /// The changes from one time up to another, which is not included.
    Changes {
        from_ms: u64,
        until_ms: Option<u64>,
        has_old_items: bool,
    },
}

impl Backups {
    /// Returns the job that has the token of a request. Its parameters may differ.
    ///
    /// # Errors
    /// `LimitExceededException` if the token is new and too many jobs are in progress.
    pub(crate) async fn earlier_transfer(
        &self,
        kind: &str,
        parameters: &Value,
        cx: &CallContext,
    ) -> Result<Option<Transfer>> {
        self.store()?;
        self.service.await_format("Exports and imports", cx).await?;
        let all: Vec<_> = self.all::<Transfer>(cx).await?.into_iter().map(|it| it.0).collect();
        let token = parameters.get("ClientToken");
        let has_token = |it: &&Transfer| {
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

    fn new_transfer(&self, request: Request, table_id: u32, work: Work) -> Transfer {
        let (Request { table_name, table_arn, parameters }, started_ms) =
            (request, self.clock.wall_ms());
        Transfer {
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
    pub(crate) async fn store_transfer(
        &self,
        transfer: Transfer,
        cx: &CallContext,
    ) -> Result<Transfer> {
        let stored = Stored(transfer, 0);
        self.write(&stored, cx).await.map(|_| stored.0)
    }

    pub(crate) async fn start_export(
        &self,
        request: Request,
        (to, window): (Location, Window),
        cx: &CallContext,
    ) -> Result<Transfer> {
        let table = self.open_table(&request.table_name, cx).await?;
        let (Some(archive), Some((_, restorable, progress))) =
            (&table.settings.archive, self.recovery_of(&table, cx).await?)
        else {
            return Err(recovery_not_enabled(&table.name));
        };
        let now_ms = self.service.fix_moment(&Table { record: table.clone() }.into(), cx).await?;
        let (after_ms, moment_ms, has_old_items) = match window {
            Window::Moment(moment_ms) => (None, moment_ms.unwrap_or(now_ms), false),
            Window::Changes { from_ms, until_ms, has_old_items } => {
                let latest_ms = from_ms.saturating_add(PERIOD_MAX_MS);
                let until_ms = until_ms.unwrap_or(latest_ms.min(now_ms + 1));
                if until_ms <= from_ms || until_ms > latest_ms {
                    return Err(invalid_time(
                        "ExportToTime must be within 24 hours after ExportFromTime",
                    ));
                }
                // The first restorable moment has no changes of its own.
                let is_first = from_ms == restorable.earliest_ms;
                let after_ms = from_ms.saturating_sub((!is_first).into());
                (Some(after_ms), after_ms.max(until_ms - 1), has_old_items)
            }
        };
        for ms in after_ms.into_iter().chain([moment_ms]) {
            if !(restorable.earliest_ms..=now_ms).contains(&ms) || progress.is_in_gap(ms) {
                let [earliest, now] = [restorable.earliest_ms, now_ms].map(show_time);
                return Err(invalid_time(&format!(
                    "it must be between {earliest} and {now}, outside of gaps"
                )));
            }
            if let Some(why) = self.own_shift(ms, cx).await? {
                self.report_shift(&format!("an export of {}", table.name), &why, cx).await?;
            }
        }
        let keys = [Some(&table.key_schema.partition), table.key_schema.sort.as_ref()];
        let export = Export {
            to,
            archive: archive.folder.clone(),
            partitions: partition_count(&table),
            keys: keys.into_iter().flatten().map(|key| key.name.clone()).collect(),
            moment_ms,
            after_ms,
            has_old_items,
        };
        self.store_transfer(self.new_transfer(request, table.id, Work::Export(export)), cx).await
    }

    /// Creates a table that clients cannot use until the import has ended.
    pub(crate) async fn start_import(
        &self,
        request: Request,
        (create, options, load): (&CreateTable, String, Load),
        cx: &CallContext,
    ) -> Result<Transfer> {
        let transfer = self.new_transfer(request, 0, Work::Import(load));
        let job = serde_json::to_string(&transfer).map_err(invalid_json)?;
        let settings =
            |first: SettingsRecord| first.with_filling(Some(Filling { job, manifest: None }));
        let TableRecord { id, .. } =
            self.tables.create_record(create, settings, Some(options), None, cx).await?;
        self.store_transfer(Transfer { table_id: id, ..transfer }, cx).await
    }

    pub(crate) async fn start_bulk_put(
        &self,
        request: Request,
        load: Load,
        cx: &CallContext,
    ) -> Result<Transfer> {
        let table = self.open_table(&request.table_name, cx).await?;
        self.store_transfer(self.new_transfer(request, table.id, Work::BulkPut(load)), cx).await
    }

    /// Asks a running job to stop. Returns it as it is afterwards.
    pub(crate) async fn cancel_transfer(
        &self,
        mut stored: Stored<Transfer>,
        cx: &CallContext,
    ) -> Result<Transfer> {
        while stored.0.state == State::Running {
            stored.0.state = State::Cancelling;
            if !self.write(&stored, cx).await? {
                stored = self.read(&stored.0.id, cx).await?.unwrap_or(stored);
            }
        }
        Ok(stored.0)
    }
}

fn invalid_time(why: &str) -> Error {
    Error::validation(format!("Export Time is invalid: {why}"))
        .with_code(ErrorCode::InvalidRestoreTime)
}
