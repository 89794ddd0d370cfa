//! Stores a new import or bulk put.

use stator_catalog::archives::Filling;
use stator_catalog::records::TableRecord;
use stator_catalog::settings::SettingsRecord;
use stator_model::Result;
use stator_model::api::CreateTable;

use crate::backups::Backups;
use crate::backups::record::invalid_json;
use crate::bulk::{BulkRecord, Input, Request, Work};
use crate::context::CallContext;

impl Backups {
    /// Creates a table that clients cannot use until the import has ended.
    pub(crate) async fn start_import(
        &self,
        request: Request,
        (create, options, load): (&CreateTable, String, Input),
        cx: &CallContext,
    ) -> Result<BulkRecord> {
        let record = self.new_bulk_job(request, 0, Work::Import(load));
        let job = serde_json::to_string(&record).map_err(invalid_json)?;
        let settings =
            |first: SettingsRecord| first.with_filling(Some(Filling { job, manifest: None }));
        let TableRecord { id, .. } =
            self.tables.create_record(create, settings, Some(options), None, cx).await?;
        self.store_bulk_job(BulkRecord { table_id: id, ..record }, cx).await
    }

    pub(crate) async fn start_bulk_put(
        &self,
        request: Request,
        load: Input,
        cx: &CallContext,
    ) -> Result<BulkRecord> {
        let table = self.open_table(&request.table_name, cx).await?;
        self.store_bulk_job(self.new_bulk_job(request, table.id, Work::BulkPut(load)), cx).await
    }
}
