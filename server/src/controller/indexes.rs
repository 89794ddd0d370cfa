//! Creates, backfills and deletes global indexes.
//!
//! The entries of an index are a table of their own, see [`stator_catalog::indexes`]. Its
//! partitions receive the items from the leaders of the table's partitions, in the same way as
//! other regions: [`stator_replicas::feeds`]. So an index is slightly behind its table, and reads
//! of it are eventually consistent by default.
//!
//! ```text
//! 1. The table's record names the index as `CREATING`, and the table's partitions start to log the old keys of items.
//! 2. A table for the entries is created.
//! 3. Each of its partitions has received all items, and the index becomes `ACTIVE`.
//! 4. To delete the index, it becomes `DELETING`. Then the table of its entries is deleted, and then the index.
//! ```
//! The node that leads the catalog does these steps, and each can be repeated. It also deletes
//! entries whose table is deleted.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::indexes::{IndexOf, IndexRecord, entries_of};
use stator_catalog::mirror::TableMirror;
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_model::Result;
use stator_model::api::CreateTable;
use stator_model::schema::{IndexStatus, TableStatus};

use super::ReconcileTask;
use crate::serve::Service;
use crate::status::StatusReader;
use crate::tables::TableOperations;

const CATALOG_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum partitions of a global index. It is low because every partition of the table sends to
/// every partition of the index.
const PARTITIONS_MAX: usize = 16;

/// Creates, backfills and deletes the global indexes of all tables.
pub(crate) struct IndexTask {
    pub(crate) tables: Arc<TableOperations>,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) service: Arc<Service>,
}

impl ReconcileTask for IndexTask {
    const NAME: &'static str = "indexes";
    const INTERVAL: Duration = Duration::from_millis(200);
    const IS_URGENT: bool = true;

    async fn step(&mut self) -> Result<bool> {
        self.update_all_indexes().await
    }
}

impl IndexTask {
    /// Does the next step for each index. Returns whether nothing is left to do.
    async fn update_all_indexes(&self) -> Result<bool> {
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        let tables = self.service.read_tables(&cx, TableMirror::unsettled).await?;
        let mut is_done = true;
        for table in &tables {
            let step = match table.settings.index_of {
                Some(of) => self.delete_unused_entries(table, of, &tables).await,
                None if table.settings.indexes.is_empty() => continue,
                None => self.update_indexes_of(table, &tables).await,
            };
            is_done &= step.unwrap_or_else(|error| {
            tracing::debug!(table = table.name, %error, "cannot update the indexes of a table: will retry");
            false
        });
        }
        Ok(is_done)
    }

    /// Starts deleting `entries`, the internal table of a global index, if its index or base table
    /// is deleted. Returns true if there is nothing to do.
    async fn delete_unused_entries(
        &self,
        entries: &TableRecord,
        of: IndexOf,
        tables: &[TableRecord],
    ) -> Result<bool> {
        let is_wanted = |table: &TableRecord| {
            table.id == of.table_id
                && table.status != TableStatus::Deleting
                && table.settings.indexes.iter().any(|index| {
                    index.begun_ms == of.begun_ms
                        && index.status != IndexStatus::Deleting
                        && entries_of(&table.name, &index.index.name) == entries.name
                })
        };
        if entries.status == TableStatus::Deleting || tables.iter().any(is_wanted) {
            return Ok(true);
        }
        // The copy of the records may pair new entries with an older record of their table.
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        let name = entries.name.split_once(':').map_or("", |(table, _)| table);
        if self.service.table_record(name, &cx).await?.as_ref().is_some_and(is_wanted) {
            return Ok(false);
        }
        let deleting = TableRecord { status: TableStatus::Deleting, ..entries.clone() };
        self.service.records(&cx).change(entries, &deleting).await?;
        Ok(false)
    }

    async fn update_indexes_of(&self, table: &TableRecord, tables: &[TableRecord]) -> Result<bool> {
        if table.status == TableStatus::Deleting {
            return Ok(true);
        }
        let mut indexes = Vec::new();
        for index in &table.settings.indexes {
            let name = entries_of(&table.name, &index.index.name);
            let of = IndexOf { table_id: table.id, begun_ms: index.begun_ms };
            // If the internal table of an earlier index still has this name, wait until it is
            // deleted.
            let entries = tables.iter().find(|table| table.name == name);
            let is_taken = entries.is_some_and(|entries| entries.settings.index_of != Some(of));
            let status = match (index.status, entries) {
                (IndexStatus::Deleting, None) => continue,
                (status, _) if is_taken => status,
                (_, None) => {
                    self.create_entries(table, index, of, name).await?;
                    IndexStatus::Creating
                }
                (IndexStatus::Creating, Some(entries))
                    if self.is_backfilled(table, entries).await =>
                {
                    IndexStatus::Active
                }
                (status, _) => status,
            };
            indexes.push(IndexRecord { status, ..index.clone() });
        }
        if indexes != table.settings.indexes {
            // The partitions do not need to know this change, so the version of the settings stays.
            let settings = SettingsRecord { indexes, ..table.settings.clone() };
            let new = TableRecord { settings, ..table.clone() };
            self.service
                .records(&self.service.background_context(CATALOG_TIMEOUT))
                .change(table, &new)
                .await?;
            return Ok(false);
        }
        Ok(indexes.iter().all(|index| index.status == IndexStatus::Active))
    }

    async fn create_entries(
        &self,
        table: &TableRecord,
        index: &IndexRecord,
        of: IndexOf,
        name: String,
    ) -> Result<()> {
        let partitions = table.partitions.len().min(PARTITIONS_MAX);
        let create = CreateTable {
            table_name: name,
            key_schema: index.index.key_schema(&table.key_schema),
            partitions: u32::try_from(partitions).ok(),
            deletion_protection: false,
            stream: None,
            global_indexes: Vec::new(),
        };
        let settings = |first: SettingsRecord| SettingsRecord {
            version: first.version + 1,
            index_of: Some(of),
            ..first
        };
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        self.tables.create_table_with(&create, settings, None, &cx).await.map(|_| ())
    }

    /// Whether an index has received everything that was in its table when the index was created.
    async fn is_backfilled(&self, table: &TableRecord, entries: &TableRecord) -> bool {
        let is_settled = |table: &TableRecord| {
            table.status == TableStatus::Active && !table.settings.is_pending()
        };
        is_settled(table)
            && is_settled(entries)
            && self.status.all_partitions(entries, |partition| partition.is_seeded).await
    }
}
