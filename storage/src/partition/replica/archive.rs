//! How far a partition is archived, and how far it is restored. Both are part of its
//! [`Settings`](super::settings::Settings), so every later leader continues from there.
//!
//! Times are commit times (R46) in milliseconds: the moment `ms` contains every change of that
//! millisecond. `handover` describes the states around a split.
//!
//! ```text
//! archive  folder · first 8 · mark · closed 8 · base bytes 8 · bytes since 8 · merge bytes since 8
//!          · 0, or 1 · began 8 · mark · 0, or 1 · gap: from 8 · to 8
//! restore  manifest · length 4 · last key · 0 loading, 1 done, or 2 · why it has failed
//! mark     index 8 · checksum 8
//! ```

use bytes::{BufMut, Bytes};

use crate::item::WALL_SHIFT;
use crate::partition::cursor::{self, Cursor};
use crate::partition::regions::flag;

/// The most bytes of a name in the store, and of the reason why a restore has failed.
pub const TEXT_BYTES_MAX: usize = 1024;

/// The last commit time of a millisecond.
#[must_use]
pub const fn end_of(ms: u64) -> u64 {
    ms.saturating_add(1).saturating_mul(1 << WALL_SHIFT) - 1
}

/// A position in the history of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark {
    /// The last entry before the position.
    pub index: u64,
    /// The checksum of all archived changes up to here. It separates histories that have the same
    /// indexes, such as those of a restored data directory.
    pub sum: u64,
}

/// The start of an unbroken history in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The first moment that the history contains.
    pub began_ms: u64,
    /// The position before its first change.
    pub mark: Mark,
}

/// The size of the changes since a base began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// What a restore has to read, in bytes before compression.
    pub bytes: u64,
    /// The memory that a restore needs to merge them, in bytes.
    pub merge_bytes: u64,
}

/// What a partition has uploaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// The table's folder in the store.
    pub folder: String,
    /// The first moment of the archive.
    pub first_ms: u64,
    /// The store has all changes up to here.
    pub mark: Mark,
    /// No change after `mark` has this time or an earlier one (R57).
    pub closed_ms: u64,
    /// The size of the last base, in bytes before compression.
    pub base_bytes: u64,
    /// The changes since the last base began.
    pub backlog: Backlog,
    /// Set until the history has a base. Until then the change log also stores old items, with
    /// which a reader undoes the writes during the copy (R58).
    pub start: Option<Start>,
    /// The last loss of changes: no moment between these two can be restored (R59).
    pub gap: Option<(u64, u64)>,
}

impl Archive {
    /// An archive that begins with the entry at `index`, at this commit time.
    #[must_use]
    pub const fn begin(folder: String, index: u64, time: u64) -> Self {
        let began_ms = time >> WALL_SHIFT;
        let mark = Mark { index: index.saturating_sub(1), sum: began_ms };
        Self {
            folder,
            first_ms: began_ms,
            mark,
            closed_ms: 0,
            base_bytes: 0,
            backlog: Backlog { bytes: 0, merge_bytes: 0 },
            start: Some(Start { began_ms, mark }),
            gap: None,
        }
    }

    /// The same archive with a new history, because changes were lost.
    #[must_use]
    pub fn restarted(&self, index: u64, time: u64) -> Self {
        let new = Self::begin(self.folder.clone(), index, time);
        Self { first_ms: self.first_ms, gap: Some((self.latest_ms(), new.first_ms)), ..new }
    }

    /// The last restorable moment. Until the first base is complete, it is before `first_ms`.
    #[must_use]
    pub fn latest_ms(&self) -> u64 {
        let before = self.gap.map_or(self.first_ms.saturating_sub(1), |(from_ms, _)| from_ms);
        match (self.start, self.gap) {
            (Some(_), _) => before,
            (None, Some((_, to_ms))) if self.closed_ms < to_ms => before,
            (None, _) => self.closed_ms.max(before),
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        cursor::put_text(out, &self.folder);
        let Self { first_ms, mark, closed_ms, base_bytes, backlog, .. } = *self;
        let Backlog { bytes, merge_bytes } = backlog;
        for number in [first_ms, mark.index, mark.sum, closed_ms, base_bytes, bytes, merge_bytes] {
            out.put_u64(number);
        }
        put_optional(out, self.start.map(|it| [it.began_ms, it.mark.index, it.mark.sum]));
        put_optional(out, self.gap.map(<[u64; 2]>::from));
    }

    pub(super) fn parse(cursor: &mut Cursor) -> Option<Self> {
        let folder = cursor.text(TEXT_BYTES_MAX)?;
        let [first_ms, index, sum, closed_ms, base_bytes, bytes, merge_bytes] = numbers(cursor)?;
        let start =
            |[began_ms, index, sum]: [u64; 3]| Start { began_ms, mark: Mark { index, sum } };
        Some(Self {
            folder,
            first_ms,
            mark: Mark { index, sum },
            closed_ms,
            base_bytes,
            backlog: Backlog { bytes, merge_bytes },
            start: optional(cursor)?.map(start),
            gap: optional::<2>(cursor)?.map(Into::into),
        })
    }
}

/// How far a new partition has loaded its items (R62).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The name of the manifest in the store.
    pub manifest: String,
    /// The hash and the primary key of the last loaded item. Empty before the first one.
    pub after: Bytes,
    /// Set when all items are loaded, or when the restore has failed.
    pub end: Option<Result<(), String>>,
}

impl Restore {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        cursor::put_text(out, &self.manifest);
        cursor::put_long(out, &self.after);
        match &self.end {
            None => out.put_u8(0),
            Some(Ok(())) => out.put_u8(1),
            Some(Err(why)) => {
                out.put_u8(2);
                cursor::put_text(out, why);
            }
        }
    }

    pub(super) fn parse(cursor: &mut Cursor) -> Option<Self> {
        let (manifest, after) = (cursor.text(TEXT_BYTES_MAX)?, cursor.long()?);
        let end = match cursor.u8()? {
            0 => None,
            1 => Some(Ok(())),
            2 => Some(Err(cursor.text(TEXT_BYTES_MAX)?)),
            _ => return None,
        };
        Some(Self { manifest, after, end })
    }
}

pub(super) fn put_optional<const N: usize>(out: &mut Vec<u8>, numbers: Option<[u64; N]>) {
    out.put_u8(numbers.is_some().into());
    numbers.into_iter().flatten().for_each(|number| out.put_u64(number));
}

pub(super) fn optional<const N: usize>(cursor: &mut Cursor) -> Option<Option<[u64; N]>> {
    if flag(cursor)? { numbers(cursor).map(Some) } else { Some(None) }
}

fn numbers<const N: usize>(cursor: &mut Cursor) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = cursor.u64()?;
    }
    Some(numbers)
}
