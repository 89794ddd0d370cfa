//! The writes that the core requests, and the disk operations in them.

use std::fmt;

use crate::log::Position;
use crate::log::format::{HEAD_BYTES, Head, Header, encode_head};

/// The file of a segment. It keeps its number when it is reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentFile(pub u32);

impl SegmentFile {
    /// Parses a file name. Returns `None` if it is not that of a segment.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let digits = name.strip_suffix(".log")?;
        let file = Self(digits.parse().ok()?);
        (file.to_string() == name).then_some(file)
    }
}

impl fmt::Display for SegmentFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08}.log", self.0)
    }
}

/// One operation on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Create a file with a length, and reserve its space.
    Create {
        /// The segment file to create.
        file: SegmentFile,
        /// Its length in bytes.
        len: u64,
    },
    /// Write at an offset.
    Write {
        /// The segment file to write to.
        file: SegmentFile,
        /// The offset in bytes.
        offset: u64,
        /// The bytes to write.
        data: Vec<u8>,
    },
    /// Make the content of a file durable.
    Sync {
        /// The segment file to sync.
        file: SegmentFile,
    },
    /// Make file names durable.
    SyncDir,
    /// Remove a file.
    Remove {
        /// The segment file to remove.
        file: SegmentFile,
    },
}

/// A write for the driver. It must run the operations in order, each one after the previous one has
/// succeeded, and none after a failure. Then it must call
/// [`LogCore::completed`](super::LogCore::completed) or
/// [`LogCore::failed`](super::LogCore::failed).
#[derive(Debug)]
pub struct Write {
    pub(super) kind: WriteKind,
    /// The disk operations, in the order in which they must run.
    pub ops: Vec<DiskOp>,
}

impl Write {
    /// The number of the write, if it contains batches. Once it is completed, all batches are
    /// durable that were staged while [`LogCore::staging`](super::LogCore::staging) returned this
    /// number.
    #[must_use]
    pub const fn number(&self) -> Option<u64> {
        match self.kind {
            WriteKind::Batches { number, .. } => Some(number),
            WriteKind::Spare(_) => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum WriteKind {
    /// Makes a spare segment.
    Spare(SegmentFile),
    /// Writes batches.
    Batches { number: u64, end: Position, records: u64 },
}

/// Staged data for one segment.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) segment: u64,
    pub(super) file: SegmentFile,
    /// The offset of the buffer's first byte.
    pub(super) start: u64,
    /// The header to write first, if the segment starts with this part.
    pub(super) header: Option<Header>,
    /// Space for the head, then records.
    pub(super) buffer: Vec<u8>,
}

impl Part {
    pub(super) fn end(&self) -> u64 {
        self.start + self.buffer.len() as u64
    }

    /// Completes the head, pads the data with zeros up to `padded_end`, and adds the operations to
    /// `ops`.
    pub(super) fn into_ops(self, head: Head, seed: u32, padded_end: u64, ops: &mut Vec<DiskOp>) {
        let Self { file, start, header, mut buffer, .. } = self;
        if let Some(header) = header {
            ops.push(DiskOp::Write { file, offset: 0, data: header.encode() });
            ops.push(DiskOp::Sync { file });
        }
        let mut bytes = Vec::with_capacity(HEAD_BYTES as usize);
        encode_head(&mut bytes, seed, &Head { len: buffer.len() as u64, ..head });
        buffer[..bytes.len()].copy_from_slice(&bytes);
        // Pad with zeros to a page boundary, because the kernel would have to read a partly written
        // page first.
        buffer.resize((padded_end - start) as usize, 0);
        ops.push(DiskOp::Write { file, offset: start, data: buffer });
        ops.push(DiskOp::Sync { file });
    }
}
