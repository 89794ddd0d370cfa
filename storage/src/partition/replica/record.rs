//! The applied record: the state of a replica, which the engine stores in the same batches as its
//! items.
//!
//! It contains the last applied entry ([`AppliedMark`], R12), the partition's counters and highest
//! stamp after this entry, and whether the range contains the partition at all. While a replica
//! waits for a snapshot or installs one, its range may contain anything or nothing.
//!
//! ```text
//! version 1 · state 1 · index 8 · term 8 · generation 8 · highest stamp 8 · item count 8 · size in bytes 8
//! · complete from 8 · install steps 8 · count of voters 2, each 8 · in version 2: the configuration
//! · crc32 of the key and all before
//! ```

use bytes::{BufMut, Bytes};

use super::spec::MEMBERS_MAX;
use crate::configuration::Configuration;
use crate::engine::{Batch, Reader};
use crate::error::{Error, Result};
use crate::key::EngineKey;
use crate::machine::{AppliedMark, GroupId};
use crate::partition::cursor::{self, Cursor};

/// The format while the group has its founding members.
pub const FORMAT: u8 = 1;

/// The format after a change of members, and the newest one that can be read.
pub const FORMAT_WITH_CONFIGURATION: u8 = 2;

/// The state of the data in a replica's range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica applies entries. Its data is consistent once the applied index has reached
    /// [`AppliedRecord::complete_from`].
    Serving,
    /// No usable data: the replica waits for its first snapshot, or a crash has interrupted the
    /// installation of one. The installation has to start again.
    AwaitingSnapshot,
    /// No usable data: the range is being deleted, and then the replica.
    Deleting,
}

/// The number and size of a partition's items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of items.
    pub item_count: u64,
    /// The total size of the items in bytes, as DynamoDB calculates it.
    pub size_bytes: u64,
}

/// The state of a replica that the engine stores besides its items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRecord {
    /// The state of the data in the range.
    pub state: ReplicaState,
    /// The last applied entry: index 0 while the range has no usable data.
    pub mark: AppliedMark,
    /// The version of the partition's hash range.
    pub generation: u64,
    /// The partition's highest hybrid timestamp as of the last applied entry.
    pub highest_stamp: u64,
    /// The number and size of the items.
    pub counters: Counters,
    /// The applied index from which the data is consistent. A snapshot taken during writes mixes
    /// items from different indexes until the log is applied up to here (R18).
    pub complete_from: u64,
    /// Counts the batches of snapshot installations. An unexpected value shows that the engine has
    /// lost a batch.
    pub install_steps: u64,
}

impl AppliedRecord {
    /// The record of a replica without usable data.
    #[must_use]
    pub fn worthless(state: ReplicaState, generation: u64) -> Self {
        Self {
            state,
            mark: AppliedMark::default(),
            generation,
            highest_stamp: 0,
            counters: Counters::default(),
            complete_from: 0,
            install_steps: 0,
        }
    }

    /// Whether the replica has all data of the partition, consistent as of its applied index.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.state == ReplicaState::Serving && self.mark.index >= self.complete_from
    }

    /// Encodes the value for [`AppliedRecord::decode`].
    #[must_use]
    pub fn encode(&self, group: GroupId) -> Bytes {
        let mut out = vec![format_of(&self.mark)];
        out.put_u8(match self.state {
            ReplicaState::Serving => 1,
            ReplicaState::AwaitingSnapshot => 2,
            ReplicaState::Deleting => 3,
        });
        for number in [
            self.mark.index,
            self.mark.term,
            self.generation,
            self.highest_stamp,
            self.counters.item_count,
            self.counters.size_bytes,
            self.complete_from,
            self.install_steps,
        ] {
            out.put_u64(number);
        }
        put_members(&mut out, &self.mark);
        cursor::close(&key_of(group), out)
    }

    /// Reads the applied record of a group's replica.
    ///
    /// # Errors
    /// `Error::Corruption` if the value is invalid or belongs to another group; `Error::Version` if
    /// it is newer than this code.
    pub fn decode(group: GroupId, value: &Bytes) -> Result<Self> {
        let place = format!("the applied record of group {}", group.0);
        let format = cursor::format_of(value, FORMAT_WITH_CONFIGURATION);
        let mut cursor = cursor::open(&key_of(group), value, format, &place)?;
        Self::parse(&mut cursor, format)
            .filter(|_| cursor.is_empty())
            .ok_or_else(|| Error::corruption(place, 0, "not an applied record"))
    }

    fn parse(cursor: &mut Cursor, format: u8) -> Option<Self> {
        let state = match cursor.u8()? {
            1 => ReplicaState::Serving,
            2 => ReplicaState::AwaitingSnapshot,
            3 => ReplicaState::Deleting,
            _ => return None,
        };
        let (index, term) = (cursor.u64()?, cursor.u64()?);
        Some(Self {
            state,
            generation: cursor.u64()?,
            highest_stamp: cursor.u64()?,
            counters: Counters { item_count: cursor.u64()?, size_bytes: cursor.u64()? },
            complete_from: cursor.u64()?,
            install_steps: cursor.u64()?,
            mark: parse_members(cursor, format, (index, term))?,
        })
    }

    /// The record of a group's replica, if the engine has one.
    ///
    /// # Errors
    /// The errors of [`AppliedRecord::decode`], or a fault of the engine.
    pub fn read(reader: &dyn Reader, group: GroupId) -> Result<Option<Self>> {
        let value = reader.get(&key_of(group))?;
        value.map(|value| Self::decode(group, &value)).transpose()
    }

    /// Reads the applied record, and reports a missing one as corruption.
    #[doc(hidden)]
    pub fn expect(reader: &dyn Reader, group: GroupId) -> Result<Self> {
        Self::read(reader, group)?.ok_or_else(|| {
            Error::corruption(
                format!("the applied record of group {}", group.0),
                0,
                "the engine has none",
            )
        })
    }

    /// Adds the record to the batch with the data that it describes.
    pub fn put(&self, group: GroupId, batch: &mut Batch) {
        batch.put(key_of(group), self.encode(group));
    }
}

/// The format of a record or snapshot header that contains `mark`.
pub(in crate::partition) const fn format_of(mark: &AppliedMark) -> u8 {
    if mark.configuration.is_some() { FORMAT_WITH_CONFIGURATION } else { FORMAT }
}

/// Appends the members of a mark. They end a record or snapshot header.
pub(in crate::partition) fn put_members(out: &mut Vec<u8>, mark: &AppliedMark) {
    cursor::put_numbers(out, &mark.voters);
    if let Some(configuration) = &mark.configuration {
        configuration.put(out);
    }
}

/// Decodes the members that [`put_members`] has appended, and returns their mark.
pub(in crate::partition) fn parse_members(
    cursor: &mut Cursor,
    format: u8,
    (index, term): (u64, u64),
) -> Option<AppliedMark> {
    let mut mark = AppliedMark::new(index, term, cursor.numbers(MEMBERS_MAX)?);
    if format == FORMAT_WITH_CONFIGURATION {
        mark.configuration = Some(Configuration::take(&cursor.bytes(cursor.len())?)?.into());
    }
    Some(mark)
}

/// The engine key of the record.
pub(in crate::partition) fn key_of(group: GroupId) -> Bytes {
    EngineKey::Applied { group }.encode()
}

/// For fuzzing. Decodes any bytes, once as they are and once with a correct checksum, and checks
/// that the result encodes to the same bytes.
///
/// # Panics
/// If the decoded value encodes to different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<AppliedRecord> {
    let group = GroupId(7);
    let _ = AppliedRecord::decode(group, &Bytes::copy_from_slice(data));
    let value = cursor::close(&key_of(group), data.to_vec());
    let record = AppliedRecord::decode(group, &value).ok()?;
    assert_eq!(record.encode(group), value, "{record:?}");
    Some(record)
}

#[cfg(test)]
mod tests;
