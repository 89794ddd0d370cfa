//! Finds and restores the tables that another cluster has left in the store. It reads only the
//! store (R60), and never writes into that cluster's folder.

use std::collections::BTreeSet;
use std::time::Duration;

use stator_backup::{Error as StoreError, Manifest, Store as _, document, names};
use stator_model::api::{
    ListStoredTables, ListStoredTablesAnswer, RestoreDescription, RestoreStoredTable, StoredTable,
};
use stator_model::{Error, ErrorKind, Result};
use tokio::time::Instant;

use super::plan::common_end_ms;
use super::records::{ArchiveRecord, BackupRecord};
use super::restores::{Source, refusal_of};
use super::store::BackupStore;
use super::{Backups, show_time, table_not_found};
use crate::context::CallContext;
use crate::status::backups::{Window, period_start_ms};

/// A page begins no further table after this time.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// What the store has of a table with recovery.
struct StoredRecovery {
    archive: ArchiveRecord,
    window: Window,
    /// Why changes after the window cannot be restored, although the store has them.
    break_in_history: Option<StoreError>,
}

impl Backups {
    pub(crate) async fn list_stored_tables(
        &self,
        request: &ListStoredTables,
        cx: &CallContext,
    ) -> Result<ListStoredTablesAnswer> {
        let (store, cluster) = (self.store()?, self.other_cluster(&request.store_url, cx).await?);
        let page = async {
            let (mut names, mut answer) = (BTreeSet::new(), ListStoredTablesAnswer::default());
            for folder in [names::descriptions_of(&cluster, ""), names::backups_of(&cluster, "")] {
                let tables = store.folders(folder.trim_end_matches('/')).await?;
                names.extend(
                    tables.iter().filter_map(|it| it.strip_prefix(&folder)).map(str::to_owned),
                );
            }
            names.retain(|name| Some(name) > request.exclusive_start_table_name.as_ref());
            let begun = Instant::now();
            while let Some(name) = names.pop_first() {
                answer.tables.extend(self.stored_table(store, &cluster, &name).await?);
                if begun.elapsed() >= PAGE_TIME && !names.is_empty() {
                    answer.last_evaluated_table_name = Some(name);
                    break;
                }
            }
            Ok(answer)
        };
        self.in_time(cx, page).await
    }

    pub(crate) async fn restore_stored_table(
        &self,
        request: &RestoreStoredTable,
        cx: &CallContext,
    ) -> Result<RestoreDescription> {
        let (store, cluster) = (self.store()?, self.other_cluster(&request.store_url, cx).await?);
        let (name, limit_ms) = (&request.source_table_name, request.moment_ms.unwrap_or(u64::MAX));
        let refusal = match self.stored_source(store, &cluster, name, request.moment_ms, cx).await {
            Ok(Some(source)) => return self.restore(source, &request.target_table_name, cx).await,
            Ok(None) => table_not_found(name),
            // Only a caller that names a moment accepts an older backup instead of the recovery.
            Err(error) if error.kind() == ErrorKind::Unavailable || request.moment_ms.is_none() => {
                return Err(error);
            }
            Err(error) => error,
        };
        let backup = self.in_time(cx, last_backup(store, &cluster, name, limit_ms)).await?;
        let (backup, manifest) = backup.ok_or(refusal)?;
        self.restore(Source::of_backup(&backup, manifest)?, &request.target_table_name, cx).await
    }

    /// The last moment up to `limit_ms` that the recovery of a table has. `None` without recovery.
    async fn stored_source(
        &self,
        store: &BackupStore,
        cluster: &str,
        name: &str,
        limit_ms: Option<u64>,
        cx: &CallContext,
    ) -> Result<Option<Source>> {
        let recovery = self.in_time(cx, self.stored_recovery(store, cluster, name)).await?;
        let Some(StoredRecovery { archive, window, break_in_history }) = recovery else {
            return Ok(None);
        };
        if let (None, Some(why)) = (limit_ms, break_in_history) {
            return Err(Error::validation(format!(
                "{name} can only be restored as of {}: {why}. Request that moment to accept this",
                show_time(window.latest_ms)
            )));
        }
        let ArchiveRecord { folder, table, recovery, .. } = archive;
        let mut moment_ms = limit_ms.unwrap_or(u64::MAX).min(window.latest_ms);
        if let Some(refusal) = refusal_of(moment_ms, window, false) {
            return Err(refusal);
        }
        // An earlier moment than the last one may be inside a gap.
        if moment_ms < window.latest_ms {
            let latest = self.stored_latest_ms(store, &folder, table.partitions, moment_ms);
            moment_ms = self.in_time(cx, latest).await?;
        }
        let mut source = Source::of_archive(&folder, &table, moment_ms)?;
        source.job.recovery_days = recovery.map(|(days, _)| days);
        Ok(Some(source))
    }

    /// The folder of the cluster that a URL names, or of the only other cluster in the store.
    async fn other_cluster(&self, url: &str, cx: &CallContext) -> Result<String> {
        let store = self.store()?;
        // A request must not make a node read other places (R61).
        let name = self.in_time(cx, store.name_of(url)).await?.ok_or_else(|| {
            Error::validation(format!(
                "{url} is not the backup store of the nodes, {}: start them with --backup-store {url}",
                store.url()
            ))
        })?;
        let own = self.cluster_folder(cx).await?;
        let mut clusters = self.in_time(cx, store.folders(names::ROOT)).await?;
        let is_whole = name.is_empty() || name == names::ROOT;
        clusters.retain(|cluster| if is_whole { *cluster != own } else { *cluster == name });
        match &clusters[..] {
            [cluster] => Ok(cluster.clone()),
            [] => Err(Error::validation(format!(
                "{}/{name} has no backups of another cluster",
                store.url()
            ))),
            several => {
                let urls: Vec<_> =
                    several.iter().map(|it| format!("{}/{it}", store.url())).collect();
                Err(Error::validation(format!(
                    "the store has several clusters: choose one of {}",
                    urls.join(", ")
                )))
            }
        }
    }

    /// Describes the newest state of a table. A damaged object affects only its own table.
    async fn stored_table(
        &self,
        store: &BackupStore,
        cluster: &str,
        name: &str,
    ) -> stator_backup::Result<Option<StoredTable>> {
        let mut table = StoredTable::default();
        name.clone_into(&mut table.table_name);
        let mut found = |error: StoreError| {
            table.problem = Some(error.to_string());
            if error.is_temporary() { Err(error) } else { Ok(()) }
        };
        let recovery = match self.stored_recovery(store, cluster, name).await {
            Err(error) => found(error).map(|()| None)?,
            Ok(recovery) => recovery,
        };
        if let Some(StoredRecovery { archive, window, break_in_history }) = recovery {
            table.problem = break_in_history.map(|error| error.to_string());
            (table.earliest_ms, table.latest_ms) = (Some(window.earliest_ms), window.latest_ms);
            table.is_deleted = archive.ended_ms.is_some();
            return Ok(Some(table));
        }
        match last_backup(store, cluster, name, u64::MAX).await {
            Ok(Some((backup, _))) => {
                (table.latest_ms, table.is_deleted) =
                    (backup.moment_ms, backup.expires_ms.is_some());
            }
            Ok(None) => {}
            Err(error) => found(error)?,
        }
        Ok((table.latest_ms > 0 || table.problem.is_some()).then_some(table))
    }

    /// The newest archive of a table that has recovery.
    async fn stored_recovery(
        &self,
        store: &BackupStore,
        cluster: &str,
        name: &str,
    ) -> stator_backup::Result<Option<StoredRecovery>> {
        let listed = store.list(&names::descriptions_of(cluster, name)).await?;
        let descriptions: BTreeSet<_> = listed.into_iter().map(|object| object.name).collect();
        for description in descriptions.iter().rev() {
            let archive: ArchiveRecord = document::get(store, description).await?;
            let Some((days, since_ms)) = archive.recovery else { continue };
            // A later table of this name may have only backups.
            if let Some(ended_ms) = archive.ended_ms
                && let Some((backup, _)) = last_backup(store, cluster, name, u64::MAX).await?
                && backup.moment_ms > ended_ms
            {
                break;
            }
            let limit_ms = archive.ended_ms.unwrap_or(u64::MAX);
            let histories =
                self.histories(store, &archive.folder, archive.table.partitions).await?;
            let latest_ms = common_end_ms(&histories, &archive.folder, limit_ms)?;
            let earliest_ms = period_start_ms(days, latest_ms).max(since_ms).min(latest_ms);
            let window = Window { earliest_ms, latest_ms, gap: None };
            let break_in_history = histories.iter().find_map(|it| it.check_end(limit_ms).err());
            return Ok(Some(StoredRecovery { archive, window, break_in_history }));
        }
        Ok(None)
    }
}

/// The last backup of a table up to a moment, with the name of its manifest.
async fn last_backup(
    store: &BackupStore,
    cluster: &str,
    name: &str,
    limit_ms: u64,
) -> stator_backup::Result<Option<(BackupRecord, String)>> {
    let listed = store.list(&names::backups_of(cluster, name)).await?;
    let manifests: BTreeSet<_> = listed.into_iter().map(|object| object.name).collect();
    for name in manifests.into_iter().rev() {
        let Manifest { moment_ms, about, .. } = match document::get(store, &name).await {
            // A damaged backup does not hide earlier ones from a request for their time.
            Err(StoreError::Damaged(..)) if created_ms(&name) > Some(limit_ms) => continue,
            manifest => manifest?,
        };
        if moment_ms <= limit_ms {
            let backup =
                serde_json::from_value(about).map_err(|it| StoreError::damaged(&name, it))?;
            return Ok(Some((backup, name)));
        }
    }
    Ok(None)
}

/// When the backup with this manifest was requested.
fn created_ms(manifest: &str) -> Option<u64> {
    BackupRecord::created_ms_of(manifest.rsplit('/').next()?)
}
