//! Copies the recent calls and tokens of a truncated table to its successor, so that no retry is
//! applied again (R96).
//!
//! Each page goes straight from an old partition to the new ones. A page may arrive twice, so
//! another controller simply starts over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use stator_catalog::reconcile::{Cluster as _, Records as _};
use stator_catalog::records::TableRecord;
use stator_model::sync::Mutex;
use stator_model::{Error, Result};
use stator_replicas::transactions::{Call, Reply};
use stator_server_data::catalog::table::Table;
use stator_server_data::serve::Service;
use stator_storage::partition::calls::CallPage;
use tokio::time::Instant;

use super::closing::lost_partitions;
use super::replicas::ReplicaJob;
use crate::jobs::{self, CATALOG_TIMEOUT, Work};

/// How long a step copies, while the changes of other tables wait.
const STEP_TIME: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const PARTITIONS_AT_ONCE: usize = 32;

/// The truncations in progress, by the id of their successor and their number of old partitions.
/// So a copy starts over if a split is recorded late.
#[derive(Default)]
pub struct TruncatedCalls(Mutex<BTreeMap<(u32, usize), Progress>>);

#[derive(Clone, Default)]
struct Progress {
    /// The old partitions that have more pages, by index, with the key of the next page.
    left: BTreeMap<usize, Bytes>,
    pages: u64,
    /// Why the last step has not copied a page.
    error: Option<String>,
}

impl TruncatedCalls {
    /// Copies some pages. Returns whether none is left.
    pub(super) async fn step(
        &self,
        job: &ReplicaJob,
        table: &TableRecord,
        successor: TableRecord,
    ) -> Result<bool> {
        let id = (successor.id, table.partitions.len());
        let mut progress = self.0.lock().get(&id).cloned().unwrap_or_else(|| Progress {
            left: (0..table.partitions.len()).map(|at| (at, Bytes::new())).collect(),
            ..Progress::default()
        });
        let first_hashes = successor.partitions.iter().map(|it| it.first_hash).collect();
        let [old, new] = [table.clone(), successor].map(|it| Arc::new(Table::new(it)));
        let until = Instant::now() + STEP_TIME;
        let copier = &Copier { service: &job.service, old, new, first_hashes, until };
        let mut results = stream::iter(std::mem::take(&mut progress.left))
            .map(|(at, from)| async move { (at, copier.partition(at, from).await) })
            .buffer_unordered(PARTITIONS_AT_ONCE);
        let mut silent = Vec::new();
        progress.error = None;
        while let Some((at, Copied { pages, next, error, is_silent })) = results.next().await {
            progress.pages += pages;
            progress.left.extend(next.map(|next| (at, next)));
            progress.error = error.map(|it| it.to_string()).or(progress.error);
            silent.extend(is_silent.then_some(at));
        }

        // The copy waits for any partition that may answer again, because that has tokens.
        if !silent.is_empty() {
            let lost = lost_partitions(&job.service, &job.status, table).await;
            silent.retain(|at| lost.contains(&table.partitions[*at].group));
        }
        if !silent.is_empty() {
            // Another controller may have ended the copy, and then removed those partitions.
            let stored =
                job.records().table(&table.name).await?.and_then(|it| it.lineage.successor);
            if stored.is_none_or(|it| it.id != id.0 || it.has_calls) {
                return Ok(false);
            }
            report_loss(job, table).await?;
        }
        for at in silent {
            if copier.write(at, CallPage::gap(job.tables.clock.wall_ms())).await.is_ok() {
                progress.left.remove(&at);
            }
        }
        let is_done = progress.left.is_empty();
        self.0.lock().insert(id, progress);
        Ok(is_done)
    }

    /// Adds the progress of a table's copy to the work of its truncation.
    pub(super) fn describe(&self, table: &TableRecord, mut work: Work) -> Work {
        let id = table.lineage.successor.as_ref().map(|it| (it.id, table.partitions.len()));
        let all = self.0.lock();
        let Some(progress) = id.and_then(|id| all.get(&id)) else { return work };
        work.position += progress.pages;
        work.with_error(progress.error.clone())
    }

    /// Forgets all truncations but those of these tables.
    pub(super) fn retain(&self, unsettled: &[TableRecord]) {
        let successors = || unsettled.iter().filter_map(|it| it.lineage.successor.as_ref());
        self.0.lock().retain(|(id, _), _| successors().any(|it| it.id == *id));
    }
}

/// One step of a copy.
struct Copier<'a> {
    service: &'a Service,
    old: Arc<Table>,
    new: Arc<Table>,
    /// Those of the new partitions.
    first_hashes: Vec<u64>,
    until: Instant,
}

/// The result of one step for an old partition.
struct Copied {
    pages: u64,
    /// The key of the next page. `None` after the last.
    next: Option<Bytes>,
    error: Option<Error>,
    /// Whether the partition has sent no page.
    is_silent: bool,
}

impl Copier<'_> {
    /// Copies pages of an old partition until the step ends. It always tries one.
    async fn partition(&self, at: usize, from: Bytes) -> Copied {
        let mut copied = Copied { pages: 0, next: Some(from), error: None, is_silent: true };
        let pages = async {
            while let Some(from) = copied.next.clone()
                && (copied.is_silent || Instant::now() < self.until)
            {
                let Reply::Calls(page, next) =
                    self.call(&self.old, at, Call::ReadCalls(from)).await?
                else {
                    return Err(Error::internal("a partition has sent no page of calls"));
                };
                copied.is_silent = false;
                self.write(at, *page).await?;
                (copied.pages, copied.next) = (copied.pages + 1, next);
            }
            Ok(())
        };
        Copied { error: pages.await.err(), ..copied }
    }

    /// Divides a page of an old partition among the new ones.
    async fn write(&self, from: usize, page: CallPage) -> Result<()> {
        let source = &self.old.record.partitions[from];
        let parts = page.divide(source.first_hash..=source.last_hash, &self.first_hashes);
        let write = |(at, page)| async move {
            self.call(&self.new, at, Call::InheritCalls(Box::new(page))).await.map(drop)
        };
        stream::iter(parts).map(Ok).try_for_each_concurrent(PARTITIONS_AT_ONCE, write).await
    }

    async fn call(&self, table: &Arc<Table>, at: usize, call: Call) -> Result<Reply> {
        let service = self.service;
        let cx = service.background_context(CALL_TIMEOUT + service.router.read_allowance());
        service.call_partition(table, at, call, &cx).await
    }
}

async fn report_loss(job: &ReplicaJob, table: &TableRecord) -> Result<()> {
    let text = format!(
        "the truncation of {} has lost recent calls, because some of its partitions are lost. For \
         ten minutes, retries can fail, and a transaction with a used token can be applied again",
        table.name
    );
    let cx = job.service.background_context(CATALOG_TIMEOUT);
    jobs::report(&job.service, &*job.tables.clock, &format!("truncated/{}", table.id), text, &cx)
        .await
}
