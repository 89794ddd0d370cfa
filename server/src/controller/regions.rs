//! Decides in which regions a table is. Runs on the node that leads the catalog.
//!
//! Each region stores the list of a table's regions ([`RegionsRecord`]). It sends the list to the
//! others after a change, until they answer, and again at intervals. It also does what the list
//! asks of this region: create the table, report that the initial sync is complete, or delete the
//! table once it was removed from the list. Each step can be repeated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use stator_catalog::mirror::TableMirror;
use stator_catalog::records::TableRecord;
use stator_catalog::regions::{RegionRecord, RegionsRecord, ReplicaRecord};
use stator_model::schema::{ReplicaStatus, TableStatus};
use stator_model::{Error, Result};
use stator_proto::v1;
use tokio::time::Instant;

use super::ReconcileTask;
use crate::regions::Regions;
use crate::regions::links::RemoteNode;
use crate::serve::Service;
use crate::status::StatusReader;
use crate::wire::{replicas_from_wire, replicas_to_wire};

const CATALOG_TIMEOUT: Duration = Duration::from_secs(5);
const REGION_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a table's unchanged list of regions is resent to a region that has acknowledged it.
const RESEND_INTERVAL: Duration = Duration::from_secs(30);

/// How long to wait for client writes to stop after a table starts to leave this region. It is
/// longer than nodes cache a table's record.
const WRITES_END_AFTER: Duration = Duration::from_secs(5);
const TABLES_AT_ONCE: usize = 16;

/// The state that `RegionTask` keeps for one table between steps.
#[derive(Default)]
pub(crate) struct TableProgress {
    /// What each region answered last, and when.
    answers: BTreeMap<String, (BTreeMap<String, ReplicaRecord>, Instant)>,
    /// When this region started to remove the table.
    leaving_since: Option<Instant>,
}

/// Updates the regions of all tables.
pub(crate) struct RegionTask {
    pub(crate) tables: BTreeMap<u32, TableProgress>,
    pub(crate) regions: Arc<Regions>,
    pub(crate) status: Arc<StatusReader>,
    pub(crate) service: Arc<Service>,
}

impl ReconcileTask for RegionTask {
    const NAME: &'static str = "regions";
    const INTERVAL: Duration = Duration::from_millis(500);
    const RECHECK_INTERVAL: Duration = RESEND_INTERVAL;

    async fn step(&mut self) -> Result<bool> {
        let mut tables = std::mem::take(&mut self.tables);
        let is_done = self.update_regions(&mut tables).await;
        self.tables = tables;
        is_done
    }

    fn reset(&mut self) {
        self.tables.clear();
    }
}

impl RegionTask {
    /// Does the next step for each table that is in several regions. Returns whether nothing is
    /// left to do.
    async fn update_regions(&self, seen: &mut BTreeMap<u32, TableProgress>) -> Result<bool> {
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        let is_shared = |table: &&Arc<TableRecord>| {
            table.settings.regions.is_some() && table.status == TableStatus::Active
        };
        let shared = |all: &TableMirror| all.all().filter(is_shared).cloned().collect();
        let tables: Vec<_> = self.service.read_tables(&cx, shared).await?;
        seen.retain(|id, _| tables.iter().any(|table| table.id == *id));
        if tables.is_empty() {
            return Ok(true);
        }
        let regions = &self.regions.region_records(&cx).await?;
        // A table whose other regions do not answer must not delay the other tables.
        let steps = tables.into_iter().map(|table| {
        let mut of_table = seen.remove(&table.id).unwrap_or_default();
        async move {
            let step = self.update_table_regions(&table, regions, &mut of_table).await;
            let is_done = step.unwrap_or_else(|error| {
                tracing::debug!(table = table.name, %error, "cannot update the regions of a table: will retry");
                false
            });
            (table.id, of_table, is_done)
        }
    });
        let steps: Vec<_> =
            futures::stream::iter(steps).buffer_unordered(TABLES_AT_ONCE).collect().await;
        let is_done = steps.iter().all(|(_, _, is_done)| *is_done);
        seen.extend(steps.into_iter().map(|(id, of_table, _)| (id, of_table)));
        Ok(is_done)
    }

    async fn update_table_regions(
        &self,
        table: &TableRecord,
        known: &[RegionRecord],
        seen: &mut TableProgress,
    ) -> Result<bool> {
        let Some(regions) = &table.settings.regions else { return Ok(true) };
        let Some(status) = regions.status() else {
            // The other regions removed this region as lost. Keep the local data unless a user has
            // asked to delete the table.
            return if regions.is_deleted {
                self.delete_here(table, regions, known).await
            } else {
                Ok(true)
            };
        };
        let mut new = regions.clone();
        let is_settled = !table.settings.is_pending();
        match status {
            ReplicaStatus::Creating
                if is_settled && self.status.all_partitions(table, |it| it.is_seeded).await =>
            {
                new = new.with(&regions.own, ReplicaStatus::Active);
            }
            ReplicaStatus::Deleting if table.deletion_protection => {
                tracing::warn!(
                    table = table.name,
                    "another region asks to remove this table here, but it is protected against deletion: keeping it"
                );
                new = new.with(&regions.own, ReplicaStatus::Active);
            }
            ReplicaStatus::Deleting if regions.is_last() => {
                seen.leaving_since = None;
                // If two regions ask each other to leave, the first by name keeps the table.
                if regions.others().all(|(name, _)| *name > regions.own) {
                    tracing::warn!(
                        table = table.name,
                        "another region asks to remove this table here, but no other region has it: keeping it"
                    );
                    new = new.with(&regions.own, ReplicaStatus::Active);
                }
            }
            ReplicaStatus::Deleting => {
                let since = *seen.leaving_since.get_or_insert_with(Instant::now);
                let is_known = since.elapsed() >= WRITES_END_AFTER && is_settled;
                if regions.others().next().is_none()
                    || (is_known && self.status.all_partitions(table, |it| it.is_told).await)
                {
                    return self.delete_here(table, regions, known).await;
                }
            }
            ReplicaStatus::Active => seen.leaving_since = None,
            ReplicaStatus::Creating => {}
        }
        let have_all_answered = self.send_regions_to_others(table, &mut new, known, seen).await;
        if new.here().is_none() {
            tracing::warn!(
                table = table.name,
                "other regions removed this region as lost, so the table is not replicated here any more: delete the \
             table in this region, then add the region to it again"
            );
        }
        if new == *regions {
            return Ok(have_all_answered && status == ReplicaStatus::Active);
        }
        let settings = table.settings.with_regions(new);
        let cx = self.service.background_context(CATALOG_TIMEOUT);
        self.service.records(&cx).change(table, &TableRecord { settings, ..table.clone() }).await?;
        Ok(false)
    }

    /// Sends the list of a table's regions to the regions that have not acknowledged it, and merges
    /// their answers. Returns whether all have answered.
    async fn send_regions_to_others(
        &self,
        table: &TableRecord,
        regions: &mut RegionsRecord,
        known: &[RegionRecord],
        seen: &mut TableProgress,
    ) -> bool {
        let is_other = |region: &&RegionRecord| {
            regions.others().any(|(name, _)| *name == region.name)
            // A removed region gets the list, too, until it has answered once.
            || (regions.replicas.contains_key(&region.name)
                && region.name != regions.own
                && !seen.answers.contains_key(&region.name))
        };
        let is_due = |region: &&RegionRecord| {
            seen.answers.get(&region.name).is_none_or(|(what, at)| {
                *what != regions.replicas || at.elapsed() >= RESEND_INTERVAL
            })
        };
        let due: Vec<&RegionRecord> = known.iter().filter(is_other).filter(is_due).collect();
        let sent = &*regions;
        let answers = due.iter().map(|region| self.send_regions(table, sent, region));
        let answers = join_all(answers).await;
        let mut is_all = true;
        for (region, answer) in due.into_iter().zip(answers) {
            match answer {
                Ok(replicas) => {
                    // A removed region is informed, but its answer does not count.
                    if !regions.has_given_up(&region.name) {
                        *regions = regions.merged_with(&replicas);
                    }
                    seen.answers.insert(region.name.clone(), (replicas, Instant::now()));
                }
                Err(error) => {
                    tracing::debug!(region = region.name, table = table.name, %error, "cannot send a table's regions \
                                                                                   to another region: will retry");
                    is_all &= regions.others().all(|(name, _)| *name != region.name);
                }
            }
        }
        is_all
    }

    /// Deletes the table here. The other regions have received everything that was written to it.
    async fn delete_here(
        &self,
        table: &TableRecord,
        regions: &RegionsRecord,
        known: &[RegionRecord],
    ) -> Result<bool> {
        let deleting = TableRecord { status: TableStatus::Deleting, ..table.clone() };
        if self
            .service
            .records(&self.service.background_context(CATALOG_TIMEOUT))
            .change(table, &deleting)
            .await?
        {
            tracing::info!(
                table = table.name,
                "the table was removed from this region: deleting it here"
            );
            let left = regions.without(&regions.own);
            let is_other =
                |region: &&RegionRecord| regions.others().any(|(it, _)| *it == region.name);
            // Notify the other regions, and ignore failures: an unreachable region learns of the
            // deletion when it next sends its own list.
            let others = known.iter().filter(is_other);
            join_all(others.map(|region| self.send_regions(table, &left, region))).await;
        }
        Ok(false)
    }

    /// Sends the list of a table's regions to another region. Returns the list as that region knows
    /// it.
    async fn send_regions(
        &self,
        table: &TableRecord,
        regions: &RegionsRecord,
        to: &RegionRecord,
    ) -> Result<BTreeMap<String, ReplicaRecord>> {
        let request = v1::ShareTableRequest {
            region_name: regions.own.clone(),
            table_name: table.name.clone(),
            key_schema: Some(table.key_schema.clone().into()),
            partitions: u32::try_from(table.partitions.len()).unwrap_or(u32::MAX),
            replicas: replicas_to_wire(&regions.replicas),
            identity: regions.identity,
        };
        let reply = self
            .regions
            .links
            .call(&to.name, &to.endpoints, REGION_TIMEOUT, request, RemoteNode::share_table)
            .await?;
        let answer: v1::ShareTableResponse = reply.answer;
        replicas_from_wire(&answer.replicas).ok_or_else(|| {
            Error::internal("the other region sent a setting that this version does not support")
        })
    }
}
