//! The regions of a table, as its partitions know them.
//!
//! A table of several regions exists in several clusters, and each of them accepts reads and
//! writes. Partitions send their writes to those of the other regions, see [`feed`](super::feed).
//! The receiver keeps the version of an item with the later stamp, see
//! [`Merge`](crate::partition::Merge). Of a deleted item, it keeps a
//! [`tombstone`](super::tombstone) as long as an older version may arrive (R21).
//!
//! While a region is new, the others also forward what they receive from each other. Otherwise, the
//! new region could miss a deletion: one region has sent it the item, while another region has
//! received the deletion before it knew the new region, and has already removed the tombstone.

use bytes::BufMut;

use crate::item::{Region, Stamp};
use crate::partition::cursor::{self, Cursor};

/// Maximum number of other regions in a partition's settings. It exceeds the limit per table,
/// because several regions may add new ones concurrently.
pub const OTHERS_MAX: usize = 16;

/// The regions of a table, from the view of one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Regions {
    /// The name of the local region.
    pub own: Region,
    /// Whether this region is new, so that some items may still be missing.
    pub is_new: bool,
    /// The other regions, at least one.
    pub others: Vec<OtherRegion>,
}

/// Another region of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherRegion {
    /// The other region's name.
    pub name: Region,
    /// When the two regions were connected. If this value increases, all items are sent again.
    pub epoch: u64,
    /// Whether the other region has just joined, and may still lack some items.
    pub is_new: bool,
}

impl Regions {
    /// The other region with this name.
    #[must_use]
    pub fn other(&self, name: Region) -> Option<&OtherRegion> {
        self.others.iter().find(|other| other.name == name)
    }

    /// Whether a table with three or more regions has a new one. While it does, regions forward the
    /// changes that they receive.
    #[must_use]
    pub fn is_growing(&self) -> bool {
        self.others.len() > 1 && self.has_new()
    }

    /// Whether this region or another one is new.
    pub(in crate::partition) fn has_new(&self) -> bool {
        self.is_new || self.others.iter().any(|other| other.is_new)
    }

    /// Adds this region's name to a local stamp, so that the stamp means the same in all regions.
    #[must_use]
    pub const fn named(&self, stamp: Stamp) -> Stamp {
        if stamp.region.is_local() { Stamp { region: self.own, ..stamp } } else { stamp }
    }

    /// Removes this region's own name from a stamp, because local stamps are stored without it.
    #[must_use]
    pub fn unnamed(&self, stamp: Stamp) -> Stamp {
        let region = if stamp.region == self.own { Region::default() } else { stamp.region };
        Stamp { region, ..stamp }
    }

    /// Appends the encoded regions.
    pub(in crate::partition) fn put(&self, out: &mut Vec<u8>) {
        cursor::put_text(out, self.own.as_str());
        out.put_u8(u8::from(self.is_new));
        out.put_u16(cursor::count(self.others.len()));
        for other in &self.others {
            cursor::put_text(out, other.name.as_str());
            out.put_u64(other.epoch);
            out.put_u8(u8::from(other.is_new));
        }
    }

    /// Decodes the regions.
    pub(in crate::partition) fn parse(cursor: &mut Cursor) -> Option<Self> {
        let (own, is_new) = (region(cursor)?, flag(cursor)?);
        let count = usize::from(cursor.u16()?);
        let others = (0..count.min(OTHERS_MAX)).map(|_| {
            let (name, epoch) = (region(cursor)?, cursor.u64()?);
            Some(OtherRegion { name, epoch, is_new: flag(cursor)? })
        });
        let others: Vec<_> = others.collect::<Option<_>>()?;
        (count > 0 && others.len() == count).then_some(Self { own, is_new, others })
    }
}

/// Decodes the name of a region, which must not be empty.
pub(in crate::partition) fn region(cursor: &mut Cursor) -> Option<Region> {
    Region::new(&cursor.text(Region::MAX_BYTES)?).filter(|region| !region.is_local())
}

pub(in crate::partition) fn flag(cursor: &mut Cursor) -> Option<bool> {
    match cursor.u8()? {
        0 => Some(false),
        1 => Some(true),
        _ => None,
    }
}
