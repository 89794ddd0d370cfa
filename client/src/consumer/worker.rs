//! A worker: takes shards, passes their changes to the handler, and stores the positions.
//!
//! Each shard has a task of its own, which alone writes the shard's lease: to renew it, to store
//! the position, and to release it. The worker itself decides which shards to take or to request.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use stator_model::backoff::Backoff;
use stator_model::error::ErrorKind;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Consumer;
use super::leases::{Lease, LeaseObserver, Step};
use super::table::Leases;
use crate::error::{Error, Result};
use crate::follow::{ShardReader, ShardStart, Since, is_temporary};
use crate::request::stream::ItemChange;

/// The initial pause after an empty read or a failed batch. It doubles with each repetition.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause after an empty read.
const IDLE_MAX: Duration = Duration::from_millis(500);
/// The longest pause before a failed batch is retried.
const FAILED_MAX: Duration = Duration::from_secs(30);

/// The state that the tasks of a worker share.
struct Shared<H> {
    /// The unique name of the worker.
    name: String,
    consumer: Consumer,
    stream_arn: String,
    leases: Leases,
    /// Whether the tasks must stop.
    stop: watch::Receiver<bool>,
    handler: Arc<H>,
}

/// Reads the table's streams, oldest first. A stream that was disabled and enabled again counts as
/// two, and the first is read to its end.
pub(super) async fn run<E, F, H>(consumer: Consumer, handler: H) -> Result<()>
where
    E: Send,
    F: Future<Output = std::result::Result<(), E>> + Send,
    H: Fn(Vec<ItemChange>) -> F + Send + Sync + 'static,
{
    let client = &consumer.client;
    // Fail if there is no stream.
    client.latest_stream(&consumer.table_name).await?;
    let (handler, name) = (Arc::new(handler), client.new_name());
    let mut read_to_the_end = BTreeSet::new();
    let mut known_at_first = None;
    loop {
        let streams = client.list_streams().table_name(&consumer.table_name).send().await?.streams;
        let streams: Vec<String> = streams.into_iter().map(|stream| stream.stream_arn).collect();
        let is_first = known_at_first.is_none();
        let known_at_first =
            known_at_first.get_or_insert_with(|| streams.iter().cloned().collect::<BTreeSet<_>>());
        let next = streams.into_iter().find(|arn| !read_to_the_end.contains(arn));
        let Some(stream_arn) = next.filter(|_| !*consumer.stop.borrow()) else { return Ok(()) };
        let leases = Leases {
            client: client.clone(),
            table_name: consumer.lease_table.clone(),
            consumer: format!("{} {stream_arn}", consumer.name),
        };
        if is_first {
            leases.create_table_if_missing().await?;
        }
        // Streams that were enabled after the worker started are read from the beginning.
        let is_new = !known_at_first.contains(&stream_arn);
        let since = if is_new { Since::Oldest } else { consumer.since };
        let (end, stop) = watch::channel(false);
        let shared = Arc::new(Shared {
            name: name.clone(),
            consumer: consumer.clone(),
            stream_arn: stream_arn.clone(),
            leases,
            stop,
            handler: handler.clone(),
        });
        let continued = shared.make_leases(since).await?;
        let mut tasks = JoinSet::new();
        let result = shared.take_shards(continued, &mut tasks).await;
        // The worker was stopped, has failed or has read the whole stream. Let its tasks finish
        // their batches and release their shards.
        end.send_replace(true);
        let mut last = Ok(());
        while let Some(ended) = tasks.join_next().await {
            last = last.and(ended.unwrap_or_else(|_| Err(panicked())).map(drop));
        }
        result.and(last)?;
        if *consumer.stop.borrow() {
            return Ok(());
        }
        read_to_the_end.insert(stream_arn);
    }
}

fn panicked() -> Error {
    Error::from(stator_model::Error::internal("The handler of a consumer has panicked"))
}

/// The shards that were processed to their end.
fn ended(leases: &[Lease]) -> BTreeSet<String> {
    leases.iter().filter(|lease| lease.is_over).map(|lease| lease.shard_id.clone()).collect()
}

type Tasks = JoinSet<Result<String>>;

impl<E, F, H> Shared<H>
where
    E: Send,
    F: Future<Output = std::result::Result<(), E>> + Send,
    H: Fn(Vec<ItemChange>) -> F + Send + Sync + 'static,
{
    /// Creates missing leases. A shard gets its lease only after its parent was processed to the
    /// end (R69). Returns the shards that were.
    async fn make_leases(&self, since: Since) -> Result<BTreeSet<String>> {
        let (client, leases) = (&self.consumer.client, self.leases.all().await?);
        let (known, ended): (BTreeSet<_>, _) =
            (leases.iter().map(|it| &*it.shard_id).collect(), ended(&leases));
        let shards = client.shards_after(&self.stream_arn, &ended).await?;
        let starts = client.shard_starts(&self.stream_arn, &shards, &known, since).await?;
        for (shard, start) in shards.iter().zip(starts) {
            let has_parent_ended =
                shard.parent_shard_id.as_ref().is_some_and(|id| ended.contains(id));
            let next = match start {
                Some(ShardStart::Oldest) => None,
                Some(ShardStart::Now) => {
                    let mut reader = ShardReader::new(client, &self.stream_arn, &shard.shard_id);
                    reader.begin_now().await?;
                    reader.position()
                }
                Some(ShardStart::AfterParent) if has_parent_ended => {
                    shard.starting_sequence_number.clone()
                }
                Some(ShardStart::AfterParent | ShardStart::Skip) | None => continue,
            };
            self.leases.create_lease(&shard.shard_id, next.as_deref()).await?;
        }
        Ok(ended)
    }

    /// Takes shards until the worker is stopped or no changes are left. The children of the
    /// shards in `continued` have their leases.
    async fn take_shards(
        self: &Arc<Self>,
        mut continued: BTreeSet<String>,
        tasks: &mut Tasks,
    ) -> Result<()> {
        let (mut observer, mut failures) = (LeaseObserver::default(), 0);
        let mut in_progress = BTreeSet::new();
        let mut stop = self.consumer.stop.subscribe();
        while !*stop.borrow_and_update() {
            match self.take(&mut observer, [&mut in_progress, &mut continued], tasks).await {
                Ok(true) => return Ok(()),
                Ok(false) => failures = 0,
                // While the database is unavailable, no worker can renew its leases. Reset the
                // observer, so that it does not treat these leases as expired.
                Err(error) if is_temporary(&error, &mut failures) => {
                    observer = LeaseObserver::default();
                }
                Err(error) => return Err(error),
            }
            tokio::select! {
                biased;
                () = sleep(self.consumer.lease / 4) => {}
                _ = stop.changed() => {}
                Some(ended) = tasks.join_next() => {
                    in_progress.remove(&ended.unwrap_or_else(|_| Err(panicked()))?);
                }
            }
        }
        Ok(())
    }

    /// Takes free shards, and requests one if another worker has more. Returns whether all shards
    /// have been read to their end.
    async fn take(
        self: &Arc<Self>,
        observer: &mut LeaseObserver,
        [in_progress, continued]: [&mut BTreeSet<String>; 2],
        tasks: &mut Tasks,
    ) -> Result<bool> {
        let mut all = self.leases.all().await?;
        while !ended(&all).is_subset(continued) {
            *continued = self.make_leases(Since::Oldest).await?;
            all = self.leases.all().await?;
        }
        let mut begin = |lease: Lease| {
            if in_progress.insert(lease.shard_id.clone()) {
                let shared = Arc::clone(self);
                tasks.spawn(async move { shared.process_shard(lease).await });
            }
        };
        for step in observer.steps(&self.name, &all, Instant::now(), self.consumer.lease) {
            let own = Some(self.name.clone());
            match step {
                Step::Take(lease) => {
                    let count = lease.count + 1;
                    let taken = Lease { owner: own, count, wanted_by: None, ..lease.clone() };
                    if self.leases.change(&lease, &taken).await? {
                        begin(taken);
                    }
                }
                Step::Request(lease) => {
                    let wanted = Lease { wanted_by: own, count: lease.count + 1, ..lease.clone() };
                    self.leases.change(&lease, &wanted).await?;
                }
            }
        }
        // Also start to process the shards that other workers have handed over to this one.
        let is_own = |lease: &&Lease| lease.owner.as_ref() == Some(&self.name) && !lease.is_over;
        all.iter().filter(is_own).cloned().for_each(begin);
        Ok(all.iter().all(|lease| lease.is_over))
    }

    /// Processes a shard while this worker has its lease. Returns the shard's id.
    async fn process_shard(&self, lease: Lease) -> Result<String> {
        let shard_id = lease.shard_id.clone();
        let reader = ShardReader::new(&self.consumer.client, &self.stream_arn, &shard_id);
        let mut reader = reader.limit(self.consumer.batch);
        reader.begin_at(lease.next.clone());
        let mut own = OwnedShard {
            stored_position: lease.next.clone(),
            lease,
            renewed: Instant::now(),
            is_lost: false,
        };
        // Renew the lease at once: if another worker handed it over, it may already be close to
        // expiry.
        self.write(&mut own).await;
        let (mut backoff, mut failures) = (Backoff::new(PAUSE_MIN, IDLE_MAX), 0);
        while !own.is_lost {
            if own.lease.wanted_by.is_some() || *self.stop.borrow() {
                own.lease.owner = own.lease.wanted_by.take();
                self.write(&mut own).await;
                break;
            }
            let changes = match self.renew_while(&mut own, reader.next()).await {
                None => break,
                Some(Ok(Some(changes))) => {
                    failures = 0;
                    changes
                }
                Some(Ok(None)) => {
                    own.lease.owner = None;
                    own.lease.is_over = true;
                    self.write(&mut own).await;
                    break;
                }
                Some(Err(error)) if is_temporary(&error, &mut failures) => Vec::new(),
                Some(Err(error))
                    if error.kind() == ErrorKind::TrimmedDataAccess
                        && self.consumer.skips_missed =>
                {
                    reader.begin_at(None);
                    continue;
                }
                Some(Err(error)) => return Err(error),
            };
            if own.lease.next.is_none() {
                // The lease has no position yet. Store the oldest change's sequence number, so that
                // reading fails if that change is deleted before it is processed.
                let first = changes.first().map(|change| change.sequence_number.clone());
                own.lease.next = first.or_else(|| reader.position());
                self.write(&mut own).await;
            }
            if changes.is_empty() {
                own.lease.next = reader.position();
                self.pause_or_stop(&mut own, backoff.next_pause()).await;
                continue;
            }
            backoff.reset();
            if self.handle(changes, &mut own).await {
                own.lease.next = reader.position();
                self.write(&mut own).await;
            } else {
                // The batch was not processed, so rewind the reader to the start of the batch.
                reader.begin_at(own.lease.next.clone());
            }
        }
        Ok(shard_id)
    }

    /// Passes a batch to the handler until it succeeds. Returns false if the lease is lost, or if
    /// the worker is stopped after a failure.
    async fn handle(&self, changes: Vec<ItemChange>, own: &mut OwnedShard) -> bool {
        let mut backoff = Backoff::new(PAUSE_MIN, FAILED_MAX);
        loop {
            // If the lease may have expired, for example while the process was suspended, renew it
            // to check that this worker still owns the shard.
            if own.renewed.elapsed() >= self.consumer.lease {
                self.write(own).await;
            }
            if own.is_lost {
                return false;
            }
            match self.renew_while(own, (self.handler)(changes.clone())).await {
                Some(Ok(())) => return true,
                Some(Err(_)) if !*self.stop.borrow() => {}
                _ => return false,
            }
            if self.pause_or_stop(own, backoff.next_pause()).await.is_none() {
                return false;
            }
        }
    }

    /// Waits for a pause, or until the worker is stopped. Returns `None` if the lease is lost.
    async fn pause_or_stop(&self, own: &mut OwnedShard, pause: Duration) -> Option<()> {
        let mut stop = self.stop.clone();
        let pause_or_stop = async {
            tokio::select! {
                biased;
                () = sleep(pause) => {}
                _ = stop.changed() => {}
            }
        };
        self.renew_while(own, pause_or_stop).await
    }

    /// Waits for a future and renews the lease when that is due. Returns `None`, and drops the
    /// future, if the lease is lost.
    async fn renew_while<T>(
        &self,
        own: &mut OwnedShard,
        done: impl Future<Output = T>,
    ) -> Option<T> {
        let mut done = pin!(done);
        loop {
            let due = (self.consumer.lease / 3).saturating_sub(own.renewed.elapsed());
            tokio::select! {
                biased;
                done = &mut done => return Some(done),
                // Sleep for at least `PAUSE_MIN`, so that failing renewals do not cause a busy
                // loop.
                () = sleep(due.max(PAUSE_MIN)) => self.write(own).await,
            }
            if own.is_lost {
                return None;
            }
        }
    }

    /// Writes the lease, which renews it. The lease is lost if another worker has taken it, or if
    /// it cannot be written before it expires.
    async fn write(&self, own: &mut OwnedShard) {
        loop {
            let started = Instant::now();
            let old = Lease { count: own.lease.count, ..Lease::default() };
            let new = Lease { count: old.count + 1, ..own.lease.clone() };
            match self.leases.change(&old, &new).await {
                Ok(true) => {
                    (own.stored_position, own.renewed) = (new.next.clone(), started);
                    own.lease = new;
                    return;
                }
                // The stored lease has changed: another worker requested or took it, or an earlier
                // write was applied without an answer. Read it, and retry if this worker is still
                // the owner.
                Ok(false) => match self.leases.get(&own.lease.shard_id).await {
                    Ok(Some(now))
                        if now.owner.as_ref() == Some(&self.name)
                            && (now.next == own.stored_position || now.next == own.lease.next) =>
                    {
                        own.lease.count = now.count;
                        own.lease.wanted_by = now.wanted_by;
                    }
                    Ok(_) => {
                        own.is_lost = true;
                        return;
                    }
                    Err(_) => break,
                },
                Err(error) => {
                    if error.is_uncertain() {
                        own.stored_position.clone_from(&own.lease.next);
                    }
                    break;
                }
            }
        }
        own.is_lost |= own.renewed.elapsed() >= self.consumer.lease;
    }
}

/// A shard whose lease this worker has.
struct OwnedShard {
    /// The lease to write next.
    lease: Lease,
    /// The position in the last written lease.
    stored_position: Option<String>,
    renewed: Instant,
    is_lost: bool,
}
