//! How far a partition has received the changes of others (R20).
//!
//! A *source* is a partition of another region whose range overlaps with that of this partition.
//! Each delivery contains the number of earlier deliveries. So a repeated delivery, or one from a
//! former leader of the source, does not fit and is refused. The state of a source is in the same
//! entry as its delivery, so every later leader knows it.
//!
//! ```text
//! format 1 · epoch 8 · deliveries 8 · heard until 8 · knows until 8 · first hash 8 · last hash 8 · is whole 1 · length 4 · place · crc32 of the key and all before
//! ```

mod succession;

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::{BufMut, Bytes};
use stator_model::limits::PLACE_BYTES_MAX;

pub use self::succession::era;
pub(crate) use self::succession::{replaced, state_for};
use super::regions::{self, OtherRegion};
use crate::engine::{Direction, Reader};
use crate::error::{Error, Result};
use crate::item::Region;
use crate::key::EngineKey;
use crate::machine::GroupId;
use crate::partition::cursor::{self, Cursor, KeyedRecord};
use crate::partition::spec::PartitionSpec;

/// The format that is written, and the newest one that can be read.
pub const FORMAT: u8 = 1;

/// Identifies a partition that sends changes to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceName {
    /// The region of the sending partition.
    pub region: Region,
    /// The Raft group of the sending partition, in its own cluster.
    pub group: u64,
}

/// The state that a partition stores for a source. Partitions also send this to each other.
pub use stator_model::api::SourceState as Source;

/// The replication state of each partition that sends changes to this one.
pub type Sources = BTreeMap<SourceName, Source>;

/// The progress of replication from a region into a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heard {
    /// The stamp time up to which all writes of the region have arrived: the lowest
    /// [`Source::heard_until`] in the range.
    pub until: u64,
    /// The stamp time up to which the sending region has received the writes of third regions: the
    /// lowest [`Source::knows_until`] in the range.
    pub knows: u64,
    /// Whether all sources in the range have finished their initial sync ([`Source::is_whole`]).
    pub is_whole: bool,
}

impl SourceName {
    /// The engine key of this source's state.
    #[must_use]
    pub fn key(&self, group: GroupId) -> Bytes {
        EngineKey::Source { group, source: self.group, region: self.region }.encode()
    }
}

/// Encodes the state of a source for this engine key.
#[must_use]
pub fn encode(source: &Source, key: &[u8]) -> Bytes {
    let mut out = vec![FORMAT];
    let Source { epoch, deliveries, heard_until, knows_until, first_hash, last_hash, .. } = *source;
    for number in [epoch, deliveries, heard_until, knows_until, first_hash, last_hash] {
        out.put_u64(number);
    }
    out.put_u8(u8::from(source.is_whole));
    cursor::put_long(&mut out, &source.place);
    cursor::close(key, out)
}

/// Decodes the state of a source that was read under an engine key.
///
/// # Errors
/// `Error::Corruption` if the value is invalid or belongs to another key; `Error::Version` if it is
/// newer than this code.
pub fn decode(key: &[u8], value: &Bytes) -> Result<Source> {
    let place = KeyedRecord("source", key);
    let mut cursor = cursor::open(key, value, FORMAT, place)?;
    parse(&mut cursor)
        .filter(|_| cursor.is_empty())
        .ok_or_else(|| Error::corruption(place.to_string(), 0, "not a source"))
}

fn parse(cursor: &mut Cursor) -> Option<Source> {
    Some(Source {
        epoch: cursor.u64()?,
        deliveries: cursor.u64()?,
        heard_until: cursor.u64()?,
        knows_until: cursor.u64()?,
        knows_yours_until: 0,
        latest: 0,
        first_hash: cursor.u64()?,
        last_hash: cursor.u64()?,
        is_whole: regions::flag(cursor)?,
        place: cursor.long().filter(|place| place.len() <= PLACE_BYTES_MAX)?,
    })
}

/// The states of all sources of a partition.
///
/// # Errors
/// The errors of [`decode`], or a fault of the engine.
pub fn read(reader: &dyn Reader, spec: &PartitionSpec) -> Result<Sources> {
    let mut sources = Sources::new();
    reader.scan(&spec.ranges().sources, Direction::Forward, &mut |key, value| {
        if let EngineKey::Source { source: group, region, .. } = EngineKey::decode(&key)? {
            sources.insert(SourceName { region, group }, decode(&key, &value)?);
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(sources)
}

/// The progress of replication from a region into a partition. It is zero until sources cover the
/// whole range. Where a parent and a child overlap, both count.
#[must_use]
pub fn heard(sources: &Sources, from: &OtherRegion, spec: &PartitionSpec) -> Heard {
    let hashes = received_hashes(spec);
    let known = sources.iter().filter(|(name, _)| name.region == from.name).map(|(_, it)| it);
    let known = known.filter(|it| it.epoch == from.epoch && !overlap(it, &hashes).is_empty());
    if !covers(known.clone(), &hashes) {
        return Heard::default();
    }
    known.fold(Heard { until: u64::MAX, knows: u64::MAX, is_whole: true }, |heard, source| Heard {
        until: heard.until.min(source.heard_until),
        knows: heard.knows.min(source.knows_until),
        is_whole: heard.is_whole && source.is_whole,
    })
}

/// The hashes for which a partition needs sources. An index receives from its whole table.
fn received_hashes(spec: &PartitionSpec) -> RangeInclusive<u64> {
    if spec.is_index() { 0..=u64::MAX } else { spec.hash_start..=spec.hash_end }
}

/// The part of `hashes` that a source sends. It may be empty.
fn overlap(source: &Source, hashes: &RangeInclusive<u64>) -> RangeInclusive<u64> {
    source.first_hash.max(*hashes.start())..=source.last_hash.min(*hashes.end())
}

/// Whether each of the hashes belongs to one of the sources.
fn covers<'a>(sources: impl Iterator<Item = &'a Source>, hashes: &RangeInclusive<u64>) -> bool {
    let mut ranges: Vec<_> = sources.map(|it| (it.first_hash, it.last_hash)).collect();
    ranges.sort_unstable();
    let mut next = *hashes.start();
    for (first, last) in ranges {
        if first > next {
            break;
        }
        if last >= *hashes.end() {
            return true;
        }
        next = next.max(last + 1);
    }
    false
}

/// For fuzzing. Decodes any bytes, once as they are and once with a correct checksum, and checks
/// that the result encodes to the same bytes.
///
/// # Panics
/// If the decoded value encodes to different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<Source> {
    let key = SourceName { region: Region::default(), group: 7 }.key(GroupId(7));
    let _ = decode(&key, &Bytes::copy_from_slice(data));
    let value = cursor::close(&key, data.to_vec());
    let source = decode(&key, &value).ok()?;
    assert_eq!(encode(&source, &key), value, "{source:?}");
    Some(source)
}

#[cfg(test)]
mod tests;
