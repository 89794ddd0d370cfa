//! Finds the segment files and reads their headers.

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::log::core::SegmentFile;
use crate::log::files::Files;
use crate::log::format::{HEADER_BYTES, Header, HeaderResult, VERSION};

/// A segment file.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentInfo {
    pub(super) bytes: u64,
    /// `None` if the file was never used.
    pub(super) header: Option<Header>,
}

/// All segment files.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) files: BTreeMap<SegmentFile, SegmentInfo>,
}

impl Survey {
    /// Reads all headers.
    ///
    /// # Errors
    /// `Version` for a header of a newer version. `Corruption` for a damaged one: a header is
    /// written completely or not at all, so no crash can damage it.
    pub(super) fn read(files: &Files) -> Result<Self> {
        let mut survey = Self::default();
        for file in files.list()? {
            let found = SegmentInfo { bytes: files.len(file)?, header: read_header(files, file)? };
            let twin = found.header.and_then(|header| survey.of(header.incarnation));
            if let (Some((twin, _)), Some(Header { in_chain: true, .. })) = (twin, found.header) {
                let message = format!("{twin} has the same incarnation");
                return Err(Error::corruption(file.to_string(), 0, message));
            }
            survey.files.insert(file, found);
        }
        Ok(survey)
    }

    fn chained(&self) -> impl Iterator<Item = (SegmentFile, Header)> + '_ {
        let headers = self.files.iter().filter_map(|(file, found)| Some((*file, found.header?)));
        headers.filter(|(_, header)| header.in_chain)
    }

    /// The segment with the highest incarnation.
    pub(super) fn last(&self) -> Option<(SegmentFile, Header)> {
        self.chained().max_by_key(|(_, header)| header.incarnation)
    }

    /// The segment with this incarnation.
    pub(super) fn of(&self, incarnation: u64) -> Option<(SegmentFile, Header)> {
        self.chained().find(|(_, header)| header.incarnation == incarnation)
    }

    /// The next unused incarnation.
    pub(super) fn next_incarnation(&self) -> u64 {
        let used = self.files.values().filter_map(|found| found.header);
        used.map(|header| header.incarnation).max().unwrap_or(0) + 1
    }

    /// The next unused file number.
    pub(super) fn next_file(&self) -> SegmentFile {
        SegmentFile(self.files.last_key_value().map_or(0, |(file, _)| file.0 + 1))
    }
}

fn read_header(files: &Files, file: SegmentFile) -> Result<Option<Header>> {
    let start = files.read(file, 0, HEADER_BYTES as usize + 64)?;
    match Header::decode(&start) {
        HeaderResult::Header(header) => Ok(Some(header)),
        HeaderResult::Blank => {
            let records = start.get(HEADER_BYTES as usize..).unwrap_or_default();
            if records.iter().all(|byte| *byte == 0) {
                return Ok(None);
            }
            Err(Error::corruption(file.to_string(), 0, "the segment has records but no header"))
        }
        HeaderResult::Version(found) => {
            Err(Error::Version { place: file.to_string(), found, known: VERSION })
        }
        HeaderResult::Broken => {
            Err(Error::corruption(file.to_string(), 0, "the segment's header is damaged"))
        }
    }
}
