//! Counts the items of the lower child piece by piece, while writes continue (R67).

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::engine::{Direction, KeyRange, Reader};
use crate::error::Result;
use crate::item::StoredItem;
use crate::partition::overlay::Overlay;
use crate::partition::record::Counters;

/// About the most bytes that one step reads. All groups of the host wait meanwhile.
const STEP_BYTES: usize = 256 << 10;

/// The count of one run.
pub(super) struct Count {
    pub(super) run: u64,
    /// The keys that are not counted yet.
    left: KeyRange,
    /// The items before these keys, after all entries in flight. `None` after an overflow.
    counted: Option<Counters>,
    /// The first entry whose record of calls is not copied for the upper child.
    pub(super) next_calls: u64,
}

impl Count {
    pub(super) fn new(run: u64, items: KeyRange) -> Self {
        Self { run, left: items, counted: Some(Counters::default()), next_calls: 0 }
    }

    pub(super) fn is_complete(&self) -> bool {
        !self.left.contains(&self.left.start)
    }

    /// Counts up to `items_max` stored items, and the images in flight between them.
    pub(super) fn step(
        &mut self,
        engine: &dyn Reader,
        overlay: &Overlay,
        items_max: usize,
    ) -> Result<()> {
        let (mut piece, mut sizes) = (self.left.clone(), Vec::new());
        let (mut items, mut bytes) = (0, 0);
        engine.scan(&self.left, Direction::Forward, &mut |key, value| {
            (items, bytes) = (items + 1, bytes + value.len());
            // The applier may be writing a key that has an image, but no other.
            if overlay.get(&key).is_none() {
                sizes.push(StoredItem::size_in(value, &key)?);
            }
            if items < items_max && bytes < STEP_BYTES {
                return Ok(ControlFlow::Continue(()));
            }
            piece.end = Some([&key[..], &[0]].concat().into());
            Ok(ControlFlow::Break(()))
        })?;
        sizes.extend(overlay.newest_in(&piece).filter_map(|image| Some(image.item.as_ref()?.1)));
        sizes.into_iter().for_each(|size| self.add(None, Some(size)));
        if let Some(end) = piece.end {
            self.left.start = end;
        }
        Ok(())
    }

    /// Adjusts the count to a write, if its key is counted.
    pub(super) fn record_change(
        &mut self,
        key: &Bytes,
        old_size: Option<u64>,
        new_size: Option<u64>,
    ) {
        if *key < self.left.start {
            self.add(old_size, new_size);
        }
    }

    fn add(&mut self, old_size: Option<u64>, new_size: Option<u64>) {
        self.counted = self.counted.and_then(|counted| counted.after(old_size, new_size));
    }

    /// The counters of both children. `None` if the count contradicts the partition's `total`.
    pub(super) fn divide(&self, total: Counters) -> Option<[Counters; 2]> {
        let lower = self.counted?;
        let item_count = total.item_count.checked_sub(lower.item_count)?;
        let size_bytes = total.size_bytes.checked_sub(lower.size_bytes)?;
        Some([lower, Counters { item_count, size_bytes }])
    }
}
