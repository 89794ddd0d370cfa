//! DeleteStoredBackups: deletes a backup, a table or the whole folder of another cluster.
//!
//! A document is deleted before the objects that it names (R60). So a deletion that stops halfway
//! leaves nothing that seems restorable and is not, and a repeated one continues it.

use futures::future::try_join_all;
use stator_backup::{GarbageScan, Manifest, Pinned, Store as _, document, names};
use stator_catalog::records::TableRecord;
use stator_model::Error;
use stator_model::api::{DeleteStoredBackups, DeleteStoredBackupsAnswer, split_backup_arn};
use stator_server_data::context::CallContext;
use tokio::time::Instant;

use super::catalog::in_use;
use super::record::{BackupRecord, BackupState};
use super::sources::{BackupSources, PAGE_TIME};
use super::store::BackupStore;

const DELETIONS_AT_ONCE: usize = 16;

impl BackupSources {
    pub(crate) async fn delete_stored_backups(
        &self,
        request: &DeleteStoredBackups,
        cx: &CallContext,
    ) -> stator_model::Result<DeleteStoredBackupsAnswer> {
        let folder = self.folder_at(&request.store_url, cx).await?;
        let (cluster, url) = (&folder.name, folder.url());
        let refused = |why: &str| Err(Error::validation(format!("{url} {why}")));
        if folder.source.id.is_some() {
            return refused("is in one of the --restore-stores, which the nodes only read");
        } else if *cluster == self.catalog.cluster_folder(cx).await? {
            return refused("is this cluster's own folder: delete its backups by their names");
        } else if self.source_at(&request.store_url, cx).await?.1 != *cluster {
            return refused("must be named in full to delete from it");
        }
        let backup = request.backup_arn.as_deref().and_then(split_backup_arn);
        let table = request.table_name.as_deref().or(backup.map(|(table, _)| table));
        self.check_unneeded(names::cluster_id(cluster), table, cx).await?;
        let mut deletion = Deletion { store: folder.store(), begun: None, objects: 0 };
        let delete = async {
            let deleted = match backup {
                Some((table, id)) => deletion.backup(cluster, table, id).await,
                None => deletion.tables(cluster, table).await,
            };
            match deleted {
                Err(Stop::Failed(error)) => Err(error),
                ended => Ok(ended.is_ok()),
            }
        };
        let is_complete = self.store.in_time(cx, delete).await;
        self.metrics.backups.deleted_objects.inc_by(deletion.objects);
        let mut answer = DeleteStoredBackupsAnswer::default();
        (answer.is_complete, answer.deleted_objects) = (is_complete?, deletion.objects);
        Ok(answer)
    }

    /// Refuses while a restore reads the objects, or they are the only backup of a restored table.
    async fn check_unneeded(
        &self,
        cluster_id: &str,
        table: Option<&str>,
        cx: &CallContext,
    ) -> stator_model::Result<()> {
        let is_meant = |id: &str, name: &str| id == cluster_id && table.is_none_or(|it| it == name);
        for job in self.catalog.running_restores(cx).await? {
            if is_meant(names::cluster_id(&job.archive), &job.source_name) {
                return Err(in_use(format!("{} is being restored from there", job.source_name)));
            }
        }
        let is_successor = |table: &TableRecord| {
            let restored = table.settings.restored.as_ref();
            restored.is_some_and(|it| it.is_successor && is_meant(&it.cluster_id, &it.table_name))
        };
        let successors: Vec<_> = self
            .service
            .read_tables(cx, |all| all.all().filter(|it| is_successor(it)).cloned().collect())
            .await?;
        let is_available = |backup: &BackupRecord| backup.state == BackupState::Available;
        let backups = self.catalog.find((None, usize::MAX), is_available, cx).await?;
        for table in successors {
            let name = &table.name;
            if backups.iter().any(|backup| backup.0.table.name == *name) {
                continue;
            }
            let progress = self.status.progress_of(&table).await;
            if progress
                .archives()
                .any(|archive| archive.is_none_or(|it| it.latest_ms < it.first_ms))
            {
                return Err(in_use(format!(
                    "{name} was restored from there, and has no other backup: run `stator backup \
                     create {name}` first"
                )));
            }
        }
        Ok(())
    }
}

/// Why a call ends before the deletion is complete.
enum Stop {
    OutOfTime,
    Failed(stator_backup::Error),
}

impl From<stator_backup::Error> for Stop {
    fn from(error: stator_backup::Error) -> Self {
        Self::Failed(error)
    }
}

/// The work of one call.
struct Deletion<'a> {
    store: &'a BackupStore,
    /// When it deleted its first object, so that slow listings cannot prevent all progress.
    begun: Option<Instant>,
    objects: u64,
}

impl Deletion<'_> {
    async fn delete(&mut self, names: Vec<String>) -> Result<(), Stop> {
        for some in names.chunks(DELETIONS_AT_ONCE) {
            if self.begun.get_or_insert_with(Instant::now).elapsed() >= PAGE_TIME {
                return Err(Stop::OutOfTime);
            }
            try_join_all(some.iter().map(|name| self.store.delete(name))).await?;
            self.objects += some.len() as u64;
        }
        Ok(())
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>, Stop> {
        Ok(self.store.list(folder).await?.into_iter().map(|object| object.name).collect())
    }

    /// Deletes one table, or all of them and the rest of the folder.
    async fn tables(&mut self, cluster: &str, table: Option<&str>) -> Result<(), Stop> {
        let [descriptions, backups, archives] =
            [names::descriptions_of, names::backups_of, names::archives_of]
                .map(|of| of(cluster, table.unwrap_or("")).trim_end_matches('/').to_owned());
        for folder in [descriptions, backups] {
            self.delete(self.list(&folder).await?).await?;
        }
        // Each listing has only one partition.
        let mut open = vec![(archives, if table.is_some() { 2 } else { 3 })];
        while let Some((folder, depth)) = open.pop() {
            if depth == 0 {
                self.delete(self.list(&folder).await?).await?;
            } else {
                let below = self.store.folders(&folder).await?;
                open.extend(below.into_iter().map(|it| (it, depth - 1)));
            }
        }
        match table {
            Some(_) => Ok(()),
            None => self.delete(self.list(cluster).await?).await,
        }
    }

    /// Deletes a manifest, and the objects that neither another one nor a recovery needs.
    async fn backup(&mut self, cluster: &str, table: &str, id: &str) -> Result<(), Stop> {
        // In this order, the listings miss no backup that a running cluster creates meanwhile.
        let mut archives = self.store.folders(&names::archives_of(cluster, table)).await?;
        let described = self.list(&names::descriptions_of(cluster, table)).await?;
        archives.retain(|archive| !described.contains(&names::description(archive)));
        let (own, mut pinned) = (names::backup(cluster, table, id), Pinned::default());
        let mut manifests = self.list(&names::backups_of(cluster, table)).await?;
        let own = manifests.extract_if(.., |name| *name == own).collect();
        for name in manifests {
            let Manifest { parts, .. } = document::get(self.store, &name).await?;
            parts.iter().for_each(|part| pinned.add(part));
        }
        self.delete(own).await?;
        for archive in archives {
            let mut scan = GarbageScan::start(self.store, &archive).await?;
            while let Some(garbage) = scan.next(self.store, None, &pinned).await? {
                self.delete(garbage).await?;
            }
        }
        Ok(())
    }
}
