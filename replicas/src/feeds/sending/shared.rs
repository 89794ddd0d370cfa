//! Changes that are read once for all partitions of an index.

use std::ops::RangeInclusive;

use bytes::Bytes;
use stator_storage::partition::{ChangePosition, Delivery, FeedPlace};

/// Changes that were read once for all partitions of an index, and items while these are copied. Each partition gets its own entries.
///
/// A partition can use them if the next change that it needs is among them. Earlier changes have no effect when they are applied again, and
/// changes that were made after the reading follow later.
pub(super) struct Shared {
    /// The key after which items were copied, if this read copied any.
    pub(super) copied: Option<Bytes>,
    /// The first change that was read.
    pub(super) first: ChangePosition,
    /// The first change that was not read.
    pub(super) next: ChangePosition,
    /// The applied index before the read.
    pub(super) applied: u64,
    pub(super) delivery: Delivery,
}

impl Shared {
    /// Whether a feed at this place can use these changes.
    pub(super) fn follows(&self, place: &FeedPlace) -> bool {
        self.copied == place.copying
            && match &self.copied {
                // The read may contain copied items only.
                Some(_) => (self.first..=self.next).contains(&place.next),
                None => (self.first..self.next).contains(&place.next),
            }
    }

    /// Returns the part for these hashes. If more than at the time of the read is applied now, there is more to read.
    pub(super) fn part(&self, hashes: &RangeInclusive<u64>, applied: u64) -> Delivery {
        let Delivery { versions, source, is_all, lags, has_passed, oldest_ms } = &self.delivery;
        let versions = versions.iter().filter(|version| hashes.contains(&version.key.hash()));
        Delivery {
            versions: versions.cloned().collect(),
            source: source.clone(),
            is_all: *is_all && self.applied == applied,
            lags: *lags,
            has_passed: *has_passed,
            oldest_ms: *oldest_ms,
        }
    }
}
