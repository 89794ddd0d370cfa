//! TruncateTable. An archive cannot span a truncation, so a server for tests starts a new one.

use stator_catalog::truncation::has_backup_in_progress;
use stator_model::Result;
use stator_model::api::{TruncateTable, TruncateTableAnswer, UpdateContinuousBackups};
use stator_server_data::context::CallContext;

use super::Backups;

impl Backups {
    pub(crate) async fn truncate_table(
        &self,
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
        let archive = table.settings.archive;
        let recovery = archive.and_then(|it| it.recovery).filter(|_| self.tables.is_for_tests);
        let Some(recovery) = recovery else { return self.tables.truncate(name, cx).await };
        let mut switch = UpdateContinuousBackups::new(name, false);
        self.update_continuous_backups(&switch, cx).await?;
        let answer = self.tables.truncate(name, cx).await;
        (switch.enabled, switch.recovery_days) = (true, Some(recovery.days));
        self.update_continuous_backups(&switch, cx).await?;
        answer
    }
}
