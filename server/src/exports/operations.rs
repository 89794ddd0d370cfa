//! Checks and stores a new export.

use stator_model::Result;

use super::plan::{Window, invalid_time};
use crate::backups::record::partition_count;
use crate::backups::{Backups, pitr_not_enabled, show_time};
use crate::bulk::{BulkRecord, Export, Location, Request, Work};
use crate::catalog::table::Table;
use crate::context::CallContext;

impl Backups {
    pub(crate) async fn start_export(
        &self,
        request: Request,
        (to, window): (Location, Window),
        cx: &CallContext,
    ) -> Result<BulkRecord> {
        let table = self.open_table(&request.table_name, cx).await?;
        let (Some(archive), Some((_, restorable, progress))) =
            (&table.settings.archive, self.pitr_of(&table, cx).await?)
        else {
            return Err(pitr_not_enabled(&table.name));
        };
        let now_ms = self.service.fix_moment(&Table { record: table.clone() }.into(), cx).await?;
        let (after_ms, moment_ms) = window.moments(restorable.earliest_ms, now_ms)?;
        let has_old_items = matches!(window, Window::Changes { has_old_items: true, .. });
        for ms in after_ms.into_iter().chain([moment_ms]) {
            if !(restorable.earliest_ms..=now_ms).contains(&ms) || progress.is_in_gap(ms) {
                let [earliest, now] = [restorable.earliest_ms, now_ms].map(show_time);
                return Err(invalid_time(&format!(
                    "it must be between {earliest} and {now}, outside of gaps"
                )));
            }
            if let Some(why) = self.own_shift(ms, cx).await? {
                self.report_shift(&format!("an export of {}", table.name), &why, cx).await?;
            }
        }
        let keys = [Some(&table.key_schema.partition), table.key_schema.sort.as_ref()];
        let export = Export {
            to,
            archive: archive.folder.clone(),
            partitions: partition_count(&table),
            keys: keys.into_iter().flatten().map(|key| key.name.clone()).collect(),
            moment_ms,
            after_ms,
            has_old_items,
        };
        self.store_bulk_job(self.new_bulk_job(request, table.id, Work::Export(export)), cx).await
    }
}
