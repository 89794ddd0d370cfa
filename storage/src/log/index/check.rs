//! Checks a batch before it is staged.

use std::collections::BTreeMap;

use crate::log::index::Index;
use crate::log::{Mark, Record};
use crate::machine::GroupId;

/// The state of a group after the records that were checked so far.
#[derive(Clone, Copy)]
struct GroupState {
    mark: Mark,
    last: u64,
    /// Whether the log has any record of the group.
    exists: bool,
    added_at: u64,
    removed: bool,
    /// True until the batch appends to or resets this group. After that, the terms in the index may
    /// be outdated.
    untouched: bool,
}

impl Index {
    /// Checks that the batch can be staged, in this order.
    ///
    /// # Errors
    /// A record contradicts the log, for example by leaving a gap. The text names the problem and
    /// the group.
    pub(crate) fn check<'a>(&self, batch: impl Iterator<Item = &'a Record>) -> Result<(), String> {
        let mut states = BTreeMap::new();
        for record in batch {
            let id = record.group();
            let state = states.entry(id).or_insert_with(|| self.state(id));
            self.check_one(state, record).map_err(|what| format!("{what} (group {})", id.0))?;
        }
        Ok(())
    }

    fn state(&self, id: GroupId) -> GroupState {
        let removed = self.groups.get(&id).is_some_and(|group| group.tombstone_at.is_some());
        GroupState {
            mark: self.mark(id).unwrap_or_default(),
            last: self.last(id).unwrap_or_default(),
            exists: self.groups.contains_key(&id),
            added_at: self.groups.get(&id).map_or(0, |group| group.added_at),
            removed,
            untouched: true,
        }
    }

    fn check_one(&self, state: &mut GroupState, record: &Record) -> Result<(), &'static str> {
        if let Record::Added { added_at, .. } = *record {
            let is_next = state.removed && added_at > state.added_at;
            let is_repeated = !state.removed && added_at == state.added_at;
            if !is_next && !is_repeated && state.exists {
                return Err("the log has another replica of the group");
            }
            (state.removed, state.added_at) = (false, added_at);
        }
        state.exists = true;
        if state.removed && !matches!(record, Record::Tombstone { .. }) {
            return Err("the group was removed");
        }
        match record {
            Record::Entry { entry, .. } => {
                if entry.index <= state.mark.index {
                    return Err("the entry is at or below the mark");
                }
                if entry.index == u64::MAX {
                    return Err("the entry's index is too large");
                }
                if entry.index - 1 > state.last {
                    return Err("the entry leaves a gap");
                }
                (state.last, state.untouched) = (entry.index, false);
            }
            Record::HardState { .. } | Record::Added { .. } => {}
            Record::Truncate { group, mark } if mark.index > state.mark.index => {
                if mark.index > state.last {
                    return Err("the mark is after the last entry");
                }
                if state.untouched && self.term(*group, mark.index) != Some(mark.term) {
                    return Err("the mark has another term than its entry");
                }
                state.mark = *mark;
            }
            // Truncating less than before has no effect.
            Record::Truncate { .. } => {}
            Record::Reset { mark, .. } => {
                (state.mark, state.last, state.untouched) = (*mark, mark.index, false);
            }
            Record::Tombstone { added_at, .. } => {
                (state.removed, state.added_at) = (true, state.added_at.max(*added_at));
            }
        }
        Ok(())
    }

    /// Whether the record would change nothing, so that it need not be written.
    pub(crate) fn is_redundant(&self, record: &Record) -> bool {
        match record {
            Record::Truncate { group, mark } => {
                self.mark(*group).is_some_and(|now| mark.index <= now.index)
            }
            Record::Tombstone { group, added_at } => self
                .groups
                .get(group)
                .is_some_and(|group| group.tombstone_at.is_some() && group.added_at >= *added_at),
            _ => false,
        }
    }
}
