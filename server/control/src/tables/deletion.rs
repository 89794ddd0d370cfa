//! DeleteTable. It marks the table's record, and the controller removes the replicas.

use futures::future::BoxFuture;
use stator_catalog::calls::{self, table_key};
use stator_catalog::records::TableRecord;
use stator_catalog::truncation::as_deletion;
use stator_model::api::{DeleteTable, DescribeTable};
use stator_model::error::ErrorCode;
use stator_model::schema::{ReplicaStatus, TableDescription, TableStatus};
use stator_model::{AttributeValue, Error, Result};
use stator_server_base::formats::WITH_CALL_IDS;
use stator_server_data::context::CallContext;
use stator_server_data::serve::records::{AppliedBy, answer_lost};

use super::operations::{TableAnswer, check_settled};
use super::{ATTEMPTS, TableOperations, busy};

impl TableOperations {
    /// `needs_settled` refuses a table that is being changed, as DynamoDB does. Otherwise a broken
    /// table can be deleted.
    pub fn delete_table<'a>(
        &'a self,
        request: &'a DeleteTable,
        needs_settled: bool,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<TableAnswer>> {
        Box::pin(async move {
            let (name, is_remnant) =
                (request.table_name.as_str(), request.deleted_table().is_some());
            // DynamoDB's API has no such name.
            if is_remnant && needs_settled {
                DescribeTable { table_name: name.to_owned() }.validate()?;
            }
            let marked: BoxFuture<'_, Result<TableAnswer>> = if is_remnant {
                Box::pin(self.delete_remnant(name, cx))
            } else {
                Box::pin(self.begin_deletion(name, needs_settled, cx))
            };
            let applied = self.service.records.once(table_key(name), cx, marked).await?;
            let answer = match applied {
                AppliedBy::This(answer) => answer,
                AppliedBy::Earlier(note) => self.deleted_earlier(name, note, cx).await?,
            };
            if is_remnant {
                self.await_completion(&answer.record, cx).await;
            } else {
                self.complete(&answer.record, cx).await;
                self.await_table_upload(cx).await;
            }
            Ok(answer)
        })
    }

    async fn begin_deletion(
        &self,
        name: &str,
        needs_settled: bool,
        cx: &CallContext,
    ) -> Result<TableAnswer> {
        let record = self.existing_table(name, cx).await?;
        Box::pin(self.await_remnant_format(&record, cx)).await;
        let mut counted = None;
        if needs_settled {
            check_settled(&record)?;
            // Count first: the controller removes the replicas as soon as the record changes.
            counted = Some(self.describe_with_counts(&record).await);
        }
        let ends_truncations = self.catalog.written_format() >= WITH_CALL_IDS;
        let mark = |it: &TableRecord| {
            as_deletion(it).filter(|_| ends_truncations).map_or_else(|| once_deleted(it), Ok)
        };
        let record = self.mark_deleted(record, mark, cx).await?;
        self.catalog.tables.remove(&record.name);
        let TableDescription { status, replicas, .. } = record.describe();
        let table = match counted {
            Some(counted) => TableDescription { status, replicas, ..counted },
            None => self.describe_with_counts(&record).await,
        };
        Ok(TableAnswer { table, record, old_options: None })
    }

    /// Like [`Self::change_record`], for a record that was read already. The write carries the call
    /// of `cx`.
    pub(super) async fn mark_deleted(
        &self,
        mut record: TableRecord,
        mark: impl Fn(&TableRecord) -> Result<TableRecord>,
        cx: &CallContext,
    ) -> Result<TableRecord> {
        let records = self.service.records.client_in_call(cx);
        for _ in 0..ATTEMPTS {
            let new = mark(&record)?;
            if calls::change(&records, &record, &new, cx.call).await? {
                return Ok(new);
            }
            record = self.reread_table(&record, cx).await?;
        }
        Err(busy(&record, "deleted"))
    }

    /// Describes the table that an earlier attempt of the call has deleted.
    async fn deleted_earlier(
        &self,
        name: &str,
        note: Option<AttributeValue>,
        cx: &CallContext,
    ) -> Result<TableAnswer> {
        let noted = note.map(|note| calls::deleted_table(name, &note)).transpose()?;
        let current = self.service.table_record(name, cx).await?.filter(|it| match &noted {
            Some(noted) => it.id == noted.id,
            None => it.describe().status == TableStatus::Deleting,
        });
        let record = current.or(noted).ok_or_else(|| answer_lost(&format!("the table {name}")))?;
        Ok(TableAnswer { table: record.describe(), record, old_options: None })
    }
}

/// Returns the table's record marked for deletion, or an error if the table is busy or protected.
fn once_deleted(record: &TableRecord) -> Result<TableRecord> {
    match record.status {
        _ if record.is_being_replaced() => return Err(busy(record, "deleted")),
        // As in DynamoDB, deleting a table that is already being deleted succeeds.
        TableStatus::Deleting => return Ok(record.clone()),
        TableStatus::Active => {}
        _ => return Err(busy(record, "deleted")),
    }
    if record.deletion_protection {
        return Err(Error::validation(
            "Resource cannot be deleted as it is currently protected against deletion. Disable deletion protection first.",
        )
        .with_code(ErrorCode::TableProtected));
    }
    let regions = record.settings.regions.as_ref();
    match regions.filter(|regions| regions.others().next().is_some()) {
        Some(regions) if regions.status() == Some(ReplicaStatus::Creating) => {
            Err(busy(record, "created"))
        }
        // Only mark this region as leaving. The table is deleted after the other regions have
        // received its writes.
        Some(regions) => {
            let settings = record.settings.with_regions(regions.deleted());
            Ok(TableRecord { settings, ..record.clone() })
        }
        None => Ok(TableRecord { status: TableStatus::Deleting, ..record.clone() }),
    }
}
