//! Scans a [`View`]: merges its memtables and runs, and visits the newest version of each key.

use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use fjall::SeqNo;
use lsm_tree::{InternalValue, Memtable, Slice, Table};

use super::faults::read_fault;
use super::hidden::ANCHOR;
use super::view::View;
use crate::engine::{Bounds, Direction, Visitor};
use crate::error::Result;

/// Versions of keys, in the direction of a scan.
type Versions<'a> = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + 'a>;

/// The work of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ScanCounts {
    pub(super) visited: u64,
    /// Old versions and tombstones.
    pub(super) skipped: u64,
}

impl View {
    pub(super) fn scan(
        &self,
        bounds: Bounds<'_>,
        direction: Direction,
        visit: &mut Visitor<'_>,
    ) -> Result<ScanCounts> {
        let failed = |error: lsm_tree::Error| read_fault("scanning", error.into());
        let mut cursors = self.cursors(bounds, direction).map_err(failed)?;
        let mut counts = ScanCounts::default();
        let (_, end) = start_and_end(bounds, direction);
        while cursors.peek().is_some_and(|next| is_within(end, next.key()))
            && let Some(mut newest) = take_next(&mut cursors).map_err(failed)?
        {
            while cursors.peek().is_some_and(|next| *next.key() == *newest.key.user_key)
                && let Some(other) = take_next(&mut cursors).map_err(failed)?
            {
                counts.skipped += 1;
                if other.key.seqno > newest.key.seqno {
                    newest = other;
                }
            }
            if newest.is_tombstone() || *newest.key.user_key == *ANCHOR {
                counts.skipped += 1;
                continue;
            }
            counts.visited += 1;
            if visit(newest.key.user_key.into(), newest.value.into())?.is_break() {
                break;
            }
        }
        Ok(counts)
    }

    /// Opens a cursor for each source that has keys in the range.
    fn cursors<'a>(
        &'a self,
        bounds: Bounds<'a>,
        direction: Direction,
    ) -> lsm_tree::Result<BinaryHeap<Cursor<'a>>> {
        let mut cursors = BinaryHeap::new();
        let mut add = |mut rest: Versions<'a>| -> lsm_tree::Result<()> {
            if let Some(head) = rest.next().transpose()?
                && is_within(bounds, &head.key.user_key)
            {
                cursors.push(Cursor { head, rest, direction });
            }
            Ok(())
        };
        if let Some(read) = &self.sources.fallback {
            add(directed(read(bounds, self.seqno), direction))?;
            return Ok(cursors);
        }
        for memtable in self.sources.memtables.iter().filter(|it| !it.is_empty()) {
            add(memtable_versions(memtable, self.seqno, bounds, direction))?;
        }
        for run in &self.sources.runs {
            file_versions(run, bounds, direction).map_or(Ok(()), &mut add)?;
        }
        Ok(cursors)
    }
}

fn is_within(bounds: Bounds<'_>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&bounds, key)
}

/// Splits a range into two with one bound each: where a scan starts, and where it ends.
const fn start_and_end((low, high): Bounds<'_>, direction: Direction) -> (Bounds<'_>, Bounds<'_>) {
    match direction {
        Direction::Forward => ((low, Unbounded), (Unbounded, high)),
        Direction::Backward => ((Unbounded, high), (low, Unbounded)),
    }
}

fn directed<'a>(
    versions: impl DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> + 'a,
    direction: Direction,
) -> Versions<'a> {
    match direction {
        Direction::Forward => Box::new(versions),
        Direction::Backward => Box::new(versions.rev()),
    }
}

fn memtable_versions<'a>(
    memtable: &'a Memtable,
    seqno: SeqNo,
    (low, high): Bounds<'_>,
    direction: Direction,
) -> Versions<'a> {
    // A memtable sorts the versions of a key from the newest to the oldest.
    let with_seqno = |bound: Bound<&[u8]>, included: SeqNo, excluded: SeqNo| match bound {
        Unbounded | Included([]) | Excluded([]) => Unbounded,
        Included(key) => Included(InternalValue::new_tombstone(key, included).key),
        Excluded(key) => Excluded(InternalValue::new_tombstone(key, excluded).key),
    };
    let range = (with_seqno(low, SeqNo::MAX, 0), with_seqno(high, 0, SeqNo::MAX));
    let visible = memtable.items.range(range).filter(move |it| it.key().seqno < seqno);
    let versions =
        visible.map(|it| Ok(InternalValue { key: it.key().clone(), value: it.value().clone() }));
    directed(versions, direction)
}

/// Reads the files of a run that overlap the range. The result may continue behind its end, because
/// a file would search each of its blocks for that bound.
fn file_versions<'a>(
    run: &'a [Table],
    bounds @ (low, high): Bounds<'a>,
    direction: Direction,
) -> Option<Versions<'a>> {
    let is_below = |file: &Table| !is_within((low, Unbounded), file.metadata.key_range.max());
    let is_reached = |file: &Table| is_within((Unbounded, high), file.metadata.key_range.min());
    let files = run.get(run.partition_point(is_below)..run.partition_point(is_reached))?;
    let ((low, high), _) = start_and_end(bounds, direction);
    let read = move |file: &Table| file.range((low.map(Slice::new), high.map(Slice::new)));
    match files {
        [] => None,
        [file] => Some(directed(read(file), direction)),
        _ => Some(directed(files.iter().flat_map(read), direction)),
    }
}

/// The position of a scan in one source. The greatest cursor has the next key.
struct Cursor<'a> {
    head: InternalValue,
    rest: Versions<'a>,
    direction: Direction,
}

impl Cursor<'_> {
    fn key(&self) -> &[u8] {
        &self.head.key.user_key
    }
}

#[inline(always)]
fn take_next(cursors: &mut BinaryHeap<Cursor<'_>>) -> lsm_tree::Result<Option<InternalValue>> {
    let Some(mut first) = cursors.peek_mut() else { return Ok(None) };
    Ok(Some(match first.rest.next() {
        Some(next) => std::mem::replace(&mut first.head, next?),
        None => PeekMut::pop(first).head,
    }))
}

impl Ord for Cursor<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match self.direction {
            Direction::Forward => other.key().cmp(self.key()),
            Direction::Backward => self.key().cmp(other.key()),
        }
    }
}

impl PartialOrd for Cursor<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Cursor<'_> {}
