//! Keeps the streams and triggers of a deleted table in a remnant (`stator_catalog::remnants`), and
//! deletes that after their retention. A change that no trigger will deliver is always reported.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::mirror::TableMirror;
use stator_catalog::nodes::NodeState;
use stator_catalog::reconcile::{StreamFate, unconfigured};
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_catalog::settings::SettingsRecord;
use stator_model::Result;
use stator_model::schema::TableStatus;
use stator_model::sync::Mutex;
use stator_replicas::upkeep::UpkeepService as _;
use stator_server_base::formats::WITH_REMNANTS;
use tokio::time::Instant;

use super::replicas::ReplicaJob;
use crate::jobs::{self, CATALOG_TIMEOUT, Job};
use crate::tables::TableOperations;

/// If no further partition is sealed for so long, although their nodes are up, the
/// streams are dropped. Otherwise a table whose data is lost could never be deleted.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);

/// For each table that is being sealed: how many partitions are left, and since when.
#[derive(Default)]
pub struct Sealing(Mutex<BTreeMap<u32, (usize, Instant)>>);

impl Sealing {
    /// Takes the next step for a closed table. Each one is stored, so any controller can continue.
    pub(super) async fn step(&self, job: &ReplicaJob, table: &TableRecord) -> Result<StreamFate> {
        let (service, settings) = (&*job.service, &table.settings);
        let waiting = self.0.lock().remove(&table.id);
        if !job.tables.leaves_remnant(table) {
            return Ok(StreamFate::Dropped);
        }
        let cx = || service.background_context(CATALOG_TIMEOUT);
        if job.catalog.written_format() < WITH_REMNANTS {
            if !settings.triggers.is_empty() {
                let why = "they end with their table until the cluster has format 9";
                job.tables.report_loss(table, "the triggers", why, &cx()).await?;
            }
            return Ok(StreamFate::Dropped);
        }
        let new = if settings.sealed_ms.is_none() {
            settings.sealed(job.tables.clock.wall_ms())
        } else if !settings.is_pending() {
            let is_stored = service.records(&cx()).store_remnant(table).await?;
            return Ok(if is_stored { StreamFate::Kept } else { StreamFate::Pending });
        } else if let left @ [_, ..] = &unconfigured(job, table).await[..] {
            let unchanged = waiting.filter(|(count, _)| *count == left.len());
            let since = match quorum_of(job, left).await? {
                Quorum::Up => Some(unchanged.map_or_else(Instant::now, |(_, since)| since)),
                Quorum::Down => Some(Instant::now()),
                Quorum::Lost => None,
            };
            if let Some(since) = since.filter(|since| since.elapsed() < GIVE_UP_AFTER) {
                self.0.lock().insert(table.id, (left.len(), since));
                return Ok(StreamFate::Pending);
            }
            let why = "some of its partitions are lost, or stay locked";
            job.tables.report_loss(table, "the streams and triggers", why, &cx()).await?;
            SettingsRecord { streams: Vec::new(), triggers: Vec::new(), ..settings.clone() }
        } else {
            settings.once_taken_up()
        };
        jobs::change(service, table, TableRecord { settings: new, ..table.clone() }).await?;
        Ok(StreamFate::Pending)
    }
}

/// The nodes of a partition's quorum.
enum Quorum {
    Up,
    /// They may return.
    Down,
    /// They are removed.
    Lost,
}

/// The worst state among some partitions.
async fn quorum_of(job: &ReplicaJob, partitions: &[&PartitionRecord]) -> Result<Quorum> {
    let cx = job.service.background_context(CATALOG_TIMEOUT);
    let nodes = job.service.records(&cx).all_nodes().await?;
    let is_removed = |id| nodes.iter().any(|it| it.id == id && it.state == NodeState::Removed);
    let skipped = job.skipped.lock().clone();
    let is_down = |id| is_removed(id) || skipped.contains(&id) || job.status.is_silent(id);
    Ok(if partitions.iter().any(|it| it.has_lost_its_quorum(is_removed)) {
        Quorum::Lost
    } else if partitions.iter().any(|it| it.has_lost_its_quorum(is_down)) {
        Quorum::Down
    } else {
        Quorum::Up
    })
}

/// Deletes each remnant whose changes have expired, once its triggers have no abandoned batch.
pub struct RemnantJob(pub Arc<TableOperations>);

impl Job for RemnantJob {
    type Record = Arc<TableRecord>;
    type Memory = ();
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

    async fn list(&self) -> Result<Vec<(String, Self::Record)>> {
        let select = |it: &Arc<TableRecord>| {
            (it.is_remnant() && it.status == TableStatus::Active).then(|| it.clone())
        };
        jobs::list_tables(&self.0.service, select).await
    }

    async fn step(&self, remnant: Self::Record, (): &mut ()) -> Result<bool> {
        let service = &*self.0.service;
        let cx = || service.background_context(CATALOG_TIMEOUT);
        if service.older_than(self.0.config.stream_retention) <= remnant.settings.sealed_ms {
            return Ok(true);
        }
        for trigger in &remnant.settings.triggers {
            if self.0.has_abandoned_batches(&remnant, trigger, &cx()).await? {
                return Ok(true);
            }
        }
        self.0.report_unfinished_triggers(&remnant, "its stream has expired", &cx()).await?;
        let deleting =
            TableRecord { status: TableStatus::Deleting, ..TableRecord::clone(&remnant) };
        jobs::change(service, &remnant, deleting).await
    }

    /// The leaders report the work of the triggers.
    fn pending(&self, _: &TableMirror) -> Vec<jobs::Work> {
        Vec::new()
    }
}
