//! How much space the log has, and which records may use it.
//!
//! Free space is what is certain to fit: the rest of the current segment, and the spare segments.
//! At each change of segment, up to the size of the largest record may stay unused, so this is
//! subtracted. Segments that are not created yet do not count, because the disk may refuse them.
//!
//! The last part of the space is reserved for records that free space. As the log fills up, it
//! first refuses entries, then hard states and empty entries. It accepts truncations, tombstones
//! and resets of known groups ([`LogCore::releases`]) until only the space is left that rewriting
//! all small records would take.
//!
//! # Why a full log does not stay full
//! A segment is released once nothing in it is needed, the oldest first. Two kinds of records can
//! keep it:
//! - Entries that will be truncated soon. Space is reserved for the truncation, and it may overtake
//!   all waiting records ([`LogQueue`](crate::log::LogQueue)).
//! - Small records, and entries that nobody can truncate for now (not committed, or of a replica
//!   that stopped). They are rewritten. The space that is refused to new entries is enough to
//!   rewrite three eighths of a segment, even if this starts only when the log is full. For more
//!   than that, the segment that is reserved for opening the log is used.

use crate::error::{Error, Result};
use crate::log::core::{LogCore, Pressure};
use crate::log::format::{HEAD_BYTES, HEADER_BYTES, record_bytes, seed};
use crate::log::scrub::Sealed;
use crate::log::{LogOptions, LogStats, Record};
use crate::mutation::{Mutation, planted};

/// Entries that fill at most `1 / FEW` of the oldest segment are copied out of it even if the log
/// has enough space.
const FEW: u64 = 64;
/// Maximum bytes of a small record: a hard state, a mark, a tombstone or an empty entry.
pub(super) const SMALL_RECORD_BYTES: u64 = 41;

/// Whether the log has run out of space since it last created or released a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shortage {
    None,
    Full,
    /// The log is full, and has already asked its groups to truncate it to half.
    StillFull,
}

impl LogOptions {
    /// Checks that the options are valid together.
    ///
    /// # Errors
    /// `LogMisuse`, with the invalid option.
    pub fn validate(&self) -> Result<()> {
        let segment = self.segment_bytes;
        let wrong = if !(16 << 10..=1 << 30).contains(&segment) || !segment.is_multiple_of(4096) {
            "segment_bytes must be a multiple of 4 KiB, from 16 KiB to 1 GiB"
        } else if self.budget_bytes / segment < 4 {
            "budget_bytes must be at least four segments"
        } else if self.pending_bytes > segment / 2 || self.pending_bytes < 4096 {
            "pending_bytes must be from 4 KiB to half a segment"
        } else if self.pending_batches == 0 || self.spare_segments == 0 {
            "pending_batches and spare_segments must be at least 1"
        } else {
            return Ok(());
        };
        Err(Error::LogMisuse(wrong.to_owned()))
    }

    /// Bytes of records that fit in a segment.
    pub(crate) const fn capacity(&self) -> u64 {
        self.segment_bytes - HEADER_BYTES - 2 * HEAD_BYTES
    }

    /// Maximum number of segments while the log is open. Opening it may need one more.
    pub(crate) const fn segments_max(&self) -> usize {
        (self.budget_bytes / self.segment_bytes) as usize - 1
    }

    /// Maximum size of a record, in bytes.
    pub(crate) const fn record_bytes_max(&self) -> u64 {
        self.capacity() / 4
    }
}

impl LogCore {
    /// Size of a batch in the log, in bytes.
    #[must_use]
    pub fn weight(batch: &[Record]) -> u64 {
        batch.iter().map(record_bytes).sum()
    }

    /// Splits records into batches that the log accepts, in order. A crash between two of them
    /// leaves a prefix of the records, like a crash in the middle of a write.
    #[must_use]
    pub fn in_pieces(records: Vec<Record>, bytes_max: u64) -> Vec<Vec<Record>> {
        if Self::weight(&records) <= bytes_max {
            return vec![records];
        }
        let (mut pieces, mut piece, mut bytes) = (Vec::new(), Vec::new(), 0);
        for record in records {
            let weight = Self::weight(std::slice::from_ref(&record));
            if bytes + weight > bytes_max && !piece.is_empty() {
                pieces.push(std::mem::take(&mut piece));
                bytes = 0;
            }
            bytes += weight;
            piece.push(record);
        }
        pieces.push(piece);
        pieces
    }

    /// Whether a record drops others and so releases segments. The reset of a new group does not.
    #[must_use]
    pub fn releases(&self, record: &Record) -> bool {
        match record {
            Record::Truncate { .. } | Record::Tombstone { .. } => true,
            Record::Reset { group, .. } => self.index.mark(*group).is_some(),
            Record::Entry { .. } | Record::HardState { .. } | Record::Added { .. } => false,
        }
    }

    /// Whether a host may accept more entries. Turns false before the log is full, because a
    /// refused entry blocks all later records, including the votes and snapshot requests that may
    /// be needed to truncate the log.
    ///
    /// The margin is a quarter of a segment, so the log may still refuse a larger turn. Poll this
    /// while it returns false: each call makes the next flush try again to create a missing
    /// segment.
    pub fn accepts_entries(&mut self) -> bool {
        if !self.is_short() || self.is_filling || planted(Mutation::SnapshotBlocked) {
            return true;
        }
        let kept = self.index.live.small_bytes() + self.rewrite_reservation();
        let accepts = kept + self.options.capacity() / 4 * 3 <= self.room(SMALL_RECORD_BYTES);
        if !accepts {
            self.begin_shortage();
        }
        accepts
    }

    fn begin_shortage(&mut self) {
        self.shortage = self.shortage.max(Shortage::Full);
        self.retries_spare = true;
    }

    /// Whether the last attempt to create a segment failed, usually because the disk is full.
    pub(in crate::log) const fn is_disk_full(&self) -> bool {
        self.no_room.is_some()
    }

    /// Bytes that new records must leave free for copying entries out of the oldest segment. Zero
    /// if the copies do not fit while a spare segment remains: they then need the reserve segment,
    /// which is created only after new records have used up the spares.
    fn rewrite_reservation(&self) -> u64 {
        let bytes = self.stranded_bytes();
        if self.spare_count() == 0 || self.fits_again(bytes) { bytes } else { 0 }
    }

    /// Checks whether a batch can be staged now.
    pub(super) fn admit(&mut self, batch: &[Record]) -> Result<()> {
        let (bytes, largest) = self.measure(batch)?;
        let keep = batch.iter().map(|record| match record {
            record if self.releases(record) => 0,
            // Small records may use more of the reserve. They include a new leader's empty entry,
            // which would block the votes of other groups if it were refused.
            record if record_bytes(record) <= SMALL_RECORD_BYTES => self.options.capacity() / 4,
            _ => self.options.capacity() / 2,
        });
        let keep = keep.max().unwrap_or_default();
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let waiting = self.waiting_bytes();
        if waiting + bytes > self.options.pending_bytes {
            return Err(Error::LogBusy(format!("{waiting} bytes are waiting to be written")));
        }
        // Entries that are being moved get their space before new entries do.
        let moving = if keep > 0 { self.rewrite_reservation() } else { 0 };
        let kept = self.index.live.small_bytes() + keep + moving;
        if bytes + kept > self.room(largest) {
            return Err(self.full());
        }
        Ok(())
    }

    /// Size of a batch and of its largest record. Fails if the log can never accept them.
    fn measure(&self, batch: &[Record]) -> Result<(u64, u64)> {
        let largest = batch.iter().map(record_bytes).max().unwrap_or_default();
        let bytes = Self::weight(batch);
        if largest > self.options.record_bytes_max() || bytes > self.options.pending_bytes {
            let message =
                format!("it is too large: {bytes} bytes, and {largest} in its largest record");
            return Err(Error::LogMisuse(message));
        }
        Ok((bytes, largest))
    }

    /// Returns the error for a batch that does not fit: `LogBusy` if a segment is being prepared,
    /// otherwise `LogFull`.
    fn full(&mut self) -> Error {
        if let Some(message) = self.no_room.clone() {
            self.begin_shortage();
            return Error::LogFull(format!("cannot create a segment: {message}"));
        }
        let is_one_made = self.spare_count() < self.options.spare_segments && self.may_grow();
        if is_one_made || self.is_filling {
            return Error::LogBusy("a segment is being created".to_owned());
        }
        self.begin_shortage();
        let LogStats { file_bytes, live_bytes, .. } = self.stats();
        Error::LogFull(format!("{live_bytes} of its {file_bytes} bytes are still needed"))
    }

    /// Bytes of records that are certain to fit, if none is larger than `largest`.
    pub(super) fn room(&self, largest: u64) -> u64 {
        let active = self.active().left(self.pending.is_empty());
        let spare = self.options.capacity().saturating_sub(largest);
        active + self.spares.len() as u64 * spare
    }

    fn waiting_bytes(&self) -> u64 {
        let pending: u64 = self.pending.iter().map(|part| part.buffer.len() as u64).sum();
        pending + self.in_flight_bytes
    }

    /// Whether spare segments are missing and cannot be created.
    pub(super) fn is_short(&self) -> bool {
        self.spare_count() < self.options.spare_segments
            && (!self.may_grow() || self.is_disk_full())
    }

    /// Whether the size limit allows another segment, besides the one that opening the log may
    /// need.
    pub(super) fn may_grow(&self) -> bool {
        let segments = if self.needs_reserve() { 1 } else { 2 };
        self.file_bytes() + segments * self.options.segment_bytes <= self.options.budget_bytes
    }

    /// Whether the log must use the segment reserved for opening it, because the entries to copy
    /// out of the oldest segment fit nowhere else.
    fn needs_reserve(&self) -> bool {
        self.spare_count() == 0
            && self.is_much_unneeded()
            && !self.fits_again(self.oldest_entry_bytes())
    }

    /// Whether the log has space to copy `bytes` of old entries. Space must remain for all small
    /// records, plus an eighth of a segment for truncations.
    pub(super) fn fits_again(&self, bytes: u64) -> bool {
        let small = self.index.live.small_bytes();
        bytes + small + self.options.capacity() / 8 <= self.room(self.options.record_bytes_max())
    }

    /// Bytes of needed entries in the oldest segment, if it is not the current one.
    fn oldest_entry_bytes(&self) -> u64 {
        let oldest = self.chain.front().filter(|_| self.chain.len() > 1);
        oldest.map_or(0, |oldest| self.index.live.entry_bytes_in(oldest.incarnation))
    }

    /// Whether the needed records would fill at most three quarters of the full segments, so that
    /// copying them frees space.
    fn is_much_unneeded(&self) -> bool {
        let live = &self.index.live;
        let sealed = (self.chain.len() as u64 - 1) * self.options.capacity();
        live.small_bytes() + live.entry_bytes() <= sealed / 4 * 3
    }

    pub(super) fn file_bytes(&self) -> u64 {
        let chain: u64 = self.chain.iter().map(|segment| segment.file_bytes).sum();
        let unfit: u64 = self.unfit.iter().map(|(_, bytes)| bytes).sum();
        chain + unfit + self.spare_count() as u64 * self.options.segment_bytes
    }

    /// Whether to copy small records out of old segments that hold nothing else of use. True if all
    /// small records fit in half a segment, or if space is short and much of the log is obsolete.
    pub(super) fn wants_rewriting(&self) -> bool {
        self.index.live.small_bytes() <= self.options.capacity() / 2
            || self.is_short() && self.is_much_unneeded()
    }

    /// Bytes of entries to copy so that the oldest segment can be released, or zero if copying is
    /// not worthwhile. A few entries are copied once three segments are in use, which speeds up the
    /// next start. More are copied only if space is short and much of the log is obsolete.
    pub(super) fn stranded_bytes(&self) -> u64 {
        let bytes = self.oldest_entry_bytes();
        let are_few = self.chain.len() > 2 && bytes <= self.options.capacity() / FEW;
        if are_few || self.is_short() && self.is_much_unneeded() { bytes } else { 0 }
    }

    /// The groups to truncate, and how far, to reduce the log to half of its size limit. Empty if
    /// it is not larger. Followers that need the entries do not matter: they get a snapshot. If the
    /// log is full because the disk is, its current size is the limit.
    ///
    /// If the log is still full after [`LogCore::request_truncation`], it is truncated as far as
    /// possible. Its oldest segment may contain entries that cannot be truncated, and they are
    /// rewritten only once much of the log is not needed.
    #[must_use]
    pub fn pressure(&self) -> Vec<Pressure> {
        let mut used: u64 = self.chain.iter().map(|segment| segment.file_bytes).sum();
        let sealed = self.chain.len() - 1;
        let (used_max, segments) = match self.shortage {
            Shortage::StillFull => (0, sealed + 1),
            Shortage::Full if self.is_disk_full() => (used / 2, sealed),
            Shortage::Full | Shortage::None => (self.options.budget_bytes / 2, sealed),
        };
        let mut through = None;
        for segment in self.chain.iter().take(segments) {
            if used <= used_max {
                break;
            }
            used -= segment.file_bytes;
            through = Some(segment.incarnation);
        }
        let Some(through) = through else { return Vec::new() };
        let held = self.index.entries_through(through);
        held.map(|(group, truncate_to)| Pressure { group, truncate_to }).collect()
    }

    /// Returns [`LogCore::pressure`], and records that the groups are asked to truncate. Give them
    /// time for that before the next call.
    pub fn request_truncation(&mut self) -> Vec<Pressure> {
        let pressure = self.pressure();
        if self.shortage == Shortage::Full {
            self.shortage = Shortage::StillFull;
        }
        pressure
    }

    /// The first full and synced segment with this incarnation or a later one.
    pub(crate) fn sealed_from(&self, incarnation: u64) -> Option<Sealed> {
        let mut sealed =
            self.chain.iter().take_while(|it| it.incarnation < self.stats.synced.segment);
        let found = sealed.find(|it| it.incarnation >= incarnation)?;
        let seed = seed(found.incarnation, self.salt);
        Some(Sealed { incarnation: found.incarnation, file: found.file, end: found.end, seed })
    }

    /// Statistics of the log.
    #[must_use]
    pub fn stats(&self) -> LogStats {
        LogStats {
            file_bytes: self.file_bytes(),
            used_bytes: self.chain.iter().map(|segment| segment.file_bytes).sum(),
            live_bytes: self.index.live.small_bytes() + self.index.live.entry_bytes(),
            segments: self.chain.len(),
            spares: self.spare_count(),
            pending_bytes: self.waiting_bytes(),
            ..self.stats
        }
    }

    /// Whether the segments in use take more than three quarters of the budget.
    pub(in crate::log) fn is_nearly_full(&self) -> bool {
        self.stats().used_bytes > self.options.budget_bytes / 4 * 3
    }

    /// Everything before this position is synced.
    pub(crate) const fn synced(&self) -> crate::log::Position {
        self.stats.synced
    }
}
