//! The overlay: the images of items from entries that are proposed but not applied yet.
//!
//! Evaluation looks here first, and reads the engine only for keys that have no image here. This is
//! safe because the log keeps its order: if an entry is committed, so are all earlier ones of the
//! same leader.
//!
//! # Invariants
//! - A key has at most one image per entry, and the newest one counts.
//! - An image is removed when its own entry is applied or refused, and not for any other entry
//!   (R7). If an entry is refused, the image of the entry before it counts again. If it is applied,
//!   the images of later entries stay.
//! - Nothing is left when all entries are applied or refused.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use stator_model::EncodedItem;

use super::expiry::QueuePosition;
use crate::engine::KeyRange;
use crate::item::Stamp;

/// The state of an item after an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The item with its size in bytes; `None` if it is deleted.
    pub item: Option<(EncodedItem, u64)>,
    /// When and in which region the item was written or deleted.
    pub stamp: Stamp,
    /// The item's position in the expiry queue, if it has one.
    pub queued: Option<QueuePosition>,
}

/// The values that proposed but unapplied entries write, by engine key: item images, or the sizes
/// of item collections.
#[derive(Debug)]
pub struct Overlay<V = Image> {
    /// The index of each entry in flight with the keys and images that it writes, oldest entry
    /// first.
    entries: VecDeque<(u64, Vec<(Bytes, V)>)>,
    /// Where the newest image of each key is: the index of its entry, and its position there.
    newest: BTreeMap<Bytes, (u64, usize)>,
}

impl<V> Default for Overlay<V> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), newest: BTreeMap::new() }
    }
}

impl<V> Overlay<V> {
    /// An overlay without images.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// All images, including those that a later entry replaces.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().flat_map(|(_, images)| images).map(|(_, image)| image)
    }

    /// The image of this key from the newest entry that writes it, and the index of that entry.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<(u64, &V)> {
        let &(index, position) = self.newest.get(key)?;
        let entry = self.entries.partition_point(|(entry, _)| *entry < index);
        Some((index, &self.entries[entry].1[position].1))
    }

    /// The newest image of each key in a range.
    pub(super) fn newest_in(&self, range: &KeyRange) -> impl Iterator<Item = &V> {
        let keys = self.newest.range::<Bytes, _>(&range.start..).map(|(key, _)| key);
        keys.take_while(|key| range.contains(key)).filter_map(|key| Some(self.get(key)?.1))
    }

    /// Adds the image of a key after the entry at this index, which must be the newest entry.
    ///
    /// # Panics
    /// If the overlay contains images of a newer entry.
    pub fn put(&mut self, index: u64, key: Bytes, image: V) {
        let last = self.entries.back().map(|(last, _)| *last);
        assert!(last <= Some(index), "an image of an entry before the newest");
        if last != Some(index) {
            self.entries.push_back((index, Vec::new()));
        }
        let Some((_, images)) = self.entries.back_mut() else { return };
        let end = (index, images.len());
        let newest = self.newest.entry(key.clone()).or_insert(end);
        if newest.0 == index && *newest != end {
            images[newest.1].1 = image;
        } else {
            *newest = end;
            images.push((key, image));
        }
    }

    /// Removes the images of the entries up to this index, because they are applied. Returns them
    /// with their keys, those of older entries first.
    pub fn applied(&mut self, index: u64) -> Vec<(Bytes, V)> {
        let mut left = Vec::new();
        while self.entries.front().is_some_and(|(entry, _)| *entry <= index) {
            let (_, images) = self.entries.pop_front().unwrap_or_default();
            if left.is_empty() {
                left = images;
            } else {
                left.extend(images);
            }
        }
        for (key, _) in &left {
            if self.newest.get(key).is_some_and(|(entry, _)| *entry <= index) {
                self.newest.remove(key);
            }
        }
        left
    }

    /// Removes the images of the entry at this index, which was refused, and of all later ones,
    /// which were evaluated on top of it.
    pub fn refused(&mut self, index: u64) {
        if self.entries.back().is_none_or(|(last, _)| *last < index) {
            return;
        }
        self.entries.retain(|(entry, _)| *entry < index);
        self.newest.clear();
        for (entry, images) in &self.entries {
            let keys = images.iter().map(|(key, _)| key.clone());
            self.newest.extend(keys.zip((0..).map(|position| (*entry, position))));
        }
    }

    /// Removes all images.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// How many keys have an image.
    #[must_use]
    pub fn len(&self) -> usize {
        self.newest.len()
    }

    /// Whether no key has an image.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.newest.is_empty()
    }
}

#[cfg(test)]
mod tests;
