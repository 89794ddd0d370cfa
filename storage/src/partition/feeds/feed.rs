//! Builds a partition's deliveries to other regions and to its table's global indexes: the sender's
//! part of [`merge`](crate::partition::Merge).
//!
//! A *feed* connects one partition to one of another region, if their ranges have hashes in common.
//! It starts with a copy of all existing items and tombstones, and continues with the change log.
//! Both run at the same time, so a delivery has some of each. From the log, the feed reads only
//! which items have changed, and it sends their current versions. A version is never older than
//! what was sent before, so copies and changes stay in order without a common log. `feed::index`
//! describes what is different for an index.
//!
//! The leader of the partition runs the feed, and stores nothing about it. The receiver stores how
//! far the feed has come, see [`source`], and returns this position.
//!
//! ```text
//! position   index of the next entry 8 · ordinal 4 · 0, or 1 while items are copied · key of the last one, without its table's id
//! ```

mod index;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::{BufMut, Bytes, BytesMut};
use stator_model::EncodedItem;
use stator_model::key::{Key, KeyRange};

use super::regions::{OtherRegion, Regions};
use super::source::{self, Source, Sources};
use super::tombstone;
use crate::engine::{Direction, Reader};
use crate::error::{Error, Result};
use crate::item::{Region, Stamp, StoredItem};
use crate::key::{EngineKey, hash_in, hash_range, hex, primary_key, tombstone_range};
use crate::partition::change::{ChangePosition, ItemChange};
use crate::partition::change_log::{self, ChangeLog};
use crate::partition::cursor::Cursor;
use crate::partition::evaluator::Version;
use crate::partition::record::AppliedRecord;
use crate::partition::settings::{Settings, TableIndex};
use crate::partition::spec::PartitionSpec;

/// Maximum number of items in a delivery.
const VERSIONS_MAX: usize = 1000;
/// Maximum number of items that the initial sync scans for one delivery, including items that this
/// receiver does not get.
const SCANNED_MAX: usize = 10_000;

/// The bytes before the hash in a key: a tag and a table's id.
const TABLE_BYTES: usize = 1 + 4;

/// A receiver of a partition's items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Follower {
    /// Another region.
    Region(Region),
    /// A global index.
    Index(TableIndex),
}

/// The connection from a partition to one of another region, or of a global index.
#[derive(Clone, Debug)]
pub struct Feed<'a> {
    /// The partition that sends.
    pub spec: &'a PartitionSpec,
    /// The region or global index that receives the items.
    pub to: &'a Follower,
    /// The hash range to send. For a region, it is the overlap of the two partitions; for an index,
    /// the range of the index partition.
    pub hashes: RangeInclusive<u64>,
    /// Approximate maximum bytes of items in a delivery.
    pub bytes_max: usize,
}

/// The position of a feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeedPlace {
    /// The next change to send.
    pub next: ChangePosition,
    /// During initial sync, the key of the last copied item, or empty before the first. `None`
    /// after the sync.
    pub copying: Option<Bytes>,
}

/// The next delivery of a feed.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The item versions to send, including deletions.
    pub versions: Vec<Version>,
    /// The feed state that the receiver should store. The caller must fill in `deliveries`, based
    /// on the receiver's count.
    pub source: Source,
    /// Whether there is nothing else to send.
    pub is_all: bool,
    /// Whether the change log has more changes than this delivery covers.
    pub lags: bool,
    /// Whether the feed read any changes from the change log, even if none of them is for this
    /// receiver.
    pub has_passed: bool,
    /// When the oldest change in this delivery was made, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<u64>,
}

impl FeedPlace {
    /// The start of a feed, for a partition that has applied entries up to `applied`.
    #[must_use]
    pub fn begin(applied: u64) -> Self {
        Self { next: ChangePosition::of(applied + 1), copying: Some(Bytes::new()) }
    }

    /// Encodes the bytes for [`FeedPlace::decode`].
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.next.index);
        out.put_u32(self.next.ordinal);
        out.put_u8(u8::from(self.copying.is_some()));
        out.put_slice(self.copying.as_deref().unwrap_or_default());
        out.freeze()
    }

    /// Decodes the result of [`FeedPlace::encode`]; `None` if the bytes are invalid.
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        let next = ChangePosition { index: cursor.u64()?, ordinal: cursor.u32()? };
        let is_copying = super::regions::flag(&mut cursor)?;
        let rest = cursor.bytes(cursor.len())?;
        (is_copying || rest.is_empty()).then(|| Self { next, copying: is_copying.then_some(rest) })
    }
}

/// The receiver, with the partition's settings for it.
enum Receiver<'a> {
    Region(&'a Regions, &'a OtherRegion),
    Index(&'a TableIndex),
}

/// A delivery that is being created.
#[derive(Default)]
struct DeliveryDraft {
    versions: Vec<Version>,
    /// How many of the versions are from the change log. Set when copying starts.
    changed: usize,
    /// The changed items that are already in the delivery; for an index, with their current keys in
    /// it.
    seen: BTreeMap<Bytes, Option<Key>>,
    scanned: usize,
    bytes: usize,
    bytes_max: usize,
    has_passed: bool,
    oldest_ms: Option<u64>,
}

impl DeliveryDraft {
    fn is_full(&self) -> bool {
        self.versions.len() - self.changed >= VERSIONS_MAX
            || self.bytes >= self.bytes_max
            || self.scanned >= SCANNED_MAX
    }

    /// Resets the limits before the initial sync adds its items, so that a steady flow of changes
    /// cannot starve the sync.
    fn begin_copying(&mut self) {
        (self.changed, self.bytes, self.scanned) = (self.versions.len(), 0, 0);
    }

    fn push(&mut self, version: Version) {
        let item = version.item.as_ref().map_or(0, |item| item.as_bytes().len());
        self.bytes += version.key.bytes().len() + item;
        self.versions.push(version);
    }

    /// Adds a version, if there is one and its hash is in this range.
    fn push_in(&mut self, hashes: &RangeInclusive<u64>, version: Option<Version>) {
        if let Some(version) = version.filter(|version| hashes.contains(&version.key.hash())) {
            self.push(version);
        }
    }
}

impl<'a> Receiver<'a> {
    /// Looks up the region or index `to` in the partition's settings. `None` if they do not list
    /// it.
    fn of(to: &Follower, settings: &'a Settings) -> Option<Self> {
        match to {
            Follower::Region(name) => {
                let regions = settings.regions.as_ref()?;
                Some(Self::Region(regions, regions.other(*name)?))
            }
            Follower::Index(index) => {
                settings.indexes.iter().find(|known| *known == index).map(Self::Index)
            }
        }
    }

    const fn epoch(&self) -> u64 {
        match self {
            Self::Region(_, to) => to.epoch,
            Self::Index(index) => index.epoch,
        }
    }
}

impl Feed<'_> {
    /// Builds the delivery that follows `place`, or the first one if `place` is `None`. Returns
    /// `None` if the partition's settings do not list the receiver.
    ///
    /// It reads the current data of this replica, which must be the leader. A replica that lags
    /// could send an old version of an item after the receiver has learned that the item is
    /// deleted.
    ///
    /// # Errors
    /// A fault of the engine, or corrupt data.
    pub fn next(&self, reader: &dyn Reader, place: Option<&FeedPlace>) -> Result<Option<Delivery>> {
        let group = self.spec.group;
        let settings = Settings::read(reader, group)?;
        let Some(to) = Receiver::of(self.to, &settings) else { return Ok(None) };
        // Read the applied record before the items. Writes after this point have higher stamps, and
        // go into the next delivery.
        let record = AppliedRecord::expect(reader, group)?;
        let log = ChangeLog::read(reader, group)?;
        let known = place.filter(|place| place.next.index > log.trimmed).cloned();
        // The first delivery has no items, only the start position. The receiver stores it, so that
        // a new leader resumes from the same position after a partly accepted delivery.
        let is_begun = known.is_some();
        let mut place = known.unwrap_or_else(|| FeedPlace::begin(record.mark.index));
        let (from, bytes_max) = (place.next.index, self.bytes_max);
        let mut draft = DeliveryDraft { bytes_max, ..DeliveryDraft::default() };
        let mut sent_until = Some(0);
        if is_begun {
            sent_until = self.changes(reader, &to, &settings, &record, &mut place, &mut draft)?;
            if let Some(after) = place.copying.take() {
                draft.begin_copying();
                place.copying = self.copy(reader, &to, after, &mut draft)?;
            }
        }
        // Without snapshots of the engine, some changes may have been trimmed during the read. The
        // feed then starts again.
        if from <= ChangeLog::read(reader, group)?.trimmed {
            place = FeedPlace::begin(record.mark.index);
        }
        let sources = match to {
            Receiver::Region(..) => source::read(reader, self.spec)?,
            Receiver::Index(_) => Sources::new(),
        };
        let is_whole = place.copying.is_none();
        let reports_progress = is_whole && place.next.index > settings.passed_on_until;
        Ok(Some(Delivery {
            versions: draft.versions,
            source: Source {
                epoch: to.epoch(),
                deliveries: 0,
                heard_until: if reports_progress {
                    sent_until.unwrap_or(record.highest_stamp)
                } else {
                    0
                },
                knows_until: self.knows_until(&sources, &to),
                knows_yours_until: self.knows_yours_until(&sources, &to, &settings),
                // Read the highest stamp again, because the delivery may contain items written
                // after `record` was read.
                latest: AppliedRecord::expect(reader, group)?.highest_stamp,
                first_hash: self.spec.hash_start,
                last_hash: self.spec.hash_end,
                is_whole,
                place: place.encode(),
            },
            is_all: is_whole && sent_until.is_none(),
            lags: sent_until.is_some(),
            has_passed: draft.has_passed,
            oldest_ms: draft.oldest_ms,
        }))
    }

    /// The stamp time up to which this partition has received all writes from every other region
    /// except the receiver's.
    fn knows_until(&self, sources: &Sources, to: &Receiver<'_>) -> u64 {
        let Receiver::Region(regions, to) = to else { return u64::MAX };
        let third = regions.others.iter().filter(|other| other.name != to.name);
        let until = third.map(|other| source::heard(sources, other, self.spec).until).min();
        until.unwrap_or(u64::MAX)
    }

    /// The stamp time up to which this partition has received all writes from the feed's target
    /// partition. It is 0 if unknown: during a copy, and while a region joins. It is 1 if no write
    /// has arrived.
    fn knows_yours_until(&self, sources: &Sources, to: &Receiver<'_>, settings: &Settings) -> u64 {
        let Receiver::Region(_, to) = to else { return 0 };
        let overlapping = sources.iter().filter(|(name, source)| {
            let is_common =
                source.first_hash <= *self.hashes.end() && source.last_hash >= *self.hashes.start();
            name.region == to.name && source.epoch == to.epoch && is_common
        });
        let times = overlapping.map(|(_, source)| {
            let is_known = source.is_whole && !settings.passes_on();
            source.heard_until.max(u64::from(is_known))
        });
        times.min().unwrap_or(0)
    }

    /// Adds items from the change log to `draft`. Returns `None` at the end of the log, otherwise
    /// the highest stamp time of the local changes processed.
    fn changes(
        &self,
        reader: &dyn Reader,
        to: &Receiver<'_>,
        settings: &Settings,
        record: &AppliedRecord,
        place: &mut FeedPlace,
        draft: &mut DeliveryDraft,
    ) -> Result<Option<u64>> {
        let (group, through) = (self.spec.group, record.mark.index);
        let bytes_max = 4 * self.bytes_max;
        let read = change_log::read(reader, group, place.next, through, VERSIONS_MAX, bytes_max)?;
        draft.has_passed = !read.changes.is_empty();
        let mut sent_until = 0;
        for (position, change) in read.changes {
            if draft.is_full() {
                place.next = position;
                return Ok(Some(sent_until));
            }
            let is_own = change.stamp.region.is_local();
            if is_own {
                // Use the maximum, because stamps are not in log order: the deletion of an expired
                // item has an old stamp.
                sent_until = sent_until.max(change.stamp.time);
            }
            match to {
                Receiver::Index(index) => self.change_of_index(reader, index, &change, draft)?,
                Receiver::Region(regions, to) => {
                    let must_send = is_own || position.index <= settings.passed_on_until;
                    if must_send {
                        self.change_of_region(reader, regions, to, &change, draft)?;
                    }
                }
            }
        }
        let is_all = read.next.index > through;
        place.next = read.next;
        Ok((!is_all).then_some(sent_until))
    }

    fn change_of_region(
        &self,
        reader: &dyn Reader,
        regions: &Regions,
        to: &OtherRegion,
        change: &ItemChange,
        draft: &mut DeliveryDraft,
    ) -> Result<()> {
        let is_common = hash_in(&change.key).is_some_and(|hash| self.hashes.contains(&hash));
        if !is_common || draft.seen.insert(change.key.clone(), None).is_some() {
            return Ok(());
        }
        draft.oldest_ms.get_or_insert(change.wall_ms);
        let version = self.current_version(reader, regions, change)?;
        // Do not send a version back to the region that wrote it.
        if version.stamp.region != to.name {
            draft.push(version);
        }
        Ok(())
    }

    /// The current version of an item that has changed.
    fn current_version(
        &self,
        reader: &dyn Reader,
        regions: &Regions,
        change: &ItemChange,
    ) -> Result<Version> {
        if let Some(value) = reader.get(&change.key)? {
            let stored = StoredItem::open(&value, &change.key)?;
            return self.version(regions, &change.key, stored.stamp, Some(stored.item));
        }
        // The item is deleted. If its tombstone is already removed, use the change's stamp: all
        // regions have received the deletion anyway.
        let deleted = tombstone::read(reader, &change.key)?.map_or(change.stamp, |it| it.stamp);
        self.version(regions, &change.key, deleted, None)
    }

    /// Adds existing items and tombstones with keys above `after`, until the delivery is full.
    /// Returns the last key read, or `None` if the copy is complete.
    fn copy(
        &self,
        reader: &dyn Reader,
        to: &Receiver<'_>,
        after: Bytes,
        draft: &mut DeliveryDraft,
    ) -> Result<Option<Bytes>> {
        let table_id = self.spec.table_id;
        let ranges = match to {
            Receiver::Index(_) => vec![self.spec.ranges().items],
            Receiver::Region(..) => {
                let (first, last) = (*self.hashes.start(), *self.hashes.end());
                vec![hash_range(table_id, first, last), tombstone_range(table_id, first, last)]
            }
        };
        let mut after = after;
        for range in ranges {
            let start = self.key_after(&after).max(range.start);
            if range.end.as_ref().is_some_and(|end| start >= *end) {
                continue;
            }
            reader.scan(&KeyRange { start, ..range }, Direction::Forward, &mut |key, value| {
                if draft.is_full() {
                    return Ok(ControlFlow::Break(()));
                }
                let version = match (to, EngineKey::decode(&key)?) {
                    (Receiver::Index(index), _) => {
                        self.entry(index, &self.key_of(&key)?, &StoredItem::open(&value, &key)?)?
                    }
                    (Receiver::Region(regions, _), EngineKey::Item { .. }) => {
                        let stored = StoredItem::open(&value, &key)?;
                        Some(self.version(regions, &key, stored.stamp, Some(stored.item))?)
                    }
                    (Receiver::Region(regions, _), _) => {
                        let stamp = tombstone::open(&key, &value)?.stamp;
                        Some(self.version(regions, &key, stamp, None)?)
                    }
                };
                draft.push_in(&self.hashes, version);
                draft.scanned += 1;
                after = [&key[..1], &key[TABLE_BYTES..]].concat().into();
                Ok(ControlFlow::Continue(()))
            })?;
            if draft.is_full() {
                return Ok(Some(after));
            }
        }
        Ok(None)
    }

    /// The first engine key after `after`, which is a key without its table's id.
    fn key_after(&self, after: &[u8]) -> Bytes {
        let Some((tag, rest)) = after.split_first() else { return Bytes::new() };
        [&[*tag][..], &self.spec.table_id.to_be_bytes(), rest, &[0]].concat().into()
    }

    fn version(
        &self,
        regions: &Regions,
        engine_key: &Bytes,
        stamp: Stamp,
        item: Option<EncodedItem>,
    ) -> Result<Version> {
        Ok(Version { key: self.key_of(engine_key)?, stamp: regions.named(stamp), item })
    }

    fn key_of(&self, engine_key: &Bytes) -> Result<Key> {
        primary_key(&self.spec.key_schema, engine_key).ok_or_else(|| {
            let place = format!("item {}", hex(engine_key));
            Error::corruption(place, 0, "its key does not match the table's key schema")
        })
    }
}

#[cfg(test)]
mod tests;
