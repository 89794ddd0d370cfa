//! The overlay: the images of items from entries that are proposed but not applied yet.
//!
//! Evaluation looks here first, and reads the engine only for keys that have no image here. This is safe because the
//! log keeps its order: if an entry is committed, so are all earlier ones of the same leader.
//!
//! # Invariants
//! - A key has at most one image per entry, and the newest one counts.
//! - An image is removed when its own entry is applied or refused, and not for any other entry (R7). If an entry is
//!   refused, the image of the entry before it counts again. If it is applied, the images of later entries stay.
//! - Nothing is left when all entries are applied or refused.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use stator_model::EncodedItem;

use super::expiry::QueuePosition;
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

/// The values that proposed but unapplied entries write, by engine key: item images, or the sizes of item collections.
#[derive(Debug)]
pub struct Overlay<V = Image> {
    /// The images of each key, with the indexes of their entries, oldest first.
    images: BTreeMap<Bytes, Vec<(u64, V)>>,
    /// The index of each entry in flight with the keys that it writes, oldest entry first.
    entries: VecDeque<(u64, Vec<Bytes>)>,
}

impl<V> Default for Overlay<V> {
    fn default() -> Self {
        Self { images: BTreeMap::new(), entries: VecDeque::new() }
    }
}

impl<V> Overlay<V> {
    /// An overlay without images.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The image of this key from the newest entry that writes it, and the index of that entry.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<(u64, &V)> {
        self.images.get(key)?.last().map(|(index, image)| (*index, image))
    }

    /// Adds the image of a key after the entry at this index, which must be the newest entry.
    ///
    /// # Panics
    /// If the overlay contains images of a newer entry.
    pub fn put(&mut self, index: u64, key: Bytes, image: V) {
        let stack = self.images.entry(key.clone()).or_default();
        match stack.last_mut() {
            Some((top, old)) if *top == index => *old = image,
            _ => {
                match self.entries.back_mut() {
                    Some((newest, keys)) if *newest == index => keys.push(key),
                    newest => {
                        assert!(
                            newest.is_none_or(|(newest, _)| *newest < index),
                            "an image of an entry before the newest"
                        );
                        self.entries.push_back((index, vec![key]));
                    }
                }
                stack.push((index, image));
            }
        }
    }

    /// Removes the images of the entries up to this index, because they are applied. Returns them with their keys,
    /// those of older entries first.
    pub fn applied(&mut self, index: u64) -> Vec<(Bytes, V)> {
        let mut left = Vec::new();
        while self.entries.front().is_some_and(|(entry, _)| *entry <= index) {
            let (entry, keys) = self.entries.pop_front().unwrap_or_default();
            self.remove(entry, keys, &mut left);
        }
        left
    }

    /// Removes the images of the entry at this index, which was refused, and of all later ones, which were evaluated on
    /// top of it.
    pub fn refused(&mut self, index: u64) {
        while self.entries.back().is_some_and(|(entry, _)| *entry >= index) {
            let (entry, keys) = self.entries.pop_back().unwrap_or_default();
            self.remove(entry, keys, &mut Vec::new());
        }
    }

    /// Removes the images of one entry for these keys.
    fn remove(&mut self, entry: u64, keys: Vec<Bytes>, left: &mut Vec<(Bytes, V)>) {
        for key in keys {
            let Some(stack) = self.images.get_mut(&key) else { continue };
            let image = stack.iter().position(|(index, _)| *index == entry);
            let image = image.map(|at| stack.remove(at));
            if stack.is_empty() {
                self.images.remove(&key);
            }
            left.extend(image.map(|(_, image)| (key, image)));
        }
    }

    /// Removes all images.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// How many keys have an image.
    #[must_use]
    pub fn len(&self) -> usize {
        self.images.len()
    }

    /// Whether no key has an image.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.images.is_empty()
    }
}

#[cfg(test)]
mod tests;
