//! The core of the log, without IO: batches go in, [`DiskOp`]s come out, and their results go in.
//!
//! ```text
//!   stage(batch)* ──▶ flush() ──▶ Write{ops} ──▶ driver ──▶ completed(write) | failed(write)
//! ```
//!
//! A batch gets its position and checksums when it is staged, which is possible while a write is in
//! flight. One write is in flight at a time, and perhaps a [`Fill`] of the next segment. Besides
//! the batches, [`LogCore::flush`] writes heads, and copies of the small records that keep the
//! oldest segments from being released.
//!
//! Entries that keep the oldest segment are copied as well, in two cases. If there are few, as for
//! an idle group, this saves time at the next start. If the log is running out of space because
//! their group cannot truncate (its replica has stopped, or waits for a snapshot), this keeps one
//! group from blocking all others. The core does not have the content of entries: before a flush,
//! its driver reads the entries that [`LogCore::stranded`] lists, and passes them to
//! [`LogCore::rewrite`], or the error to [`LogCore::unreadable`]. Each list is short, because no
//! batch is synced meanwhile.
//!
//! # Invariants
//! - A header is written only after everything in the previous segment is synced, and records only
//!   after their header is synced.
//! - A segment is released once nothing in it is needed and the write that replaced its records is
//!   *completed*. It is reused only after a synced head has recorded that it is not needed.
//! - Segments are released in order, the oldest first. So an old mark cannot take effect again
//!   because a newer one was released.
//! - Staging never creates files. Segments are created in advance ([`LogOptions::spare_segments`]),
//!   so a full disk makes the log refuse whole batches, and never leaves half a write.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use crate::error::{Error, Result};
use crate::log::format::{
    Body, HEAD_BYTES, HEADER_BYTES, Header, encode, encode_again, record_bytes, seed,
};
use crate::log::index::{Index, Located, Place};
use crate::log::read::Source;
use crate::log::{LogEntry, LogOptions, LogStats, Mark, Position, Record};
use crate::machine::GroupId;
use crate::mutation::{Mutation, planted};

mod ahead;
mod flush;
mod room;
mod write;

pub use self::ahead::Fill;
use self::room::Shortage;
use self::write::Part;
pub use self::write::{DiskOp, SegmentFile, Write};

/// A group that keeps the oldest segments from being released.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pressure {
    /// The group.
    pub group: GroupId,
    /// Truncate its log up to this index.
    pub truncate_to: u64,
}

/// A segment in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub(crate) incarnation: u64,
    pub(crate) file: SegmentFile,
    /// The file's length.
    pub(crate) file_bytes: u64,
    /// The end of its records, including staged ones.
    pub(crate) end: u64,
    /// Up to this offset, the file has been written, or does not need zeros before its records.
    pub(crate) zeroed: u64,
}

/// A segment file that is ready for use.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) file: SegmentFile,
    pub(crate) zeroed: u64,
}

/// The core of the log.
pub struct LogCore {
    options: LogOptions,
    /// The salt of all record checksums. It is set when the log is created and never changes.
    salt: u64,
    index: Index,
    /// The segments in use, oldest first. The last one is being written.
    chain: VecDeque<Segment>,
    /// The seed of the checksums in the last segment.
    seed: u32,
    spares: Vec<Spare>,
    /// Whether a spare segment is being filled with zeros. It is not in `spares` meanwhile.
    is_filling: bool,
    /// Released files to delete instead of reusing, with their sizes: they have the wrong size, or
    /// use the space reserved for opening the log.
    unfit: Vec<(SegmentFile, u64)>,
    next_incarnation: u64,
    next_file: u32,
    /// Staged data that is not in a write yet.
    pending: Vec<Part>,
    pending_records: u64,
    /// The number of the write that is being staged. The previous one may be in flight.
    write: u64,
    in_flight: bool,
    in_flight_bytes: u64,
    /// A moving average of the bytes of a write.
    usual_write_bytes: u64,
    /// Buffers of completed writes, for reuse.
    buffers: Vec<Vec<u8>>,
    failed: Option<String>,
    /// Maps the new segment and offset of each entry that is being copied to its old place. Reads
    /// use the old place until the copy is synced.
    moved: BTreeMap<(u64, u32), Place>,
    /// Why the last attempt to create a spare segment failed.
    no_room: Option<String>,
    /// Whether to try again to create a spare segment, although the last attempt failed.
    retries_spare: bool,
    shortage: Shortage,
    stats: LogStats,
}

/// The recovered state that the core starts with.
pub(crate) struct RecoveredLog {
    pub(crate) salt: u64,
    pub(crate) index: Index,
    pub(crate) chain: VecDeque<Segment>,
    pub(crate) spares: Vec<Spare>,
    pub(crate) next_incarnation: u64,
    pub(crate) next_file: u32,
}

impl LogCore {
    pub(crate) fn new(options: LogOptions, found: RecoveredLog) -> Self {
        let mut core = Self {
            options,
            salt: found.salt,
            index: found.index,
            chain: found.chain,
            seed: 0,
            spares: found.spares,
            is_filling: false,
            unfit: Vec::new(),
            next_incarnation: found.next_incarnation,
            next_file: found.next_file,
            pending: Vec::new(),
            pending_records: 0,
            write: 1,
            in_flight: false,
            in_flight_bytes: 0,
            usual_write_bytes: 0,
            buffers: Vec::new(),
            failed: None,
            moved: BTreeMap::new(),
            no_room: None,
            retries_spare: false,
            shortage: Shortage::None,
            stats: LogStats::default(),
        };
        let active = *core.active();
        core.seed = seed(active.incarnation, core.salt);
        core.stats.synced = Position { segment: active.incarnation, offset: active.end };
        core.index.live.write = core.write;
        core.release(0);
        core
    }

    /// Accepts all of a batch, or nothing. Hard states are written after the other records of the
    /// batch, except for tombstones, which are last.
    ///
    /// # Errors
    /// `LogBusy`, `LogFull`, `LogMisuse` or `LogFailed`.
    pub fn stage(&mut self, batch: &[Record]) -> Result<()> {
        self.admit(batch)?;
        let rank = |record: &&Record| match record {
            Record::HardState { .. } if planted(Mutation::HardStateFirst) => 0,
            Record::HardState { .. } => 2,
            // Tombstones are last, because no record of a group may follow its tombstone.
            Record::Tombstone { .. } => 3,
            _ => 1,
        };
        let mut ordered: Vec<&Record> = batch.iter().collect();
        ordered.sort_by_key(rank);
        self.index.check(ordered.iter().copied()).map_err(Error::LogMisuse)?;
        for record in ordered {
            if !self.index.is_redundant(record) {
                self.place(record);
            }
        }
        Ok(())
    }

    /// Appends a record. The caller has checked that there is room.
    fn place(&mut self, record: &Record) {
        let place = self.put(record_bytes(record), |out, seed| encode(out, seed, record));
        let taken = self.index.apply(record.group(), &Body::of(record), place);
        debug_assert_eq!(taken, Ok(()), "the batch was checked");
    }

    /// Appends a copy of an entry that is in the log already. The caller has checked that there is
    /// room.
    fn append_copy(&mut self, group: GroupId, former: Place, entry: &LogEntry) {
        let place = self.put(u64::from(former.len), |out, seed| {
            encode_again(out, seed, group, entry);
        });
        let LogEntry { index, term, kind, ref data } = *entry;
        let body = Body::Entry { index, term, kind, data, again: true };
        let taken = self.index.apply(group, &body, place);
        debug_assert_eq!(taken, Ok(()), "the entry is in the log");
        self.moved.insert((place.segment, place.offset), former);
    }

    fn put(&mut self, len: u64, encode: impl FnOnce(&mut Vec<u8>, u32)) -> Place {
        self.make_room(len);
        let seed = self.seed;
        let active = self.active_mut();
        let place =
            Place { segment: active.incarnation, offset: active.end as u32, len: len as u32 };
        active.end += len;
        let part = self.pending.last_mut().expect("room was made");
        encode(&mut part.buffer, seed);
        self.pending_records += 1;
        place
    }

    /// Makes sure that the last pending part has room for a record of this length.
    fn make_room(&mut self, len: u64) {
        if self.active().left(self.pending.is_empty()) < len {
            if self.pending.is_empty() {
                // Write a head record first. It marks the old content of the next segment's file as
                // obsolete, which must be durable before the file is reused.
                self.begin_part(None);
            }
            self.rotate();
        } else if self.pending.is_empty() {
            self.begin_part(None);
        }
    }

    fn begin_part(&mut self, header: Option<Header>) {
        let mut buffer = self.buffers.pop().unwrap_or_default();
        buffer.resize(HEAD_BYTES as usize, 0);
        let active = self.active_mut();
        let part = Part {
            segment: active.incarnation,
            file: active.file,
            start: active.end,
            header,
            buffer,
        };
        active.end += HEAD_BYTES;
        self.pending.push(part);
    }

    /// Ends the active segment, and makes a spare segment the active one.
    fn rotate(&mut self) {
        let spare = self.spares.pop().expect("free space counts only existing spare segments");
        let last = self.active();
        let header = Header {
            in_chain: true,
            incarnation: self.next_incarnation,
            previous: Position { segment: last.incarnation, offset: last.end },
            file_bytes: self.options.segment_bytes,
            salt: self.salt,
        };
        self.next_incarnation += 1;
        self.chain.push_back(Segment {
            incarnation: header.incarnation,
            file: spare.file,
            file_bytes: header.file_bytes,
            end: HEADER_BYTES,
            zeroed: spare.zeroed,
        });
        self.seed = seed(header.incarnation, self.salt);
        self.begin_part(Some(header));
    }

    /// The error that stopped the log.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.failed.clone().map(Error::LogFailed)
    }

    /// The number of the write that will contain what is staged now. Numbers start from one.
    #[must_use]
    pub const fn staging(&self) -> u64 {
        self.write
    }

    /// Whether everything that was staged is synced.
    #[must_use]
    pub fn is_written(&self) -> bool {
        !self.in_flight && self.pending.is_empty() && self.failed.is_none()
    }

    /// The term of the entry at `index`, which may be staged or be the group's truncation mark.
    #[must_use]
    pub fn term(&self, group: GroupId, index: u64) -> Option<u64> {
        self.index.term(group, index)
    }

    /// The group's truncation mark: the entry just before its log starts. `None` for an unknown or
    /// removed group.
    #[must_use]
    pub fn mark(&self, group: GroupId) -> Option<Mark> {
        self.index.mark(group)
    }

    /// The index of the group's last entry, including staged ones. Without entries, the index of
    /// its truncation mark.
    #[must_use]
    pub fn last_index(&self, group: GroupId) -> Option<u64> {
        self.index.last(group)
    }

    /// The places of the synced entries in a range: at least one, then as many as fit in
    /// `max_bytes`.
    ///
    /// # Errors
    /// `LogTruncated` if the range starts at or before the group's mark.
    pub fn locate(
        &self,
        group: GroupId,
        range: std::ops::Range<u64>,
        max_bytes: u64,
    ) -> Result<Vec<Located>> {
        if self.index.mark(group).is_some_and(|mark| range.start <= mark.index) {
            return Err(Error::LogTruncated { group: group.0, index: range.start });
        }
        let mut bytes = 0;
        let fits = |located: &Located| {
            let first = bytes == 0;
            bytes += u64::from(located.place.len);
            self.is_synced(located.place) && (first || bytes <= max_bytes)
        };
        let synced = |located: Located| match self.old_place(located.place) {
            Some(place) => Located { place, ..located },
            None => located,
        };
        Ok(self.index.entries(group, range).map(synced).take_while(fits).collect())
    }

    /// The old place of an entry that is being rewritten.
    fn old_place(&self, place: Place) -> Option<Place> {
        self.moved.get(&(place.segment, place.offset)).copied()
    }

    fn is_synced(&self, place: Place) -> bool {
        let at = Position { segment: place.segment, offset: u64::from(place.offset) };
        at < self.stats.synced
    }

    /// Returns the file and checksum seed needed to read an entry, or `None` if its segment was
    /// released.
    #[must_use]
    pub fn source(&self, located: Located) -> Option<Source> {
        let Located { index, place, .. } = located;
        let at = self.chain.binary_search_by_key(&place.segment, |it| it.incarnation).ok()?;
        let file = self.chain[at].file;
        Some(Source { index, file, place, seed: seed(place.segment, self.salt) })
    }

    fn active(&self) -> &Segment {
        self.chain.back().expect("there is always a segment being written")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.chain.back_mut().expect("there is always a segment being written")
    }
}

impl Segment {
    /// The bytes left for records in this segment. Reserves space for a final head record, and for
    /// a leading one if `with_head` is true.
    fn left(&self, with_head: bool) -> u64 {
        let heads = if with_head { 2 * HEAD_BYTES } else { HEAD_BYTES };
        self.file_bytes.saturating_sub(self.end + heads)
    }
}

impl fmt::Debug for LogCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogCore").field("stats", &self.stats()).finish_non_exhaustive()
    }
}
