//! A stream in one partition: the changes in its change log from the entry that enabled the stream
//! to the one that disabled it, or that split the partition.

use stator_model::schema::StreamView;

use super::change::ChangePosition;
use super::change_log::{self, ChangeLog, Changes};
use crate::engine::Reader;
use crate::error::Result;
use crate::item::Region;
use crate::machine::GroupId;
use crate::partition::lineage::Lineage;
use crate::partition::settings::{Settings, Stream};

/// A stream of a partition that can be read.
pub struct StreamShard<'a> {
    reader: &'a dyn Reader,
    group: GroupId,
    stream: Stream,
    log: ChangeLog,
    /// The last entry whose changes may be read.
    through: u64,
    /// The entry that has split the partition.
    split: Option<u64>,
    own_region: Option<Region>,
}

impl<'a> StreamShard<'a> {
    /// Opens the stream with this label, if the partition has it. `through` is the last entry whose
    /// changes may be read. It must have been applied before the reader's snapshot was taken.
    ///
    /// # Errors
    /// A fault of the engine, or a corrupt record.
    pub fn open(
        reader: &'a dyn Reader,
        group: GroupId,
        label: u64,
        through: u64,
    ) -> Result<Option<Self>> {
        let settings = Settings::read(reader, group)?;
        let Some(&stream) = settings.stream(label) else { return Ok(None) };
        let split = Lineage::of(reader, group)?.end_of(group).map(|split| split.index);
        let through = stream.last.or(split).map_or(through, |last| last.min(through));
        let log = ChangeLog::read(reader, group)?;
        let own_region = settings.regions.map(|regions| regions.own);
        Ok(Some(Self { reader, group, stream, log, through, split, own_region }))
    }

    /// The stream's settings.
    #[must_use]
    pub const fn stream(&self) -> &Stream {
        &self.stream
    }

    /// The name by which other regions know this one. `None` if the table is in one region only.
    #[must_use]
    pub const fn own_region(&self) -> Option<Region> {
        self.own_region
    }

    /// The position after the newest change.
    #[must_use]
    pub fn end(&self) -> ChangePosition {
        ChangePosition::of(self.through.max(self.stream.first).saturating_add(1))
    }

    /// The position of the first change that was made at `wall_ms` or later, in milliseconds since
    /// the Unix epoch. If no change is older, returns the very beginning. The clocks of leaders may
    /// differ by `apart_ms`, see [`change_log::first_since`].
    ///
    /// # Errors
    /// A fault of the engine, or a change that is corrupt.
    pub fn since(&self, wall_ms: u64, apart_ms: u64) -> Result<ChangePosition> {
        let first = ChangePosition::of(self.stream.first.max(self.log.trimmed.saturating_add(1)));
        let (reader, group, through) = (self.reader, self.group, self.through);
        let found = change_log::first_since(reader, group, first, through, wall_ms, apart_ms)?;
        let oldest = change_log::read(reader, group, first, through, 1, usize::MAX)?;
        let has_older = oldest.changes.first().is_some_and(|(position, _)| *position < found);
        Ok(if has_older { found } else { ChangePosition::default() })
    }

    /// Whether a reader at `from` has missed changes because they were trimmed. Always false for
    /// the default position, which means the oldest remaining change.
    #[must_use]
    pub fn has_lost(&self, from: ChangePosition) -> bool {
        from != ChangePosition::default()
            && from.index >= self.stream.first
            && from.index <= self.log.trimmed
            && self.stream.last.is_none_or(|last| from.index <= last)
    }

    /// Reads changes from a position on: at least one if there is one, and then at most
    /// `changes_max` and about `bytes_max` bytes. `None` if changes at this position have been
    /// trimmed.
    ///
    /// # Errors
    /// A fault of the engine, or a change that is corrupt.
    pub fn read(
        &self,
        from: ChangePosition,
        changes_max: usize,
        bytes_max: usize,
    ) -> Result<Option<Changes>> {
        let first = self.stream.first.max(self.log.trimmed.saturating_add(1));
        let begin = from.max(ChangePosition::of(first));
        let mut read =
            change_log::read(self.reader, self.group, begin, self.through, changes_max, bytes_max)?;
        let tells_conflicts = self.stream.view == StreamView::ImagesAndConflicts;
        read.changes.retain(|(_, change)| match change.is_conflict {
            true => tells_conflicts,
            false => !change.is_silent,
        });
        // Read the trim position again: on an engine without snapshots, changes may have been
        // trimmed during the read.
        let log = ChangeLog::read(self.reader, self.group)?;
        let now = Self { log, ..*self };
        if from == ChangePosition::default() && now.has_lost(begin) {
            return now.read(from, changes_max, bytes_max);
        }
        Ok((!self.has_lost(from) && !now.has_lost(begin)).then_some(read))
    }

    /// Whether the stream ended before this position, so that there will never be more changes.
    #[must_use]
    pub fn is_over(&self, next: ChangePosition) -> bool {
        self.stream.last.is_some_and(|last| next.index > last)
    }

    /// Whether the partition split before this position, so that later changes are in its children.
    #[doc(hidden)]
    #[must_use]
    pub fn has_reached_split(&self, next: ChangePosition) -> bool {
        self.split.is_some_and(|split| next.index > split)
    }
}

#[cfg(test)]
mod tests;
