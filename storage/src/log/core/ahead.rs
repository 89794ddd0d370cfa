//! Fills the next segment with zeros while the current one is being written.
//!
//! The first write to preallocated space makes the file system update its journal, which delays all
//! concurrent syncs. So the next segment is filled with zeros in advance, in pieces, in parallel
//! with the log's writes. Filling starts when an eighth of the current segment is full, so a nearly
//! idle log skips it. So does a log with large writes, as in a restore: the zeros would double its
//! bytes, and save only a few updates of the journal.
//!
//! # Invariants
//! - A segment that is being filled is not a spare one, so zeros never overwrite records.
//! - Only segments without needed records are filled, and never their headers. A crash may leave
//!   any part of a write, and a segment that has records but no header is refused as damaged.

use crate::log::core::{DiskOp, LogCore, Spare};
use crate::log::format::HEADER_BYTES;

/// Bytes of zeros per write. A sync of the log waits for at most one such write.
const PIECE_BYTES: u64 = 1 << 20;
/// The next segment is filled once this fraction (one eighth) of the current one is full.
const BEGUN: u64 = 8;
/// Nothing is filled while the writes have at least this many bytes on average.
const LARGE_WRITE_BYTES: u64 = 128 << 10;

/// A piece of the next segment to fill with zeros, in parallel with the log's writes.
#[derive(Debug)]
pub struct Fill {
    spare: Spare,
    offset: u64,
    bytes: u64,
}

impl Fill {
    /// The operations, in order.
    #[must_use]
    pub fn ops(&self) -> [DiskOp; 2] {
        let (file, offset, data) = (self.spare.file, self.offset, vec![0; self.bytes as usize]);
        [DiskOp::Write { file, offset, data }, DiskOp::Sync { file }]
    }
}

impl LogCore {
    /// Whether [`LogCore::fill`] would return a piece.
    #[must_use]
    pub fn wants_filling(&self) -> bool {
        // Fill a spare segment only if a second one stays available for records.
        let next = self.spares.last().filter(|_| self.spares.len() > 1 && !self.is_filling);
        let active = self.active();
        self.failed.is_none()
            && self.needs_zeros()
            && active.end - HEADER_BYTES > active.file_bytes / BEGUN
            && next.is_some_and(|next| next.zeroed < self.options.segment_bytes)
    }

    /// Whether the writes are small enough to gain from zeros ahead of them.
    pub(super) const fn needs_zeros(&self) -> bool {
        self.usual_write_bytes < LARGE_WRITE_BYTES
    }

    /// The next piece to fill, if there is one and none is in flight.
    pub fn fill(&mut self) -> Option<Fill> {
        let spare = self.wants_filling().then(|| self.spares.pop())??;
        self.is_filling = true;
        let offset = spare.zeroed.max(HEADER_BYTES);
        let bytes = PIECE_BYTES.min(self.options.segment_bytes - offset);
        Some(Fill { spare, offset, bytes })
    }

    /// Call this when a fill has ended. If it failed, the segment is used without further filling,
    /// and later writes report any disk error.
    pub fn filled(&mut self, fill: Fill, is_written: bool) {
        let Fill { mut spare, offset, bytes } = fill;
        spare.zeroed = if is_written { offset + bytes } else { self.options.segment_bytes };
        self.is_filling = false;
        self.spares.push(spare);
    }

    /// The number of spare segments, including one that is being filled.
    pub(super) fn spare_count(&self) -> usize {
        self.spares.len() + usize::from(self.is_filling)
    }
}
