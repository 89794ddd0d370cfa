//! Decides which source sends a hash, when the ranges of several overlap (R68).
//!
//! Children replace their parent, and a parent replaces its children if their split was lost.
//! Positions cannot order them, because each group skips indexes by itself after a lost quorum.
//!
//! So the receiver orders them. The upper bits of a source's delivery count are its *era*. A sender
//! needs a higher era than all sources that overlap it, and learns it only from the receiver's
//! answer. It then builds its delivery from a strong read, which proves that it still owned its
//! hashes after those sources were stored. A late delivery has an old era, and does not fit.

use std::ops::RangeInclusive;

use super::{Source, SourceName, Sources, covers, overlap, received_hashes};
use crate::mutation::{Mutation, planted};
use crate::partition::spec::PartitionSpec;

/// The bits of a delivery count below the era.
const COUNT_BITS: u32 = 40;
/// Keeps the count far below that of a question.
const ERA_MAX: u64 = (u64::MAX >> COUNT_BITS) - 1;

/// The era of a source. It is 0 unless the source has replaced another one.
#[doc(hidden)]
#[must_use]
pub const fn era(source: &Source) -> u64 {
    source.deliveries >> COUNT_BITS
}

/// Older programs ask for their position without a range.
const fn has_range(source: &Source) -> bool {
    source.last_hash > 0
}

/// The other sources of the same region and epoch that send any of `hashes`.
fn rivals<'a>(
    sources: &'a Sources,
    (name, epoch): (SourceName, u64),
    hashes: &'a RangeInclusive<u64>,
) -> impl Iterator<Item = (&'a SourceName, &'a Source)> {
    sources.iter().filter(move |(other, source)| {
        !overlap(source, hashes).is_empty()
            && has_range(source)
            && (other.region, source.epoch) == (name.region, epoch)
            && other.group != name.group
    })
}

/// The state that a sender's next delivery must follow: the stored one, in a new era if needed.
pub(crate) fn state_for(
    sources: &Sources,
    from: SourceName,
    sent: &Source,
    spec: &PartitionSpec,
) -> Source {
    let Source { epoch, first_hash, last_hash, .. } = *sent;
    let known = sources.get(&from).filter(|known| known.epoch == epoch).cloned();
    let known = known.unwrap_or_else(|| Source { epoch, ..Source::default() });
    let hashes = overlap(sent, &received_hashes(spec));
    let latest = rivals(sources, (from, epoch), &hashes).map(|(_, rival)| era(rival)).max();
    match latest.filter(|latest| has_range(sent) && *latest >= era(&known)) {
        Some(latest) => {
            let deliveries = (latest + 1).min(ERA_MAX) << COUNT_BITS;
            Source { deliveries, first_hash, last_hash, ..known }
        }
        None => known,
    }
}

/// The sources to drop after `from` was stored: those that later eras cover, and those that this
/// partition has inherited for its sibling's hashes.
pub(crate) fn replaced(
    sources: &Sources,
    from: SourceName,
    spec: &PartitionSpec,
) -> Vec<SourceName> {
    let Some(stored) = sources.get(&from).filter(|_| !planted(Mutation::ParentSourceStays)) else {
        return Vec::new();
    };
    let received = received_hashes(spec);
    let is_replaced = |(name, source): &(&SourceName, &Source)| {
        let hashes = overlap(source, &received);
        // A child without a position still needs its parent's.
        let later = rivals(sources, (**name, source.epoch), &hashes)
            .map(|(_, rival)| rival)
            .filter(|rival| era(rival) > era(source) && !rival.place.is_empty());
        hashes.is_empty() || !overlap(stored, &hashes).is_empty() && covers(later, &hashes)
    };
    let others = sources.iter().filter(|(name, source)| **name != from && has_range(source));
    others.filter(is_replaced).map(|(name, _)| *name).collect()
}
