//! Starts and describes restores. A restore is a new table whose record names what to load.

use futures::future::BoxFuture;
use stator_backup::Locator;
use stator_catalog::archives::Filling;
use stator_catalog::calls::table_key;
use stator_catalog::options::Heir;
use stator_catalog::options::restore::Overrides;
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_model::api::{
    DescribeRestore, RestoreDescription, RestoreTableFromBackup, RestoreTableToPointInTime,
};
use stator_model::error::ErrorCode;
use stator_model::limits::RESTORES_MAX;
use stator_model::schema::TableStatus;
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::context::CallContext;
use stator_server_data::serve::records::AppliedBy;

use super::Restores;
use super::description::describe;
use super::last_settings::add_paused_triggers;
use super::source::Source;
use crate::backups::record::{ArchiveRecord, Definition, Stored, invalid_json};
use crate::backups::{SMALL_ITEMS_MAX, in_use, pitr_not_enabled, show_time, table_not_found};
use crate::jobs::records::restore::RestoreRecord;
use crate::status::backups::Window;

/// A restore that has begun.
pub struct RestoreAnswer {
    /// The new table.
    pub table: TableRecord,
    warning: Option<String>,
}

impl From<RestoreAnswer> for RestoreDescription {
    fn from(answer: RestoreAnswer) -> Self {
        let mut description = describe(&answer.table);
        description.warning = answer.warning;
        description
    }
}

/// The id under which the catalog has the failure of a restore.
pub(crate) fn failure_id(target: &str) -> String {
    format!("restore/{target}")
}

impl Restores {
    pub fn restore_table_from_backup<'a>(
        &'a self,
        request: &'a RestoreTableFromBackup,
        overrides: Option<&'a Overrides>,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<RestoreAnswer>> {
        let start = async move {
            let backup = self.catalog.available_backup(&request.backup_arn, cx).await?;
            let cluster = self.catalog.cluster_folder(cx).await?;
            let manifest = backup.manifest_to_read(&cluster);
            let mut source = Source::of_backup(&backup, manifest)?.without_settings();
            let current = self.service.table_record(&backup.table.name, cx).await?;
            let last = match current.filter(|it| it.created_ms == source.table.created_ms) {
                Some(current) => Some(current),
                None => Box::pin(self.deleted_table(&source, &cluster, cx)).await?,
            };
            if let Some(last) = last {
                source = source.with_label_of(&last);
            }
            if let Some(overrides) = overrides {
                overrides.apply(&mut source.table)?;
            }
            let source = source.resized(request.partitions);
            let start =
                self.restore(source, &request.target_table_name, request.allows_partial, cx);
            self.catalog.holding(&request.backup_arn, cx, Box::pin(start)).await
        };
        self.restore_once(&request.target_table_name, cx, Box::pin(start))
    }

    pub fn restore_table_to_point_in_time<'a>(
        &'a self,
        request: &'a RestoreTableToPointInTime,
        overrides: Option<&'a Overrides>,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<RestoreAnswer>> {
        let start = async move {
            let mut source =
                self.source_of_moment(&request.source_table_name, request.moment_ms, cx).await?;
            if let Some(overrides) = overrides {
                overrides.apply(&mut source.table)?;
            }
            let source = source.resized(request.partitions);
            self.restore(source, &request.target_table_name, request.allows_partial, cx).await
        };
        self.restore_once(&request.target_table_name, cx, Box::pin(start))
    }

    /// Runs `start`, unless an earlier attempt of the call has created the table `target`.
    pub(super) fn restore_once<'a, T: From<RestoreAnswer> + Send + 'a>(
        &'a self,
        target: &'a str,
        cx: &'a CallContext,
        start: BoxFuture<'a, Result<T>>,
    ) -> BoxFuture<'a, Result<T>> {
        Box::pin(async move {
            let applied = self.service.records.once(table_key(target), cx, start).await?;
            if let AppliedBy::This(answer) = applied {
                return Ok(answer);
            }
            let table = self.tables.created_earlier(target, cx).await?;
            Ok(T::from(RestoreAnswer { table, warning: None }))
        })
    }

    /// Finds the table that had this name at a moment. By default that is its last one.
    async fn source_of_moment(
        &self,
        name: &str,
        moment_ms: Option<u64>,
        cx: &CallContext,
    ) -> Result<Source> {
        let mut refusal = None;
        let table = self.service.table_record(name, cx).await?.filter(TableRecord::is_open);
        if let Some(table) = &table
            && let Some(archive) = &table.settings.archive
            && let Some((_, window, progress)) = self.moments.pitr_of(table, cx).await?
        {
            let moment_ms = moment_ms.unwrap_or(window.latest_ms);
            refusal = refusal_of(moment_ms, window, progress.is_in_gap(moment_ms));
            if refusal.is_none() {
                let mut source =
                    Source::of_archive(&archive.folder, &Definition::of(table), moment_ms)?;
                source.job.item_count = progress.counts().0;
                return Ok(source.without_settings());
            }
        }
        // A table that exists hides its deleted predecessors, unless the moment is before its time.
        let is_earlier = table.as_ref().is_none_or(|it| {
            it.status == TableStatus::Deleting || moment_ms.is_some_and(|ms| ms < it.created_ms)
        });
        let is_deleted = |it: &ArchiveRecord| is_earlier && it.table.name == name;
        for Stored(archive, _) in
            self.catalog.find((None, usize::MAX), is_deleted, cx).await?.iter().rev()
        {
            let Some(window) = archive.window_after_deletion(self.clock.wall_ms()) else {
                continue;
            };
            let moment_ms = moment_ms.unwrap_or(window.latest_ms);
            match refusal_of(moment_ms, window, false) {
                Some(error) => refusal = refusal.or(Some(error)),
                None => {
                    let source = Source::of_archive(&archive.folder, &archive.table, moment_ms)?;
                    return Ok(source.without_settings());
                }
            }
        }
        let not_enabled = |_| pitr_not_enabled(name);
        Err(refusal.or(table.map(not_enabled)).unwrap_or_else(|| table_not_found(name)))
    }

    /// Creates the record of the new table.
    pub(super) async fn restore(
        &self,
        source: Source,
        target: &str,
        allows_partial: bool,
        cx: &CallContext,
    ) -> Result<RestoreAnswer> {
        let Source { table, mut job, partitions, manifest, withheld, .. } = source;
        job.allows_partial = allows_partial;
        if manifest.as_deref().is_none_or(|it| Locator::parse(it).store.is_none()) {
            self.store.get()?;
        }
        self.catalog.await_start(cx).await?;
        self.check_restore(&job, target, cx).await?;
        let mut definition = table.definition();
        (definition.table_name, definition.partitions) = (target.to_owned(), Some(partitions));
        definition.validate()?;
        let warning = self.shifts.shift_of(&job, manifest.as_deref(), cx).await?;
        if let Some(why) = &warning {
            self.shifts.report_shift(&format!("the restored table {target}"), why, cx).await?;
        }
        let filling = Filling { job: serde_json::to_string(&job).map_err(invalid_json)?, manifest };
        let settings = |first: SettingsRecord| SettingsRecord {
            expires_by: table.settings.expires_by.clone(),
            hides_expired: table.settings.hides_expired,
            ..first.with_filling(Some(filling))
        };
        let finish = |new: &mut TableRecord| {
            new.lineage.state.is_manual = table.lineage.state.is_manual;
            add_paused_triggers(&table, new);
            new.options = table.options.inherited_by(Heir::successor(&table, new));
            if withheld.is_some() {
                new.options = new.options.edited(|options| options.withheld = withheld);
            }
        };
        self.service.records(cx).delete_failure(&failure_id(target)).await?;
        let created = self
            .tables
            .create_record_with(&definition, table.options.clone(), settings, finish, cx)
            .await?;
        if job.item_count <= SMALL_ITEMS_MAX {
            self.tables.complete(&created, cx).await;
        }
        Ok(RestoreAnswer { table: created, warning })
    }

    async fn check_restore(
        &self,
        job: &RestoreRecord,
        target: &str,
        cx: &CallContext,
    ) -> Result<()> {
        if let Some(other) = self.service.table_record(target, cx).await? {
            let (text, code) = match RestoreRecord::of(&other) {
                Some(RestoreRecord { backup_arn, source_name, .. }) => {
                    let from = backup_arn.unwrap_or(source_name);
                    (
                        format!("Table: {target} is already being restored from backup: {from}"),
                        ErrorCode::TableInUse,
                    )
                }
                None => (format!("Table already exists: {target}"), ErrorCode::TableAlreadyExists),
            };
            return Err(Error::new(ErrorKind::ResourceInUse, text).with_code(code));
        }
        let running = self.catalog.running_restores(cx).await?;
        if let Some(arn) = &job.backup_arn
            && running.iter().any(|other| other.backup_arn == job.backup_arn)
        {
            return Err(in_use(format!("Backup is being used to restore another table: {arn}")));
        }
        if running.len() >= RESTORES_MAX {
            let text =
                format!("Subscriber limit exceeded: Only {RESTORES_MAX} restores can run at once");
            return Err(Error::new(ErrorKind::LimitExceeded, text));
        }
        Ok(())
    }

    pub(crate) async fn describe_restore(
        &self,
        request: &DescribeRestore,
        cx: &CallContext,
    ) -> Result<RestoreDescription> {
        let name = &request.table_name;
        // A failure is recorded before its table is deleted, and is reported when the name is free.
        let table = self.service.table_record(name, cx).await?;
        let mut description = RestoreDescription::default();
        match table {
            Some(table)
                if table.status == TableStatus::Deleting && RestoreRecord::of(&table).is_some() =>
            {
                description = describe(&table);
            }
            Some(table) if table.status != TableStatus::Deleting => {
                description = describe(&table);
                description.item_count = self.status.count_items(&table).await.0;
            }
            _ => {
                let failure = self.service.records(cx).failure(&failure_id(name)).await?;
                description.failure = Some(failure.ok_or_else(|| table_not_found(name))?.text);
                description.table_name.clone_from(name);
            }
        }
        Ok(description)
    }
}

/// Why a moment cannot be restored.
pub(super) fn refusal_of(moment_ms: u64, window: Window, is_in_gap: bool) -> Option<Error> {
    let [moment, earliest, latest] =
        [moment_ms, window.earliest_ms, window.latest_ms].map(show_time);
    let text = if !(window.earliest_ms..=window.latest_ms).contains(&moment_ms) {
        format!(
            "RestoreDateTime '{moment}' must be within EarliestRestorableDateTime '{earliest}' and \
             LatestRestorableDateTime '{latest}'"
        )
    } else if is_in_gap {
        format!(
            "RestoreDateTime '{moment}' is inside a gap: its changes never reached the backup store"
        )
    } else {
        return None;
    };
    Some(Error::validation(text).with_code(ErrorCode::InvalidRestoreTime))
}
