//! Tracks how many bytes of each segment are still needed.

use std::collections::BTreeMap;

use crate::log::index::Place;
use crate::mutation::{Mutation, planted};

/// The needed bytes of one segment.
#[derive(Clone, Copy, Debug, Default)]
struct SegmentUse {
    /// Bytes of needed entries.
    entries: u64,
    /// Bytes of needed hard states, marks and tombstones.
    small: u64,
    /// The number of the last write that replaced a record of this segment.
    superseded_by: u64,
}

/// The needed bytes of all segments.
#[derive(Debug, Default)]
pub(crate) struct Live {
    segments: BTreeMap<u64, SegmentUse>,
    entries: u64,
    small: u64,
    /// The number of the write that is being staged.
    pub(crate) write: u64,
}

impl Live {
    /// Bytes of all needed entries.
    pub(crate) const fn entry_bytes(&self) -> u64 {
        self.entries
    }

    /// Bytes of all needed small records, which is also what rewriting them takes.
    pub(crate) const fn small_bytes(&self) -> u64 {
        self.small
    }

    /// Whether the segment can be released: none of its records is needed, and the writes that made
    /// them obsolete are completed.
    pub(crate) fn is_released(&self, segment: u64, completed_write: u64) -> bool {
        self.segments.get(&segment).is_none_or(|segment_use| {
            let keeps_small = segment_use.small > 0 && !planted(Mutation::HardStateFreed);
            segment_use.entries == 0 && !keeps_small && segment_use.superseded_by <= completed_write
        })
    }

    /// Bytes of needed entries in a segment.
    pub(crate) fn entry_bytes_in(&self, segment: u64) -> u64 {
        self.segments.get(&segment).map_or(0, |segment_use| segment_use.entries)
    }

    /// Bytes of needed small records in a segment. `None` if it also has needed entries.
    pub(crate) fn small_only(&self, segment: u64) -> Option<u64> {
        let segment_use = self.segments.get(&segment).copied().unwrap_or_default();
        (segment_use.entries == 0).then_some(segment_use.small)
    }

    /// Removes a segment that was released.
    pub(crate) fn forget(&mut self, segment: u64) {
        if !planted(Mutation::HardStateFreed) {
            self.segments.remove(&segment);
        }
    }

    pub(super) fn add_entry(&mut self, place: Place) {
        self.segments.entry(place.segment).or_default().entries += u64::from(place.len);
        self.entries += u64::from(place.len);
    }

    pub(super) fn remove_entry(&mut self, place: Place) {
        let segment_use = self.segments.entry(place.segment).or_default();
        segment_use.entries -= u64::from(place.len);
        segment_use.superseded_by = self.write;
        self.entries -= u64::from(place.len);
    }

    /// Replaces a small record by a newer one.
    pub(super) fn replace(&mut self, at: &mut Option<Place>, place: Place) {
        self.remove(at);
        self.segments.entry(place.segment).or_default().small += u64::from(place.len);
        self.small += u64::from(place.len);
        *at = Some(place);
    }

    /// Stops counting the small record at `at` as needed, and clears `at`.
    pub(super) fn remove(&mut self, at: &mut Option<Place>) {
        if let Some(place) = at.take() {
            let segment_use = self.segments.entry(place.segment).or_default();
            segment_use.small -= u64::from(place.len);
            segment_use.superseded_by = self.write;
            self.small -= u64::from(place.len);
        }
    }
}
