//! Operations on one table, with the options and tags that only this API has.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use stator_catalog::indexes::IndexRecord;
use stator_catalog::records::TableRecord;
use stator_model::api::{CreateTable, DeleteTable, DescribeTable, Request, UpdateTable};
use stator_model::schema::{IndexStatus, TableDescription, TableStatus};
use stator_model::{Error, ErrorKind, Result};

use super::error::Refusal;
use super::fields::Fields;
use super::options::{Options, OptionsChange};
use super::tags::{self, Tags};
use super::{Region, changing, description, local_counts, operations, tables};
use crate::context::CallContext;
use crate::parts::NodeParts;
use crate::tables::busy;

/// A request about a table.
#[derive(Debug)]
pub(super) struct TableCall {
    /// The equivalent request of the typed API.
    pub(super) request: Request,
    change: Change,
    /// The table's ARN, for operations that only accept an ARN.
    arn: Option<String>,
}

/// The change to the options of the table.
#[derive(Debug, PartialEq)]
enum Change {
    Nothing,
    Create(Box<Options>),
    Update(Box<OptionsChange>),
    Tag(Tags),
    Untag(BTreeSet<String>),
}

impl TableCall {
    /// Whether it creates a table with tags.
    pub(super) fn creates_tags(&self) -> bool {
        matches!(&self.change, Change::Create(options) if !options.tags.is_empty())
    }

    /// Parses a request on a single table. Returns `None` if the operation is of another kind.
    ///
    /// # Errors
    /// A parameter is invalid or unsupported. Most such errors are a `ValidationException`.
    pub(super) fn read(operation: &str, fields: &mut Fields<'_>) -> Result<Option<Self>> {
        let call = |request, change| Self { request, change, arn: None };
        Ok(Some(match operation {
            "CreateTable" => {
                let (table, options) = tables::create_table(fields)?;
                call(table.into(), Change::Create(options.into()))
            }
            "UpdateTable" => {
                let (update, options) = tables::update_table(fields)?;
                call(update.into(), Change::Update(options.into()))
            }
            "DeleteTable" => {
                let request = DeleteTable { table_name: fields.table_name() };
                call(request.into(), Change::Nothing)
            }
            "TagResource" => {
                tags::require_arn(fields)?;
                if !fields.has("Tags") || fields.list_is_empty("Tags") {
                    return Err(Error::validation(
                        "Atleast one Tag needs to be provided as Input.",
                    ));
                }
                let tags = tags::take(fields)?;
                Self::by_arn(fields, Change::Tag(tags))?
            }
            "UntagResource" => {
                tags::require_arn(fields)?;
                let keys = tags::take_keys(fields)?;
                Self::by_arn(fields, Change::Untag(keys))?
            }
            "ListTagsOfResource" => Self::by_arn(fields, Change::Nothing)?,
            "DescribeTable"
            | "DescribeKinesisStreamingDestination"
            | "DescribeTableReplicaAutoScaling" => {
                let request = DescribeTable { table_name: fields.table_name() };
                call(request.into(), Change::Nothing)
            }
            _ => return Ok(None),
        }))
    }

    fn by_arn(fields: &mut Fields<'_>, change: Change) -> Result<Self> {
        let (table_name, arn) = tags::take_arn(fields)?;
        let request = match change {
            Change::Nothing => DescribeTable { table_name }.into(),
            _ => UpdateTable { table_name, ..UpdateTable::default() }.into(),
        };
        Ok(Self { request, change, arn: Some(arn) })
    }

    /// Executes the request and writes the answer.
    ///
    /// # Errors
    /// The operation fails, for example because the table does not exist or is being changed.
    pub(super) async fn answer(
        &self,
        operation: &str,
        node: &NodeParts,
        region: Region<'_>,
        cx: &CallContext,
    ) -> Result<Vec<u8>, Refusal> {
        let answer = self.run(node, cx).await;
        let (table, options, before) = answer.map_err(|error| self.refusal(error))?;
        let answer = match (operation, operations::disabled(operation, &table)) {
            ("TagResource" | "UntagResource", _) => return Ok(Vec::new()),
            ("ListTagsOfResource", _) => {
                let tags =
                    options.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value}));
                json!({"Tags": tags.collect::<Value>()})
            }
            (_, Some(disabled)) => disabled,
            (_, None) => {
                let now_ms = node.clock.wall_ms();
                let name = if operation == "DescribeTable" { "Table" } else { "TableDescription" };
                let mut written = self.describe(&table, &options, before.as_ref(), now_ms);
                region.set_in_description(&mut written);
                if table.status == TableStatus::Creating
                    && let Ok(Some(record)) = node.service.table_record(&table.table_name, cx).await
                {
                    super::restores::add_summary(&record, region, &mut written);
                }
                local_counts::fill(node, &table, &mut written).await;
                json!({ name: written })
            }
        };
        Ok(answer.to_string().into_bytes())
    }

    /// Builds the table description for this request's answer. For an update, `before` holds the
    /// previous options.
    pub(super) fn describe(
        &self,
        table: &TableDescription,
        options: &Options,
        before: Option<&Options>,
        now_ms: u64,
    ) -> Value {
        let mut written = description::describe(table);
        let created_ms = Some(table.created_ms);
        match (&self.request, &self.change, before) {
            (_, Change::Create(options), _) => {
                options.describe(None, &mut written, now_ms);
                changing::create(&mut written, options);
            }
            (Request::UpdateTable(update), Change::Update(change), Some(before)) => {
                let created_ms = created_ms.filter(|_| before.is_on_demand());
                let shown = options.while_changing(before, change, now_ms);
                shown.describe(created_ms, &mut written, now_ms);
                changing::update(&mut written, update, change);
            }
            (request, ..) => {
                options.describe(created_ms, &mut written, now_ms);
                let is_deleted = matches!(request, Request::DeleteTable(_));
                if is_deleted || table.status == TableStatus::Deleting {
                    changing::delete(&mut written);
                }
            }
        }
        written
    }

    /// Returns the table, its options, and the options before an update.
    async fn run(
        &self,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<(TableDescription, Options, Option<Options>)> {
        let mut before = None;
        let record = match &self.request {
            Request::CreateTable(create) => {
                create.validate()?;
                let Change::Create(options) = &self.change else {
                    return Err(Error::internal("a table without options"));
                };
                let created = create_table(node, create, options, cx).await;
                node.tables.await_rival_creation(&create.table_name, created, cx).await?
            }
            Request::UpdateTable(update) => {
                let now_ms = node.clock.wall_ms();
                let options = |record: &TableRecord| {
                    before = Some(Options::of(record)?);
                    self.change.apply(record, now_ms)
                };
                node.tables.change_table(update, options, cx).await?
            }
            Request::DeleteTable(delete) => {
                let record = node.tables.existing_table(&delete.table_name, cx).await?;
                check_settled(&record)?;
                // Count first: the controller removes the replicas as soon as the record changes.
                let mut table = node.tables.describe_with_counts(&record).await;
                let record = node.tables.start_deletion(delete, cx).await?;
                let deleted = record.describe();
                (table.status, table.replicas) = (deleted.status, deleted.replicas);
                node.tables.complete(&record, cx).await;
                return Ok((table, Options::of(&record)?, None));
            }
            request => node.tables.existing_table(request.table_name(), cx).await?,
        };
        let options = Options::of(&record)?;
        let is_counted = self.arn.is_none() && !matches!(self.request, Request::CreateTable(_));
        let table = if is_counted {
            node.tables.describe_with_counts(&record).await
        } else {
            record.describe()
        };
        if !matches!(self.request, Request::DescribeTable(_)) {
            node.tables.complete(&record, cx).await;
        }
        Ok((table, options, before))
    }

    fn refusal(&self, error: Error) -> Refusal {
        match (error.kind(), &self.arn) {
            (ErrorKind::ResourceNotFound, Some(arn)) => tags::not_found(arn).into(),
            _ => error.into(),
        }
    }
}

/// Stores the record of a new table.
async fn create_table(
    node: &NodeParts,
    create: &CreateTable,
    options: &Options,
    cx: &CallContext,
) -> Result<TableRecord> {
    // If a table of this name is being created or deleted, report that. The typed API would only
    // report that it exists.
    let other = node.service.table_record(&create.table_name, cx).await?;
    if let Some(other) = other.filter(is_busy) {
        return Err(busy(&other, "changed"));
    }
    let most = node.config.table_partitions;
    let partitions = options.first_partitions().map(|needed| needed.min(most));
    let create = CreateTable { partitions: create.partitions.or(partitions), ..create.clone() };
    node.tables.create_table_with(&create, |settings| settings, Some(options.to_json()?), cx).await
}

/// Whether a table is being created or deleted.
fn is_busy(record: &TableRecord) -> bool {
    matches!(record.describe().status, TableStatus::Creating | TableStatus::Deleting)
}

/// Refuses to delete a table that is being changed. The typed API accepts this, so that a broken
/// table can be deleted.
pub(super) fn check_settled(record: &TableRecord) -> Result<()> {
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

impl Change {
    /// Returns the table's options after the change, as JSON. `record` already includes the
    /// request's other changes, such as a new index.
    fn apply(&self, record: &TableRecord, now_ms: u64) -> Result<Option<String>> {
        let mut options = Options::of(record)?;
        match self {
            Self::Nothing | Self::Create(_) => return Ok(record.options.clone()),
            Self::Update(change) if **change == OptionsChange::default() => {
                return Ok(record.options.clone());
            }
            Self::Update(change) => {
                let is_kept = |index: &&IndexRecord| index.status != IndexStatus::Deleting;
                let indexes = record.settings.indexes.iter().filter(is_kept);
                let indexes = indexes.map(|index| index.index.name.clone()).collect();
                options = options.with(change, record, &indexes, now_ms)?;
            }
            Self::Tag(tags) => {
                options.tags.extend(tags.clone());
                tags::check_count(options.tags.len())?;
            }
            Self::Untag(keys) => options.tags.retain(|key, _| !keys.contains(key)),
        }
        options.to_json().map(Some)
    }
}
