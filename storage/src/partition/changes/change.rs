//! Changes of items, as the change log stores them.
//!
//! If a write must be logged, the leader adds a [`Note`] to it in the entry, with the data that the
//! write itself does not contain. Every replica creates the [`ItemChange`] from the two, without
//! reading anything else, and stores it in the same batch as the write. So an item goes through the
//! Raft log once, however often it is stored.
//!
//! ```text
//! note     flags 1 · [commit] · wall clock 8 · stamp: time 8, region · [length 4 · old item]
//! change   format 1 · flags 1 · in format 2: commit · wall clock 8 · stamp: time 8, region · length 4 · engine key of the item
//!          · [length 4 · old item] · [new item] · crc32 of the key and of everything before
//! commit   commit time 8 · undo 1 (0 not needed, 1 stored, 2 lost)
//! flags    1 the item existed before · 2 it exists after; in a note: a commit follows
//!          · 4 the old item is stored · 8 the new item is stored
//!          · 16 the database made this change itself · 32 only the stamp changed
//!          · 64 nothing changed: the old item is a version that lost a conflict
//!          · 128 the old item lost a conflict with the new one
//! ```

use bytes::{BufMut, Bytes};
use stator_model::EncodedItem;

use crate::engine::Change;
use crate::error::{Error, Result};
use crate::item::{Region, Stamp, StoredItem};
use crate::key::{CHANGE_KEY_BYTES, EngineKey};
use crate::machine::GroupId;
use crate::partition::cursor::{self, Cursor, KeyedRecord};

/// The format of a change without a commit time.
pub const FORMAT: u8 = 1;

/// The format of a change in an archived partition, and the newest one that can be read.
pub const FORMAT_WITH_COMMIT: u8 = 2;

const EXISTED: u8 = 1;
const EXISTS: u8 = 2;
const WITH_COMMIT: u8 = EXISTS;
const WITH_OLD: u8 = 4;
const WITH_NEW: u8 = 8;
const BY_DATABASE: u8 = 16;
const STAMP_ONLY: u8 = 32;
const CONFLICT: u8 = 64;
const WINS_CONFLICT: u8 = 128;

/// The position of a change in its partition's change log (R10). Positions are in the order of the
/// changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangePosition {
    /// The index of the entry with the write.
    pub index: u64,
    /// The number of the change in its entry, from 0.
    pub ordinal: u32,
}

/// What an archive needs to know about a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeCommit {
    /// The commit time (R46). The changes of a transaction have the same one in all partitions.
    pub time: u64,
    /// Whether a reader can undo the change.
    pub undo: Undo,
}

/// Whether a change has the whole old item, for the first base of an archive (R58).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undo {
    /// The archive has its base.
    NotNeeded,
    /// The change has the old item, unless there was none.
    Stored,
    /// The entry had no room for the old item.
    Lost,
}

impl ChangeCommit {
    const BYTES: usize = 8 + 1;

    fn put(self, out: &mut Vec<u8>) {
        out.put_u64(self.time);
        out.put_u8(self.undo as u8);
    }

    /// Decodes a commit, if one `follows`. `None` if the bytes are invalid.
    fn parse(cursor: &mut Cursor, follows: bool) -> Option<Option<Self>> {
        if !follows {
            return Some(None);
        }
        let (time, undo) = (cursor.u64()?, usize::from(cursor.u8()?));
        Some(Some(Self { time, undo: *[Undo::NotNeeded, Undo::Stored, Undo::Lost].get(undo)? }))
    }
}

/// Data that the leader attaches to a write, so that each replica can build the write's change log
/// record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Whether the item existed before.
    pub existed: bool,
    /// Whether the change log stores the new item.
    pub keeps_new: bool,
    /// Whether the database made this change without a request, by deleting an expired item.
    pub by_itself: bool,
    /// Whether only the stamp changes. Other regions get this change, but streams do not.
    pub is_silent: bool,
    /// Whether this only records a conflict: a version from another region has lost to the current
    /// item. `old` holds the losing version.
    pub is_conflict: bool,
    /// Whether this write from another region wins a conflict: it replaces a local version that its
    /// region had not received.
    pub beats: bool,
    /// The leader's wall clock, in milliseconds since the Unix epoch. Hybrid time may run ahead of
    /// it for a long time.
    pub wall_ms: u64,
    /// When and where the item was written.
    pub stamp: Stamp,
    /// The old item, if the change log stores it.
    pub old: Option<EncodedItem>,
    /// Set if the partition is archived, and the item changes.
    pub commit: Option<ChangeCommit>,
}

/// A change of an item in the change log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ItemChange {
    /// The item's engine key.
    pub key: Bytes,
    /// Whether the item existed before.
    pub existed: bool,
    /// Whether the item exists after the change.
    pub exists: bool,
    /// Whether the database made this change without a request, by deleting an expired item.
    pub by_itself: bool,
    /// Whether only the stamp changed. Streams skip such changes.
    pub is_silent: bool,
    /// Whether this only records a conflict. The item is unchanged, and `old` and `stamp` describe
    /// the losing version.
    pub is_conflict: bool,
    /// Whether this write from another region won a conflict: it replaced a local version that its
    /// region had not received.
    pub beats: bool,
    /// When the partition accepted the write, by its leader's wall clock, in milliseconds since the
    /// Unix epoch.
    pub wall_ms: u64,
    /// When and in which region the item was written. For a write from another region, this may be
    /// long before `wall_ms`.
    pub stamp: Stamp,
    /// The old item, if it is stored.
    pub old: Option<EncodedItem>,
    /// The new item, if it is stored.
    pub new: Option<EncodedItem>,
    /// Set if the partition is archived, and the item has changed.
    pub commit: Option<ChangeCommit>,
}

impl Note {
    /// Appends the encoded note.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(flags([
            (self.existed, EXISTED),
            (self.commit.is_some(), WITH_COMMIT),
            (self.old.is_some(), WITH_OLD),
            (self.keeps_new, WITH_NEW),
            (self.by_itself, BY_DATABASE),
            (self.is_silent, STAMP_ONLY),
            (self.is_conflict, CONFLICT),
            (self.beats, WINS_CONFLICT),
        ]));
        self.commit.iter().for_each(|commit| commit.put(out));
        out.put_u64(self.wall_ms);
        put_stamp(out, &self.stamp);
        if let Some(old) = &self.old {
            cursor::put_long(out, old.as_bytes());
        }
    }

    /// Decodes a note.
    pub(in crate::partition) fn parse(cursor: &mut Cursor) -> Option<Self> {
        let flags = cursor.u8()?;
        Some(Self {
            commit: ChangeCommit::parse(cursor, flags & WITH_COMMIT != 0)?,
            existed: flags & EXISTED != 0,
            keeps_new: flags & WITH_NEW != 0,
            by_itself: flags & BY_DATABASE != 0,
            is_silent: flags & STAMP_ONLY != 0,
            is_conflict: flags & CONFLICT != 0,
            beats: flags & WINS_CONFLICT != 0,
            wall_ms: cursor.u64()?,
            stamp: stamp(cursor)?,
            old: old(cursor, flags)?,
        })
    }

    /// How many bytes this write adds to the change log. `key` is the length of the item's engine
    /// key, and `new` that of the item.
    #[must_use]
    pub fn logged_bytes(&self, key: usize, new: Option<usize>) -> u64 {
        let new = new.filter(|_| self.keeps_new);
        let old = self.old.as_ref().map(|old| old.as_bytes().len());
        stored_bytes(self.stamp.region, key, [old, new], self.commit)
    }

    /// Creates the change for the change log.
    ///
    /// # Errors
    /// `Error::Corruption` if the new value must be stored and is not a valid item.
    pub fn change(self, write: &Change) -> Result<ItemChange> {
        let new = match write {
            Change::Put(key, value) if self.keeps_new => Some(StoredItem::open(value, key)?.item),
            _ => None,
        };
        Ok(ItemChange {
            key: write.key().clone(),
            existed: self.existed,
            exists: matches!(write, Change::Put(..)),
            by_itself: self.by_itself,
            is_silent: self.is_silent,
            is_conflict: self.is_conflict,
            beats: self.beats,
            wall_ms: self.wall_ms,
            stamp: self.stamp,
            old: self.old,
            new,
            commit: self.commit,
        })
    }
}

impl ItemChange {
    /// Encodes the change for an engine key.
    #[must_use]
    pub fn encode(&self, key: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(self.stored_bytes() as usize - CHANGE_KEY_BYTES);
        let flags = flags([
            (self.existed, EXISTED),
            (self.exists, EXISTS),
            (self.old.is_some(), WITH_OLD),
            (self.new.is_some(), WITH_NEW),
            (self.by_itself, BY_DATABASE),
            (self.is_silent, STAMP_ONLY),
            (self.is_conflict, CONFLICT),
            (self.beats, WINS_CONFLICT),
        ]);
        out.put_slice(&[self.commit.map_or(FORMAT, |_| FORMAT_WITH_COMMIT), flags]);
        self.commit.iter().for_each(|commit| commit.put(&mut out));
        out.put_u64(self.wall_ms);
        put_stamp(&mut out, &self.stamp);
        cursor::put_long(&mut out, &self.key);
        if let Some(old) = &self.old {
            cursor::put_long(&mut out, old.as_bytes());
        }
        if let Some(new) = &self.new {
            out.put_slice(new.as_bytes());
        }
        cursor::close(key, out)
    }

    /// Decodes the change that is stored under an engine key. Items are slices of the value.
    ///
    /// # Errors
    /// `Error::Corruption` if the value is invalid or belongs to another key; `Error::Version` if
    /// it is newer than this code.
    pub fn decode(key: &[u8], value: &Bytes) -> Result<Self> {
        let place = KeyedRecord("change", key);
        let format = cursor::format_of(value, FORMAT_WITH_COMMIT);
        let mut cursor = cursor::open(key, value, format, place)?;
        Self::parse(&mut cursor, format)
            .ok_or_else(|| Error::corruption(place.to_string(), 0, "not a change"))
    }

    fn parse(cursor: &mut Cursor, format: u8) -> Option<Self> {
        let flags = cursor.u8()?;
        let commit = ChangeCommit::parse(cursor, format == FORMAT_WITH_COMMIT)?;
        let (wall_ms, stamp, key) = (cursor.u64()?, stamp(cursor)?, cursor.long()?);
        let old = old(cursor, flags)?;
        let rest = cursor.bytes(cursor.len())?;
        if flags & WITH_NEW == 0 && !rest.is_empty() {
            return None;
        }
        Some(Self {
            key,
            existed: flags & EXISTED != 0,
            exists: flags & EXISTS != 0,
            by_itself: flags & BY_DATABASE != 0,
            is_silent: flags & STAMP_ONLY != 0,
            is_conflict: flags & CONFLICT != 0,
            beats: flags & WINS_CONFLICT != 0,
            wall_ms,
            stamp,
            old,
            new: (flags & WITH_NEW != 0).then(|| EncodedItem::from_bytes(rest)),
            commit,
        })
    }

    /// The size of the change in the change log in bytes, including its key.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        let length = |item: &EncodedItem| item.as_bytes().len();
        let (old, new) = (self.old.as_ref().map(length), self.new.as_ref().map(length));
        stored_bytes(self.stamp.region, self.key.len(), [old, new], self.commit)
    }
}

impl ChangePosition {
    /// The first position of an entry's changes.
    #[must_use]
    pub const fn of(index: u64) -> Self {
        Self { index, ordinal: 0 }
    }

    /// The next position.
    #[must_use]
    pub const fn next(self) -> Self {
        match self.ordinal.checked_add(1) {
            Some(ordinal) => Self { ordinal, ..self },
            None => Self::of(self.index.saturating_add(1)),
        }
    }

    /// The engine key of the change at this position of a group's log.
    #[must_use]
    pub fn key(self, group: GroupId) -> Bytes {
        EngineKey::Change { group, index: self.index, ordinal: self.ordinal }.encode()
    }
}

/// Bytes of the fixed-size fields of an encoded change: format, flags, wall clock, stamp time,
/// region length, key length and checksum.
const FIXED_BYTES: usize = 1 + 1 + 8 + 8 + 2 + 4 + 4;

fn stored_bytes(
    region: Region,
    key: usize,
    [old, new]: [Option<usize>; 2],
    commit: Option<ChangeCommit>,
) -> u64 {
    let fixed = FIXED_BYTES + commit.map_or(0, |_| ChangeCommit::BYTES);
    let old = old.map_or(0, |old| 4 + old);
    let value = fixed + region.as_str().len() + key + old + new.unwrap_or_default();
    (CHANGE_KEY_BYTES + value) as u64
}

fn flags<const N: usize>(flags: [(bool, u8); N]) -> u8 {
    flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).sum()
}

fn put_stamp(out: &mut Vec<u8>, stamp: &Stamp) {
    out.put_u64(stamp.time);
    cursor::put_text(out, stamp.region.as_str());
}

fn stamp(cursor: &mut Cursor) -> Option<Stamp> {
    Some(Stamp { time: cursor.u64()?, region: Region::new(&cursor.text(Region::MAX_BYTES)?)? })
}

/// Decodes the old item. Returns `Some(None)` if the flags show that it is not stored, and `None`
/// if the bytes are invalid.
fn old(cursor: &mut Cursor, flags: u8) -> Option<Option<EncodedItem>> {
    if flags & WITH_OLD == 0 {
        return Some(None);
    }
    Some(Some(EncodedItem::from_bytes(cursor.long()?)))
}

/// For fuzzing. Decodes any bytes, once as they are and once with a correct checksum, and checks
/// that the result encodes to the same bytes.
///
/// # Panics
/// If the decoded value encodes to different bytes.
pub fn fuzz_decode(data: &[u8]) -> Option<ItemChange> {
    let key = ChangePosition { index: 7, ordinal: 1 }.key(GroupId(7));
    let _ = ItemChange::decode(&key, &Bytes::copy_from_slice(data));
    let value = cursor::close(&key, data.to_vec());
    let change = ItemChange::decode(&key, &value).ok()?;
    assert_eq!(change.encode(&key), value, "{change:?}");
    assert_eq!(change.stored_bytes(), (key.len() + value.len()) as u64, "{change:?}");
    Some(change)
}

#[cfg(test)]
mod tests;
