//! Shows a stuck truncation in `stator status`. The replicas' job does the work.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::mirror::TableMirror;
use stator_catalog::records::TableRecord;
use stator_catalog::truncation::check_progress;
use stator_model::Result;

use crate::jobs::{self, CATALOG_TIMEOUT, Job};
use crate::tables::TableOperations;

pub struct TruncationJob(pub Arc<TableOperations>);

impl Job for TruncationJob {
    type Record = TableRecord;
    type Memory = ();
    const INTERVAL: Duration = Duration::from_secs(5);

    async fn list(&self) -> Result<Vec<(String, TableRecord)>> {
        let cx = self.0.service.background_context(CATALOG_TIMEOUT);
        let mut tables = self.0.service.read_tables(&cx, TableMirror::unsettled).await?;
        tables.retain(TableRecord::is_being_replaced);
        Ok(tables.into_iter().map(|table| (jobs::name_of(&table), table)).collect())
    }

    async fn step(&self, table: TableRecord, (): &mut ()) -> Result<bool> {
        check_progress(&table, self.0.clock.wall_ms()).map(|()| false)
    }
}
