//! CreateTable, DescribeTable, ListTables and UpdateTable.
//!
//! DynamoDB's API is stricter about tables that are being changed. The handlers take this difference
//! as an argument.

use futures::future::BoxFuture;
use stator_catalog::calls::table_key;
use stator_catalog::indexes::IndexRecord;
use stator_catalog::options::StoredOptions;
use stator_catalog::options::policies::OF_TABLE;
use stator_catalog::records::TableRecord;
use stator_model::api::{
    CreateTableAnswer, DeleteTableAnswer, DescribeTable, DescribeTableAnswer, ListTables,
    ListTablesAnswer, OptionsChange, TableChange, TableChangeAnswer, TableDefinition, Tags,
    UpdateTableAnswer,
};
use stator_model::limits::LIST_TABLES_MAX;
use stator_model::schema::{IndexStatus, TableDescription, TableStatus};
use stator_model::{AttributeValue, Error, ErrorKind, Result, setting_tags};
use stator_server_data::context::CallContext;
use stator_server_data::serve::records::AppliedBy;

use super::{TableOperations, busy};

/// Logs the new tags of a table that look like settings, but have no effect.
pub(crate) fn warn_of_setting_tags(table: &TableRecord, tags: &Tags) {
    let has_index = |name: &str| table.settings.indexes.iter().any(|it| it.index.name() == name);
    for warning in setting_tags::warnings(tags, has_index) {
        tracing::warn!(table = table.name, "{warning}");
    }
}

/// A table after an operation.
#[derive(Debug)]
pub struct TableAnswer {
    pub table: TableDescription,
    pub record: TableRecord,
    /// The previous options, if the operation has changed them.
    pub old_options: Option<StoredOptions>,
}

impl From<TableAnswer> for CreateTableAnswer {
    fn from(answer: TableAnswer) -> Self {
        Self { table: answer.table }
    }
}

impl From<TableAnswer> for DescribeTableAnswer {
    fn from(answer: TableAnswer) -> Self {
        Self { table: answer.table }
    }
}

impl From<TableAnswer> for TableChangeAnswer {
    fn from(answer: TableAnswer) -> Self {
        let mut changed = Self::from(UpdateTableAnswer { table: answer.table });
        changed.vector_indexes = answer.record.vector_indexes();
        changed
    }
}

impl From<TableAnswer> for DeleteTableAnswer {
    fn from(answer: TableAnswer) -> Self {
        Self { table: answer.table }
    }
}

impl TableOperations {
    /// With `reports_busy`, the error says that a table of this name is being created or deleted, as
    /// in DynamoDB. Otherwise it only says that the table exists.
    pub fn create_table<'a>(
        &'a self,
        table: &'a TableDefinition,
        reports_busy: bool,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<TableAnswer>> {
        Box::pin(async move {
            let created = async {
                if reports_busy
                    && let Some(other) = self.service.table_record(&table.table_name, cx).await?
                    && matches!(
                        other.describe().status,
                        TableStatus::Creating | TableStatus::Deleting
                    )
                {
                    return Err(busy(&other, "changed"));
                }
                if let Some(policy) = &table.policy {
                    self.check_policy(OF_TABLE, policy)?;
                }
                let options = StoredOptions::of_new_table(table, self.clock.wall_ms())?;
                let needed = options.first_partitions();
                let needed = needed.map(|needed| needed.min(self.config.table_partitions));
                let mut table = table.clone();
                table.partitions = table.partitions.or(needed);
                // An embedded database has one copy of everything.
                table.copies = table.copies.filter(|_| self.status.peers.is_some());
                self.create_record_with(&table, options, |first| first, |_| {}, cx).await
            };
            let name = table.table_name.as_str();
            let created = self.service.records.once(table_key(name), cx, Box::pin(created)).await;
            let created = match created {
                Ok(AppliedBy::This(record)) => Ok(record),
                Ok(AppliedBy::Earlier(_)) => self.created_earlier(name, cx).await,
                Err(error) => Err(error),
            };
            let record = self.await_rival_creation(name, created, cx).await?;
            warn_of_setting_tags(&record, &table.tags);
            self.complete(&record, cx).await;
            Ok(TableAnswer { table: record.describe(), record, old_options: None })
        })
    }

    pub fn describe_table<'a>(
        &'a self,
        request: &'a DescribeTable,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<TableAnswer>> {
        Box::pin(async move {
            let record = self.existing_table(&request.table_name, cx).await?;
            let table = self.describe_with_counts(&record).await;
            Ok(TableAnswer { table, record, old_options: None })
        })
    }

    pub(crate) async fn list_tables(
        &self,
        request: &ListTables,
        cx: &CallContext,
    ) -> Result<ListTablesAnswer> {
        let limit = request.limit.map_or(LIST_TABLES_MAX, |limit| limit as usize);
        let after = request.exclusive_start_table_name.as_deref();
        // One more than the limit shows whether there is a next page.
        let items = self.service.records(cx).list("table", after, Some(limit + 1)).await?;
        let mut table_names: Vec<String> = items
            .iter()
            .filter_map(|item| item.get("id").and_then(AttributeValue::as_s))
            .map(str::to_owned)
            .collect();
        let more = table_names.len() > limit;
        table_names.truncate(limit);
        let last_evaluated_table_name = table_names.last().filter(|_| more).cloned();
        Ok(ListTablesAnswer { table_names, last_evaluated_table_name })
    }

    pub fn update_table<'a>(
        &'a self,
        request: &'a TableChange,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<TableAnswer>> {
        Box::pin(async move {
            let mut old_options = None;
            let options = |new: &TableRecord| {
                if request.options == OptionsChange::default() {
                    return Ok(new.options.clone());
                }
                old_options = Some(new.options.clone());
                Ok(new.options.with(&request.options, new, self.clock.wall_ms())?.into())
            };
            let record = self.change_table(request, options, cx).await?;
            let table = self.describe_with_counts(&record).await;
            self.complete(&record, cx).await;
            Ok(TableAnswer { table, record, old_options })
        })
    }
}

/// Refuses to delete a table that is being changed.
pub fn check_settled(record: &TableRecord) -> Result<()> {
    const INDEXES: &str = "Attempt to change a resource which is still in use: Cannot delete table while indexes are being created, \
                           updated, or deleted.";
    let is_changing = |index: &IndexRecord| index.status != IndexStatus::Active;
    match record.describe().status {
        TableStatus::Active | TableStatus::Updating
            if record.settings.indexes.iter().any(is_changing) =>
        {
            Err(Error::new(ErrorKind::ResourceInUse, INDEXES))
        }
        TableStatus::Active => Ok(()),
        _ => Err(busy(record, "deleted")),
    }
}
