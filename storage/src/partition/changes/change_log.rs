//! A partition's change log: its [`ItemChange`]s in order, from the oldest that is kept to the last
//! applied one.
//!
//! The leader calculates its size and how far it is trimmed, and writes them to the entries, like
//! the counters of items (R10). To trim the log, [`oldest`] reads the oldest changes, and the
//! leader creates an entry that lists what to delete. So every replica deletes the same changes
//! without reading them.
//!
//! ```text
//! format 1 · trimmed up to 8 · count of changes 8 · their size in bytes 8 · crc32 of the key and all before
//! ```

use std::ops::ControlFlow;

use bytes::{BufMut, Bytes};
use stator_model::key::KeyRange;

use super::change::{ChangePosition, ItemChange};
use crate::engine::{Direction, Reader};
use crate::error::{Error, Result};
use crate::key::EngineKey;
use crate::machine::GroupId;
use crate::mutation::{Mutation, planted};
use crate::partition::cursor;

/// The format that is written, and the newest one that can be read.
pub const FORMAT: u8 = 1;

/// Maximum bytes of changes that [`first_since`] reads one by one.
const STEPS_BYTES_MAX: usize = 32 << 20;

/// The size of a partition's change log, and how far it is trimmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeLog {
    /// The last entry whose changes were trimmed; 0 if there was none.
    pub trimmed: u64,
    /// The number of changes.
    pub changes: u64,
    /// The total size of the changes in bytes, including their keys.
    pub size_bytes: u64,
}

/// Changes to delete from the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trim {
    /// The indexes of the Raft entries whose changes are deleted, ascending, each with its number
    /// of changes.
    pub entries: Vec<(u64, u32)>,
    /// The total size of the changes to delete, in bytes.
    pub size_bytes: u64,
}

/// Consecutive changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The changes, each with its position.
    pub changes: Vec<(ChangePosition, ItemChange)>,
    /// The position for the next read. Continuing there skips no change, present or future.
    pub next: ChangePosition,
}

impl ChangeLog {
    /// The log after adding a change of this size.
    #[must_use]
    pub const fn with(self, size_bytes: u64) -> Self {
        let changes = self.changes.saturating_add(1);
        Self { changes, size_bytes: self.size_bytes.saturating_add(size_bytes), ..self }
    }

    /// The size of the log after deleting the changes in `trim`. `None` if `trim` is empty or
    /// invalid, or its changes are already deleted.
    #[must_use]
    pub fn without(self, trim: &Trim) -> Option<Self> {
        let (&(first, _), &(last, _)) = (trim.entries.first()?, trim.entries.last()?);
        let is_already_trimmed = first <= self.trimmed && !planted(Mutation::TrimmedTwice);
        if is_already_trimmed || !trim.entries.is_sorted_by(|a, b| a.0 < b.0) {
            return None;
        }
        let changes = trim.entries.iter().map(|&(_, changes)| u64::from(changes)).sum();
        Some(Self {
            trimmed: last,
            changes: self.changes.checked_sub(changes)?,
            size_bytes: self.size_bytes.checked_sub(trim.size_bytes)?,
        })
    }

    /// Encodes the value for [`ChangeLog::decode`].
    #[must_use]
    pub fn encode(&self, group: GroupId) -> Bytes {
        let mut out = vec![FORMAT];
        for number in [self.trimmed, self.changes, self.size_bytes] {
            out.put_u64(number);
        }
        cursor::close(&key_of(group), out)
    }

    /// Reads the size of a group's change log.
    ///
    /// # Errors
    /// `Error::Corruption` if the value is invalid or belongs to another group; `Error::Version` if
    /// it is newer than this code.
    pub fn decode(group: GroupId, value: &Bytes) -> Result<Self> {
        let place = format!("the size of the change log of group {}", group.0);
        let mut cursor = cursor::open(&key_of(group), value, FORMAT, &place)?;
        let mut parse = || {
            let log =
                Self { trimmed: cursor.u64()?, changes: cursor.u64()?, size_bytes: cursor.u64()? };
            cursor.is_empty().then_some(log)
        };
        parse().ok_or_else(|| Error::corruption(place, 0, "not the size of a change log"))
    }

    /// The size of a group's change log. Empty if it never had a change.
    ///
    /// # Errors
    /// The errors of [`ChangeLog::decode`], or a fault of the engine.
    pub fn read(reader: &dyn Reader, group: GroupId) -> Result<Self> {
        let value = reader.get(&key_of(group))?;
        value.map_or_else(|| Ok(Self::default()), |value| Self::decode(group, &value))
    }
}

/// The engine key of a change log's size.
pub(in crate::partition) fn key_of(group: GroupId) -> Bytes {
    EngineKey::ChangeLog { group }.encode()
}

/// Reads changes from a position on, up to those of the entry `through`: at least one, and then at
/// most `changes_max` and about `bytes_max` bytes.
///
/// The entry `through` must have been applied before the reader's snapshot was taken, or before the
/// call if there is no snapshot. Otherwise, some of its changes may be missing.
///
/// # Errors
/// A fault of the engine, or a change that is corrupt.
pub fn read(
    reader: &dyn Reader,
    group: GroupId,
    from: ChangePosition,
    through: u64,
    changes_max: usize,
    bytes_max: usize,
) -> Result<Changes> {
    let end = ChangePosition::of(through.saturating_add(1));
    let mut read = Changes { changes: Vec::new(), next: end.max(from) };
    let mut bytes = 0;
    visit_changes(reader, group, from, end, &mut |position, change, size| {
        let is_full = read.changes.len() >= changes_max.max(1) || bytes + size > bytes_max;
        if is_full && !read.changes.is_empty() {
            read.next = position;
            return Ok(ControlFlow::Break(()));
        }
        bytes += size;
        read.changes.push((position, change));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(read)
}

/// Finds the first change that was made at `wall_ms` or later, by the leader's wall clock. Searches
/// from the given position up to and including the entry `through`. If no change matches, returns
/// the position just past that range.
///
/// The clock of a new leader may be up to `apart_ms` behind that of the previous one. So a binary
/// search finds a change that is older by this much, and the changes after it are read one by one.
/// If there are too many, the result is an earlier change, so that no later one is skipped.
///
/// # Errors
/// A fault of the engine, or a change that is corrupt.
pub fn first_since(
    reader: &dyn Reader,
    group: GroupId,
    from: ChangePosition,
    through: u64,
    wall_ms: u64,
    apart_ms: u64,
) -> Result<ChangePosition> {
    let end = ChangePosition::of(through.saturating_add(1)).max(from);
    let start = search(reader, group, from, end, wall_ms.saturating_sub(apart_ms))?;
    step(reader, group, start, end, wall_ms, STEPS_BYTES_MAX)
}

/// Binary search for the first change made at `wall_ms` or later. Assumes that times increase from
/// entry to entry.
fn search(
    reader: &dyn Reader,
    group: GroupId,
    from: ChangePosition,
    end: ChangePosition,
    wall_ms: u64,
) -> Result<ChangePosition> {
    // Changes before `low` are older than `wall_ms`. Changes from `high` on are not.
    let (mut low, mut high) = (from, end);
    while low < high {
        let index = low.index + (high.index - low.index) / 2;
        let middle = ChangePosition::of(index).max(low);
        let mut first = None;
        visit_changes(reader, group, middle, high, &mut |position, change, _| {
            first = Some((position, change.wall_ms));
            Ok(ControlFlow::Break(()))
        })?;
        match first {
            Some((position, ms)) if ms < wall_ms => low = position.next(),
            // There may be earlier changes between `low` and `middle`.
            _ if middle > low => high = middle,
            Some((position, _)) => return Ok(position),
            None => return Ok(high),
        }
    }
    Ok(low)
}

/// Reads forward to the first change that was made at `wall_ms` or later, but skips at most about
/// `bytes_max` bytes.
fn step(
    reader: &dyn Reader,
    group: GroupId,
    start: ChangePosition,
    end: ChangePosition,
    wall_ms: u64,
    bytes_max: usize,
) -> Result<ChangePosition> {
    let (mut found, mut bytes) = (end, 0);
    visit_changes(reader, group, start, end, &mut |position, change, size| {
        bytes += size;
        if change.wall_ms < wall_ms && bytes <= bytes_max {
            return Ok(ControlFlow::Continue(()));
        }
        found = position;
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// Finds the oldest changes that can be deleted, up to those of the entry `through`, which must
/// have been applied. Stops at the first entry for which `may_delete` returns false, or after about
/// `changes_max` changes. The arguments of `may_delete` are the last change of an entry, and the
/// size of the log without all earlier entries.
///
/// # Errors
/// A fault of the engine, or a change that is corrupt.
pub fn oldest(
    reader: &dyn Reader,
    group: GroupId,
    log: &ChangeLog,
    through: u64,
    changes_max: usize,
    mut may_delete: impl FnMut(&ItemChange, u64) -> bool,
) -> Result<Trim> {
    let mut trim = Trim::default();
    // The entry that is being read, and its last change so far.
    let mut entry: Option<(Trim, ItemChange)> = None;
    let mut changes = 0;
    let from = ChangePosition::of(log.trimmed.saturating_add(1));
    let end = ChangePosition::of(through.saturating_add(1));
    let mut try_trim = |entry: Option<(Trim, ItemChange)>| {
        let Some((mut entry, last)) = entry else { return true };
        let is_trimmed = may_delete(&last, log.size_bytes.saturating_sub(trim.size_bytes));
        if is_trimmed {
            trim.entries.append(&mut entry.entries);
            trim.size_bytes += entry.size_bytes;
        }
        is_trimmed
    };
    visit_changes(reader, group, from, end, &mut |position, change, size| {
        changes += 1;
        match &mut entry {
            Some((entry, last)) if entry.entries[0].0 == position.index => {
                entry.entries[0].1 += 1;
                entry.size_bytes += size as u64;
                *last = change;
            }
            read => {
                if !try_trim(read.take()) || changes > changes_max {
                    return Ok(ControlFlow::Break(()));
                }
                let first = Trim { entries: vec![(position.index, 1)], size_bytes: size as u64 };
                *read = Some((first, change));
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    try_trim(entry);
    Ok(trim)
}

/// The last entry that has added to a change log, even if it is trimmed; 0 if there was none.
///
/// # Errors
/// A fault of the engine, or a corrupt key.
#[doc(hidden)]
pub fn last_entry(reader: &dyn Reader, group: GroupId, log: ChangeLog) -> Result<u64> {
    let mut last = log.trimmed;
    let [start, end] =
        [last.saturating_add(1), u64::MAX].map(|it| ChangePosition::of(it).key(group));
    reader.scan(&KeyRange { start, end: Some(end) }, Direction::Backward, &mut |key, _| {
        if let EngineKey::Change { index, .. } = EngineKey::decode(&key)? {
            last = index;
        }
        Ok(ControlFlow::Break(()))
    })?;
    Ok(last)
}

/// Called by [`visit_changes`] for each change, with its position, and with its size in bytes,
/// including its key.
type ChangeVisitor<'a> =
    dyn FnMut(ChangePosition, ItemChange, usize) -> Result<ControlFlow<()>> + 'a;

/// Visits the changes from one position on, up to another.
fn visit_changes(
    reader: &dyn Reader,
    group: GroupId,
    from: ChangePosition,
    end: ChangePosition,
    visit: &mut ChangeVisitor<'_>,
) -> Result<()> {
    let range = KeyRange { start: from.key(group), end: Some(end.key(group)) };
    reader.scan(&range, Direction::Forward, &mut |key, value| {
        let EngineKey::Change { index, ordinal, .. } = EngineKey::decode(&key)? else {
            return Ok(ControlFlow::Continue(()));
        };
        let change = ItemChange::decode(&key, &value)?;
        visit(ChangePosition { index, ordinal }, change, key.len() + value.len())
    })
}

#[cfg(test)]
mod tests;
