//! Turns staged data into writes, and handles their results.

use std::mem;

use crate::error::Error;
use crate::log::core::room::{SMALL_RECORD_BYTES, Shortage};
use crate::log::core::write::WriteKind;
use crate::log::core::{DiskOp, LogCore, SegmentFile, Spare, Write};
use crate::log::format::{Head, PAGE_BYTES, record_bytes, seed};
use crate::log::read::{Source, read_within};
use crate::log::{LogEntry, Position};
use crate::machine::GroupId;

/// A segment that was not zeroed in advance is zeroed ahead of small writes, in steps of this size.
/// Steps are large, because the first write to preallocated space makes a sync 50% slower.
const ZERO_AHEAD_BYTES: u64 = 1 << 20;
/// Maximum bytes of small records (hard states, marks and tombstones) that one write copies out of
/// old segments.
const REWRITE_BYTES: u64 = 256 << 10;
/// Maximum bytes of entries that one write copies out of the oldest segment.
const REWRITE_ENTRIES_BYTES: u64 = 4 << 20;
/// Maximum disk reads to fetch the entries that one write copies. An uncached read takes 0.1 to 1
/// ms, and the log syncs nothing meanwhile.
const REWRITE_READS: usize = 256;

impl LogCore {
    /// The next write: a new spare segment if one is missing, otherwise everything that is staged.
    /// `None` if there is nothing to do, a write is in flight, or the log has failed.
    pub fn flush(&mut self) -> Option<Write> {
        if self.in_flight || self.failed.is_some() {
            return None;
        }
        let write = self.make_spare().or_else(|| self.write_pending())?;
        self.in_flight = true;
        Some(write)
    }

    /// Like [`LogCore::flush`], but always writes a head, which records that everything before it
    /// is synced. `None` also if there is no room for it.
    pub fn flush_mark(&mut self) -> Option<Write> {
        self.stage_head();
        self.flush()
    }

    /// Stages a head without records, if the log is idle and has space for it.
    fn stage_head(&mut self) {
        if !self.in_flight && self.pending.is_empty() && self.active().left(true) > 0 {
            self.begin_part(None);
        }
    }

    fn make_spare(&mut self) -> Option<Write> {
        let wanted = self.spare_count() < self.options.spare_segments;
        if !wanted || self.is_disk_full() && !self.retries_spare || !self.may_grow() {
            return None;
        }
        let file = SegmentFile(self.next_file);
        let create = DiskOp::Create { file, len: self.options.segment_bytes };
        Some(Write {
            kind: WriteKind::Spare(file),
            ops: vec![create, DiskOp::Sync { file }, DiskOp::SyncDir],
        })
    }

    fn write_pending(&mut self) -> Option<Write> {
        self.rewrite_ahead();
        if !self.unfit.is_empty() && self.is_short() {
            // Force a write, which deletes the `unfit` files. They count against the size limit
            // until then, and a full log may get no more batches.
            self.stage_head();
        }
        if self.pending.is_empty() {
            return None;
        }
        let parts = mem::take(&mut self.pending);
        let head = Head {
            synced: self.stats.synced,
            first_needed: self.chain.front().map_or(0, |segment| segment.incarnation),
            len: 0,
        };
        let mut ops = Vec::with_capacity(parts.len() * 4);
        self.in_flight_bytes = parts.iter().map(|part| part.buffer.len() as u64).sum();
        self.usual_write_bytes = (7 * self.usual_write_bytes + self.in_flight_bytes) / 8;
        for part in parts {
            let zeroed = self.zero_ahead(part.segment, part.end());
            let seed = seed(part.segment, self.salt);
            part.into_ops(head, seed, zeroed, &mut ops);
        }
        ops.extend(self.unfit.drain(..).map(|(file, _)| DiskOp::Remove { file }));
        let active = self.active();
        let kind = WriteKind::Batches {
            number: self.write,
            end: Position { segment: active.incarnation, offset: active.end },
            records: mem::take(&mut self.pending_records),
        };
        self.write += 1;
        self.index.live.write = self.write;
        Some(Write { kind, ops })
    }

    /// Returns the offset up to which a write that ends at `end` must be padded with zeros.
    fn zero_ahead(&mut self, incarnation: u64, end: u64) -> u64 {
        let step = if self.needs_zeros() { ZERO_AHEAD_BYTES } else { PAGE_BYTES };
        let Some(segment) = self.chain.iter_mut().rfind(|it| it.incarnation == incarnation) else {
            return end;
        };
        let page = end.next_multiple_of(PAGE_BYTES);
        if page <= segment.zeroed {
            return page;
        }
        segment.zeroed = end.next_multiple_of(step).min(segment.file_bytes);
        segment.zeroed
    }

    /// Rewrites small records if nothing else keeps the oldest segments from being released.
    fn rewrite_ahead(&mut self) {
        if self.pending.is_empty() && !self.is_short() {
            // Space is not short, so copy the records with the next batch instead of starting a
            // write for them.
            return;
        }
        let mut budget = REWRITE_BYTES;
        for at in 0..self.chain.len() - 1 {
            let segment = self.chain[at].incarnation;
            if segment >= self.pending.first().map_or(u64::MAX, |part| part.segment) {
                return;
            }
            let Some(small) = self.index.live.small_only(segment) else {
                // This segment also has entries that are needed: see `stranded`.
                return;
            };
            if small > 0 && !self.wants_rewriting() {
                return;
            }
            let room = self.room(SMALL_RECORD_BYTES);
            let records = self.index.small_records(segment, budget.min(room));
            for record in &records {
                self.place(record);
                budget -= record_bytes(record);
            }
            self.stats.rewritten += records.len() as u64;
            if self.index.live.small_only(segment) != Some(0) {
                return;
            }
        }
    }

    /// The entries to rewrite with the next write, because they keep the oldest segment from being
    /// released. The list is empty unless they are few, or the log is running out of space and much
    /// of it is not needed. It is also empty while a write is in flight.
    #[must_use]
    pub fn stranded(&self) -> Vec<(GroupId, Source)> {
        let oldest = self.chain.front().map_or(0, |segment| segment.incarnation);
        let is_unsynced = self.pending.first().is_some_and(|part| part.segment == oldest);
        let are_moving = !self.moved.is_empty();
        if self.in_flight || self.failed.is_some() || is_unsynced || are_moving {
            return Vec::new();
        }
        let bytes = self.stranded_bytes();
        if bytes == 0 || !self.fits_again(bytes) {
            return Vec::new();
        }
        let max = REWRITE_ENTRIES_BYTES.min(self.options.pending_bytes / 2);
        let found = self.index.entries_in(oldest, max).into_iter();
        let mut found: Vec<_> =
            found.filter_map(|(group, at)| Some((group, self.source(at)?))).collect();
        found.truncate(read_within(&found, REWRITE_READS, REWRITE_ENTRIES_BYTES));
        found
    }

    /// Stages the entries that [`LogCore::stranded`] listed, to write them again. Skips those that
    /// were dropped meanwhile.
    pub fn rewrite(&mut self, stranded: &[(GroupId, Source)], entries: &[LogEntry]) {
        if self.in_flight {
            return;
        }
        for ((group, source), entry) in stranded.iter().zip(entries) {
            let len = u64::from(source.place.len);
            if len + self.index.live.small_bytes() > self.room(self.options.record_bytes_max()) {
                return;
            }
            if self.index.is_at(*group, source.index, source.place) {
                self.append_copy(*group, source.place, entry);
                self.stats.rewritten += 1;
            }
        }
    }

    /// Call this if reading the entries from [`LogCore::stranded`] failed. Corruption stops the
    /// log, because synced data is lost. After other errors, the driver can try again.
    pub fn unreadable(&mut self, error: &Error) {
        if matches!(error, Error::Corruption { .. }) {
            self.failed = Some(error.to_string());
        }
    }

    /// Call this when all operations of a write have succeeded.
    pub fn completed(&mut self, write: Write) {
        self.in_flight = false;
        match write.kind {
            WriteKind::Spare(file) => {
                self.next_file += 1;
                self.spares.push(Spare { file, zeroed: 0 });
                self.end_shortage();
            }
            WriteKind::Batches { number, end, records } => {
                self.in_flight_bytes = 0;
                self.moved.clear();
                self.stats.synced = end;
                self.stats.writes += 1;
                self.stats.records += records;
                self.release(number);
            }
        }
        for op in write.ops {
            match op {
                DiskOp::Sync { .. } => self.stats.syncs += 1,
                DiskOp::Write { data, .. } => self.keep_buffer(data),
                DiskOp::Create { .. } | DiskOp::SyncDir | DiskOp::Remove { .. } => {}
            }
        }
    }

    /// Call this when an operation of a write has failed. The log stops, unless the write only
    /// created a spare segment, which can be retried.
    pub fn failed(&mut self, write: &Write, error: &Error) {
        self.in_flight = false;
        self.retries_spare = false;
        let stops = match write.kind {
            WriteKind::Spare(_) => &mut self.no_room,
            _ => &mut self.failed,
        };
        *stops = Some(error.to_string());
    }

    /// Call this when a segment was created or released.
    fn end_shortage(&mut self) {
        self.no_room = None;
        self.shortage = Shortage::None;
    }

    fn keep_buffer(&mut self, mut buffer: Vec<u8>) {
        // Keep up to two buffers for reuse, but not tiny ones (segment headers) or huge ones.
        if self.buffers.len() < 2 && (8192..4 << 20).contains(&buffer.capacity()) {
            buffer.clear();
            self.buffers.push(buffer);
        }
    }

    /// Releases the oldest segments in which nothing is needed after this completed write.
    pub(super) fn release(&mut self, completed: u64) {
        while self.chain.len() > 1
            && let Some(oldest) = self.chain.front().copied()
            && self.index.live.is_released(oldest.incarnation, completed)
            && oldest.incarnation < self.stats.synced.segment
        {
            self.chain.pop_front();
            self.index.live.forget(oldest.incarnation);
            self.end_shortage();
            // Delete the file instead of reusing it if the log has grown into the space that is
            // reserved for opening it.
            let files_max = self.options.budget_bytes - self.options.segment_bytes;
            let is_reserve = self.file_bytes() + oldest.file_bytes > files_max;
            if oldest.file_bytes == self.options.segment_bytes && !is_reserve {
                self.spares.push(Spare { file: oldest.file, zeroed: oldest.zeroed });
            } else {
                self.unfit.push((oldest.file, oldest.file_bytes));
            }
        }
    }
}
