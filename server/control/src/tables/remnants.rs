//! Decides which deleted tables leave a remnant, finds their triggers, and deletes a remnant early.

use std::time::Duration;

use stator_catalog::mirror::TableMirror;
use stator_catalog::records::TableRecord;
use stator_catalog::triggers::TriggerRecord;
use stator_model::Result;
use stator_model::error::ErrorCode;
use stator_model::schema::TableStatus;
use stator_server_base::formats::WITH_REMNANTS;
use stator_server_data::context::CallContext;

use super::TableOperations;
use super::operations::TableAnswer;
use crate::jobs;
use crate::status::abandoned::{AbandonedBatches, source_key};
use crate::status::triggers::{combined, leaders, missed_ms};

/// How long a deletion or a truncation waits for a format.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(2);

fn deleting(remnant: &TableRecord) -> Result<TableRecord> {
    Ok(TableRecord { status: TableStatus::Deleting, ..remnant.clone() })
}

impl TableOperations {
    /// Whether a stream or a trigger outlives a table. A server for tests keeps only the triggers
    /// of a deleted table, because tests create and empty many tables.
    pub(crate) fn leaves_remnant(&self, table: &TableRecord) -> bool {
        let settings = &table.settings;
        let (now_ms, kept_ms) = (self.clock.wall_ms(), self.service.streams.ended_kept_ms());
        let is_readable = settings.streams.iter().any(|stream| {
            stream.ended_ms.is_none_or(|ended_ms| now_ms < ended_ms.saturating_add(kept_ms))
        });
        let has_readers = match self.is_for_tests {
            true => !settings.triggers.is_empty() && !table.is_being_replaced(),
            false => !settings.triggers.is_empty() || is_readable,
        };
        has_readers && table.is_table() && settings.filling.is_none()
    }

    /// Waits briefly for the format of remnants, if deleting this table would leave one.
    pub(super) async fn await_remnant_format(&self, table: &TableRecord, cx: &CallContext) {
        if self.leaves_remnant(table) {
            self.await_format(WITH_REMNANTS, cx).await;
        }
    }

    /// Waits briefly for a format. A new cluster takes a moment to reach it, and an embedded
    /// database raises it only on demand.
    pub(super) async fn await_format(&self, format: u32, cx: &CallContext) {
        let now_ns = self.clock.monotonic_ns();
        let wait = cx.for_at_most(FORMAT_TIMEOUT.min(cx.left(now_ns) / 4), now_ns);
        self.service.reaches_format(format, &wait).await;
    }

    /// The table with this name, or else the last deleted one that still has triggers. With a
    /// `trigger`, it prefers one that has it.
    pub(crate) async fn table_with_triggers(
        &self,
        name: &str,
        trigger: Option<&str>,
        cx: &CallContext,
    ) -> Result<TableRecord> {
        let has_it = |table: &TableRecord| {
            table.settings.triggers.iter().any(|it| trigger.is_none_or(|name| it.name == name))
        };
        let current = self.existing_table(name, cx).await;
        let is_answer = match &current {
            Ok(table) => trigger.is_none() || has_it(table),
            Err(error) => error.code() != Some(ErrorCode::TableNotFound),
        };
        if is_answer {
            return current;
        }
        let last = |all: &TableMirror| {
            all.remnants_of(name).filter(|it| has_it(it)).max_by_key(|it| it.id).cloned()
        };
        self.service.read_tables(cx, last).await?.map_or(current, Ok)
    }

    /// Deletes a remnant before its stream has expired.
    pub(super) async fn delete_remnant(&self, name: &str, cx: &CallContext) -> Result<TableAnswer> {
        let remnant = self.existing_table(name, cx).await?;
        if remnant.status == TableStatus::Active {
            self.report_unfinished_triggers(&remnant, "its stream was deleted", cx).await?;
        }
        let record = self.mark_deleted(remnant, deleting, cx).await?;
        Ok(TableAnswer { table: record.describe(), record, old_options: None })
    }

    pub(crate) async fn has_abandoned_batches(
        &self,
        remnant: &TableRecord,
        trigger: &TriggerRecord,
        cx: &CallContext,
    ) -> Result<bool> {
        let source = source_key(&remnant.name, remnant.id, trigger);
        Ok(Box::pin(AbandonedBatches::read(&self.service, &source, cx)).await?.count > 0)
    }

    /// Reports the triggers that are not known to have delivered all changes of a remnant.
    pub(crate) async fn report_unfinished_triggers(
        &self,
        remnant: &TableRecord,
        why: &str,
        cx: &CallContext,
    ) -> Result<()> {
        let statuses = self.status.trigger_statuses(remnant).await;
        let leaders = leaders(&statuses);
        let mut unfinished = Vec::new();
        for trigger in &remnant.settings.triggers {
            let state = combined(remnant, trigger.id, &leaders);
            if state.lag_ms != Some(0)
                || missed_ms(trigger, &state).is_some()
                || self.has_abandoned_batches(remnant, trigger, cx).await?
            {
                unfinished.push(trigger.name.as_str());
            }
        }
        if unfinished.is_empty() {
            return Ok(());
        }
        let what = format!("the trigger {}", unfinished.join(" and "));
        self.report_loss(remnant, &what, why, cx).await
    }

    pub(crate) async fn report_loss(
        &self,
        table: &TableRecord,
        what: &str,
        why: &str,
        cx: &CallContext,
    ) -> Result<()> {
        let (id, name) = (format!("deleted/{}", table.id), table.public_name());
        let text = format!("{what} of the deleted table {name} may have missed changes: {why}");
        jobs::report(&self.service, &*self.clock, &id, text, cx).await
    }
}
