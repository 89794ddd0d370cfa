//! A cache of facts about the items that a node has written as their leader: their size, their
//! position in the expiry queue, and a hash.
//!
//! A write that replaces a whole item needs the size of the old one, for the counters, and its
//! position in the expiry queue. It also has to know whether it changes anything at all. Reading
//! all this from the engine is most of what such a write costs its leader. But while a replica
//! leads, nobody else writes its items, so it can cache these facts, with a few bits of a hash of
//! the image. If the hashes differ, the images differ. If they are the same, the engine has to be
//! read.
//!
//! The table has a fixed size and is shared by all replicas of a node. Each item has one slot, and
//! replaces whatever was there. A missing item only costs a read from the engine. Items are
//! identified by 128 bits of a hash that depends on secrets of the node: without them, nobody can
//! find two items with the same hash.
//!
//! A quarter of the memory is for the filter of the tokens that the node has written.
//!
//! # Invariants
//! - The cache matches the engine: an item is cached when its entry is applied. Items in flight are
//!   in the overlay, which is checked first.
//! - A replica uses only what it has cached itself since it started to lead, or since it applied
//!   newer settings. For each such period, it gets a new [`Era`].

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

use stator_model::EncodedItem;
use stator_model::key::hash64;
use stator_model::sync::Mutex;

use super::expiry::QueuePosition;
use crate::mutation::{Mutation, planted};
use crate::partition::transactions::TokenFilter;

/// One cached item. Words 0 and 1 are the key's fingerprint, word 2 packs the item's hash and
/// expiry queue position, and word 3 the era and size. Empty slots are zero, so their pages take no
/// memory until used.
type Slot = [u64; 4];

/// The number of bits for a size. Items have at most 400 KB.
const SIZE_BITS: u32 = 24;
/// The number of bits for a position in the expiry queue: a time in seconds since the Unix epoch,
/// until the year 19391, and whether it is exact. The hash uses the other bits.
const POSITION_BITS: u32 = 40;

/// A period in which one replica leads with the same settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Era(u64);

/// A node's cache of the size, hash and expiry queue position of recently written items.
pub struct KnownItems {
    slots: Mutex<Vec<Slot>>,
    last_era: AtomicU64,
    secrets: [u64; 2],
    pub(super) tokens: TokenFilter,
}

/// The cached facts about an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CachedItem {
    /// The item's size in bytes; `None` if it does not exist.
    pub size: Option<u64>,
    /// The item's position in the expiry queue, if it has one.
    pub queued: Option<QueuePosition>,
    hash: u64,
}

impl CachedItem {
    /// Whether the item certainly differs from this image.
    #[must_use]
    pub fn is_other_than(&self, image: Option<&EncodedItem>) -> bool {
        match image {
            Some(image) => self.size.is_none() || self.hash != hash_of(image),
            None => self.size.is_some(),
        }
    }
}

impl KnownItems {
    /// Creates a cache of at most `bytes_max` bytes, but at least one slot and a small filter.
    /// `secrets` seed the key fingerprints, and must be unknown to clients.
    #[must_use]
    pub fn new(bytes_max: usize, secrets: [u64; 2]) -> Self {
        let slots = vec![Slot::default(); (bytes_max / 4 * 3 / size_of::<Slot>()).max(1)];
        let tokens = TokenFilter::new(bytes_max / 4);
        Self { slots: Mutex::new(slots), last_era: AtomicU64::new(0), secrets, tokens }
    }

    /// Starts a new era, in which a replica sees nothing that it cached before. Called when it
    /// starts to lead or its settings change.
    #[must_use]
    pub fn begin(&self) -> Era {
        Era(self.last_era.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Caches the current state of an item: its image with its size and its position in the expiry
    /// queue, or `None` if it is absent.
    pub fn note(
        &self,
        era: Era,
        key: &[u8],
        item: Option<(&EncodedItem, u64, Option<QueuePosition>)>,
    ) {
        let (hash, size, queued) = item.map_or((0, 0, 0), |(image, size, queued)| {
            // Pack the time and `is_exact` into one number. An overflow gives `u64::MAX`, which
            // fails the `fits` check below.
            let position = |it: QueuePosition| {
                it.at.checked_mul(2).map_or(u64::MAX, |at| at | u64::from(it.is_exact))
            };
            (hash_of(image), size, queued.map_or(0, position))
        });
        let [high, low] = self.fingerprint(key);
        let fits = size >> SIZE_BITS == 0 && queued >> POSITION_BITS == 0;
        let filled = [high, low, hash << POSITION_BITS | queued, era.0 << SIZE_BITS | size];
        // If the new facts do not fit, the slot is cleared, because the old ones are outdated.
        self.with_slot(low, |slot| *slot = if fits { filled } else { Slot::default() });
    }

    /// The facts about an item that were cached in this era.
    #[must_use]
    pub fn find(&self, era: Era, key: &[u8]) -> Option<CachedItem> {
        let [high, low] = self.fingerprint(key);
        let [slot_high, slot_low, image, rest] = self.with_slot(low, |slot| *slot);
        let is_cached = [slot_high, slot_low] == [high, low] && rest != 0;
        if !is_cached || (rest >> SIZE_BITS != era.0 && !planted(Mutation::KnownForEver)) {
            return None;
        }
        let size = rest & ((1 << SIZE_BITS) - 1);
        let position = image & ((1 << POSITION_BITS) - 1);
        Some(CachedItem {
            size: (size > 0).then_some(size),
            queued: (position > 0)
                .then_some(QueuePosition { at: position / 2, is_exact: position % 2 == 1 }),
            hash: image >> POSITION_BITS,
        })
    }

    fn fingerprint(&self, key: &[u8]) -> [u64; 2] {
        self.secrets.map(|secret| {
            let mut hasher = DefaultHasher::new();
            hasher.write_u64(secret);
            hasher.write(key);
            hasher.finish()
        })
    }

    fn with_slot<T>(&self, fingerprint: u64, act: impl FnOnce(&mut Slot) -> T) -> T {
        let mut slots = self.slots.lock();
        let count = slots.len() as u64;
        act(&mut slots[(fingerprint % count) as usize])
    }
}

fn hash_of(image: &EncodedItem) -> u64 {
    hash64(image.as_bytes()) >> POSITION_BITS
}

#[cfg(test)]
mod tests;
