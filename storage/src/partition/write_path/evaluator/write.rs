//! Evaluates the writes of clients: finds the newest image of the item, and decides what the write
//! changes.

use bytes::Bytes;
use stator_model::EncodedItem;
use stator_model::error::Error as RequestError;
use stator_model::limits::{
    INDEX_KEY_ATTRIBUTES_MAX, KEY_ATTRIBUTE_NAME_BYTES_MAX, PARTITION_KEY_BYTES_MAX,
    SORT_KEY_BYTES_MAX,
};
use stator_model::write::{Action, Decision, PreparedWrite};

use super::item_changes::Cause;
use super::{PartitionEvaluator, WriteAnswer, WriteError, WriteOutcome};
use crate::error::Result;
use crate::item::{Stamp, StoredItem, walked_size};
use crate::key::{ITEM_PREFIX_BYTES, item_key};
use crate::machine::Draft;
use crate::partition::entry;
use crate::partition::expiry::{self, QueuePosition};
use crate::partition::overlay::Image;
use crate::partition::spec::PartitionSpec;

/// Estimated bytes that an update adds to an entry besides its key, because its result is not known
/// before it is evaluated. If the item is in the overlay, its size there is used instead.
pub const UPDATE_WEIGHT_BYTES: usize = 4 * 1024;

/// Maximum bytes of the attributes that are the keys of a global index, with their names.
const GLOBAL_INDEX_KEYS_BYTES_MAX: usize = PARTITION_KEY_BYTES_MAX
    + SORT_KEY_BYTES_MAX
    + 2 * INDEX_KEY_ATTRIBUTES_MAX * (4 * KEY_ATTRIBUTE_NAME_BYTES_MAX + 8);

/// Approximate bytes before the item in a stored value. Its size and a region may add to it.
pub(super) const STORED_HEADER_BYTES: usize = 14;
/// Approximate bytes that a tombstone adds to an entry besides the item's key.
pub(super) const TOMBSTONE_WEIGHT_BYTES: usize = entry::WRITE_BYTES + ITEM_PREFIX_BYTES + 20;

/// The error for a write that has no room even in an entry of its own.
#[must_use]
pub fn too_large_for_stream() -> RequestError {
    RequestError::validation(
        "The old and the new item together are too large for the table's stream",
    )
}

/// The facts that a write needs about the previous version of its item.
pub(super) struct OldItem {
    /// The old item's size in bytes; `None` if it did not exist.
    pub(super) size: Option<u64>,
    /// The item, if it was read.
    pub(super) image: Option<EncodedItem>,
    /// The old item's position in the expiry queue, if it has one.
    pub(super) queued: Option<QueuePosition>,
}

impl OldItem {
    /// Whether a write of `new` leaves the item as it is. An item that was not read differs.
    pub(super) fn equals(&self, new: Option<&EncodedItem>) -> bool {
        self.size.is_some() == new.is_some() && self.image.as_ref() == new
    }
}

/// The newest version of an item, from an in-flight entry or from the engine.
pub(super) struct NewestImage {
    pub(super) item: Option<EncodedItem>,
    /// The item's size in bytes, if it is known without decoding the item.
    pub(super) size: Option<u64>,
    /// The index of the entry in flight that the image is from; zero if it is applied.
    pub(super) index: u64,
    /// When the item was written, or deleted by an in-flight entry.
    pub(super) stamp: Option<Stamp>,
    /// The item's position in the expiry queue, if it has one.
    pub(super) queued: Option<QueuePosition>,
}

impl NewestImage {
    /// Converts this version to the `OldItem` of a write, and computes its size if that is unknown.
    pub(super) fn into_old_item(self, key: &Bytes) -> Result<OldItem> {
        let size = match (&self.item, self.size) {
            (None, _) => None,
            (Some(_), Some(size)) => Some(size),
            (Some(item), None) => Some(walked_size(item, key)?),
        };
        Ok(OldItem { size, image: self.item, queued: self.queued })
    }
}

/// The most bytes that the local indexes of a table add to an entry for one write.
#[must_use]
pub fn local_index_weight(spec: &PartitionSpec, write: &PreparedWrite) -> usize {
    let key = ITEM_PREFIX_BYTES + write.key.bytes().len();
    // In each local index, the write may remove one entry and add another.
    let index_entry = entry::WRITE_BYTES + 1 + key + 2 * SORT_KEY_BYTES_MAX;
    let indexes = spec.key_schema.local_indexes.len();
    // With local indexes, one more write updates the size of the item collection.
    (2 * indexes + usize::from(indexes > 0)) * index_entry
}

impl PartitionEvaluator {
    pub(super) fn write_weight(&self, write: &PreparedWrite) -> usize {
        let value = match &write.action {
            Action::Put(item) => item.as_bytes().len(),
            Action::Delete if self.state.settings.regions.is_some() => {
                TOMBSTONE_WEIGHT_BYTES + write.key.bytes().len()
            }
            Action::Delete => 0,
            Action::Update(_) => {
                match self.overlay.get(&item_key(self.spec.table_id, &write.key)) {
                    Some((_, Image { item: Some((item, _)), .. })) => item.as_bytes().len(),
                    _ => UPDATE_WEIGHT_BYTES,
                }
            }
        };
        let key = ITEM_PREFIX_BYTES + write.key.bytes().len();
        let index_entries = local_index_weight(&self.spec, write);
        entry::WRITE_BYTES + key + STORED_HEADER_BYTES + value + index_entries
    }

    /// Like [`Self::write`], within the call of the current request.
    pub(super) fn write_for_client(
        &mut self,
        write: &PreparedWrite,
        draft: &mut Draft,
    ) -> Result<(WriteOutcome, u64)> {
        match self.call {
            Some(ticket) => self.write_in_call(ticket, write, draft),
            None => self.write(write, draft),
        }
    }

    /// The outcome of one write, and the index of the entry that it depends on.
    pub(super) fn write(
        &mut self,
        write: &PreparedWrite,
        draft: &mut Draft,
    ) -> Result<(WriteOutcome, u64)> {
        let (mut outcome, mut rests_on) = self.write_item(write, draft)?;
        if write.return_item_collection_metrics
            && let Ok(answer) = &mut outcome
            && let Some((metrics, index)) = self.metrics_of(&write.key)?
        {
            answer.item_collection_metrics = Some(metrics);
            rests_on = rests_on.max(index);
        }
        Ok((outcome, rests_on))
    }

    fn write_item(
        &mut self,
        write: &PreparedWrite,
        draft: &mut Draft,
    ) -> Result<(WriteOutcome, u64)> {
        if !self.spec.owns(write.key.hash()) {
            return Ok((Err(WriteError::Moved { generation: self.spec.generation }), 0));
        }
        let key = item_key(self.spec.table_id, &write.key);
        if let Some(image) = write.leaves()
            && let Some(old) = self.cached_other_than(&key, image)
        {
            self.count_usage_of_sizes(&key, old.size, image)?;
            self.change(key, &old, image.cloned(), Cause::Request, draft)?;
            return Ok((Ok(WriteAnswer::default()), draft.index));
        }
        let old = self.find(&key)?;
        let decision = match self.decide(write, old.item.as_ref()) {
            Ok(decision) => decision,
            Err(error) => return Ok((Err(error.into()), old.index)),
        };
        let (image, attributes) = match decision {
            Decision::Put { image, attributes } => (Some(image), attributes),
            Decision::Delete { attributes } => (None, attributes),
            Decision::Unchanged { attributes } => {
                self.count_usage(&write.key, &key, [old.item.as_ref(); 2])?;
                if self.state.settings.regions.is_none() {
                    return Ok((Ok(WriteAnswer::of(attributes)), old.index));
                }
                let (image, old) = (old.item.clone(), old.into_old_item(&key)?);
                self.change(key, &old, image, Cause::Unchanged, draft)?;
                return Ok((Ok(WriteAnswer::of(attributes)), draft.index));
            }
            Decision::ConditionFailed { item } => {
                self.count_usage(&write.key, &key, [old.item.as_ref(); 2])?;
                let error = RequestError::conditional_check_failed(item);
                return Ok((Err(error.into()), old.index));
            }
        };
        let index = old.index;
        let old = old.into_old_item(&key)?;
        if !self.reserve_image_bytes(&key, [old.image.as_ref(), image.as_ref()])? {
            return Ok((Err(WriteError::NoRoom), index));
        }
        if self.may_have_full_collections()
            && let Some(collection_change) =
                self.collection_change(&key, [old.image.as_ref(), image.as_ref()])?
            && let Err((error, sized_by)) = collection_change.check()
        {
            return Ok((Err(error.into()), index.max(sized_by)));
        }
        self.count_usage(&write.key, &key, [old.image.as_ref(), image.as_ref()])?;
        self.change(key, &old, image, Cause::Request, draft)?;
        Ok((Ok(WriteAnswer::of(attributes)), draft.index))
    }

    /// Decides how a write changes its item, and checks the result against the indexes.
    pub(super) fn decide(
        &self,
        write: &PreparedWrite,
        old: Option<&EncodedItem>,
    ) -> Result<Decision, RequestError> {
        if let Some(error) = self.early_index_error(write, old) {
            return Err(error);
        }
        let decision = write.evaluate_stored(&self.spec.key_schema, old)?;
        if let (Decision::Put { image, .. }, Action::Update(_)) = (&decision, &write.action) {
            let checked = self.check_index_keys(&write.key, old, image);
            checked.map_err(|error| write.word_index_error(error))?;
        }
        Ok(decision)
    }

    /// Reserves room for the [`image_bytes`](Self::image_bytes) of a write. Returns false if there
    /// is not enough.
    pub(super) fn reserve_image_bytes(
        &mut self,
        key: &Bytes,
        images: [Option<&EncodedItem>; 2],
    ) -> Result<bool> {
        let left = self.image_budget.checked_sub(self.image_bytes(key, images)?);
        // If this write does not fit, use up the budget, so that a smaller, later write cannot
        // overtake it.
        self.image_budget = left.unwrap_or(0);
        Ok(left.is_some())
    }

    /// What a write adds to an entry besides the new item: the old item, if the change log stores
    /// it, and entries in local indexes.
    pub(super) fn image_bytes(
        &self,
        key: &Bytes,
        images: [Option<&EncodedItem>; 2],
    ) -> Result<usize> {
        let mut bytes = 0;
        if let [Some(old), _] = images {
            let keys = self.state.settings.indexes.len() * GLOBAL_INDEX_KEYS_BYTES_MAX;
            bytes += old.as_bytes().len().min(keys);
        }
        for image in images.into_iter().flatten() {
            if self.state.images.is_some_and(|images| images.old) {
                bytes += image.as_bytes().len() + key.len();
            }
            let index_entries = self.index_engine_keys(key, Some(image))?;
            bytes += index_entries
                .iter()
                .flatten()
                .map(|it| entry::WRITE_BYTES + it.len())
                .sum::<usize>();
        }
        Ok(bytes)
    }

    /// The old item without its image, if the cache knows that it differs from `new`, and no stream
    /// or index needs the image.
    pub(super) fn cached_other_than(
        &self,
        key: &Bytes,
        new: Option<&EncodedItem>,
    ) -> Option<OldItem> {
        let needs_image = self.state.images.is_some_and(|images| images.old)
            || !self.spec.key_schema.local_indexes.is_empty()
            || !self.state.settings.indexes.is_empty();
        if needs_image || self.overlay.get(key).is_some() {
            return None;
        }
        let old = self.known.find(self.era, key).filter(|old| old.is_other_than(new))?;
        Some(OldItem { size: old.size, image: None, queued: old.queued })
    }

    /// The newest image of an item.
    pub(super) fn find(&self, key: &Bytes) -> Result<NewestImage> {
        if let Some((index, Image { item, stamp, queued })) = self.overlay.get(key) {
            let size = item.as_ref().map(|(_, size)| *size);
            let item = item.as_ref().map(|(item, _)| item.clone());
            return Ok(NewestImage { item, size, index, stamp: Some(*stamp), queued: *queued });
        }
        let stored = self.engine.get(key)?;
        let stored = stored.map(|value| StoredItem::open_with_size(value, key)).transpose()?;
        let (stored, size) = stored.map_or((None, None), |(stored, size)| (Some(stored), size));
        let stamp = stored.as_ref().map(|stored| stored.stamp);
        let item = stored.map(|stored| stored.item);
        let queued = match (&self.state.settings.expiry, &item) {
            (Some(expiry), Some(item)) => match self.known.find(self.era, key) {
                Some(known) => known.queued,
                None => expiry::assumed_position(item, &expiry.attribute)?,
            },
            _ => None,
        };
        Ok(NewestImage { item, size, index: 0, stamp, queued })
    }
}
