//! Reads synced records again in the background, so that damage is found while other nodes still
//! have the data.
//!
//! Only full segments are read, whether their records are still needed or not: a restart reads all
//! of them, and refuses a damaged one. Nothing is locked during a read, so a segment may be
//! released and overwritten. Records that do not match then are not damaged, and the segment is
//! skipped.
//!
//! # Limits
//! - Data that is in the operating system's page cache is not read from the disk.

use crate::error::{Error, Result};
use crate::log::core::SegmentFile;
use crate::log::files::Files;
use crate::log::format::{HEADER_BYTES, Header, HeaderResult, claimed_bytes, decode};
use crate::log::{Log, Position};

/// A full segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sealed {
    pub(crate) incarnation: u64,
    pub(crate) file: SegmentFile,
    /// The file offset at which the segment's records end.
    pub(crate) end: u64,
    /// The seed of the record checksums in this segment.
    pub(crate) seed: u32,
}

impl Log {
    /// Checks synced records from `at` on, and advances `at`. Reads about `bytes_max` bytes, but at
    /// least one record. Returns how many bytes it has checked, or `None` after the last full
    /// segment; the next call then starts from the beginning.
    ///
    /// # Errors
    /// `Corruption`, with file and offset: synced data has changed, and the node must stop. Errors
    /// of the disk may be temporary.
    pub fn scrub(&self, at: &mut Position, bytes_max: u64) -> Result<Option<u64>> {
        let sealed_from = |incarnation| self.shared.state().core.sealed_from(incarnation);
        scrub(&self.shared.files, sealed_from, at, bytes_max)
    }
}

fn scrub(
    files: &Files,
    sealed_from: impl Fn(u64) -> Option<Sealed>,
    at: &mut Position,
    bytes_max: u64,
) -> Result<Option<u64>> {
    let Some(sealed) = sealed_from(at.segment) else {
        *at = Position::default();
        return Ok(None);
    };
    let is_begun = at.segment == sealed.incarnation;
    let from = if is_begun { at.offset.max(HEADER_BYTES) } else { HEADER_BYTES };
    let next_segment = Position { segment: sealed.incarnation + 1, offset: 0 };
    match sealed.check(files, from, bytes_max) {
        Ok(end) if end >= sealed.end => {
            *at = next_segment;
            Ok(Some(end - from))
        }
        Ok(end) => {
            *at = Position { segment: sealed.incarnation, offset: end };
            Ok(Some(end - from))
        }
        Err(error) if sealed_from(sealed.incarnation) == Some(sealed) => Err(error),
        // The segment was released during the read.
        Err(_) => {
            *at = next_segment;
            Ok(Some(0))
        }
    }
}

impl Sealed {
    /// Checks records from an offset on, and returns their end.
    fn check(&self, files: &Files, from: u64, bytes_max: u64) -> Result<u64> {
        let corrupt =
            |offset: u64, what: &str| Error::corruption(self.file.to_string(), offset, what);
        if from == HEADER_BYTES {
            let header = Header::decode(&files.read(self.file, 0, HEADER_BYTES as usize)?);
            let is_sound = matches!(header, HeaderResult::Header(header)
                if header.in_chain && header.incarnation == self.incarnation);
            if !is_sound {
                return Err(corrupt(0, "the segment's header has changed since it was synced"));
            }
        }
        let left = self.end.saturating_sub(from);
        let mut wanted = bytes_max.min(left);
        loop {
            let bytes = files.read(self.file, from, wanted as usize)?;
            let mut whole = 0;
            while let Some(rest) = bytes.get(whole..)
                && let Ok(record) = decode(rest, self.seed)
            {
                whole += record.len;
            }
            if whole > 0 || left == 0 {
                // Stop after the last valid record. The next call starts at the following record,
                // and reports it if it is damaged.
                return Ok(from + whole as u64);
            }
            match claimed_bytes(&bytes) {
                Some(claimed) if claimed > wanted && claimed <= left => wanted = claimed,
                _ if wanted < MIN_READ.min(left) => wanted = MIN_READ.min(left),
                _ => return Err(corrupt(from, "a record has changed since it was synced")),
            }
        }
    }
}

/// Enough bytes to read the length of a record.
const MIN_READ: u64 = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Crash, CrashDisk};
    use crate::log::tests::node::Node;
    use crate::log::tests::{entry, reset, small};

    /// A log with several segments, and with a record that is larger than what is read at once.
    fn log() -> Node {
        let (mut node, _) = Node::open(&CrashDisk::new(), &small()).unwrap();
        node.core.stage(&[reset(1, 10, 1)]).unwrap();
        for n in 0..12 {
            node.core
                .stage(&[entry(1, 11 + n, 1, vec![1; 2500]), entry(1, 12 + n, 1, vec![])])
                .unwrap();
            node.flush().unwrap();
        }
        node
    }

    /// Checks the whole log once, and returns the number of bytes.
    fn pass(node: &Node, bytes_max: u64) -> Result<u64> {
        let (mut at, mut bytes) = (Position::default(), 0);
        while let Some(read) =
            scrub(&node.files, |from| node.core.sealed_from(from), &mut at, bytes_max)?
        {
            bytes += read;
        }
        assert_eq!(at, Position::default());
        Ok(bytes)
    }

    fn sealed(node: &Node) -> Vec<Sealed> {
        let mut from = 0;
        std::iter::from_fn(|| {
            let sealed = node.core.sealed_from(from)?;
            from = sealed.incarnation + 1;
            Some(sealed)
        })
        .collect()
    }

    #[test]
    fn a_complete_check_reads_every_full_segment() {
        let node = log();
        let sealed = sealed(&node);
        assert!(sealed.len() > 1, "{sealed:?}");
        let bytes: u64 = sealed.iter().map(|segment| segment.end - HEADER_BYTES).sum();
        for bytes_max in [1, 100, 3000, u64::MAX / 2] {
            assert_eq!(pass(&node, bytes_max).unwrap(), bytes);
        }
    }

    #[test]
    fn every_flipped_bit_of_a_full_segment_is_found() {
        let node = log();
        for segment in sealed(&node) {
            let name = segment.file.to_string();
            for offset in (0..60).chain((HEADER_BYTES..segment.end).step_by(97)) {
                let disk = node.disk.crash(Crash::KeepAll);
                assert!(disk.damage(&name, offset, |byte| byte ^ 1 << (offset % 8)));
                let files = Files::new(std::sync::Arc::new(disk));
                let mut at = Position::default();
                let found = loop {
                    let from = |from| node.core.sealed_from(from);
                    match scrub(&files, from, &mut at, 1000) {
                        Ok(Some(_)) => {}
                        Ok(None) => panic!("{name} at {offset} was not found"),
                        Err(error) => break error,
                    }
                };
                let Error::Corruption { place, offset: at, .. } = found else { panic!("{found}") };
                assert!(place == name && at <= offset && offset < at + 2600, "{at} for {offset}");
            }
        }
    }

    #[test]
    fn a_segment_released_during_the_check_is_not_reported() {
        let node = log();
        let first = sealed(&node)[0];
        assert!(node.disk.damage(&first.file.to_string(), HEADER_BYTES + 20, |byte| byte ^ 1));
        let is_asked = std::cell::Cell::new(false);
        let released = |from: u64| {
            let from = if is_asked.replace(true) { from.max(first.incarnation + 1) } else { from };
            node.core.sealed_from(from)
        };
        let mut at = Position::default();
        assert_eq!(scrub(&node.files, released, &mut at, 1000).unwrap(), Some(0));
        assert_eq!(at.segment, first.incarnation + 1);
    }
}
