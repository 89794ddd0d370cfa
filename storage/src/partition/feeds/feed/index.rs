//! Builds the deliveries to the partitions of a global index.
//!
//! The entry of an item in an index has a key of its own, which changes with the attributes that
//! are keys of the index. The change log contains these attributes of each item as they were before
//! each change. So a change removes the entry under the old key, unless the item still has this
//! key, and writes the entry under the current key. If the item had another key in between, there
//! is another change that removes that entry.
//!
//! The change log has no vectors, so a vector index may be asked to remove an entry that it lacks.

use stator_model::ErrorKind;
use stator_model::key::Key;

use super::{DeliveryDraft, Feed};
use crate::engine::Reader;
use crate::error::{Error, Result};
use crate::item::{Region, Stamp, StoredItem};
use crate::mutation::{Mutation, planted};
use crate::partition::change::ItemChange;
use crate::partition::evaluator::Version;
use crate::partition::settings::TableIndex;

impl Feed<'_> {
    pub(super) fn change_of_index(
        &self,
        reader: &dyn Reader,
        index: &TableIndex,
        change: &ItemChange,
        draft: &mut DeliveryDraft,
    ) -> Result<()> {
        // Only the stamp has changed, which has no effect on an index.
        if change.is_silent {
            return Ok(());
        }
        let key = self.key_of(&change.key)?;
        let current_key = match draft.seen.get(&change.key) {
            Some(current_key) => current_key.clone(),
            None => {
                let stored = reader.get(&change.key)?;
                let stored =
                    stored.map(|value| StoredItem::open(&value, &change.key)).transpose()?;
                let entry = match stored {
                    Some(stored) => self.entry(index, &key, &stored)?,
                    None => None,
                };
                let current_key = entry.as_ref().map(|entry| entry.key.clone());
                draft.push_in(&self.hashes, entry);
                draft.seen.insert(change.key.clone(), current_key.clone());
                current_key
            }
        };
        let before = match &change.old {
            Some(old) if planted(Mutation::VectorStays) => if_valid(index.index.key_of(&key, old))?,
            Some(old) => if_valid(index.index.key_of_attributes(&key, old))?,
            None => None,
        };
        let has_left = |before: &Key| Some(before) != current_key.as_ref();
        if let Some(before) = before.filter(has_left)
            && !planted(Mutation::FormerPlaceStays)
        {
            let left = Version { key: before, stamp: stamp(change.stamp), item: None };
            draft.push_in(&self.hashes, Some(left));
        }
        draft.oldest_ms.get_or_insert(change.wall_ms);
        Ok(())
    }

    /// The entry of an item in the index, if it has one in the receiver's range.
    pub(super) fn entry(
        &self,
        index: &TableIndex,
        key: &Key,
        stored: &StoredItem,
    ) -> Result<Option<Version>> {
        let index_key = if_valid(index.index.key_of(key, &stored.item))?;
        let Some(index_key) = index_key.filter(|it| self.hashes.contains(&it.hash())) else {
            return Ok(None);
        };
        let item = index.index.project(&self.spec.key_schema, &stored.item);
        let item = item.map_err(|error| Error::corruption("an item", 0, error.message()))?;
        Ok(Some(Version { key: index_key, stamp: stamp(stored.stamp), item: Some(item) }))
    }
}

/// The item's key in a global index. `None` if a key attribute is missing or invalid, which is
/// possible for items older than the index.
fn if_valid(index_key: stator_model::Result<Option<Key>>) -> Result<Option<Key>> {
    match index_key {
        Err(error) if error.kind() == ErrorKind::Validation => Ok(None),
        index_key => index_key.map_err(|error| Error::corruption("an item", 0, error.message())),
    }
}

/// Removes the region from a stamp, because index entries need only the time.
fn stamp(stamp: Stamp) -> Stamp {
    Stamp { region: Region::default(), ..stamp }
}

#[cfg(test)]
mod tests;
