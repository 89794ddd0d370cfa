//! Decodes and checks the frames of a snapshot on the receiver.

use bytes::Bytes;

use super::{CHUNK, FORMAT, SnapshotFooter, SnapshotHeader, SnapshotPosition, StoredPair};
use crate::error::{Error, Result};
use crate::key::EngineKey;
use crate::partition::cursor::{self, Cursor};

/// Checks the frames of a snapshot as they arrive. Each one must be complete, belong to this
/// snapshot, and be the next one. Its keys must be in ascending order and belong to the partition.
pub struct SnapshotReader {
    header: SnapshotHeader,
    position: SnapshotPosition,
}

impl SnapshotReader {
    /// Creates a reader from a snapshot's header frame.
    ///
    /// # Errors
    /// `Error::Corruption` if the header is invalid; `Error::Version` if it is newer than this
    /// code.
    pub fn new(header: &Bytes) -> Result<Self> {
        SnapshotHeader::decode(header).map(Self::with_header)
    }

    pub(super) fn with_header(header: SnapshotHeader) -> Self {
        Self { header, position: SnapshotPosition::default() }
    }

    /// The header of the snapshot.
    #[must_use]
    pub const fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// How far the snapshot has been read, so that its sender can resume it.
    #[must_use]
    pub const fn position(&self) -> &SnapshotPosition {
        &self.position
    }

    /// Decodes the next chunk, and returns its key-value pairs.
    ///
    /// # Errors
    /// `Error::Corruption` if the frame is invalid or out of order; `Error::Version` if it is newer
    /// than this code.
    pub fn chunk(&mut self, frame: &Bytes) -> Result<Vec<StoredPair>> {
        let place = self.place(&format!("chunk {}", self.position.chunks));
        let mut cursor = cursor::open(&self.header.id.to_be_bytes(), frame, FORMAT, &place)?;
        let pairs = parse_chunk(&mut cursor, self.position.chunks)
            .filter(|_| cursor.is_empty())
            .ok_or_else(|| Error::corruption(&*place, 0, "not this chunk"))?;
        let mut last = self.position.last_key.clone();
        let ranges = self.header.ranges();
        for (key, _) in &pairs {
            let is_in_range =
                EngineKey::decode(key).is_ok() && ranges.iter().any(|it| it.contains(key));
            if !is_in_range || last.as_ref().is_some_and(|last| last >= key) {
                return Err(Error::corruption(place, 0, "a key out of range or order"));
            }
            last = Some(key.clone());
        }
        self.position.chunks += 1;
        self.position.pairs += pairs.len() as u64;
        self.position.last_key = last;
        Ok(pairs)
    }

    /// Checks the footer frame against the chunks that were read, and returns the header and the
    /// footer.
    ///
    /// # Errors
    /// `Error::Corruption` if the frame is not the footer for the chunks that were read;
    /// `Error::Version` if it is newer than this code.
    pub fn finish(self, frame: &Bytes) -> Result<(SnapshotHeader, SnapshotFooter)> {
        let place = self.place("footer");
        let mut cursor = cursor::open(&self.header.id.to_be_bytes(), frame, FORMAT, &place)?;
        let footer = SnapshotFooter::parse(&mut cursor).filter(|footer| {
            cursor.is_empty()
                && (footer.chunks, footer.pairs) == (self.position.chunks, self.position.pairs)
                && footer.end_index >= self.header.mark.index
        });
        match footer {
            Some(footer) => Ok((self.header, footer)),
            None => Err(Error::corruption(place, 0, "the footer does not match the snapshot")),
        }
    }

    fn place(&self, part: &str) -> String {
        format!("snapshot {} of group {}, {part}", self.header.id, self.header.group.0)
    }
}

fn parse_chunk(cursor: &mut Cursor, number: u32) -> Option<Vec<StoredPair>> {
    if cursor.u8()? != CHUNK || cursor.u32()? != number {
        return None;
    }
    let count = cursor.u32()?.try_into().ok()?;
    // Each pair takes at least 8 bytes (two lengths). Reject a count that cannot fit in the
    // remaining bytes before allocating memory for it.
    if count == 0 || cursor.len() / 8 < count {
        return None;
    }
    let mut pairs = Vec::with_capacity(count);
    for _ in 0..count {
        pairs.push((cursor.long()?, cursor.long()?));
    }
    Some(pairs)
}
