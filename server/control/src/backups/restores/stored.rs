//! Finds and restores the tables that another cluster has left in a store. It only reads that store
//! (R60).

use std::collections::BTreeSet;

use stator_backup::{Error as StoreError, Layout, broken_ends, common_end_ms, names};
use stator_catalog::records::TableRecord;
use stator_model::api::{
    ListStoredTables, ListStoredTablesAnswer, RestoreDescription, RestoreStoredTable, StoredTable,
};
use stator_model::{Error, ErrorKind, Result};
use stator_server_data::context::CallContext;
use tokio::time::Instant;

use super::Restores;
use super::operations::refusal_of;
use super::source::Source;
use crate::backups::moments::whole_layout;
use crate::backups::record::{ArchiveRecord, BackupRecord, Definition};
use crate::backups::settings::ClusterSettings;
use crate::backups::sources::{ClusterFolder, PAGE_TIME};
use crate::backups::{show_time, store_error, table_not_found};
use crate::status::backups::{Window, period_start_ms};

/// What the store has of a table with recovery.
struct StoredPitr {
    archive: ArchiveRecord,
    window: Window,
    /// The last moment up to the requested one. It is earlier if that is inside a gap.
    moment_ms: stator_backup::Result<u64>,
    /// Why changes after the window cannot be restored, although the store has them.
    break_in_history: Option<StoreError>,
}

impl Restores {
    pub(crate) async fn list_stored_tables(
        &self,
        request: &ListStoredTables,
        cx: &CallContext,
    ) -> Result<ListStoredTablesAnswer> {
        let folder = self.sources.folder_at(&request.store_url, cx).await?;
        let page = async {
            let settings = match self.sources.stored_settings(folder.store(), &folder.name).await {
                Err(it) if it.is_temporary() && !it.is_key_problem() => return Err(it),
                // The description of the cluster reports why they are unreadable.
                read => read.map(|(settings, _)| settings).unwrap_or_default(),
            };
            let (mut names, mut answer) = (BTreeSet::new(), ListStoredTablesAnswer::default());
            names.extend(folder.names_in(&names::descriptions_of(&folder.name, "")).await?);
            names.extend(folder.names_in(&names::backups_of(&folder.name, "")).await?);
            names.retain(|name| Some(name) > request.exclusive_start_table_name.as_ref());
            let begun = Instant::now();
            while let Some(name) = names.pop_first() {
                answer.tables.extend(folder.table(&name, request.allows_partial, &settings).await?);
                if begun.elapsed() >= PAGE_TIME && !names.is_empty() {
                    answer.last_evaluated_table_name = Some(name);
                    break;
                }
            }
            Ok((answer, settings))
        };
        let (mut answer, settings) = self.store.in_time_at(folder.store().url(), cx, page).await?;
        let Some(wanted_ms) = request.moment_ms else { return Ok(answer) };
        for table in &mut answer.tables {
            let mut restore = RestoreStoredTable::new(&table.table_name, "");
            (restore.moment_ms, restore.allows_partial) = (Some(wanted_ms), request.allows_partial);
            match Box::pin(self.stored_source(&folder, &restore, cx)).await {
                Ok(Source { table: source, job, ended_ms, .. }) => {
                    let deleted_ms =
                        ended_ms.or_else(|| settings.deleted_ms(&source, job.moment_ms));
                    table.is_absent = deleted_ms.is_some_and(|ms| ms <= wanted_ms);
                    table.moment_ms = Some(job.moment_ms);
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
                Err(_) => {
                    let created = settings.tables_named(&table.table_name).map(|it| it.created_ms);
                    table.is_absent = wanted_ms < created.fold(table.created_ms, u64::min);
                }
            }
        }
        Ok(answer)
    }

    pub(crate) async fn restore_stored_table(
        &self,
        request: &RestoreStoredTable,
        cx: &CallContext,
    ) -> Result<RestoreDescription> {
        let start = Box::pin(self.start_stored_restore(request, cx));
        self.restore_once(&request.target_table_name, cx, start).await
    }

    async fn start_stored_restore(
        &self,
        request: &RestoreStoredTable,
        cx: &CallContext,
    ) -> Result<RestoreDescription> {
        let folder = self.sources.folder_at(&request.store_url, cx).await?;
        if let Some(completed) = Box::pin(self.complete_withheld(&folder, request, cx)).await? {
            return Ok(completed);
        }
        let source = self.stored_source(&folder, request, cx).await?;
        let settings = self.folder_settings(folder.store(), &folder.name, cx).await?;
        if let (None, Ok((settings, _))) = (&request.backup_arn, &settings) {
            check_not_replaced(&source.table, settings, request.moment_ms)?;
        }
        let (source, notes) = source.with_last_settings(settings, request)?;
        let mut source = source.resized(request.partitions);
        if request.omits_settings || request.omits_recovery {
            source.job.recovery_days = None;
        }
        if request.omits_expiry {
            (source.table.settings.expires_by, source.table.settings.hides_expired) = (None, false);
        }
        source.job.is_successor = !request.omits_settings;
        let source = source.located_in(folder.source.id)?;
        let is_own =
            folder.source.id.is_none() && folder.name == self.catalog.cluster_folder(cx).await?;
        let own_backup = source.job.backup_arn.clone().filter(|_| is_own);
        let start =
            Box::pin(self.restore(source, &request.target_table_name, request.allows_partial, cx));
        let mut description = RestoreDescription::from(match own_backup {
            Some(arn) => self.catalog.holding(&arn, cx, start).await?,
            None => start.await?,
        });
        description.notes = notes;
        Ok(description)
    }

    pub(super) async fn stored_source(
        &self,
        folder: &ClusterFolder,
        request: &RestoreStoredTable,
        cx: &CallContext,
    ) -> Result<Source> {
        let (url, name) = (folder.store().url(), &request.source_table_name);
        if let Some(arn) = &request.backup_arn {
            let manifest = folder.manifest_of(arn);
            let (backup, _) = self.store.in_time_at(url, cx, folder.backup(&manifest)).await?;
            return Source::of_backup(&backup, manifest);
        }
        let limit_ms = request.moment_ms.unwrap_or(u64::MAX);
        let recovery = folder.pitr(name, limit_ms, request.allows_partial);
        let recovery = self.store.in_time_at(url, cx, recovery).await.transpose();
        let refusal = match recovery.map(|it| it?.into_source(request.moment_ms)) {
            Some(Ok(source)) => return Ok(source),
            None => None,
            // Only a caller that names a moment accepts an older backup instead of the recovery.
            Some(Err(it)) if it.kind() == ErrorKind::Unavailable || request.moment_ms.is_none() => {
                return Err(it);
            }
            Some(Err(error)) => Some(error),
        };
        let backup = self.store.in_time_at(url, cx, folder.last_backup(name, limit_ms)).await?;
        match (backup, refusal) {
            (Some((backup, manifest)), _) => Source::of_backup(&backup, manifest),
            (None, Some(refusal)) => Err(refusal),
            (None, None) => {
                let ids = self.store.in_time_at(url, cx, folder.backup_ids(name)).await?;
                let first_ms = ids.iter().find_map(|id| BackupRecord::created_ms_of(id));
                Err(no_backup(name, first_ms))
            }
        }
    }
}

/// Refuses a table whose name belongs to a later one at the requested moment.
fn check_not_replaced(
    table: &TableRecord,
    settings: &ClusterSettings,
    moment_ms: Option<u64>,
) -> Result<()> {
    let replaced_ms = settings.replaced_ms(table).filter(|ms| *ms <= moment_ms.unwrap_or(u64::MAX));
    let Some(created) = replaced_ms.map(show_time) else { return Ok(()) };
    let name = &table.name;
    Err(table_not_found(name).with_message(format!(
        "{name} was created again at {created}, and the store has only the deleted table of that \
         name. To restore that one, choose one of its backups, or an earlier moment"
    )))
}

/// The error for a table that has no recovery, and no backup up to the requested moment.
fn no_backup(name: &str, first_ms: Option<u64>) -> Error {
    let Some(first) = first_ms.map(show_time) else { return table_not_found(name) };
    table_not_found(name).with_message(format!(
        "{name} has no recovery, and its first backup ({first}) is later than the requested moment"
    ))
}

impl StoredPitr {
    fn into_source(self, limit_ms: Option<u64>) -> Result<Source> {
        let Self { archive, window, moment_ms, break_in_history } = self;
        if let (None, Some(why)) = (limit_ms, break_in_history) {
            return Err(Error::validation(format!(
                "{} can only be restored as of {}: {why}. Request that moment to accept this",
                archive.table.name,
                show_time(window.latest_ms)
            )));
        }
        let wanted_ms = limit_ms.unwrap_or(u64::MAX).min(window.latest_ms);
        if let Some(refusal) = refusal_of(wanted_ms, window, false) {
            return Err(refusal);
        }
        let moment_ms = moment_ms.map_err(store_error)?;
        let mut source = Source::of_archive(&archive.folder, &archive.table, moment_ms)?;
        source.job.recovery_days = archive.recovery.map(|(days, _)| days);
        source.ended_ms = archive.ended_ms;
        Ok(source)
    }
}

/// Adds what a table's definition and the settings of its cluster say about it.
fn completed(mut table: StoredTable, of: &Definition, settings: &ClusterSettings) -> StoredTable {
    let Ok(record) = of.table() else { return table };
    table.created_ms = record.created_ms;
    table.is_deleted |= settings.deleted_ms(&record, table.latest_ms).is_some();
    let saved = settings.tables_named(&of.name).find(|it| it.is_of(&record));
    let last = saved.and_then(|it| it.decode().ok()).map_or(record, |it| it.record).settings;
    (table.expires_by, table.hides_expired) = (last.expires_by, last.hides_expired);
    table
}

impl ClusterFolder {
    /// Describes the newest state of a table. A damaged object affects only its own table.
    async fn table(
        &self,
        name: &str,
        is_partial: bool,
        settings: &ClusterSettings,
    ) -> stator_backup::Result<Option<StoredTable>> {
        let mut table = StoredTable::default();
        name.clone_into(&mut table.table_name);
        let mut found = |error: StoreError| {
            table.problem = Some(error.to_string());
            if error.is_temporary() { Err(error) } else { Ok(()) }
        };
        let recovery = match self.pitr(name, u64::MAX, is_partial).await {
            Err(error) => found(error).map(|()| None)?,
            Ok(recovery) => recovery,
        };
        if let Some(StoredPitr { archive, window, break_in_history, .. }) = recovery {
            table.problem = break_in_history.map(|error| error.to_string());
            (table.earliest_ms, table.latest_ms) = (Some(window.earliest_ms), window.latest_ms);
            table.is_deleted = archive.ended_ms.is_some();
            table.recovery_days = archive.recovery.map(|(days, _)| days);
            return Ok(Some(completed(table, &archive.table, settings)));
        }
        match self.last_backup(name, u64::MAX).await {
            Ok(Some((backup, _))) => {
                (table.latest_ms, table.is_deleted) =
                    (backup.moment_ms, backup.expires_ms.is_some());
                return Ok(Some(completed(table, &backup.table, settings)));
            }
            Ok(None) => {}
            Err(error) => found(error)?,
        }
        Ok(table.problem.is_some().then_some(table))
    }

    /// With `is_partial`, the partitions that have lost objects do not hold the others back.
    async fn pitr(
        &self,
        name: &str,
        limit_ms: u64,
        is_partial: bool,
    ) -> stator_backup::Result<Option<StoredPitr>> {
        let Some(archive) = self.archive(name, limit_ms).await? else { return Ok(None) };
        let (store, folder) = (self.store(), &archive.folder);
        let (days, since_ms) = archive.recovery.unwrap_or_default();
        let end_ms = archive.ended_ms.unwrap_or(u64::MAX);
        let layout = match is_partial {
            true => Layout::read(store, folder).await?,
            false => whole_layout(store, folder, archive.table.partitions).await?,
        };
        let mut histories = layout.histories(store, &layout.stored_slices()).await?;
        let mut breaks = broken_ends(&histories, end_ms);
        if is_partial && breaks.contains(&None) {
            let all = histories.into_iter().zip(std::mem::take(&mut breaks));
            histories = all.filter_map(|(it, why)| why.is_none().then_some(it)).collect();
        }
        let latest_ms = common_end_ms(&histories, folder, end_ms)?;
        let earliest_ms = period_start_ms(days, latest_ms).max(since_ms).min(latest_ms);
        Ok(Some(StoredPitr {
            window: Window { earliest_ms, latest_ms, gap: None },
            moment_ms: common_end_ms(&histories, folder, limit_ms.min(latest_ms)),
            break_in_history: breaks.into_iter().flatten().next(),
            archive,
        }))
    }
}
