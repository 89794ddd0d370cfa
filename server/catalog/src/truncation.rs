//! Empties a table by replacing it with a *successor*: the same definition under a new id.
//!
//! One write marks the table as `DELETING` and as truncated. The controller copies its recent calls
//! to the successor, and deletes it like any other table. Then the successor gets the name. Decision
//! 26 explains why this is safe.

use stator_model::api::UpdateItem;
use stator_model::error::ErrorCode;
use stator_model::schema::{IndexStatus, TableStatus};
use stator_model::{Error, ErrorKind, Result};

use crate::client::{CatalogClient, CatalogTransport};
use crate::fields::number;
use crate::indexes::IndexRecord;
use crate::options::index_splits;
use crate::records::{
    Lineage, PartitionRecord, Successor, TableRecord, Truncation, partitions_to_value,
};
use crate::requests::{self, held, set};
use crate::settings::SettingsRecord;

pub fn has_backup_in_progress(table: &TableRecord) -> bool {
    table.settings.archive.as_ref().is_some_and(|it| !it.backups.is_empty())
}

/// Refuses a table whose protection or whose readers a truncation would bypass. A server for tests
/// also empties protected tables, and streams.
pub fn check(table: &TableRecord, is_for_tests: bool) -> Result<()> {
    let (settings, archive) = (&table.settings, table.settings.archive.as_ref());
    let text = |why: &str| format!("Cannot truncate the table {}: {why}", table.name);
    let why = if table.deletion_protection && !is_for_tests {
        let error = Error::validation(text("it has deletion protection. Disable that first"));
        return Err(error.with_code(ErrorCode::TableProtected));
    } else if settings.regions.as_ref().is_some_and(|it| it.others().next().is_some()) {
        "it is in other regions, which would keep the items. Remove them first"
    } else if settings.stream().is_some() && !is_for_tests {
        "it has a stream, whose readers would miss the deletions. Disable the stream first"
    } else if !settings.triggers.is_empty() && !is_for_tests {
        "it has triggers or Kinesis destinations, which would miss the deletions. Remove them first"
    } else if archive.is_some_and(|it| it.recovery.is_some()) {
        "it has point-in-time recovery. Disable that first"
    } else if has_backup_in_progress(table) {
        let error = Error::new(ErrorKind::ResourceInUse, text("a backup is in progress"));
        return Err(error.with_code(ErrorCode::TableInUse));
    } else {
        return Ok(());
    };
    Err(Error::validation(text(why)))
}

/// Starts to truncate an active table. Returns false if `table` is outdated.
pub async fn begin(
    catalog: &CatalogClient<impl CatalogTransport>,
    table: &TableRecord,
    partitions: Option<u32>,
    now_ms: u64,
) -> Result<bool> {
    let later = table.settings.indexes.iter().map(|index| index.begun_ms.saturating_add(1));
    let truncation =
        Truncation { table_id: table.id, time_ms: later.fold(now_ms, u64::max), partitions };
    let deleting = TableRecord { status: TableStatus::Deleting, ..table.clone() };
    let mut request = requests::change(table, &deleting);
    set(&mut request, "truncation", truncation.to_value());
    held(catalog.0.update(request).await)
}

/// Stores a successor in the record of `table`, unless that is outdated.
pub(crate) fn set_successor(table: &TableRecord, successor: &Successor) -> UpdateItem {
    let mut request = change(table, table);
    set(&mut request, "successor", successor.to_value());
    request
}

/// Like [`requests::change`], but it also fails if the truncation has become a deletion, or has got
/// a successor.
fn change(from: &TableRecord, to: &TableRecord) -> UpdateItem {
    let mut request = requests::change(from, to);
    if from.lineage.successor.is_none() {
        let condition = request.condition_expression.get_or_insert_default();
        condition.push_str(" AND attribute_exists(truncation) AND attribute_not_exists(successor)");
    }
    request
}

/// Turns a truncation that has not taken effect into a deletion, because it can wait for long. The
/// nodes remove the successor's replicas by themselves. An older controller would still replace the
/// table, so this needs format 9.
pub fn as_deletion(table: &TableRecord) -> Option<TableRecord> {
    if !table.is_being_replaced() || table.status != TableStatus::Deleting {
        return None;
    }
    let lineage = Lineage { truncation: None, successor: None, ..table.lineage.clone() };
    Some(TableRecord { lineage, ..table.clone() })
}

/// Replaces `table` by its successor, unless it is outdated. The other attributes of the record
/// stay: the key schema, the protection, the options and the copies.
pub(crate) fn replace(
    table: &TableRecord,
    id: u32,
    partitions: &[PartitionRecord],
) -> Result<UpdateItem> {
    let (status, settings) = (TableStatus::Creating, successor_settings(table));
    let mut successor = TableRecord { status, settings, ..table.clone() };
    if let Some(max) = table.truncation_partitions() {
        index_splits::limit(&mut successor, max);
    }
    let mut request = change(table, &successor);
    let mut splits = Lineage::of_new_table().state;
    splits.is_manual = table.lineage.state.is_manual;
    set(&mut request, "table_id", number(id.into()));
    set(&mut request, "partitions", partitions_to_value(partitions));
    set(&mut request, "splits", splits.to_value());
    request.update_expression.get_or_insert_default().push_str(" REMOVE layout, successor");
    Ok(request)
}

/// The settings that belong to the definition of a table, without their history.
fn successor_settings(table: &TableRecord) -> SettingsRecord {
    let (old, mut new) = (&table.settings, SettingsRecord::default());
    if let Some(stream) = old.stream() {
        new = new.with_stream(stream.view, stream.begun_ms, 0);
    }
    for trigger in old.live_triggers() {
        new = new.with_trigger(trigger.clone());
    }
    if old.expires_by.is_some() {
        new = new.with_expiry(old.expires_by.clone(), old.hides_expired);
    }
    let time_ms = table.lineage.truncation.map_or(0, |it| it.time_ms);
    let kept = old.indexes.iter().filter(|it| it.status != IndexStatus::Deleting);
    let indexes: Vec<_> = kept.map(|it| IndexRecord::new(it.index.clone(), time_ms)).collect();
    if indexes.is_empty() { new } else { new.with_indexes(indexes) }
}

#[cfg(test)]
mod tests;
