//! Reads entries from the segments.

use std::ops::Range;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::log::LogEntry;
use crate::log::core::SegmentFile;
use crate::log::files::Files;
use crate::log::format::{Body, Frame, decode};
use crate::log::index::Place;
use crate::machine::GroupId;

/// Maximum distance in bytes between two entries that are read together.
const GAP_BYTES: u64 = 4096;
/// Maximum bytes that are read at once, unless one entry is larger.
const SPAN_BYTES: u64 = 1 << 20;
/// Maximum attempts of a read. It is retried if its entries are moved or replaced meanwhile.
const TRIES: usize = 16;

/// Where an entry is, and how to check its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// The entry's index.
    pub index: u64,
    /// The segment's file.
    pub file: SegmentFile,
    /// The segment, offset and length of the entry's record.
    pub place: Place,
    /// The seed needed to verify the record's checksum.
    pub seed: u32,
}

/// Reads the entries that `locate` returns.
///
/// Nothing is locked during the read, so a segment may be released and overwritten. Its records
/// then fail their checksums, which depend on the incarnation. So after a failure, the entries are
/// located again. They are corrupt only if they are still at the same place.
pub fn read_entries(
    files: &Files,
    group: GroupId,
    mut locate: impl FnMut() -> Result<Vec<Source>>,
) -> Result<Vec<LogEntry>> {
    let mut sources = locate()?;
    for _ in 0..TRIES {
        let of_group: Vec<_> = sources.iter().map(|source| (group, *source)).collect();
        match read_sources(files, &of_group) {
            Ok(entries) => return Ok(entries),
            Err(error) => {
                let again = locate()?;
                if again == sources {
                    return Err(error);
                }
                sources = again;
            }
        }
    }
    Err(Error::LogBusy(
        "the entries were replaced repeatedly while they were being read".to_owned(),
    ))
}

/// Reads entries of one or more groups from their places. The result may be wrong if they are moved
/// meanwhile.
///
/// # Errors
/// `Corruption`, or an error of the disk.
pub fn read_sources(files: &Files, stranded: &[(GroupId, Source)]) -> Result<Vec<LogEntry>> {
    let mut entries = Vec::with_capacity(stranded.len());
    for (near, range) in spans(stranded) {
        let Some((_, first)) = near.first() else { break };
        let len = (range.end - range.start) as usize;
        let bytes = Bytes::from(files.read(first.file, range.start, len)?);
        for (group, source) in near {
            let at = (u64::from(source.place.offset) - range.start) as usize;
            let record = bytes.slice(at.min(bytes.len())..);
            entries.push(entry(&record, *group, source)?);
        }
    }
    Ok(entries)
}

/// How many of these entries can be read with at most `reads` reads and `bytes` bytes. The first
/// read may exceed `bytes`.
pub(crate) fn read_within(stranded: &[(GroupId, Source)], reads: usize, bytes: u64) -> usize {
    let (mut count, mut read) = (0, 0);
    for (near, range) in spans(stranded).take(reads) {
        read += range.end - range.start;
        if read > bytes && count > 0 {
            break;
        }
        count += near.len();
    }
    count
}

/// Entries that are close to each other and read together, with their range in the file.
fn spans(
    sources: &[(GroupId, Source)],
) -> impl Iterator<Item = (&[(GroupId, Source)], Range<u64>)> {
    let mut rest = sources;
    std::iter::from_fn(move || {
        let start = u64::from(rest.first()?.1.place.offset);
        let (near, behind) = rest.split_at(span(rest, start));
        rest = behind;
        let end = near.last().map_or(start, |(_, last)| last.place.end());
        Some((near, start..end))
    })
}

/// The number of entries that are read together, from the first one on.
fn span(sources: &[(GroupId, Source)], start: u64) -> usize {
    let is_near = |pair: &&[(GroupId, Source)]| {
        let [(_, before), (_, after)] = pair else { return false };
        let gap = u64::from(after.place.offset).checked_sub(before.place.end());
        before.place.segment == after.place.segment
            && gap.is_some_and(|gap| gap <= GAP_BYTES)
            && after.place.end() - start <= SPAN_BYTES
    };
    1 + sources.windows(2).take_while(is_near).count()
}

fn entry(record: &Bytes, group: GroupId, source: &Source) -> Result<LogEntry> {
    if let Ok(Frame { group: of, body: Body::Entry { index, term, kind, data, .. }, len }) =
        decode(record, source.seed)
        && (of, index, len) == (group, source.index, source.place.len as usize)
    {
        return Ok(LogEntry { index, term, kind, data: record.slice_ref(data) });
    }
    let message = format!("entry {} of group {} is missing", source.index, group.0);
    Err(Error::corruption(source.file.to_string(), u64::from(source.place.offset), message))
}
