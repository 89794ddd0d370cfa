//! Reads one segment and finds the end of its records.

use crate::error::{Error, Result};
use crate::log::Position;
use crate::log::core::SegmentFile;
use crate::log::files::Files;
use crate::log::format::{Body, DecodeError, HEADER_BYTES, Head, Header, decode, find_head, seed};
use crate::mutation::{Mutation, planted};

/// The content of a segment.
#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The bytes of the segment's complete records.
    pub(super) bytes: Vec<u8>,
    /// The end of the records in the file.
    pub(super) end: u64,
    /// The head of the last write.
    pub(super) last_head: Option<Head>,
    /// Whether the last write is incomplete.
    pub(super) torn: bool,
}

/// Reads a segment: up to `end` if the next segment's header gives one, otherwise as far as there
/// are valid records.
///
/// # Errors
/// `Corruption` for an invalid record in the synced part: before `end`, or before a synced position
/// that a head record stores.
pub(super) fn scan(
    files: &Files,
    file: SegmentFile,
    header: &Header,
    end: Option<u64>,
) -> Result<Scan> {
    let corrupt = |offset: u64, what: &str| Error::corruption(file.to_string(), offset, what);
    let limit = end.unwrap_or(header.file_bytes);
    if limit < HEADER_BYTES || limit > header.file_bytes || limit > files.len(file)? {
        return Err(corrupt(limit, "the segment is too short"));
    }
    let mut bytes = files.read(file, HEADER_BYTES, (limit - HEADER_BYTES) as usize)?;
    let seed = seed(header.incarnation, header.salt);
    let (mut at, mut last_head, mut write_end) = (0, None, 0);
    while at < bytes.len() {
        match decode(&bytes[at..], seed) {
            Ok(frame) => {
                if let Body::Head(head) = frame.body {
                    last_head = Some(head);
                    write_end = (at as u64).saturating_add(head.len);
                }
                at += frame.len;
            }
            Err(DecodeError::Unwritten) => break,
            Err(DecodeError::Malformed(what)) => {
                return Err(corrupt(HEADER_BYTES + at as u64, what));
            }
        }
    }
    let found_end = HEADER_BYTES + at as u64;
    let synced_once = match end {
        Some(end) => found_end != end,
        None => is_below_synced(
            &bytes,
            at,
            seed,
            Position { segment: header.incarnation, offset: found_end },
        ),
    };
    if synced_once && !(end.is_none() && planted(Mutation::DamageIsTheEnd)) {
        return Err(corrupt(found_end, "a record has changed since it was synced"));
    }
    bytes.truncate(at);
    Ok(Scan { bytes, end: found_end, last_head, torn: write_end > at as u64 })
}

/// Whether a later head record shows that the log was synced beyond `end`. If so, the invalid bytes
/// at `end` are corruption and not a torn tail.
fn is_below_synced(bytes: &[u8], mut at: usize, seed: u32, end: Position) -> bool {
    while let Some((found, head)) = find_head(bytes, at, seed) {
        if head.synced > end {
            return true;
        }
        at = found + 1;
    }
    false
}
