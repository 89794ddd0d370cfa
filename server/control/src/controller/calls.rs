//! Passes the recent calls of a truncated table on to its successor, so that no retry is applied
//! again (R96).
//!
//! The controller reads them from the closed partitions, and holds them in memory until the successor
//! has them. Whatever it lacks becomes a gap, in which retries fail (R94). So the pages need no
//! record, and never delay a truncation for long.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_consensus::GroupId;
use stator_model::limits::TRUNCATED_CALL_BYTES_MAX;
use stator_model::sync::Mutex;
use stator_replicas::transactions::{Call, Reply, TransactionService as _};
use stator_server_data::catalog::table::Table;
use stator_server_data::serve::Service;
use stator_storage::partition::calls::CallPage;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::replicas::ReplicaJob;

/// How long a partition may take for one page. That includes an election.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);

const PARTITIONS_AT_ONCE: usize = 16;

/// The calls of the truncations in progress.
pub struct TruncatedCalls {
    /// By the id of the old table.
    tables: Mutex<BTreeMap<u32, Arc<Transfer>>>,
    memory: Arc<Semaphore>,
}

/// The calls of one table.
#[derive(Default)]
struct Transfer {
    /// Oldest first.
    pages: Vec<SavedPage>,
    /// The new partitions that have all their pages.
    done: Mutex<BTreeSet<GroupId>>,
}

struct SavedPage {
    page: CallPage,
    /// Those of its partition.
    hashes: RangeInclusive<u64>,
    _memory: Option<OwnedSemaphorePermit>,
}

impl Default for TruncatedCalls {
    fn default() -> Self {
        Self {
            tables: Mutex::default(),
            memory: Arc::new(Semaphore::new(TRUNCATED_CALL_BYTES_MAX)),
        }
    }
}

impl TruncatedCalls {
    /// Reads the calls of a closed table, unless that is done.
    pub(super) async fn save(&self, job: &ReplicaJob, table: &TableRecord) {
        if self.tables.lock().contains_key(&table.id) {
            return;
        }
        let mut pages = Vec::new();
        if is_enabled(job) {
            let routes = &Arc::new(Table::new(table.clone()));
            let partitions = futures::stream::iter(0..table.partitions.len());
            let read = partitions.map(|at| self.read_partition(job, routes, at));
            pages = read.buffer_unordered(PARTITIONS_AT_ONCE).concat().await;
            pages.sort_by_key(|saved| saved.page.wall_ms());
        }
        self.tables.lock().insert(table.id, Arc::new(Transfer { pages, ..Transfer::default() }));
    }

    async fn read_partition(
        &self,
        job: &ReplicaJob,
        table: &Arc<Table>,
        at: usize,
    ) -> Vec<SavedPage> {
        let hashes = hashes_of(&table.record.partitions[at]);
        let (mut pages, mut next) = (Vec::new(), Some(Default::default()));
        let why = loop {
            let Some(from) = next else { return pages };
            let reply = call(&job.service, table, at, Call::ReadCalls(from)).await;
            let Some(Reply::Calls(page, rest)) = reply else { break "a partition does not answer" };
            let bytes = u32::try_from(page.bytes()).unwrap_or(u32::MAX);
            let Ok(memory) = self.memory.clone().try_acquire_many_owned(bytes) else {
                break "they are too many";
            };
            pages.push(SavedPage { page: *page, hashes: hashes.clone(), _memory: Some(memory) });
            next = rest;
        };
        vec![gap(job, &table.record, hashes, why)]
    }

    /// Writes the saved calls to a successor that serves no client yet. Returns whether it has all.
    pub(super) async fn pass_on(&self, job: &ReplicaJob, successor: &TableRecord) -> bool {
        let Some(truncation) = successor.lineage.truncation else { return true };
        let unknown = || {
            let why = "the controller has changed";
            let pages = is_enabled(job).then(|| gap(job, successor, 0..=u64::MAX, why));
            Arc::new(Transfer { pages: pages.into_iter().collect(), ..Transfer::default() })
        };
        let transfer =
            &self.tables.lock().entry(truncation.table_id).or_insert_with(unknown).clone();
        let routes = &Arc::new(Table::new(successor.clone()));
        let partitions = futures::stream::iter(0..successor.partitions.len());
        let write = |at| transfer.write_partition(&job.service, routes, at);
        partitions.for_each_concurrent(PARTITIONS_AT_ONCE, write).await;
        successor.partitions.iter().all(|it| transfer.done.lock().contains(&it.group))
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
    async fn write_partition(&self, service: &Service, table: &Arc<Table>, at: usize) {
        let partition = &table.record.partitions[at];
        if self.done.lock().contains(&partition.group) {
            return;
        }
        let own = hashes_of(partition);
        for SavedPage { page, hashes, .. } in &self.pages {
            if hashes.start() <= own.end()
                && own.start() <= hashes.end()
                && let Some(part) = page.part(&own)
                && call(service, table, at, Call::InheritCalls(Box::new(part))).await.is_none()
            {
                return;
            }
        }
        self.done.lock().insert(partition.group);
    }
}

/// A server for tests forgets calls and tokens, because each test starts afresh.
fn is_enabled(job: &ReplicaJob) -> bool {
    job.service.remembers_calls() && !job.tables.is_for_tests
}

const fn hashes_of(partition: &PartitionRecord) -> RangeInclusive<u64> {
    partition.first_hash..=partition.last_hash
}

async fn call(service: &Service, table: &Arc<Table>, at: usize, call: Call) -> Option<Reply> {
    let cx = service.background_context(PAGE_TIMEOUT + service.router.read_allowance());
    service.call_partition(table, at, call, &cx).await
}

/// Stands for the calls that are missing.
fn gap(job: &ReplicaJob, table: &TableRecord, hashes: RangeInclusive<u64>, why: &str) -> SavedPage {
    let table = &table.name;
    tracing::warn!(
        table,
        why,
        "a truncation cannot keep recent calls: retries fail for ten minutes"
    );
    let now_ms = job.service.agreed_ms().unwrap_or_else(|| job.tables.clock.wall_ms());
    SavedPage { page: CallPage::gap(now_ms), hashes, _memory: None }
}
