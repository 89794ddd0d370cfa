//! The handlers of the typed operations on triggers.

use std::time::Duration;

use futures::future::{join, join_all};
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_catalog::triggers::TriggerRecord;
use stator_model::api::{
    CreateTrigger, DeleteTrigger, ListTriggerFailures, ListTriggerFailuresAnswer, ListTriggers,
    ListTriggersAnswer, ResendTriggerFailure, ResendTriggerFailureAnswer, TriggerDescription,
    UpdateTrigger,
};
use stator_model::{Error, Result};
use stator_server_data::context::CallContext;

use super::failures::StoredFailures;
use super::{TriggerOperations, plan};
use crate::outbound::{source_of, target_of};
use crate::status::triggers::{combined, leaders};
use crate::tables::check_updatable;

/// A list of triggers is useful even if the table of failures is unavailable.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

impl TriggerOperations {
    pub(crate) async fn create_trigger(
        &self,
        request: &CreateTrigger,
        cx: &CallContext,
    ) -> Result<TriggerDescription> {
        let now_ms = self.tables.clock.wall_ms();
        self.store(&request.table_name, cx, |table| plan::created(table, request, now_ms)).await
    }

    pub(crate) async fn update_trigger(
        &self,
        request: &UpdateTrigger,
        cx: &CallContext,
    ) -> Result<TriggerDescription> {
        self.store(&request.table_name, cx, |table| plan::updated(table, request)).await
    }

    pub(crate) async fn delete_trigger(
        &self,
        request: &DeleteTrigger,
        cx: &CallContext,
    ) -> Result<TriggerDescription> {
        let table = self.tables.existing_table(&request.table_name, cx).await?;
        let trigger = plan::find(&table, &request.trigger_name)?;
        self.change(&table.name, cx, |it| Ok(it.settings.without_trigger(&trigger.name))).await?;
        Ok(plan::describe(&table, trigger))
    }

    /// Stores the trigger that `define` returns for the table's current record.
    pub(super) async fn store(
        &self,
        table_name: &str,
        cx: &CallContext,
        define: impl Fn(&TableRecord) -> Result<TriggerRecord>,
    ) -> Result<TriggerDescription> {
        let table = self.tables.existing_table(table_name, cx).await?;
        let new = define(&table)?;
        // A trigger can still be paused after its host was removed from the list.
        let old = table.settings.trigger(&new.name);
        if old.is_none_or(|old| old.target != new.target || old.secret != new.secret) {
            let target = target_of(&new);
            self.outbound.check(&target).await.map_err(Error::validation)?;
        }
        self.tables.service.await_trigger_format(cx).await?;
        let mut table = self.change(table_name, cx, |it| plan::settings(it, define(it)?)).await?;
        self.tables.await_answered_changes(Some(vec![table_name]), cx).await;
        if let Ok(current) = self.tables.existing_table(table_name, cx).await {
            table.settings.taken_up = current.settings.taken_up;
        }
        Ok(plan::describe(&table, plan::find(&table, &new.name)?))
    }

    /// Changes the settings of a table, and waits until its partitions have them.
    pub(super) async fn change(
        &self,
        table_name: &str,
        cx: &CallContext,
        settings: impl Fn(&TableRecord) -> Result<SettingsRecord>,
    ) -> Result<TableRecord> {
        let change = |old: &TableRecord| -> Result<TableRecord> {
            check_updatable(old, false)?;
            Ok(TableRecord { settings: settings(old)?, ..old.clone() })
        };
        let changed = self.tables.change_record(table_name, "updated", cx, change).await?;
        self.tables.complete(&changed, cx).await;
        Ok(changed)
    }

    pub(crate) async fn list_triggers(
        &self,
        request: &ListTriggers,
        cx: &CallContext,
    ) -> Result<ListTriggersAnswer> {
        let table = &self.tables.existing_table(&request.table_name, cx).await?;
        let (triggers, mut answer) = (&table.settings.triggers, ListTriggersAnswer::default());
        if triggers.is_empty() {
            return Ok(answer);
        }
        let brief = &cx.for_at_most(COUNT_TIMEOUT, self.tables.clock.monotonic_ns());
        let stored: Vec<_> = triggers.iter().map(|it| self.failures(table, it, brief)).collect();
        let counts: Vec<_> = stored.iter().map(|it| it.count()).collect();
        let statuses = self.tables.status.trigger_statuses(table);
        let (statuses, counts) = join(statuses, join_all(counts)).await;
        let leaders = leaders(&statuses);
        for (trigger, count) in triggers.iter().zip(counts) {
            let (mut it, state) =
                (plan::describe(table, trigger), combined(table, trigger.id, &leaders));
            (it.lag_ms, it.missed_ms) = (state.lag_ms, state.missed_ms);
            let uncounted = count.as_ref().err().map(|why| format!("cannot count failures: {why}"));
            it.last_error = it.last_error.or(state.problem).or(uncounted);
            it.abandoned = count.unwrap_or(0).into();
            answer.triggers.push(it);
        }
        answer.triggers.sort_by(|a, b| a.trigger_name.cmp(&b.trigger_name));
        Ok(answer)
    }

    pub(crate) async fn list_trigger_failures(
        &self,
        request: &ListTriggerFailures,
        cx: &CallContext,
    ) -> Result<ListTriggerFailuresAnswer> {
        let table = self.tables.existing_table(&request.table_name, cx).await?;
        let stored = self.failures(&table, plan::find(&table, &request.trigger_name)?, cx);
        stored.list(request.next_token.as_deref()).await
    }

    pub(crate) async fn resend_trigger_failure(
        &self,
        request: &ResendTriggerFailure,
        cx: &CallContext,
    ) -> Result<ResendTriggerFailureAnswer> {
        let table = self.tables.existing_table(&request.table_name, cx).await?;
        let trigger = plan::find(&table, &request.trigger_name)?;
        let stored = self.failures(&table, trigger, cx);
        let summary = stored.summary(&request.id).await?;
        let mut answer = ResendTriggerFailureAnswer::default();
        if !request.discards {
            let records = stored.records(&summary).await?;
            let source = source_of(&self.tables.config, &table.name, trigger, summary.view);
            let (target, timeout) = (target_of(trigger), Duration::from_millis(trigger.timeout_ms));
            let send = self.outbound.send(
                &target,
                &source,
                &records,
                trigger.reports_item_failures,
                timeout,
            );
            // The deletion needs the rest of the time.
            let limit = cx.left(self.tables.clock.monotonic_ns()) * 9 / 10;
            answer.error = match tokio::time::timeout(limit, send).await {
                Ok(sent) => sent.err().map(|failure| failure.message),
                Err(_) => Some("the receiver did not answer within the request's timeout".into()),
            };
        }
        if answer.error.is_none() {
            stored.delete(&summary).await?;
        }
        Ok(answer)
    }

    fn failures<'a>(
        &'a self,
        table: &TableRecord,
        trigger: &TriggerRecord,
        cx: &'a CallContext,
    ) -> StoredFailures<'a> {
        StoredFailures::new(&self.tables.service, &table.name, table.id, trigger, cx)
    }
}
