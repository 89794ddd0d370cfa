//! Tombstones: records of deletions, in tables of several regions.
//!
//! An older version of a deleted item may still arrive from another region, and must not restore
//! the item. So a deletion leaves a tombstone with its stamp, which stays until no region can send
//! anything older (R21). [`Merge`](crate::partition::Merge) describes how the leader uses it. If
//! the item is written again, it has a later stamp, and the tombstone has no effect.
//!
//! A tombstone also contains the time at which the partition created it, by its own stamps. This is
//! needed because the deletion of an expired item has a stamp that is only a little later than the
//! item's, and other regions receive it much later.
//!
//! ```text
//! format 1 · stamp: time 8, region · taken 8 · crc32 of the key and all before
//! ```

use std::ops::ControlFlow;

use bytes::{BufMut, Bytes};

use crate::engine::{Direction, Reader};
use crate::error::{Error, Result};
use crate::item::{Region, Stamp};
use crate::key::{item_key_of, tombstone_key};
use crate::partition::cursor::{self, KeyedRecord};
use crate::partition::spec::PartitionSpec;

/// The format that is written, and the newest one that can be read.
pub const FORMAT: u8 = 1;

/// The record of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// When and where the item was deleted.
    pub stamp: Stamp,
    /// The partition's hybrid time when it stored the tombstone. It decides when the tombstone can
    /// be removed.
    pub taken: u64,
}

impl Tombstone {
    /// Encodes the value for a tombstone's key.
    #[must_use]
    pub fn seal(&self, key: &[u8]) -> Bytes {
        let mut out = vec![FORMAT];
        out.put_u64(self.stamp.time);
        cursor::put_text(&mut out, self.stamp.region.as_str());
        out.put_u64(self.taken);
        cursor::close(key, out)
    }
}

/// Decodes the value that was read under a tombstone's key.
///
/// # Errors
/// `Error::Corruption` if the value is invalid or belongs to another key; `Error::Version` if it is
/// newer than this code.
pub fn open(key: &[u8], value: &Bytes) -> Result<Tombstone> {
    let place = KeyedRecord("tombstone", key);
    let mut cursor = cursor::open(key, value, FORMAT, place)?;
    let mut parse = || {
        let time = cursor.u64()?;
        let region = Region::new(&cursor.text(Region::MAX_BYTES)?)?;
        let (stamp, taken) = (Stamp { time, region }, cursor.u64()?);
        cursor.is_empty().then_some(Tombstone { stamp, taken })
    };
    parse().ok_or_else(|| Error::corruption(place.to_string(), 0, "not a tombstone"))
}

/// The tombstone of the item with this key, if there is one.
///
/// # Errors
/// The errors of [`open`], or a fault of the engine.
pub fn read(reader: &dyn Reader, item_key: &[u8]) -> Result<Option<Tombstone>> {
    let key = tombstone_key(item_key);
    reader.get(&key)?.map(|value| open(&key, &value)).transpose()
}

/// Checks up to `scanned_max` tombstones, starting after the item key `after`. Returns the item
/// keys of those created at or before `time`, and the key to resume after if the limit was reached.
///
/// # Errors
/// The errors of [`open`], or a fault of the engine.
pub fn until(
    reader: &dyn Reader,
    spec: &PartitionSpec,
    after: Option<&Bytes>,
    time: u64,
    scanned_max: usize,
) -> Result<(Vec<Bytes>, Option<Bytes>)> {
    let mut range = spec.ranges().tombstones;
    if let Some(after) = after {
        range.start = [&tombstone_key(after)[..], &[0]].concat().into();
    }
    let (mut found, mut scanned, mut last) = (Vec::new(), 0, None);
    reader.scan(&range, Direction::Forward, &mut |key, value| {
        let item = item_key_of(&key);
        if open(&key, &value)?.taken <= time {
            found.push(item.clone());
        }
        scanned += 1;
        if scanned < scanned_max {
            return Ok(ControlFlow::Continue(()));
        }
        last = Some(item);
        Ok(ControlFlow::Break(()))
    })?;
    Ok((found, last))
}
