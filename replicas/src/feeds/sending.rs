//! Replicates writes. Each partition that is led on this node has a feed to each partition of another region that shares hashes with it,
//! and to each partition of its table's global indexes.
//!
//! A feed asks the receiver for its position and continues from there, so it can end at any point, such as a change of leaders or a crash.
//! One delivery is in flight at a time, and later writes gather for the next one. After a failure, the feed waits and then asks for the
//! position again.

mod shared;
mod status;
mod tasks;

use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use stator_catalog::indexes::ENTRIES;
use stator_model::{Error, ErrorKind, Result};
use stator_storage::engine::Reader;
use stator_storage::item::Region;
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::{
    Delivery, Feed, FeedPlace, Follower, Merge, Source, SourceName, Version,
};

use self::shared::Shared;
use self::tasks::FeedSpec;
pub(crate) use self::tasks::run;
use super::progress::lock;
use super::{FeedProgress, FeedTransport, Target};
use crate::runtime::{Instant, Runtime};
use crate::{Replica, Resources};

/// After one feed has copied items to an index, no other does for this many times as long: backfilling may use only a small part of a
/// node's capacity.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(1);
/// The longest time for which one feed may keep the others from copying.
const COPY_TIME_MAX: Duration = Duration::from_secs(1);
/// How often to check for new changes: soon after a change, more rarely while there are none.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long to gather changes while they arrive continuously: each delivery costs the receiver an entry, and an index has many feeds.
const GATHER_REGION: Duration = Duration::from_millis(20);
const GATHER_INDEX: Duration = Duration::from_millis(50);
/// How long to wait after a failure, at first and at most.
const FAILED_MIN: Duration = Duration::from_millis(100);
const FAILED_MAX: Duration = Duration::from_secs(5);
/// How long to delay a delivery that contains no items and only lets either side clean up: regions remove tombstones, and this side trims
/// changes that an index does not need.
const CLEANUP_DELAY_REGION: Duration = Duration::from_secs(3);
const CLEANUP_DELAY_INDEX: Duration = Duration::from_secs(30);

/// Sends a partition's writes to one region or index.
struct Feeder {
    node: Arc<Resources>,
    feeds: Arc<FeedProgress>,
    transport: Arc<dyn FeedTransport>,
    replica: Arc<Replica>,
    to: FeedSpec,
    /// The changes last read for an index. All its partitions use them.
    shared: tokio::sync::Mutex<Option<Shared>>,
}

/// The right to copy items to an index. One feed of a node has it at a time.
struct CopyPermit<'a> {
    begun: Instant,
    held: tokio::sync::MutexGuard<'a, ()>,
}

impl<'a> CopyPermit<'a> {
    /// Waits for the right to copy. Feeds to regions do not need it: they spend most of their time waiting for the network.
    async fn take(feeder: &'a Feeder) -> Option<Self> {
        if matches!(feeder.to.follower, Follower::Region(_)) {
            return None;
        }
        let held = feeder.feeds.copying.lock().await;
        Some(Self { begun: feeder.node.runtime.now(), held })
    }

    /// Rests, then lets the next feed copy. The busier the nodes, the longer the rest. A feed that lags behind current writes does not
    /// rest.
    async fn end(self, runtime: &Runtime, lags: bool) {
        if !lags {
            runtime.sleep((REST_FACTOR * runtime.since(self.begun)).min(REST_MAX)).await;
        }
        drop(self.held);
    }
}

impl Feeder {
    async fn run(self) {
        let runtime = &self.node.runtime;
        let mut pause = FAILED_MIN;
        loop {
            let begun = runtime.now();
            let Err(error) = self.feed().await else { return };
            let (group, to) = (self.replica.spec.group.0, &self.to.name);
            tracing::debug!(group, ?to, %error, "cannot replicate to another region or an index: will retry");
            self.record_failure();
            let was_long = runtime.since(begun) > 2 * FAILED_MAX;
            pause = if was_long { FAILED_MIN } else { (2 * pause).min(FAILED_MAX) };
            runtime.sleep(pause).await;
        }
    }

    /// Feeds all partitions of the region that share hashes with this one, or all of the index, until one of them fails. Returns without an
    /// error if the region or index no longer follows this partition.
    async fn feed(&self) -> Result<()> {
        let targets = self.transport.targets(&self.replica.spec, &self.to.follower).await?;
        let name = (self.replica.spec.group, self.to.name.clone());
        {
            let mut feeds = lock(&self.feeds.progress);
            let feed = feeds.entry(name).or_default();
            // Keep the lag until the partitions answer.
            let oldest_ms = feed.values().filter_map(|status| status.oldest_ms).min();
            let unknown = targets.iter().map(|to| (to.group, self.status(None, oldest_ms)));
            *feed = unknown.collect();
        }
        try_join_all(targets.into_iter().map(|target| self.feed_partition(target)))
            .await
            .map(|_| ())
    }

    /// Sends a partition everything from its position on.
    async fn feed_partition(&self, mut target: Target) -> Result<()> {
        let runtime = &self.node.runtime;
        // No delivery has this number, so the receiver takes nothing and returns its position.
        let question = Source { epoch: self.to.epoch, deliveries: u64::MAX, ..Source::default() };
        let mut known = self.deliver(&mut target, question, Vec::new()).await?.0;
        let mut place = position_of(&known);
        // `progress` is a delivery without items that can wait. `seen` is the applied index when everything had last been read.
        let (mut progress, mut seen): (Option<Source>, _) = (None, 0);
        let (mut delivered_at, mut pause) = (runtime.now(), PAUSE_MIN);
        let (patience, gathered) = match &self.to.follower {
            Follower::Region(_) => (CLEANUP_DELAY_REGION, GATHER_REGION),
            Follower::Index(_) => (CLEANUP_DELAY_INDEX, GATHER_INDEX),
        };
        let mut read_at = runtime.now();
        let (mut turn, mut lags) = (None, false);
        loop {
            if let Some(turn) = turn.take() {
                CopyPermit::end(turn, runtime, lags).await;
            }
            let is_old = runtime.since(delivered_at) >= patience;
            let applied = self.replica.view.applied();
            let (versions, source, is_all) = match progress.take_if(|_| is_old) {
                Some(source) => (Vec::new(), source.clone(), source.is_whole),
                None if applied == seen => {
                    if pause == PAUSE_MAX {
                        // Free the memory while nothing changes.
                        self.shared.lock().await.take();
                    }
                    runtime.sleep(pause).await;
                    pause = (2 * pause).min(PAUSE_MAX);
                    continue;
                }
                // The last read found everything, and a moment later there is more: let changes gather.
                None if seen != 0 && runtime.since(read_at) < gathered => {
                    runtime.sleep(gathered.saturating_sub(runtime.since(read_at))).await;
                    continue;
                }
                None => {
                    if place.as_ref().is_some_and(|place| place.copying.is_some()) {
                        turn = CopyPermit::take(self).await;
                    }
                    read_at = runtime.now();
                    let Some(delivery) = self.next(&target, place.clone()).await? else {
                        return Ok(());
                    };
                    let Delivery { versions, source, is_all, has_passed, oldest_ms, .. } = delivery;
                    lags = delivery.lags;
                    self.update_status(&target, &known, oldest_ms, is_all && versions.is_empty());
                    seen = if is_all { applied } else { 0 };
                    let is_begun = known.deliveries > 0;
                    if is_begun && versions.is_empty() && source.is_whole == known.is_whole {
                        // Continue reading there. The receiver need not know this position at once.
                        place = FeedPlace::decode(source.place.clone());
                        let is_progress = has_passed
                            || progress.is_some()
                            || source.heard_until != known.heard_until
                            || source.knows_until != known.knows_until;
                        progress = is_progress.then_some(source);
                        continue;
                    }
                    (versions, source, is_all)
                }
            };
            let next = source.place.clone();
            // If there is nothing to copy, no other feed has to wait.
            turn = turn.filter(|_| !versions.is_empty());
            known = {
                let mut delivered = pin!(self.deliver_all(&mut target, &known, source, versions));
                match runtime.timeout(COPY_TIME_MAX, &mut delivered).await {
                    Some(known) => known?,
                    // A partition that does not answer must not block the other feeds, either.
                    None => {
                        turn = None;
                        delivered.await?
                    }
                }
            };
            place = position_of(&known);
            // Another leader may have fed the partition meanwhile, so its position may be anywhere.
            let is_all = is_all && known.place == next;
            self.update_status(&target, &known, None, is_all);
            seen = if is_all { seen } else { 0 };
            (progress, delivered_at, pause) = (None, runtime.now(), PAUSE_MIN);
        }
    }

    /// Sends item versions until the receiver has accepted all of them or accepts no more. Returns the receiver's feed
    /// position, which another leader may have changed meanwhile.
    async fn deliver_all(
        &self,
        target: &mut Target,
        known: &Source,
        source: Source,
        mut versions: Vec<Version>,
    ) -> Result<Source> {
        let mut source = Source { deliveries: known.deliveries.saturating_add(1), ..source };
        if versions.len() > 1 && planted(Mutation::VersionNotDelivered) {
            versions.pop();
        }
        loop {
            let (now, taken) = self.deliver(target, source.clone(), versions.clone()).await?;
            // An index counts each part of a delivery that it takes.
            source.deliveries = now.deliveries.saturating_add(1);
            versions.drain(..taken.min(versions.len()));
            if versions.is_empty() || taken == 0 {
                return Ok(now);
            }
        }
    }

    /// Returns the next delivery. `None` if the region or index no longer follows this partition.
    async fn next(&self, target: &Target, place: Option<FeedPlace>) -> Result<Option<Delivery>> {
        let is_index = matches!(self.to.follower, Follower::Index(_));
        let goes_on = place.clone().filter(|_| is_index);
        let Some(place) = goes_on else { return self.read(target.hashes.clone(), place).await };
        let mut shared = self.shared.lock().await;
        let applied = self.replica.view.applied();
        if let Some(known) = shared.as_ref().filter(|it| it.follows(&place)) {
            return Ok(Some(known.part(&target.hashes, applied)));
        }
        let (first, copied) = (place.next, place.copying.clone());
        let Some(delivery) = self.read(0..=u64::MAX, Some(place)).await? else { return Ok(None) };
        let next = FeedPlace::decode(delivery.source.place.clone());
        // If copying starts again, each partition has to start it by itself.
        let begins = |next: &FeedPlace| next.copying.as_ref().is_some_and(Bytes::is_empty);
        let next = next.filter(|next| !begins(next)).map(|next| next.next);
        let copied = copied.filter(|_| next.is_some());
        let next = next.unwrap_or(first);
        let read = shared.insert(Shared { copied, first, next, applied, delivery });
        Ok(Some(read.part(&target.hashes, applied)))
    }

    /// Reads the next delivery for a range of hashes.
    async fn read(
        &self,
        hashes: RangeInclusive<u64>,
        place: Option<FeedPlace>,
    ) -> Result<Option<Delivery>> {
        let (engine, spec) = (self.node.engine.clone(), self.replica.spec.clone());
        let (to, bytes_max) = (self.to.follower.clone(), self.node.batches.delivery_bytes);
        let read = move || {
            let view = engine.snapshot();
            let reader: &dyn Reader = view.as_deref().unwrap_or(engine.as_ref());
            let feed = Feed { spec: &spec, to: &to, hashes: hashes.clone(), bytes_max };
            feed.next(reader, place.as_ref())
        };
        self.transport.read(&self.replica, Arc::new(read)).await
    }

    /// Sends versions to a partition. Returns its new state, and how many versions it took.
    async fn deliver(
        &self,
        target: &mut Target,
        source: Source,
        mut versions: Vec<Version>,
    ) -> Result<(Source, usize)> {
        let (spec, to) = (&self.replica.spec, &self.to.follower);
        if matches!(to, Follower::Index(_)) {
            // An index entry has the same region wherever its item was written.
            let region = Region::new(ENTRIES).unwrap_or_default();
            versions.iter_mut().for_each(|version| version.stamp.region = region);
        }
        let from = SourceName { region: self.to.own, group: spec.group.0 };
        let merge = Merge { from, source, versions };
        let answer = self.transport.deliver(spec, to, target, merge).await?;
        let source = answer.source.ok_or_else(|| {
            let what = "the partition does not accept data from this region yet";
            Error::new(ErrorKind::Unavailable, what)
        })?;
        Ok((source, answer.taken))
    }
}

/// Returns the position from which the partition continues. `None` before its first delivery.
fn position_of(known: &Source) -> Option<FeedPlace> {
    FeedPlace::decode(known.place.clone()).filter(|_| known.deliveries > 0)
}
