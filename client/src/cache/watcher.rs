//! Removes changed items from the cache, and proves that the cache is fresh.
//!
//! An empty answer of Watch proves nothing: it skips unavailable shards, and a split parent is
//! silent until the catalog lists its children. So the watcher regularly takes a *barrier*: the end
//! of every shard, by strong reads. When the watch reaches it, the cache has all earlier changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_model::api::{DescribeTimeToLive, Watch, WatchFrom};
use stator_model::backoff::Backoff;
use stator_model::stream::WatchPlace;
use tokio::time::sleep;

use super::CachedTable;
use super::store::Timestamp;
use crate::planted::{Bug, is_planted};
use crate::{ModelError, Result};

/// The pauses after errors.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// After so long without being fresh, the cache starts empty instead of catching up.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// After so many changes in one answer, more may be waiting, so the watcher does not pause.
const BUSY_RECORDS: usize = 100;
const BUSY_BYTES: u64 = 100_000;
/// After so many consecutive answers without a change, the table is idle.
const IDLE_READS: u32 = 50;
/// The longest pause on an idle table, in poll intervals. It matters if barriers are rare.
const IDLE_INTERVALS_MAX: u32 = 20;

/// What the watcher does after a step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Continue,
    Pause(Duration),
    Restart,
}

struct Barrier {
    requested: Timestamp,
    ends: WatchPlace,
    /// The attribute with the expiry time, if reads hide expired items.
    hidden_by: Option<String>,
}

impl Barrier {
    async fn take(table: &CachedTable) -> Result<Self> {
        let requested = Timestamp::now();
        let watch = Watch { table_name: table.name.clone(), from: WatchFrom::Now, place: None };
        let ends = parse_place(&table.client.execute(watch).await?.place.unwrap_or_default())?;
        let describe = DescribeTimeToLive { table_name: table.name.clone() };
        let expiry = table.client.execute(describe).await?;
        let hidden_by = if expiry.hides_expired { expiry.attribute_name } else { None };
        Ok(Self { requested, ends, hidden_by })
    }

    /// A barrier with a shard that has ended is never reached. A later one lists the children.
    fn is_reached(&self, place: &WatchPlace) -> bool {
        let positions: BTreeMap<_, _> = place.shards.iter().copied().collect();
        let mut ends = self.ends.shards.iter();
        ends.all(|(shard, end)| positions.get(shard).is_some_and(|next| next >= end))
            || is_planted(Bug::TrustsSilentWatch)
    }
}

pub(super) struct Watcher {
    table: Arc<CachedTable>,
    place: WatchPlace,
    hidden_by: Option<String>,
    /// The barriers that are not reached yet, the oldest first.
    barriers: Vec<Barrier>,
    last_barrier: Timestamp,
    /// The number of answers since the last one with a change.
    empty_reads: u32,
}

impl Watcher {
    /// Starts at the end of the stream, with an empty cache.
    pub(super) async fn start(table: Arc<CachedTable>) -> Result<Self> {
        let Barrier { requested, ends: mut place, hidden_by } = Barrier::take(&table).await?;
        // The last entry may be a split. A watch that starts after it would reach the parent's
        // barriers while the children take writes.
        for (_, next) in &mut place.shards {
            next.index = next.index.saturating_sub(1).max(1);
        }
        let described = table.client.describe_table().table_name(&table.name).send().await?;
        table.store.write().open(described.table.key_schema, hidden_by.clone());
        let barriers = Vec::new();
        Ok(Self { table, place, hidden_by, barriers, last_barrier: requested, empty_reads: 0 })
    }

    /// Runs until the task is aborted.
    pub(super) async fn run(mut self) {
        let mut backoff = BACKOFF;
        loop {
            match self.step().await {
                Ok(NextStep::Continue) => backoff.reset(),
                Ok(NextStep::Pause(pause)) => {
                    backoff.reset();
                    sleep(pause).await;
                }
                Ok(NextStep::Restart) => self.restart(&mut backoff).await,
                Err(error) => {
                    let is_temporary = error.is_unavailable() || error.is_throttled();
                    self.table.store.write().watch_error = Some(error);
                    if is_temporary {
                        sleep(backoff.next_pause()).await;
                    } else {
                        self.restart(&mut backoff).await;
                    }
                }
            }
        }
    }

    async fn restart(&mut self, backoff: &mut Backoff) {
        self.table.store.write().close();
        *self = loop {
            sleep(backoff.next_pause()).await;
            match Self::start(Arc::clone(&self.table)).await {
                Ok(watcher) => break watcher,
                Err(error) => self.table.store.write().watch_error = Some(error),
            }
        };
    }

    /// Takes a barrier if one is due, and reads the next changes.
    pub(super) async fn step(&mut self) -> Result<NextStep> {
        let table = &*self.table;
        if self.time_to_barrier().is_zero() {
            let barrier = Barrier::take(table).await?;
            let lags = table.store.read().age() > table.age_max.saturating_add(CATCH_UP_MAX);
            if lags
                || barrier.ends.stream != self.place.stream
                || barrier.hidden_by != self.hidden_by
            {
                return Ok(NextStep::Restart);
            }
            self.last_barrier = barrier.requested;
            self.barriers.retain(|it| it.requested.age() < table.age_max);
            self.barriers.push(barrier);
        }
        let place = Some(self.place.to_string());
        let watch = Watch { table_name: table.name.clone(), from: WatchFrom::Now, place };
        let answer = table.client.execute(watch).await?;
        let Some(place) = &answer.place else { return Ok(NextStep::Restart) };
        self.place = parse_place(place)?;
        for record in &answer.records {
            table.store.write().remove_item(&record.keys);
        }
        if let Some(last) = self.barriers.iter().rposition(|it| it.is_reached(&self.place)) {
            table.store.write().confirm(self.barriers[last].requested);
            self.barriers.drain(..=last);
        }
        let bytes: u64 = answer.records.iter().map(|it| it.size_bytes.min(BUSY_BYTES)).sum();
        let is_busy = answer.records.len() >= BUSY_RECORDS || bytes >= BUSY_BYTES;
        self.empty_reads =
            if answer.records.is_empty() { self.empty_reads.saturating_add(1) } else { 0 };
        Ok(if is_busy { NextStep::Continue } else { NextStep::Pause(self.pause()) })
    }

    fn time_to_barrier(&self) -> Duration {
        (self.table.age_max / 3).saturating_sub(self.last_barrier.age())
    }

    /// The pause before the next read. An idle table's longer pause delays neither taking a barrier
    /// nor reaching one, so the cache stays fresh.
    fn pause(&self) -> Duration {
        let interval = self.table.poll_interval;
        if self.empty_reads < IDLE_READS || !self.barriers.is_empty() {
            return interval;
        }
        self.time_to_barrier().clamp(interval, interval.saturating_mul(IDLE_INTERVALS_MAX))
    }
}

fn parse_place(text: &str) -> Result<WatchPlace> {
    text.parse().map_err(|_| ModelError::internal("The node sent an invalid watch position").into())
}
