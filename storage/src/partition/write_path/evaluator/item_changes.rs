//! Adds the changes of items to an entry, and updates the state of the partition.

use std::sync::Arc;

use bytes::Bytes;
use stator_model::EncodedItem;

use super::PartitionEvaluator;
use super::write::OldItem;
use crate::error::{Error, Result};
use crate::item::{Stamp, StoredItem, WALL_SHIFT, walked_size};
use crate::key::tombstone_key;
use crate::machine::Draft;
use crate::mutation::{Mutation, planted};
use crate::partition::change::{ChangeCommit, Note, Undo};
use crate::partition::change_log::ChangeLog;
use crate::partition::entry;
use crate::partition::overlay::Image;
use crate::partition::record::Counters;
use crate::partition::settings::{Images, Settings};
use crate::partition::source::Sources;
use crate::partition::tombstone::Tombstone;
use crate::partition::transactions::records::Summary;

/// The state of a partition besides its items.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionState {
    pub(super) counters: Counters,
    pub(super) changes: ChangeLog,
    pub(super) settings: Arc<Settings>,
    /// Which images of items the change log stores, according to the settings. `None` if there is
    /// no change log.
    pub(super) images: Option<Images>,
    /// How far the partition has received the changes of others.
    pub(super) sources: Arc<Sources>,
    pub(super) transactions: Summary,
}

impl PartitionState {
    pub(super) fn with_settings(&self, settings: Settings) -> Self {
        Self { images: settings.images(), settings: Arc::new(settings), ..self.clone() }
    }
}

/// An entry that is being filled, or proposed and not yet applied.
#[derive(Debug)]
pub(super) struct InFlightEntry {
    pub(super) index: u64,
    pub(super) writes: u32,
    pub(super) before: PartitionState,
    /// The partition's state after this entry.
    pub(super) after: PartitionState,
    pub(super) highest_stamp: u64,
    /// The writes for the record of its calls, until it is sealed.
    pub(super) calls: Vec<u8>,
    /// The time of those writes, if all are from before a truncation.
    pub(super) inherited_ms: Option<u64>,
}

/// Why an item is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Request,
    /// A request has left the item unchanged. In a table with several regions, the item still gets
    /// a new stamp, so that this write wins over earlier writes elsewhere.
    Unchanged,
    /// The item has expired. The deletion affects only the expired version, so a later version from
    /// another region, which may extend the expiry time, still wins.
    Expiry {
        /// The stamp of the expired version.
        written: Option<Stamp>,
    },
    /// A transaction has committed.
    Transaction {
        /// Whether the entry has room for the old item. A stream may have begun after the prepare.
        has_room: bool,
        /// The transaction's commit time.
        time: u64,
        /// Whether the item is unchanged. An archive still needs the time: the equal item may be
        /// another region's, which has passed the lock after the commit.
        is_silent: bool,
    },
    /// Another region has written this version.
    Merge {
        stamp: Stamp,
        /// Whether only the stamp changes.
        is_silent: bool,
        /// Whether the entry has room for the old item.
        has_room: bool,
        /// Whether this version wins a conflict: it replaces a local version that the other region
        /// had not received.
        beats: bool,
    },
}

impl PartitionState {
    /// Which images of a changed item the change log stores. `None` if the change is not logged.
    fn images_for(&self, cause: Cause) -> Option<Images> {
        match cause {
            Cause::Request | Cause::Expiry { .. } => self.images,
            Cause::Transaction { has_room, .. } => {
                self.images.map(|images| Images { old: images.old && has_room, ..images })
            }
            Cause::Unchanged => self.settings.regions.is_some().then(Images::default),
            Cause::Merge { is_silent: true, .. } => self.settings.passes_on().then(Images::default),
            Cause::Merge { has_room, .. } => {
                let images = self.settings.images_of_merged()?;
                Some(Images { old: images.old && has_room, ..images })
            }
        }
    }
}

impl Cause {
    /// Whether streams skip this change.
    const fn is_silent(self) -> bool {
        match self {
            Self::Transaction { is_silent, .. } | Self::Merge { is_silent, .. } => is_silent,
            Self::Unchanged => true,
            Self::Request | Self::Expiry { .. } => false,
        }
    }
}

impl PartitionEvaluator {
    /// Adds a changed item to the draft, the counters, the change log and the overlay.
    pub(super) fn change(
        &mut self,
        key: Bytes,
        old: &OldItem,
        image: Option<EncodedItem>,
        cause: Cause,
        draft: &mut Draft,
    ) -> Result<()> {
        let item =
            image.map(|image| walked_size(&image, &key).map(|size| (image, size))).transpose()?;
        let counters = self.state.counters.after(old.size, item.as_ref().map(|(_, size)| *size));
        let counters = counters.ok_or_else(|| self.wrong_counters())?;
        let mut state = PartitionState { counters, ..self.state.clone() };
        let stamp = match cause {
            Cause::Merge { stamp, .. } => {
                // Advance the hybrid clock to this version's stamp, so that later local writes win
                // even if clocks differ.
                if !planted(Mutation::MergedTimeIgnored) {
                    self.highest_stamp = self.highest_stamp.max(stamp.time);
                }
                stamp
            }
            Cause::Expiry { written: Some(written) } if state.settings.regions.is_some() => {
                // Stamp the deletion just after the expired version, so that later writes elsewhere
                // win. Still advance the hybrid clock, which dates the tombstone.
                self.next_stamp(draft.wall_ms)?;
                Stamp { time: written.time + 1, region: self.spec.region }
            }
            _ => Stamp { time: self.next_stamp(draft.wall_ms)?, region: self.spec.region },
        };
        let value =
            item.as_ref().map(|(item, size)| self.seal_item(&key, item, stamp, Some(*size)));
        if let Some(images) = state.images_for(cause) {
            let note = Note {
                commit: self.commit_of(cause, images, &mut state, draft),
                is_silent: cause.is_silent(),
                is_conflict: false,
                beats: matches!(cause, Cause::Merge { beats: true, .. }),
                existed: old.size.is_some(),
                keeps_new: images.new,
                by_itself: matches!(cause, Cause::Expiry { .. }),
                wall_ms: draft.wall_ms,
                stamp,
                old: match &old.image {
                    Some(image) if !images.old => state.settings.index_keys_of(image)?,
                    image => image.clone(),
                },
            };
            let new_bytes = item.as_ref().map(|(item, _)| item.as_bytes().len());
            state.changes = state.changes.with(note.logged_bytes(key.len(), new_bytes));
            entry::push_logged(&mut draft.payload, &key, value.as_deref(), &note);
        } else {
            entry::push(&mut draft.payload, &key, value.as_deref());
        }
        let (mut writes, mut queued) = (1, None);
        if let Some(expiry) = &state.settings.expiry {
            let new = item.as_ref().map(|(item, _)| item);
            let more;
            (more, queued) = self.requeue(&key, old, new, expiry, draft)?;
            writes += more;
        }
        if !self.spec.key_schema.local_indexes.is_empty() {
            let new = item.as_ref().map(|(item, _)| item);
            writes += self.reindex(&key, old.image.as_ref(), new, draft)?;
            if let Some(collection_change) =
                self.collection_change(&key, [old.image.as_ref(), new])?
            {
                writes += self.resize(collection_change, draft);
            }
        }
        // An index needs no tombstones: it receives changes in order, so no older version can
        // arrive.
        let needs_tombstone =
            item.is_none() && state.settings.regions.is_some() && !self.spec.is_index();
        if needs_tombstone && !planted(Mutation::NoTombstone) {
            let key = tombstone_key(&key);
            let deletion = Tombstone { stamp, taken: self.highest_stamp };
            entry::push(&mut draft.payload, &key, Some(&deletion.seal(&key)));
            writes += 1;
        }
        if let Some(count) = &mut self.splitting.count {
            count.record_change(&key, old.size, item.as_ref().map(|(_, size)| *size));
        }
        self.deletions += u64::from(item.is_none());
        self.count(draft.index, writes, state);
        self.overlay.put(draft.index, key, Image { item, stamp, queued });
        Ok(())
    }

    /// Encodes the value that the engine stores for an item.
    pub(super) fn seal_item(
        &self,
        key: &[u8],
        item: &EncodedItem,
        stamp: Stamp,
        size: Option<u64>,
    ) -> Bytes {
        let size = size.filter(|_| self.stores_sizes);
        StoredItem { stamp, serialized: None, item: item.clone() }.seal_with_size(key, size)
    }

    /// Gives a change its commit time, if the partition is archived (R46).
    fn commit_of(
        &self,
        cause: Cause,
        images: Images,
        state: &mut PartitionState,
        draft: &Draft,
    ) -> Option<ChangeCommit> {
        let has_time = !cause.is_silent() || matches!(cause, Cause::Transaction { .. });
        let archive = state.settings.archive.as_ref().filter(|_| has_time)?;
        let undo = match (archive.start, images.old) {
            (None, _) => Undo::NotNeeded,
            (Some(_), _) if planted(Mutation::BaseNotUndone) => Undo::NotNeeded,
            (Some(_), true) => Undo::Stored,
            (Some(_), false) => Undo::Lost,
        };
        let clock = &mut state.transactions.commit_time;
        let time = match cause {
            Cause::Transaction { time, .. } if !planted(Mutation::FinishedAtOwnTime) => time,
            _ => clock.saturating_add(1).max(self.agreed_time(draft)),
        };
        *clock = time.max(*clock);
        Some(ChangeCommit { time, undo })
    }

    /// The stamp of the next write.
    pub(super) fn next_stamp(&mut self, wall_ms: u64) -> Result<u64> {
        let wall = wall_ms.min(u64::MAX >> WALL_SHIFT) << WALL_SHIFT;
        let next = self.highest_stamp.checked_add(1).ok_or_else(|| {
            let place = format!("the highest stamp of group {}", self.spec.group.0);
            Error::corruption(place, 0, "no time is left after it")
        })?;
        let is_behind = planted(Mutation::StampOfTheClock);
        self.highest_stamp = if is_behind { wall } else { next.max(wall) };
        Ok(self.highest_stamp)
    }

    /// Records writes of the entry at this index, and the state of the partition after them.
    pub(super) fn count(&mut self, index: u64, writes: u32, state: PartitionState) {
        match self.in_flight.back_mut() {
            Some(entry) if entry.index == index => {
                entry.writes += writes;
                entry.after = state.clone();
                entry.highest_stamp = self.highest_stamp;
            }
            newest => {
                assert!(
                    newest.is_none_or(|newest| newest.index < index),
                    "an entry is filled after a later one"
                );
                self.in_flight.push_back(InFlightEntry {
                    index,
                    writes,
                    before: self.state.clone(),
                    after: state.clone(),
                    highest_stamp: self.highest_stamp,
                    calls: Vec::new(),
                    inherited_ms: None,
                });
            }
        }
        self.state = state;
    }

    /// The index of the newest entry in flight, or 0.
    pub(super) fn newest_index(&self) -> u64 {
        self.in_flight.back().map_or(0, |entry| entry.index)
    }
}

impl Counters {
    /// The counters after an item of `old_size` is replaced by one of `new_size`. `None` if a
    /// counter would underflow or overflow.
    #[must_use]
    pub fn after(self, old_size: Option<u64>, new_size: Option<u64>) -> Option<Self> {
        let item_count = self.item_count.checked_sub(u64::from(old_size.is_some()))?;
        let size_bytes = self.size_bytes.checked_sub(old_size.unwrap_or_default())?;
        Some(Self {
            item_count: item_count.checked_add(u64::from(new_size.is_some()))?,
            size_bytes: size_bytes.checked_add(new_size.unwrap_or_default())?,
        })
    }
}
