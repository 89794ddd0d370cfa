//! Passes the recent calls of a truncated table on to its successor, so that no retry is applied
//! again (R96).
//!
//! The controller reads them from the closed partitions, and holds them in memory until the successor
//! has them. Whatever it lacks becomes a gap, in which retries fail (R94). So the pages need no
//! record, and a lost partition delays a truncation only by [`PATIENCE`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use stator_catalog::records::TableRecord;
use stator_model::limits::TRUNCATED_CALL_BYTES_MAX;
use stator_model::sync::Mutex;
use stator_replicas::transactions::{Call, Reply, TransactionService as _};
use stator_server_data::catalog::table::Table;
use stator_server_data::serve::Service;
use stator_storage::partition::calls::CallPage;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::replicas::ReplicaJob;

/// Calls are repeated until no partition of the table has answered for so long.
const PATIENCE: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(50);
const PARTITIONS_AT_ONCE: usize = 16;

/// The calls of the truncations in progress.
pub struct TruncatedCalls {
    /// By the id of the old table.
    tables: Mutex<BTreeMap<u32, Transfer>>,
    memory: Arc<Semaphore>,
}

/// The calls of one table.
#[derive(Default)]
struct Transfer {
    /// The pages of the old partitions.
    read: Vec<CallPage>,
    /// The hashes whose calls may be missing, and until which wall time.
    gaps: Vec<(RangeInclusive<u64>, u64)>,
    /// For each new partition, its first hash and the pages that it lacks, oldest first.
    unwritten: Vec<(u64, Vec<CallPage>)>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Default for TruncatedCalls {
    fn default() -> Self {
        let memory = Arc::new(Semaphore::new(TRUNCATED_CALL_BYTES_MAX));
        Self { tables: Mutex::default(), memory }
    }
}

impl TruncatedCalls {
    /// Reads the calls of a closed table, unless that is done.
    pub(super) async fn save(&self, job: &ReplicaJob, table: &TableRecord) {
        if self.tables.lock().contains_key(&table.id) {
            return;
        }
        let (partitions, transfer) = (&Partitions::new(job, table), &Mutex::default());
        // Tokens get the memory first, because a gap does not protect a later call with a token.
        for first in CallPage::first_keys().iter().filter(|_| is_enabled(job)) {
            let read = |at: usize| async move {
                if let Err(why) = self.read_pages(partitions, (at, first.clone()), transfer).await {
                    let partition = &table.partitions[at];
                    let gap = gap(job, table, partition.first_hash..=partition.last_hash, why);
                    transfer.lock().gaps.push(gap);
                }
            };
            let all = futures::stream::iter(0..table.partitions.len());
            all.for_each_concurrent(PARTITIONS_AT_ONCE, read).await;
        }
        self.tables.lock().insert(table.id, std::mem::take(&mut *transfer.lock()));
    }

    async fn read_pages(
        &self,
        partitions: &Partitions<'_>,
        (at, first): (usize, Bytes),
        transfer: &Mutex<Transfer>,
    ) -> Result<(), &'static str> {
        let (partition, mut next) = (&partitions.table.record.partitions[at], Some(first));
        while let Some(from) = next {
            let Some(Reply::Calls(page, rest)) = partitions.call(at, Call::ReadCalls(from)).await
            else {
                return Err("a partition does not answer");
            };
            let bytes = u32::try_from(page.bytes()).unwrap_or(u32::MAX);
            let permit = self.memory.clone().try_acquire_many_owned(bytes);
            let mut transfer = transfer.lock();
            transfer.permits.push(permit.map_err(|_| "they are too many")?);
            if page.gap_until_ms > 0 {
                transfer.gaps.push((partition.first_hash..=partition.last_hash, page.gap_until_ms));
            }
            transfer.read.push(*page);
            next = rest;
        }
        Ok(())
    }

    /// Writes the saved calls to a successor that serves no client yet. Returns whether it has all.
    pub(super) async fn pass_on(&self, job: &ReplicaJob, successor: &TableRecord) -> bool {
        let Some(truncation) = successor.lineage.truncation.filter(|_| is_enabled(job)) else {
            return true;
        };
        // If this future is dropped, the next pass finds nothing, and writes a gap.
        let saved = self.tables.lock().remove(&truncation.table_id);
        let mut transfer = saved.unwrap_or_else(|| {
            let gap = gap(job, successor, 0..=u64::MAX, "the controller has changed or restarted");
            Transfer { gaps: vec![gap], ..Transfer::default() }
        });
        transfer.divide(successor).await;
        let partitions = &Partitions::new(job, successor);
        let writes = transfer.unwritten.iter_mut().enumerate();
        let writes: Vec<_> = writes.map(|(at, (_, pages))| partitions.write(at, pages)).collect();
        futures::stream::iter(writes).buffer_unordered(PARTITIONS_AT_ONCE).count().await;
        let is_done = transfer.unwritten.iter().all(|(_, pages)| pages.is_empty());
        self.tables.lock().insert(truncation.table_id, transfer);
        is_done
    }

    /// Frees the calls of all truncations but those of these tables.
    pub(super) fn retain(&self, unsettled: &[TableRecord]) {
        let replaced = unsettled.iter().filter(|it| it.is_being_replaced());
        let ids: BTreeSet<_> =
            replaced.filter_map(|it| Some(it.lineage.truncation?.table_id)).collect();
        self.tables.lock().retain(|id, _| ids.contains(id));
    }
}

impl Transfer {
    /// Assigns the pages and the gaps to the new partitions, unless that is done.
    async fn divide(&mut self, successor: &TableRecord) {
        if !self.unwritten.is_empty() {
            return;
        }
        for partition in &successor.partitions {
            let own = self.gaps.iter().filter(|(hashes, _)| {
                *hashes.start() <= partition.last_hash && partition.first_hash <= *hashes.end()
            });
            let gap = own.map(|(_, until_ms)| *until_ms).max().map(CallPage::gap);
            self.unwritten.push((partition.first_hash, gap.into_iter().collect()));
        }
        self.read.sort_by_key(CallPage::wall_ms);
        for page in std::mem::take(&mut self.read) {
            page.divide(&mut self.unwritten);
            tokio::task::yield_now().await;
        }
    }
}

/// Calls the partitions of a table. Each call can be repeated.
struct Partitions<'a> {
    service: &'a Service,
    table: Arc<Table>,
    answered: Mutex<Instant>,
}

impl<'a> Partitions<'a> {
    fn new(job: &'a ReplicaJob, table: &TableRecord) -> Self {
        let table = Arc::new(Table::new(table.clone()));
        Self { service: &job.service, table, answered: Mutex::new(Instant::now()) }
    }

    async fn call(&self, at: usize, call: Call) -> Option<Reply> {
        let (service, allowance) = (self.service, self.service.router.read_allowance());
        while self.answered.lock().elapsed() < PATIENCE + allowance {
            let cx = service.background_context(CALL_TIMEOUT + allowance);
            if let Some(reply) = service.call_partition(&self.table, at, call.clone(), &cx).await {
                *self.answered.lock() = Instant::now();
                return Some(reply);
            }
            tokio::time::sleep(PAUSE).await;
        }
        None
    }

    /// Removes the pages that the partition has stored.
    async fn write(&self, at: usize, pages: &mut Vec<CallPage>) {
        while let Some(page) = pages.first().cloned()
            && self.call(at, Call::InheritCalls(Box::new(page))).await.is_some()
        {
            pages.remove(0);
        }
    }
}

/// A server for tests forgets calls and tokens, because each test starts afresh.
fn is_enabled(job: &ReplicaJob) -> bool {
    job.service.remembers_calls() && !job.tables.is_for_tests
}

/// Reports that the calls of some hashes are missing up to now.
fn gap(
    job: &ReplicaJob,
    table: &TableRecord,
    hashes: RangeInclusive<u64>,
    why: &str,
) -> (RangeInclusive<u64>, u64) {
    let table = &table.name;
    tracing::warn!(table, why, "a truncation loses recent calls: retries can fail for ten minutes");
    (hashes, job.service.agreed_ms().unwrap_or_else(|| job.tables.clock.wall_ms()))
}
