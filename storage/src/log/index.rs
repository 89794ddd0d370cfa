//! Tracks where each group's records are, and how much of each segment is still needed.
//!
//! Staging and replay both use [`Index::apply`], so that a restart finds the state from before it.
//! Staging checks a batch first ([`Index::check`]). Replay only sees records that passed this
//! check, but the first ones may be missing: segments are released oldest first, so the first
//! record of a group may be an entry in the middle of its log, or a copy of its mark. Entries are
//! copied one by one, too, so replay may find newer entries before older ones. For this reason,
//! `apply` accepts entries in any order, and keeps those *apart* that do not adjoin the others. At
//! the end, [`Index::settled`] checks that there are no gaps, and that every group's entries start
//! right after its mark.
//!
//! A record that drops entries also drops those that are kept apart. So after each record, replay
//! has the same entries as the original log had, except for those that were released.
//!
//! The needed records of a group are the entries after its mark, its last hard state, its mark, and
//! the record that added or removed its replica.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::log::format::{Body, record_bytes};
use crate::log::{GroupRecovery, HardState, LogEntry, Mark, Record};
use crate::machine::GroupId;

mod check;
mod live;

pub(crate) use self::live::Live;

/// The location of a record in the log's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The segment's incarnation.
    pub segment: u64,
    /// The record's offset in bytes.
    pub offset: u32,
    /// The record's length in bytes.
    pub len: u32,
}

impl Place {
    /// The end of the record, in bytes.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.offset as u64 + self.len as u64
    }
}

/// An entry's term and place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Located {
    /// The entry's index.
    pub index: u64,
    /// The entry's Raft term.
    pub term: u64,
    /// The location of the entry's record in the log.
    pub place: Place,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    term: u64,
    is_configuration: bool,
    place: Place,
}

#[derive(Debug, Default)]
struct Group {
    hard_state: HardState,
    hard_state_at: Option<Place>,
    mark: Mark,
    mark_at: Option<Place>,
    /// The index of the first of `entries`: one after the mark, except during replay.
    first: u64,
    entries: VecDeque<Slot>,
    /// Entries that a gap in the indexes separates from `entries`. Empty except during replay.
    apart: BTreeMap<u64, Slot>,
    /// Entries up to this index may have been copied to newer segments, so their positions are
    /// unordered. Later entries are stored in index order.
    rewritten_to: u64,
    /// The index of the entry that added the replica; 0 for a founding replica.
    added_at: u64,
    added_record_at: Option<Place>,
    tombstone_at: Option<Place>,
}

/// The records of all groups.
#[derive(Debug, Default)]
pub(crate) struct Index {
    groups: BTreeMap<GroupId, Group>,
    pub(crate) live: Live,
}

impl Index {
    /// Adds a record at its place.
    ///
    /// # Errors
    /// The record contradicts earlier ones, for example because its group was removed. The record
    /// is not added.
    pub(crate) fn apply(
        &mut self,
        id: GroupId,
        body: &Body<'_>,
        place: Place,
    ) -> Result<(), &'static str> {
        if matches!(body, Body::Head(_)) {
            return Ok(());
        }
        let group = self.groups.entry(id).or_default();
        let may_follow_tombstone = match *body {
            Body::Tombstone(_) => true,
            Body::Added(added_at) => added_at > group.added_at,
            _ => false,
        };
        if group.tombstone_at.is_some() && !may_follow_tombstone {
            return Err("a record of a group that was removed");
        }
        let live = &mut self.live;
        match *body {
            Body::Head(_) => {}
            Body::Entry { index, term, kind, again, .. } => {
                if index <= group.mark.index {
                    return Err("an entry at or below its group's mark");
                }
                if index == u64::MAX {
                    return Err("an entry whose index is too large");
                }
                let slot = Slot { term, is_configuration: kind == LogEntry::CONFIGURATION, place };
                if again {
                    group.replace_place(index, slot, live)?;
                } else {
                    group.push(index, slot, live);
                }
            }
            Body::HardState(state) => {
                group.hard_state = state;
                live.replace(&mut group.hard_state_at, place);
            }
            Body::Truncate(mark) => {
                group.drop_through(mark.index, live);
                group.mark = mark;
                live.replace(&mut group.mark_at, place);
            }
            Body::Reset(mark) => {
                group.drop_through(u64::MAX, live);
                group.mark = mark;
                live.replace(&mut group.mark_at, place);
            }
            Body::Added(added_at) => {
                group.added_at = added_at;
                live.remove(&mut group.tombstone_at);
                live.replace(&mut group.added_record_at, place);
            }
            Body::Tombstone(added_at) => {
                group.added_at = group.added_at.max(added_at);
                live.remove(&mut group.added_record_at);
                group.drop_through(u64::MAX, live);
                live.remove(&mut group.hard_state_at);
                live.remove(&mut group.mark_at);
                (group.hard_state, group.mark) = Default::default();
                live.replace(&mut group.tombstone_at, place);
            }
        }
        Ok(())
    }

    /// Checks that every group's entries start right after its mark and have no gaps. Otherwise,
    /// returns the group and the index after the gap.
    pub(crate) fn check_complete(&self) -> Result<(), (GroupId, u64)> {
        for (id, group) in &self.groups {
            if !group.entries.is_empty() && group.first != group.mark.index.wrapping_add(1) {
                return Err((*id, group.first));
            }
            if let Some((after_gap, _)) = group.apart.first_key_value() {
                return Err((*id, *after_gap));
            }
        }
        Ok(())
    }

    /// The term of the entry at `index`, which may also be the group's truncation mark.
    pub(crate) fn term(&self, id: GroupId, index: u64) -> Option<u64> {
        let group = self.groups.get(&id)?;
        if index == group.mark.index {
            return Some(group.mark.term);
        }
        group.entries.get(usize::try_from(index.checked_sub(group.first)?).ok()?).map(|e| e.term)
    }

    /// The group's truncation mark: the entry just before its log starts.
    pub(crate) fn mark(&self, id: GroupId) -> Option<Mark> {
        self.groups.get(&id).filter(|group| group.tombstone_at.is_none()).map(|group| group.mark)
    }

    /// The index of the group's last entry, or of its truncation mark if it has no entries.
    pub(crate) fn last(&self, id: GroupId) -> Option<u64> {
        self.groups.get(&id).filter(|group| group.tombstone_at.is_none()).map(Group::last)
    }

    /// The existing entries in a range.
    pub(crate) fn entries(
        &self,
        id: GroupId,
        range: Range<u64>,
    ) -> impl Iterator<Item = Located> + '_ {
        self.groups.get(&id).into_iter().flat_map(move |group| {
            let skip = usize::try_from(range.start.saturating_sub(group.first));
            let first = range.start.max(group.first);
            let slots = group.entries.iter().skip(skip.unwrap_or(usize::MAX));
            (first..range.end).zip(slots).map(|(index, slot)| Located {
                index,
                term: slot.term,
                place: slot.place,
            })
        })
    }

    /// The small records in a segment that are still needed, for writing them again. A reset
    /// becomes a truncation to its mark, because another reset would drop later entries.
    pub(crate) fn small_records(&self, segment: u64, max_bytes: u64) -> Vec<Record> {
        let here = |place: Option<Place>| place.is_some_and(|place| place.segment == segment);
        let mut records = Vec::new();
        let mut bytes = 0;
        for (&group, it) in &self.groups {
            let before = records.len();
            if here(it.added_record_at) {
                records.push(Record::Added { group, added_at: it.added_at });
            }
            if here(it.mark_at) {
                records.push(Record::Truncate { group, mark: it.mark });
            }
            if here(it.hard_state_at) {
                records.push(Record::HardState { group, state: it.hard_state });
            }
            if here(it.tombstone_at) {
                records.push(Record::Tombstone { group, added_at: it.added_at });
            }
            bytes += records[before..].iter().map(record_bytes).sum::<u64>();
            if bytes > max_bytes {
                records.truncate(before);
                break;
            }
        }
        records
    }

    /// Entries in a segment: at least one, then as many as fit in `max_bytes`. No older segment may
    /// contain entries.
    pub(crate) fn entries_in(&self, segment: u64, max_bytes: u64) -> Vec<(GroupId, Located)> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for (id, group) in &self.groups {
            for (index, slot) in group.indexed_entries() {
                let Slot { term, place, .. } = *slot;
                if place.segment != segment {
                    if index > group.rewritten_to {
                        break;
                    }
                    continue;
                }
                bytes += u64::from(place.len);
                if bytes > max_bytes && !found.is_empty() {
                    return found;
                }
                found.push((*id, Located { index, term, place }));
            }
        }
        found
    }

    /// Whether an entry is at this place.
    pub(crate) fn is_at(&self, id: GroupId, index: u64, place: Place) -> bool {
        self.entries(id, index..index.saturating_add(1)).any(|located| located.place == place)
    }

    /// For each group, the highest index in this segment or an older one.
    pub(crate) fn entries_through(
        &self,
        segment: u64,
    ) -> impl Iterator<Item = (GroupId, u64)> + '_ {
        self.groups.iter().filter_map(move |(id, group)| {
            let is_held = |slot: &Slot| slot.place.segment <= segment;
            let count = if group.rewritten_to < group.first {
                group.entries.partition_point(is_held)
            } else {
                group.entries.iter().rposition(is_held).map_or(0, |last| last + 1)
            };
            let last = group.first + (count as u64).checked_sub(1)?;
            Some((*id, last))
        })
    }

    /// The recovered state of every group.
    pub(crate) fn recovery(&self) -> BTreeMap<GroupId, GroupRecovery> {
        let give = |group: &Group| GroupRecovery {
            hard_state: group.hard_state,
            mark: group.mark,
            terms: group.entries.iter().map(|slot| slot.term).collect(),
            configurations: group
                .indexed_entries()
                .filter_map(|(index, slot)| slot.is_configuration.then_some(index))
                .collect(),
            added_at: group.added_at,
            tombstone: group.tombstone_at.is_some(),
        };
        self.groups.iter().map(|(id, group)| (*id, give(group))).collect()
    }
}

impl Group {
    /// No entry has the index `u64::MAX`, at which an open range would overflow.
    fn indexed_entries(&self) -> impl Iterator<Item = (u64, &Slot)> {
        (self.first..u64::MAX).zip(&self.entries)
    }

    fn last(&self) -> u64 {
        match self.entries.len() as u64 {
            0 => self.mark.index,
            len => self.first + (len - 1),
        }
    }

    /// Adds an entry, and drops all entries from its index on.
    fn push(&mut self, index: u64, slot: Slot, live: &mut Live) {
        let keep = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        for dropped in self.entries.drain(keep.min(self.entries.len())..) {
            live.remove_entry(dropped.place);
        }
        for dropped in self.apart.split_off(&index).into_values() {
            live.remove_entry(dropped.place);
        }
        self.rewritten_to = self.rewritten_to.min(index - 1);
        self.take(index, slot, live);
    }

    /// Replaces the place of an entry that was rewritten. If its old record is missing, adds the
    /// entry.
    fn replace_place(
        &mut self,
        index: u64,
        slot: Slot,
        live: &mut Live,
    ) -> Result<(), &'static str> {
        let at = index.checked_sub(self.first).and_then(|at| usize::try_from(at).ok());
        let former = match at.and_then(|at| self.entries.get_mut(at)) {
            Some(former) => Some(former),
            None => self.apart.get_mut(&index),
        };
        self.rewritten_to = self.rewritten_to.max(index);
        let Some(former) = former else {
            self.take(index, slot, live);
            return Ok(());
        };
        if former.term != slot.term {
            return Err("an entry written again with another term");
        }
        live.remove_entry(former.place);
        live.add_entry(slot.place);
        *former = slot;
        Ok(())
    }

    /// Adds an entry that does not exist yet.
    fn take(&mut self, index: u64, slot: Slot, live: &mut Live) {
        live.add_entry(slot.place);
        if !self.entries.is_empty() && index == self.first + self.entries.len() as u64 {
            self.entries.push_back(slot);
        } else {
            self.apart.insert(index, slot);
        }
        self.join_apart();
    }

    /// Moves entries from `apart` to `entries` if they adjoin.
    fn join_apart(&mut self) {
        if self.apart.is_empty() {
            return;
        }
        if self.entries.is_empty()
            && let Some((index, slot)) = self.apart.pop_first()
        {
            self.first = index;
            self.entries.push_back(slot);
        }
        while let Some(slot) = self.apart.remove(&(self.first + self.entries.len() as u64)) {
            self.entries.push_back(slot);
        }
        while let Some(slot) = self.apart.remove(&(self.first - 1)) {
            self.entries.push_front(slot);
            self.first -= 1;
        }
    }

    /// Drops the entries up to an index.
    fn drop_through(&mut self, index: u64, live: &mut Live) {
        while self.first <= index
            && let Some(slot) = self.entries.pop_front()
        {
            live.remove_entry(slot.place);
            self.first += 1;
        }
        while let Some(lowest) = self.apart.first_entry().filter(|it| *it.key() <= index) {
            live.remove_entry(lowest.remove().place);
        }
        if self.entries.is_empty() {
            // Frees the memory of a long list.
            self.entries.shrink_to(64);
            self.join_apart();
        }
    }
}
