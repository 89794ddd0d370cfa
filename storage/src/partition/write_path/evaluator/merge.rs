//! Merges versions from other regions: the later version of an item wins, in whatever order they
//! arrive.
//!
//! Versions are compared by their stamps: by time, and at equal times by the name of the region, so
//! that all regions decide alike. A version that has arrived before is not later than the current
//! one, so it changes nothing. A deletion is a version, too, and leaves a [`tombstone`].
//!
//! The entries of a global index arrive in the same way, from the partitions of its table. Each has
//! a single source, which sends its changes in order. So all changes are accepted, without
//! comparing stamps.
//!
//! # Invariants
//! - The deliveries of a source are accepted once and in order (R20): the new state of the source
//!   is in the same entry as the last part of the delivery.
//! - The partition's hybrid clock advances past every stamp that it accepts, and past the highest
//!   stamp of each source, which covers deletions whose tombstones are already removed (R21). So a
//!   write wins over any version that its client could have seen, even if clocks differ.

use std::sync::Arc;

use stator_model::EncodedItem;
use stator_model::key::Key;
use stator_model::limits::ITEM_BYTES_MAX;

use super::PartitionEvaluator;
use super::item_changes::{Cause, PartitionState};
use super::write::{OldItem, STORED_HEADER_BYTES, TOMBSTONE_WEIGHT_BYTES};
use crate::error::Result;
use crate::item::Stamp;
use crate::key::{ITEM_PREFIX_BYTES, item_key, tombstone_key};
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::change::Note;
use crate::partition::entry;
use crate::partition::regions::Regions;
use crate::partition::source::{self, Source, SourceName, Sources};
use crate::partition::spec::PartitionSpec;
use crate::partition::tombstone;

/// Maximum number of partitions that may send changes to one partition. It exceeds a table's
/// partitions in all regions together.
const SOURCES_MAX: usize = 8 << 10;

/// A delivery from a partition of another region, or of the table of a global index.
#[derive(Clone, Debug, PartialEq)]
pub struct Merge {
    /// The partition that sends the delivery.
    pub from: SourceName,
    /// The sender's feed state, to store once the delivery is accepted. Its `deliveries` count
    /// includes this delivery.
    pub source: Source,
    /// Versions of items. Each stamp has the name of its region.
    pub versions: Vec<Version>,
}

/// A version of an item.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    /// The item's primary key.
    pub key: Key,
    /// When and in which region the item was written or deleted.
    pub stamp: Stamp,
    /// The item; `None` if it was deleted.
    pub item: Option<EncodedItem>,
}

/// The result of a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merged {
    /// The feed state that is stored for the sender. `None` if the sender is rejected, for example
    /// because its region is unknown or its keys are outside this partition.
    pub source: Option<Source>,
    /// How many of the versions were processed. If some were not, the source has to send them
    /// again, as the same delivery.
    pub taken: usize,
    /// How many of the processed versions conflicted with a version written in this region.
    pub conflicts: u32,
}

impl Merge {
    /// Estimated number of bytes that the delivery adds to an entry.
    pub(super) fn weight(&self, spec: &PartitionSpec) -> usize {
        // The number of keys written per version: the item, two for each local index (old and new
        // entry), and the collection size.
        let indexes = match spec.key_schema.local_indexes.len() {
            0 => 1,
            count => 2 + 2 * count,
        };
        let of_version = |version: &Version| {
            let key = entry::WRITE_BYTES + ITEM_PREFIX_BYTES + version.key.bytes().len();
            let item = version.item.as_ref().map(|item| item.as_bytes().len());
            STORED_HEADER_BYTES + indexes * key + item.unwrap_or(TOMBSTONE_WEIGHT_BYTES + key)
        };
        let versions: usize = self.versions.iter().map(of_version).sum();
        entry::HEADER_BYTES + 2 * entry::WRITE_BYTES + 100 + self.source.place.len() + versions
    }
}

impl PartitionEvaluator {
    /// Accepts a delivery, if it is the next one of its source.
    pub(super) fn merge(&mut self, merge: Merge, draft: &mut Draft) -> Result<Merged> {
        let Merge { from, source, versions } = merge;
        let settings = Arc::clone(&self.state.settings);
        let Some(regions) = &settings.regions else { return Ok(Merged::default()) };
        let is_other = regions.other(from.region).is_some_and(|other| other.epoch == source.epoch);
        let are_in_range = versions.iter().all(|version| self.spec.owns(version.key.hash()));
        let (sources, is_question) = (&self.state.sources, source.deliveries == u64::MAX);
        let exceeds_limit =
            !is_question && sources.len() >= SOURCES_MAX && !sources.contains_key(&from);
        if !is_other || !are_in_range || exceeds_limit {
            return Ok(Merged::default());
        }
        let known = source::state_for(sources, from, &source, &self.spec);
        let mut merged = Merged { source: Some(known.clone()), ..Merged::default() };
        let is_repeated =
            planted(Mutation::DeliveredAgain) && source.deliveries <= known.deliveries;
        if source.deliveries != known.deliveries + 1 && !is_repeated {
            return Ok(merged);
        }
        // Advance the hybrid clock before merging, because it dates new tombstones. An expired
        // item's deletion has an old stamp, but its tombstone must stay until all regions have
        // caught up to `source.latest`.
        if !planted(Mutation::MergedTimeIgnored) {
            self.highest_stamp = self.highest_stamp.max(source.latest);
        }
        for version in versions {
            let is_first = merged.taken == 0;
            if !is_first && draft.payload.len() > ITEM_BYTES_MAX {
                return Ok(self.accept_part(from, &known, merged, draft));
            }
            // Report no conflicts during the source's initial sync, whose versions may predate the
            // connection of the two regions.
            let knows_ours_until = known.is_whole.then_some(source.knows_yours_until);
            match self.merge_version(regions, version, knows_ours_until, is_first, draft)? {
                None => return Ok(self.accept_part(from, &known, merged, draft)),
                Some(conflicts) => merged.conflicts += u32::from(conflicts),
            }
            merged.taken += 1;
        }
        self.store_source(from, source.clone(), draft);
        Ok(Merged { source: Some(source), ..merged })
    }

    /// Returns the result of a partly accepted delivery, leaving the source's position unchanged.
    /// For an index, also increases the delivery count: an index does not compare stamps, so it
    /// must refuse a stale delivery with the same number.
    fn accept_part(
        &mut self,
        from: SourceName,
        known: &Source,
        merged: Merged,
        draft: &mut Draft,
    ) -> Merged {
        if !self.spec.is_index() {
            return merged;
        }
        let source = Source { deliveries: known.deliveries + 1, ..known.clone() };
        self.store_source(from, source.clone(), draft);
        Merged { source: Some(source), ..merged }
    }

    /// Stores the state of a source, and drops those that it replaces (R68).
    fn store_source(&mut self, from: SourceName, source: Source, draft: &mut Draft) {
        let key = from.key(self.spec.group);
        entry::push(&mut draft.payload, &key, Some(&source::encode(&source, &key)));
        let mut sources = Sources::clone(&self.state.sources);
        sources.insert(from, source);
        let mut writes = 1;
        for name in source::replaced(&sources, from, &self.spec) {
            entry::push(&mut draft.payload, &name.key(self.spec.group), None);
            sources.remove(&name);
            writes += 1;
        }
        let state = PartitionState { sources: Arc::new(sources), ..self.state.clone() };
        self.count(draft.index, writes, state);
    }

    /// Stores a version if it is later than the current one, and returns whether it conflicts with
    /// a local write. Returns `None` and does nothing if the entry is full, which never happens if
    /// `is_first` is true.
    fn merge_version(
        &mut self,
        regions: &Regions,
        version: Version,
        knows_ours_until: Option<u64>,
        is_first: bool,
        draft: &mut Draft,
    ) -> Result<Option<bool>> {
        let key = item_key(self.spec.table_id, &version.key);
        let found = self.find(&key)?;
        let current = match found.stamp {
            _ if self.spec.is_index() => None,
            Some(stamp) => Some(stamp),
            None => tombstone::read(self.engine.as_ref(), &key)?.map(|it| it.stamp),
        };
        let current = current.map(|stamp| regions.named(stamp));
        let old = found.into_old_item(&key)?;
        if let Some(current) = current.filter(|current| version.stamp <= *current) {
            let is_newer = version.stamp < current && current.region == regions.own;
            let has_lost = is_newer && version.stamp.region != regions.own;
            if !has_lost || knows_ours_until.is_none() {
                return Ok(Some(false));
            }
            if !self.state.settings.tells_conflicts() {
                return Ok(Some(true));
            }
            let has_room =
                self.reserve_image_bytes(&key, [old.image.as_ref(), version.item.as_ref()])?;
            if !has_room && !is_first {
                return Ok(None);
            }
            self.report_conflict(&key, old, regions.unnamed(current), version, has_room, draft);
            return Ok(Some(true));
        }
        let has_room =
            self.reserve_image_bytes(&key, [old.image.as_ref(), version.item.as_ref()])?;
        if !has_room && !is_first {
            return Ok(None);
        }
        let is_silent = old.image == version.item;
        if is_silent && self.spec.is_index() {
            return Ok(Some(false));
        }
        // A local version conflicts if the sender had not received it. The sender reports 0 if it
        // does not know what it has received. It may have received more than it reports, so some
        // reported conflicts are false.
        let is_unseen_by_sender = |current: Stamp| {
            let until = knows_ours_until.filter(|until| *until > 0);
            current.region == regions.own && until.is_some_and(|until| current.time > until)
        };
        let beats = !is_silent && current.is_some_and(is_unseen_by_sender);
        let stamp = regions.unnamed(version.stamp);
        let cause = Cause::Merge { stamp, is_silent, has_room, beats };
        self.change(key, &old, version.item, cause, draft)?;
        Ok(Some(beats))
    }

    /// Reports a version that has lost a conflict to streams. Writes the current item again,
    /// because the change log only records writes.
    fn report_conflict(
        &mut self,
        key: &bytes::Bytes,
        current: OldItem,
        stamp: Stamp,
        lost: Version,
        has_room: bool,
        draft: &mut Draft,
    ) {
        // Report no conflict if both versions are deletions.
        if current.image.is_none() && lost.item.is_none() {
            return;
        }
        let note = Note {
            existed: lost.item.is_some(),
            keeps_new: true,
            by_itself: false,
            is_silent: true,
            is_conflict: true,
            beats: false,
            wall_ms: draft.wall_ms,
            stamp: lost.stamp,
            old: lost.item.filter(|_| has_room),
            commit: None,
        };
        let new_bytes = current.image.as_ref().map(|item| item.as_bytes().len());
        let value = current.image.map(|item| self.seal_item(key, &item, stamp, current.size));
        let changes = self.state.changes.with(note.logged_bytes(key.len(), new_bytes));
        entry::push_logged(&mut draft.payload, key, value.as_deref(), &note);
        self.count(draft.index, 1, PartitionState { changes, ..self.state.clone() });
    }

    /// Removes the state of sources that this partition no longer accepts anything from.
    pub(super) fn remove_stale_sources(&mut self, draft: &mut Draft) {
        let mut sources = Sources::clone(&self.state.sources);
        let regions = self.state.settings.regions.clone();
        sources.retain(|name, source| {
            let other = regions.as_ref().and_then(|regions| regions.other(name.region));
            other.is_some_and(|other| other.epoch == source.epoch)
        });
        let removed = self.state.sources.keys().filter(|name| !sources.contains_key(name));
        let mut writes = 0;
        for name in removed {
            entry::push(&mut draft.payload, &name.key(self.spec.group), None);
            writes += 1;
        }
        if writes > 0 {
            let state = PartitionState { sources: Arc::new(sources), ..self.state.clone() };
            self.count(draft.index, writes, state);
        }
    }

    /// Removes the tombstones of these items that were created at `until` or before, unless a write
    /// of the item is in flight.
    pub(super) fn remove_tombstones(
        &mut self,
        items: &[bytes::Bytes],
        until: u64,
        draft: &mut Draft,
    ) -> Result<()> {
        let mut writes = 0;
        for item in items {
            if !self.spec.owns_key(item) || self.overlay.get(item).is_some() {
                continue;
            }
            let deletion = tombstone::read(self.engine.as_ref(), item)?;
            if deletion.is_some_and(|deletion| deletion.taken <= until) {
                entry::push(&mut draft.payload, &tombstone_key(item), None);
                writes += 1;
            }
        }
        if writes > 0 {
            self.count(draft.index, writes, self.state.clone());
        }
        Ok(())
    }
}
