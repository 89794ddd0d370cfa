//! Slow upkeep of the catalog: gives tables from before format 7 the state of their splits, so
//! that later streams are not fixed, and deletes the records of deleted tables' partitions.

use std::sync::Arc;
use std::time::Duration;

use stator_catalog::partitions::sweep;
use stator_catalog::records::TableRecord;
use stator_catalog::splits::store_state;
use stator_model::Result;
use stator_server_data::catalog::state::Catalog;
use stator_server_data::formats::{WITH_SPLITS, WITH_WORK_REPORTS};
use stator_server_data::serve::Service;
use tokio::time::Instant;

use crate::jobs::{self, CATALOG_TIMEOUT, Job};

/// The pause between two sweeps over all records.
const SWEEP_PAUSE: Duration = Duration::from_secs(300);
/// Before format 8, a failing job has a line in `stator status` whose id begins with this.
const JOB_LINES: &str = "job/";

/// Upgrades and deletes records.
pub struct RecordJob {
    pub catalog: Arc<Catalog>,
    pub service: Arc<Service>,
}

/// The progress of the sweep.
#[derive(Default)]
pub struct SweepMemory {
    /// The id of the last checked record.
    after: Option<String>,
    /// When the last sweep ended.
    ended: Option<Instant>,
}

impl Job for RecordJob {
    type Record = ();
    type Memory = SweepMemory;
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECHECK_INTERVAL: Duration = Duration::ZERO;

    async fn list(&self) -> Result<Vec<(String, ())>> {
        Ok(jobs::whole_cluster())
    }

    async fn step(&self, (): (), memory: &mut SweepMemory) -> Result<bool> {
        let is_resting = memory.ended.is_some_and(|ended| ended.elapsed() < SWEEP_PAUSE);
        if is_resting || self.catalog.written_format() < WITH_SPLITS {
            return Ok(true);
        }
        let service = &*self.service;
        let records = move || service.records(&service.background_context(CATALOG_TIMEOUT));
        if self.catalog.written_format() >= WITH_WORK_REPORTS {
            let lines = records().failures(usize::MAX).await?;
            for line in lines.iter().filter(|it| it.id.starts_with(JOB_LINES)) {
                records().delete_failure(&line.id).await?;
            }
        }
        let old = jobs::list_tables(service, if_without_state).await?;
        let mut are_upgraded = true;
        for (_, mut table) in old {
            are_upgraded &= store_state(&records(), &mut table, |_| ()).await?;
        }
        memory.after = sweep(records, memory.after.as_deref()).await?;
        memory.ended = (are_upgraded && memory.after.is_none()).then(Instant::now);
        Ok(memory.ended.is_some())
    }

    /// A step waits for nothing.
    fn pending(&self, _: &jobs::TableMirror) -> Vec<jobs::Work> {
        Vec::new()
    }
}

fn if_without_state(table: &Arc<TableRecord>) -> Option<TableRecord> {
    (table.lineage.state.revision == 0).then(|| TableRecord::clone(table))
}
