//! Finds the record that has a write, without reading the others.
//!
//! The index follows the engine, outside the host, so a first attempt pays nothing for it. It takes
//! four bytes for each call. Records never change, and their entries are committed. So the index
//! stays valid until the replica's data is replaced.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::{CallRecord, KeptAnswer, WriteId, index_in, key_of, range_of};
use crate::engine::{Direction, KeyRange, Reader};
use crate::error::Result;
use crate::partition::spec::PartitionSpec;
use crate::partition::transactions::records::Record as _;

/// The low bits of a slot are those of an entry's index. The high bits are those of a call.
const OFFSET_BITS: u32 = 12;
const OFFSET_MASK: u32 = (1 << OFFSET_BITS) - 1;

/// The calls of one partition.
#[derive(Debug, Default)]
pub struct CallIndex {
    /// The first entry that is not indexed.
    next: u64,
    /// By the high bits of their entries' indexes.
    segments: BTreeMap<u64, Segment>,
    /// An index, and a wall time at which all entries before it were applied. So a record expires
    /// even if it has no time, or one far ahead.
    seen: (u64, u64),
}

/// Which records a partition keeps.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// The wall time, in milliseconds.
    pub now_ms: u64,
    /// Records before this wall time have expired. 0 while the nodes do not agree on the time.
    pub from_ms: u64,
    /// Records beyond this many newer writes are deleted early.
    pub writes_max: usize,
}

/// The calls of 4,096 consecutive entries.
#[derive(Debug, Default)]
struct Segment {
    slots: Vec<u32>,
    /// Whether the slots are sorted, because no entry will be added.
    is_complete: bool,
    writes: usize,
}

impl Segment {
    /// The offsets of the entries that may have a call, newest first.
    fn offsets_of(&self, call: u32) -> impl Iterator<Item = u32> {
        let wanted = call & !OFFSET_MASK;
        let mut slots = &self.slots[..];
        if self.is_complete {
            slots = &slots[slots.partition_point(|slot| *slot < wanted)..];
            slots = &slots[..slots.iter().take_while(|it| **it <= wanted | OFFSET_MASK).count()];
        }
        slots
            .iter()
            .rev()
            .filter(move |it| **it & !OFFSET_MASK == wanted)
            .map(|it| it & OFFSET_MASK)
    }
}

/// Records that a partition should delete.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OldRecords {
    /// Their engine keys.
    pub keys: Vec<Bytes>,
    /// If some have not expired, a wall time after theirs. Otherwise 0.
    pub gap_until_ms: u64,
}

impl CallIndex {
    /// Whether the partition has no record up to the entry `applied`.
    #[must_use]
    pub fn is_empty_through(&self, applied: u64) -> bool {
        self.segments.is_empty() && self.next > applied
    }

    /// Adds the records up to the entry `applied`, which the engine must contain.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record. The call can be repeated.
    pub fn catch_up(
        &mut self,
        reader: &dyn Reader,
        spec: &PartitionSpec,
        applied: u64,
    ) -> Result<()> {
        let end = applied.saturating_add(1);
        if self.next < end {
            reader.scan(
                &range_of(spec, self.next..end),
                Direction::Forward,
                &mut |key, value| {
                    self.add(index_in(&key), &CallRecord::open(&key, &value)?);
                    Ok(ControlFlow::Continue(()))
                },
            )?;
            self.next = end;
        }
        Ok(())
    }

    fn add(&mut self, index: u64, record: &CallRecord) {
        if let Some(mut last) = self.segments.last_entry()
            && *last.key() < index >> OFFSET_BITS
        {
            let last = last.get_mut();
            last.slots.sort_unstable();
            last.slots.shrink_to_fit();
            last.is_complete = true;
        }
        let segment = self.segments.entry(index >> OFFSET_BITS).or_default();
        for (id, _) in record.writes() {
            let slot = id.call & !OFFSET_MASK | index as u32 & OFFSET_MASK;
            // The writes of a batch follow each other.
            if segment.slots.last() != Some(&slot) {
                segment.slots.push(slot);
            }
            segment.writes += 1;
        }
        self.next = index + 1;
    }

    /// Returns the answer of each write that the indexed entries have. All writes belong to one call.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn find(
        &self,
        reader: &dyn Reader,
        spec: &PartitionSpec,
        writes: &[WriteId],
    ) -> Result<Vec<Option<KeptAnswer>>> {
        let mut answers = vec![None; writes.len()];
        let Some(&WriteId { call, .. }) = writes.first() else { return Ok(answers) };
        let entries = self.segments.iter().rev().flat_map(|(high, segment)| {
            segment.offsets_of(call).map(move |offset| high << OFFSET_BITS | u64::from(offset))
        });
        for index in entries {
            let key = key_of(spec.table_id, spec.hash_start, index);
            let Some(record) = CallRecord::read(reader, &key)? else { continue };
            for (answer, id) in answers.iter_mut().zip(writes) {
                *answer = answer.take().or_else(|| record.answer_of(*id));
            }
            if answers.iter().all(Option::is_some) {
                break;
            }
        }
        Ok(answers)
    }

    /// Returns up to `count` records that the partition does not keep. Also drops the calls whose records are deleted.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn outdated(
        &mut self,
        reader: &dyn Reader,
        spec: &PartitionSpec,
        Retention { now_ms, from_ms, writes_max }: Retention,
        count: usize,
    ) -> Result<OldRecords> {
        let (mut outdated, mut first, seen) = (OldRecords::default(), None, self.seen);
        let mut collect = |range: &KeyRange, excess_end: u64, first: &mut Option<u64>| {
            reader.scan(range, Direction::Forward, &mut |key, value| {
                let (index, wall_ms) = (index_in(&key), CallRecord::open(&key, &value)?.wall_ms);
                let wall_ms = wall_ms.min(if index < seen.0 { seen.1 } else { u64::MAX });
                first.get_or_insert(index);
                if outdated.keys.len() == count || wall_ms >= from_ms && index >= excess_end {
                    return Ok(ControlFlow::Break(()));
                }
                if wall_ms >= from_ms {
                    outdated.gap_until_ms = outdated.gap_until_ms.max(wall_ms.min(now_ms) + 1);
                }
                outdated.keys.push(key);
                Ok(ControlFlow::Continue(()))
            })
        };
        let start = self.segments.keys().next().map_or(self.next, |high| high << OFFSET_BITS);
        collect(&range_of(spec, start..self.next), self.excess_end(writes_max), &mut first)?;
        // A split that has not happened leaves the copies for its upper child.
        let start = key_of(spec.table_id, spec.hash_start, u64::MAX);
        collect(&KeyRange { start, ..spec.ranges().calls }, 0, &mut None)?;
        self.segments = self.segments.split_off(&first.map_or(u64::MAX, |it| it >> OFFSET_BITS));
        // A time that was itself far ahead is replaced.
        if from_ms > 0 && (first.is_none_or(|first| first >= seen.0) || now_ms < seen.1) {
            self.seen = (self.next, now_ms);
        }
        Ok(outdated)
    }

    /// The index after the segments that exceed `writes_max`, or 0.
    fn excess_end(&self, writes_max: usize) -> u64 {
        let mut writes = 0;
        let excess = self.segments.iter().rev().find(|(_, segment)| {
            writes += segment.writes;
            writes > writes_max
        });
        excess.map_or(0, |(high, _)| (high + 1) << OFFSET_BITS)
    }
}
