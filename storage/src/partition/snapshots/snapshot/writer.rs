//! Creates the frames of a snapshot from the sender's engine.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use stator_model::key::KeyRange;

use super::{CHUNK, FORMAT, SnapshotFooter, SnapshotHeader, SnapshotPosition};
use crate::engine::{Direction, Engine, Reader};
use crate::error::{Error, Result};
use crate::key::NO_HASHES;
use crate::mutation::{Mutation, planted};
use crate::partition::applier::PartitionApplier;
use crate::partition::cursor;
use crate::partition::generation::{DataGeneration, GenerationTicket};
use crate::partition::record::AppliedRecord;
use crate::partition::stored_value;

/// Reads a partition, and creates the frames of a snapshot one by one.
pub struct SnapshotWriter {
    engine: Arc<dyn Engine>,
    source: Source,
    header: SnapshotHeader,
    position: SnapshotPosition,
    ended: bool,
}

/// The source of the chunks.
enum Source {
    /// A snapshot of the engine, and its applied index.
    View(Box<dyn Reader>, u64),
    /// The applied index of an engine snapshot that was closed after the last chunk. Closing it
    /// early releases old files, whose disk space the applier may be waiting for.
    Closed(u64),
    /// The live engine, if it has no snapshots. The ticket detects whether the replica's data is
    /// replaced meanwhile.
    Live(Arc<DataGeneration>, GenerationTicket),
}

impl PartitionApplier {
    /// Starts a snapshot of the partition's current data.
    ///
    /// # Errors
    /// A fault of the engine, or `Error::Corruption` if the replica's data is incomplete: it is
    /// waiting for a snapshot, or still catching up after one.
    pub fn begin_snapshot(&self, id: u64) -> Result<SnapshotWriter> {
        let (source, record) = self.source()?;
        let mut header = SnapshotHeader::new(id, &self.spec, record);
        if self.has_split_by(header.mark.index) {
            (header.hash_start, header.hash_end) = NO_HASHES;
        }
        Ok(self.writer(source, header, SnapshotPosition::default()))
    }

    /// Resumes an interrupted snapshot at `position`. The log must still have all entries after
    /// `header.mark`.
    ///
    /// # Errors
    /// The errors of [`PartitionApplier::begin_snapshot`]; also `Error::Corruption` if the snapshot
    /// does not match this replica's data.
    pub fn resume_snapshot(
        &self,
        header: SnapshotHeader,
        position: SnapshotPosition,
    ) -> Result<SnapshotWriter> {
        let (source, record) = self.source()?;
        // Behind the split entry, the range has the writes of the children.
        let spans_split = header.has_split() != self.has_split_by(record.mark.index)
            && !planted(Mutation::SnapshotOutlivesSplit);
        if !header.is_of(&self.spec) || spans_split || header.mark.index > record.mark.index {
            return Err(
                self.fault("the snapshot cannot be resumed: the replica's data has been replaced")
            );
        }
        Ok(self.writer(source, header, position))
    }

    fn source(&self) -> Result<(Source, AppliedRecord)> {
        let (source, record) = if let Some(view) = self.engine.snapshot() {
            let record = AppliedRecord::expect(view.as_ref(), self.spec.group)?;
            (Some(Source::View(view, record.mark.index)), record)
        } else {
            let ticket = self.generation.note();
            let live = ticket.map(|ticket| Source::Live(Arc::clone(&self.generation), ticket));
            (live, self.record()?)
        };
        source
            .filter(|_| record.is_complete())
            .map(|source| (source, record))
            .ok_or_else(|| self.fault("cannot take a snapshot: the replica's data is incomplete"))
    }

    fn writer(
        &self,
        source: Source,
        header: SnapshotHeader,
        position: SnapshotPosition,
    ) -> SnapshotWriter {
        let engine = Arc::clone(&self.engine);
        SnapshotWriter { engine, source, header, position, ended: false }
    }
}

impl SnapshotWriter {
    /// The header of the snapshot. Its frame must be sent first.
    #[must_use]
    pub const fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// How far the snapshot has been read.
    #[must_use]
    pub const fn position(&self) -> &SnapshotPosition {
        &self.position
    }

    /// The next chunk, with about this many bytes of keys and values; `None` after the last one.
    ///
    /// # Errors
    /// `Error::Corruption` if an item is damaged, or the replica's data was replaced meanwhile; a
    /// fault of the engine. The snapshot cannot be continued then.
    pub fn next_chunk(&mut self, bytes: usize) -> Result<Option<Bytes>> {
        if self.ended {
            return Ok(None);
        }
        let mut position = self.position.clone();
        let mut frame = vec![FORMAT, CHUNK];
        frame.put_u32(position.chunks);
        let count_at = frame.len();
        frame.put_u32(0);
        let body_at = frame.len();
        let mut count = 0u32;
        for range in self.header.ranges() {
            let Some(range) = rest(range, position.last_key.as_deref()) else { continue };
            self.reader().scan(&range, Direction::Forward, &mut |key, value| {
                // Damaged data must not be sent to other nodes.
                stored_value::open(&key, &value)?;
                cursor::put_long(&mut frame, &key);
                cursor::put_long(&mut frame, &value);
                count += 1;
                position.last_key = Some(key);
                let full = frame.len() - body_at >= bytes;
                Ok(if full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            })?;
            if count > 0 && frame.len() - body_at >= bytes {
                break;
            }
        }
        self.check_source()?;
        if count == 0 {
            self.ended = true;
            if let Source::View(_, index) = self.source {
                self.source = Source::Closed(index);
            }
            return Ok(None);
        }
        frame[count_at..body_at].copy_from_slice(&count.to_be_bytes());
        position.chunks += 1;
        position.pairs += u64::from(count);
        self.position = position;
        Ok(Some(cursor::close(&self.header.id.to_be_bytes(), frame)))
    }

    /// Creates the footer, after [`SnapshotWriter::next_chunk`] has returned the last chunk.
    /// `applier` is the one that has started the snapshot.
    ///
    /// # Errors
    /// `Error::Corruption` if the replica's data was replaced meanwhile; a fault of the engine. The
    /// snapshot is then useless.
    ///
    /// # Panics
    /// If there are more chunks.
    pub fn finish(self, applier: &PartitionApplier) -> Result<Bytes> {
        assert!(self.ended, "a snapshot ends after its last chunk");
        self.check_source()?;
        let end_index = match &self.source {
            Source::View(_, index) | Source::Closed(index) => *index,
            Source::Live(..) => applier.highest_index.max(applier.record()?.mark.index),
        };
        let SnapshotPosition { chunks, pairs, .. } = self.position;
        Ok(SnapshotFooter { chunks, pairs, end_index }.encode(self.header.id))
    }

    fn reader(&self) -> &dyn Reader {
        match &self.source {
            Source::View(view, _) => view.as_ref(),
            Source::Closed(_) | Source::Live(..) => self.engine.as_ref(),
        }
    }

    fn check_source(&self) -> Result<()> {
        match &self.source {
            Source::Live(generation, ticket) if !generation.holds(*ticket) => {
                let place = format!("the replica of group {}", self.header.group.0);
                Err(Error::corruption(place, 0, "it was replaced while a snapshot was taken"))
            }
            _ => Ok(()),
        }
    }
}

/// The part of a range after a key, if there is one.
fn rest(range: KeyRange, last: Option<&[u8]>) -> Option<KeyRange> {
    let Some(last) = last.filter(|last| *last >= &range.start[..]) else { return Some(range) };
    let start = [last, &[0]].concat().into();
    range.end.as_ref().is_none_or(|end| start < *end).then_some(KeyRange { start, ..range })
}
