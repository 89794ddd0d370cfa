//! TruncateTable. An archive cannot span a truncation, so a server for tests starts a new one.

use std::sync::Arc;

use stator_catalog::calls::table_key;
use stator_catalog::records::TableRecord;
use stator_catalog::truncation::has_backup_in_progress;
use stator_model::api::{TruncateTable, TruncateTableAnswer, UpdateContinuousBackups};
use stator_model::call::CallAttempt;
use stator_model::{Error, Result};
use stator_server_data::context::{CallContext, REQUEST_TIME_MAX};
use stator_server_data::serve::records::AppliedBy;

use super::Backups;

impl Backups {
    pub(crate) async fn truncate_table(
        self: &Arc<Self>,
        request: &TruncateTable,
        cx: &CallContext,
    ) -> Result<TruncateTableAnswer> {
        let name = request.table_name.as_str();
        let truncation = Box::pin(self.truncate_now(request, cx));
        let applied = self.service.records.once(table_key(name), cx, truncation).await?;
        Ok(match applied {
            AppliedBy::This(answer) => answer,
            AppliedBy::Earlier(_) => self.tables.await_truncation(name, cx).await,
        })
    }

    async fn truncate_now(
        self: &Arc<Self>,
        request: &TruncateTable,
        cx: &CallContext,
    ) -> Result<TruncateTableAnswer> {
        let name = request.table_name.as_str();
        let table = self.tables.existing_table(name, cx).await?;
        // A complete backup stays in its table's record for a moment.
        if has_backup_in_progress(&table) {
            let has_ended = || async {
                let current = self.service.table_record(name, cx).await.ok()?;
                current.is_none_or(|it| !has_backup_in_progress(&it)).then_some(())
            };
            self.service.poll_catalog(self.service.hold_limit(cx) / 2, has_ended).await;
        }
        let days = table.settings.archive.as_ref().and_then(|it| Some(it.recovery.as_ref()?.days));
        let Some(days) = days.filter(|_| self.tables.is_for_tests) else {
            return self.tables.truncate(&table, request, cx).await;
        };
        // The task has its own deadline, so that a request that ends early leaves recovery enabled.
        let (backups, request, call) = (self.clone(), request.clone(), cx.call);
        let (sender, answer) = tokio::sync::oneshot::channel();
        self.status.resources.runtime.executor.spawn(Box::pin(async move {
            drop(sender.send(backups.truncate_with_recovery(&table, &request, days, call).await));
        }));
        answer.await.map_err(|_| Error::uncertain("The server is stopping"))?
    }

    async fn truncate_with_recovery(
        &self,
        table: &TableRecord,
        request: &TruncateTable,
        days: u32,
        call: Option<CallAttempt>,
    ) -> Result<TruncateTableAnswer> {
        let name = request.table_name.as_str();
        let mut cx = self.service.background_context(REQUEST_TIME_MAX);
        cx.call = call;
        let cx = &cx;
        let mut switch = UpdateContinuousBackups::new(name, false);
        self.update_continuous_backups(&switch, cx).await?;
        let answer = self.tables.truncate(table, request, cx).await;
        (switch.enabled, switch.recovery_days) = (true, Some(days));
        // Another truncation may replace the table meanwhile.
        let id = || async {
            let table = self.service.table_record(name, cx).await.ok()?;
            table.map_or(Some(None), |it| (!it.is_being_replaced()).then_some(Some(it.id)))
        };
        let enable = || async {
            let before = id().await?;
            let enabled = self.update_continuous_backups(&switch, cx).await;
            (enabled.is_ok() || id().await? == before).then_some(enabled)
        };
        let enabled = self.service.poll_catalog(cx.left(self.clock.monotonic_ns()), enable).await;
        enabled.ok_or_else(|| Error::uncertain("Point-in-time recovery may be disabled"))??;
        answer
    }
}
