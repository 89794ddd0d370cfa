//! The [`operations`] on tables, and their changes of the catalog's records. Their
//! answers wait for the [`completion`] of the change by the controller.

mod completion;
mod copies;
mod deletion;
mod local_counts;
pub mod operations;
pub(crate) mod placement_requests;
mod policies;
mod premises;
mod remnants;
pub mod reports;
mod rules;
#[cfg(feature = "server")]
mod sharing;
mod splits;
mod time_to_live;
mod truncation;
mod uploads;
mod vector_indexes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_catalog::calls;
use stator_catalog::index_updates::{check_billing, update_indexes};
use stator_catalog::indexes::{IndexRecord, entries_of};
use stator_catalog::options::{StoredOptions, TableOptions};
use stator_catalog::partitions::check_cluster_limit;
use stator_catalog::placement::place_by;
use stator_catalog::records::{Lineage, TableRecord};
use stator_catalog::settings::SettingsRecord;
use stator_model::api::{StreamSwitch, TableChange, TableDefinition, check_copies};
use stator_model::error::ErrorCode;
use stator_model::index::Index;
use stator_model::limits::TABLES_MAX;
use stator_model::schema::{TableDescription, TableStatus};
use stator_model::{Error, ErrorKind, Result};
use stator_server_base::clock::Clock;
use stator_server_base::config::NodeConfig;
use stator_server_base::metrics::Metrics;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::context::CallContext;
use stator_server_data::serve::Service;
use stator_server_data::serve::records::answer_lost;

use self::completion::AnsweredChanges;
use crate::regions::Regions;
use crate::status::StatusReader;

/// How long to wait for the size of an index.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum attempts to update a table's record. An attempt fails if the record was changed
/// concurrently.
const ATTEMPTS: usize = 5;

/// Creates, describes, changes and deletes tables.
pub struct TableOperations {
    pub config: Arc<NodeConfig>,
    pub clock: Arc<dyn Clock>,
    pub metrics: Arc<Metrics>,
    pub regions: Arc<Regions>,
    pub catalog: Arc<Catalog>,
    pub status: Arc<StatusReader>,
    pub service: Arc<Service>,
    /// `None` if the answer to a change waits for its completion.
    pub answered: Option<AnsweredChanges>,
    /// Whether the node is a database of `stator local`.
    pub is_for_tests: bool,
    pub local_counts: local_counts::LocalCounts,
}

impl TableOperations {
    /// Stores the record of a new table. Its `options` are those of the definition, or inherited
    /// ones. `settings` can adjust the settings that are derived from the definition.
    pub async fn create_record(
        &self,
        definition: &TableDefinition,
        options: StoredOptions,
        settings: impl FnOnce(SettingsRecord) -> SettingsRecord,
        cx: &CallContext,
    ) -> Result<TableRecord> {
        // The table is only a step of the caller's operation.
        let mut cx = cx.clone();
        cx.call = None;
        self.create_record_with(definition, options, settings, |_| {}, &cx).await
    }

    /// Like [`Self::create_record`]. `finish` can adjust the record, but not its placement.
    /// The write carries the call of `cx`.
    pub(crate) async fn create_record_with(
        &self,
        request: &TableDefinition,
        options: StoredOptions,
        settings: impl FnOnce(SettingsRecord) -> SettingsRecord,
        finish: impl FnOnce(&mut TableRecord),
        cx: &CallContext,
    ) -> Result<TableRecord> {
        let copies = request.copies.map(check_copies).transpose()?;
        let exists = || {
            let what = format!("Table already exists: {}", request.table_name);
            Error::new(ErrorKind::ResourceInUse, what).with_code(ErrorCode::TableAlreadyExists)
        };
        let nodes = self.active_nodes(cx).await?;
        let (is_taken, (count, all_partitions), loads, base) = self
            .service
            .read_tables(cx, |tables| {
                let name = &request.table_name;
                let base = name.split_once(':').and_then(|(base, _)| tables.get(base));
                let base = base.map(|base| (base.copies, base.options.placement.clone()));
                let counts = (tables.table_count(), tables.partition_count());
                (tables.get(name).is_some(), counts, tables.loads().clone(), base)
            })
            .await?;
        if is_taken {
            return Err(exists());
        }
        let created_ms = self.clock.wall_ms();
        let settings = settings(self.first_settings(request, created_ms));
        // The internal tables that store global indexes do not count toward the table limit.
        if settings.index_of.is_none() && count >= TABLES_MAX {
            let what = format!(
                "Subscriber limit exceeded: There is a limit of {TABLES_MAX} tables per subscriber"
            );
            let error = Error::new(ErrorKind::LimitExceeded, what);
            return Err(error.with_code(ErrorCode::TooManyTables));
        }
        let candidates = self.candidates(&nodes, &loads).await?;
        let partitions = request.partitions.unwrap_or(self.config.table_partitions);
        if settings.index_of.is_none() {
            check_cluster_limit(all_partitions, partitions)?;
        }
        // A global index has the copies and the placement of its table.
        let (setting, placed) = base.unwrap_or_else(|| (copies, options.placement.clone()));
        let (rule, factor) = self.rule_for(&nodes, placed, setting, cx).await?;
        // An inherited zone may have been lost, which must not prevent a restore or an index.
        if settings.index_of.is_none() && settings.filling.is_none() {
            rule.check_leader_zone()?;
        }
        let id = self.service.records.new_table_id(cx).await?;
        let mut record = TableRecord {
            name: request.table_name.clone(),
            id,
            status: TableStatus::Creating,
            key_schema: request.key_schema.clone(),
            vectors: None,
            created_ms,
            deletion_protection: request.deletion_protection,
            settings,
            options,
            copies,
            partitions: place_by(&rule, id, partitions, factor, candidates),
            lineage: Lineage::of_new_table(),
        };
        finish(&mut record);
        check_billing(&record)?;
        if !self
            .service
            .records
            .client_in_call(cx)
            .create(&calls::new_table(&record, cx.call))
            .await?
        {
            return Err(exists());
        }
        Ok(record)
    }

    /// Changes a table's record. `options` returns the options for the new record.
    pub async fn change_table(
        &self,
        request: &TableChange,
        mut options: impl FnMut(&TableRecord) -> Result<StoredOptions>,
        cx: &CallContext,
    ) -> Result<TableRecord> {
        // Only these changes are refused while earlier settings are being applied. Deletion
        // protection is exempt, so that a table with a stuck partition can still be deleted.
        let changes_settings = request.changes_partitions();
        // This retry loop cannot use `change_record`, whose callback is synchronous: a replica
        // update calls other regions.
        let mut record = self.existing_table(&request.table_name, cx).await?;
        for _ in 0..ATTEMPTS {
            check_updatable(&record, changes_settings)?;
            let mut new = record.clone();
            new.deletion_protection =
                request.deletion_protection.unwrap_or(record.deletion_protection);
            if let Some(switch) = request.stream {
                new.settings = self.switch_stream(&record, switch)?;
            }
            if let Some(update) = &request.index_update {
                let indexes = update_indexes(&record, update, self.clock.wall_ms())?;
                new.settings = new.settings.with_indexes(indexes);
            }
            if let Some(update) = &request.replica_update {
                let regions = self.regions.update_replicas(&record, update, cx).await?;
                new.settings = new.settings.with_regions(regions);
            }
            new.options = options(&new)?;
            check_billing(&new)?;
            if new == record || self.service.records(cx).change(&record, &new).await? {
                return Ok(new);
            }
            record = self.reread_table(&record, cx).await?;
        }
        Err(busy(&record, "updated"))
    }

    /// Changes only the options of a table, and completes the change.
    pub(crate) async fn change_options(
        &self,
        name: &str,
        cx: &CallContext,
        change: impl Fn(&mut TableOptions, &TableRecord) -> Result<()>,
    ) -> Result<()> {
        let options = |record: &TableRecord| {
            let mut options = record.options.to_options();
            change(&mut options, record)?;
            Ok(options.into())
        };
        let update = TableChange::new(name);
        let record = self.change_table(&update, options, cx).await?;
        self.complete(&record, cx).await;
        self.await_table_upload(cx).await;
        Ok(())
    }

    /// Changes a table's record, and returns the new one. `change` is called again if another node
    /// changes the record at the same time.
    ///
    /// # Errors
    /// The errors of `change`, or `ResourceInUse` if every attempt conflicts with a concurrent
    /// change. `done` names the action in that error's message, such as "deleted".
    pub async fn change_record(
        &self,
        name: &str,
        done: &str,
        cx: &CallContext,
        change: impl Fn(&TableRecord) -> Result<TableRecord>,
    ) -> Result<TableRecord> {
        let mut record = self.existing_table(name, cx).await?;
        for _ in 0..ATTEMPTS {
            let new = change(&record)?;
            if new == record || self.service.records(cx).change(&record, &new).await? {
                return Ok(new);
            }
            record = self.reread_table(&record, cx).await?;
        }
        Err(busy(&record, done))
    }

    /// Builds the initial settings of a new table: its stream and its indexes.
    fn first_settings(&self, request: &TableDefinition, created_ms: u64) -> SettingsRecord {
        let mut settings = SettingsRecord::default();
        if let Some(view) = request.stream {
            settings = settings.with_stream(view, created_ms, self.service.streams.retention_ms());
        }
        if !request.indexes.is_empty() {
            let indexes = request
                .indexes_by_kind()
                .into_iter()
                .map(|index| Index::new(index, &request.key_schema));
            let indexes = indexes.map(|index| IndexRecord::new(index, created_ms));
            settings = settings.with_indexes(indexes.collect());
        }
        settings
    }

    /// The settings after enabling or disabling the stream.
    fn switch_stream(&self, table: &TableRecord, switch: StreamSwitch) -> Result<SettingsRecord> {
        let (settings, now_ms) = (&table.settings, self.clock.wall_ms());
        match (switch, settings.stream()) {
            (StreamSwitch::On(view), None) => {
                Ok(settings.with_stream(view, now_ms, self.service.streams.ended_kept_ms()))
            }
            (StreamSwitch::Off, Some(_)) => Ok(settings.without_stream(now_ms)),
            (StreamSwitch::On(_), Some(_)) => Err(Error::validation(format!(
                "Table already has an enabled stream: TableName: {}",
                table.name
            ))
            .with_code(ErrorCode::StreamAlreadyEnabled)),
            (StreamSwitch::Off, None) => Err(Error::validation(format!(
                "Table has no stream to disable: TableName: {}",
                table.name
            ))
            .with_code(ErrorCode::StreamNotEnabled)),
        }
    }

    /// Describes a table, with the number and size of its items.
    async fn describe_with_counts(&self, record: &TableRecord) -> TableDescription {
        let mut table = record.describe();
        (table.item_count, table.size_bytes) = self.status.count_items(record).await;
        for index in &mut table.global_indexes {
            (index.item_count, index.size_bytes) =
                self.count_index(record, &index.index.name).await;
        }
        table
    }

    /// The number and size of an index's entries. Zero if its record cannot be read in time.
    async fn count_index(&self, table: &TableRecord, index: &str) -> (u64, u64) {
        let cx = self.service.background_context(COUNT_TIMEOUT);
        match self.service.table_record(&entries_of(&table.name, index), &cx).await {
            Ok(Some(entries)) => self.status.count_items(&entries).await,
            _ => (0, 0),
        }
    }

    pub fn existing_table<'a>(
        &'a self,
        name: &'a str,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<TableRecord>> {
        Box::pin(async move {
            let record = self.service.table_record(name, cx).await?;
            record.ok_or_else(|| not_found(name))
        })
    }

    /// Reads a table again, or its successor after a truncation. A new table of its name does not
    /// count, so that a slow operation never moves on to that.
    pub async fn reread_table(&self, table: &TableRecord, cx: &CallContext) -> Result<TableRecord> {
        let current = self.existing_table(&table.name, cx).await?;
        let is_successor =
            current.lineage.truncation.is_some() && current.created_ms == table.created_ms;
        if current.id == table.id || is_successor {
            Ok(current)
        } else {
            Err(not_found(&table.name))
        }
    }

    /// The table that an earlier attempt of a call has created, as it is now.
    pub(crate) async fn created_earlier(
        &self,
        name: &str,
        cx: &CallContext,
    ) -> Result<TableRecord> {
        let table = self.service.table_record(name, cx).await?;
        // If the call's table still exists now, that record was its own.
        let exists = calls::has_created(&self.service.records(cx), name, cx.call).await?;
        table.filter(|_| exists).ok_or_else(|| answer_lost(&format!("the table {name}")))
    }
}

fn not_found(name: &str) -> Error {
    let what = format!("Requested resource not found: Table: {name} not found");
    Error::new(ErrorKind::ResourceNotFound, what).with_code(ErrorCode::TableNotFound)
}

/// Refuses to update a table that is not open, or whose earlier settings are still being applied.
pub(crate) fn check_updatable(record: &TableRecord, changes_settings: bool) -> Result<()> {
    let is_busy = changes_settings && record.settings.is_updating();
    if record.status != TableStatus::Active || !record.is_open() || is_busy {
        return Err(busy(record, "updated"));
    }
    Ok(())
}

/// The error for a table that cannot be changed now. `done` is what the client wanted, such as
/// "deleted".
pub(crate) fn busy(record: &TableRecord, done: &str) -> Error {
    let what = format!(
        "Attempt to change a resource which is still in use: Table is being {}: {}",
        match record.describe().status {
            _ if record.is_truncating() => "truncated",
            TableStatus::Creating => "created",
            TableStatus::Deleting => "deleted",
            TableStatus::Updating => "updated",
            _ => done,
        },
        record.name
    );
    Error::new(ErrorKind::ResourceInUse, what).with_code(ErrorCode::TableInUse)
}
