//! Decides which followers on this node lag behind their leaders. Does no IO.
//!
//! A count of entries says little: a hundred can be a millisecond of writes, or 100 MB. So a
//! follower takes its leader's applied index as a target, and lag is the time to reach it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use stator_consensus::GroupId;

use crate::sync::lock;

/// A follower lags if it has not reached its target after this time.
const LAGS_AFTER_NS: u64 = 10_000_000_000;
/// It has caught up when it reaches a target within this time.
const CAUGHT_UP_NS: u64 = 3_000_000_000;

/// Whether a leader's log begins after the next entry that a follower needs.
pub(crate) const fn needs_snapshot(last_index: u64, leaders_first_index: u64) -> bool {
    last_index.saturating_add(1) < leaders_first_index
}

/// One comparison of a follower with its leader.
#[derive(Clone, Copy)]
pub(crate) struct Positions {
    pub(crate) applied: u64,
    pub(crate) leader_applied: u64,
    pub(crate) needs_snapshot: bool,
}

#[derive(Clone, Copy, Default)]
struct Follower {
    /// An index that the leader had applied, and when.
    target: Option<(u64, u64)>,
    lags: bool,
}

impl Follower {
    /// It lags until a comparison clears it.
    const UNCHECKED: Self = Self { target: None, lags: true };

    fn update(&mut self, positions: Positions, now_ns: u64) {
        let Positions { applied, leader_applied, needs_snapshot } = positions;
        let (index, since_ns) = *self.target.get_or_insert((leader_applied, now_ns));
        let age_ns = now_ns.saturating_sub(since_ns);
        if applied >= leader_applied {
            *self = Self::default();
        } else if applied >= index {
            self.lags &= age_ns > CAUGHT_UP_NS;
            self.target = Some((leader_applied, now_ns));
        } else {
            self.lags |= age_ns > LAGS_AFTER_NS;
        }
        self.lags |= needs_snapshot;
    }
}

/// The followers on this node. All of them lag until [`FollowerLags::set_followers`] is called.
#[derive(Default)]
pub(crate) struct FollowerLags(Mutex<Option<BTreeMap<GroupId, Follower>>>);

impl FollowerLags {
    /// Forgets all other groups. Those of the first call lag until a comparison clears them.
    pub(crate) fn set_followers(&self, groups: impl Iterator<Item = GroupId>) {
        let mut known = lock(&self.0);
        let state = |group| match &*known {
            Some(known) => known.get(&group).copied().unwrap_or_default(),
            None => Follower::UNCHECKED,
        };
        *known = Some(groups.map(|group| (group, state(group))).collect());
    }

    pub(crate) fn record(&self, group: GroupId, positions: Positions, now_ns: u64) {
        if let Some(follower) = lock(&self.0).as_mut().and_then(|known| known.get_mut(&group)) {
            follower.update(positions, now_ns);
        }
    }

    /// Records that a follower is cut off. It may miss any number of writes, as if it were down.
    pub(crate) fn record_cut_off(&self, group: GroupId) {
        if let Some(follower) = lock(&self.0).as_mut().and_then(|known| known.get_mut(&group)) {
            *follower = Follower::UNCHECKED;
        }
    }

    pub(crate) fn lags(&self, group: GroupId) -> bool {
        lock(&self.0).as_ref().is_none_or(|known| known.get(&group).is_some_and(|it| it.lags))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_was_cut_off_lags_until_it_has_caught_up() {
        let (lags, group) = (FollowerLags::default(), GroupId(1));
        lags.set_followers([group].into_iter());
        let lags_at = |applied, leader_applied| {
            lags.record(group, Positions { applied, leader_applied, needs_snapshot: false }, 0);
            lags.lags(group)
        };
        assert!(!lags_at(10, 10) && !lags_at(10, 11));
        lags.record_cut_off(group);
        assert!(lags_at(11, 118) && !lags_at(118, 120));
    }

    #[test]
    fn lag_is_measured_in_time_and_not_in_entries() {
        let (lags, group, later) = (FollowerLags::default(), GroupId(1), GroupId(2));
        assert!(lags.lags(group), "not compared yet");
        lags.set_followers([group].into_iter());
        lags.set_followers([group, later].into_iter());
        assert!(lags.lags(group) && !lags.lags(later));
        for (second, applied, leader_applied, needs_snapshot, expected, why) in [
            (0, 9, 10, false, true, "one entry is missing after the start"),
            (20, 10, 500, false, true, "the target was old"),
            (21, 500, 9000, false, false, "it keeps up with heavy writes"),
            (30, 8999, 9000, false, false, "it is slow"),
            (32, 8999, 9000, false, true, "it is stuck"),
            (60, 9000, 9000, false, false, "it has everything"),
            (61, 9000, 9005, true, true, "it needs a snapshot"),
        ] {
            let positions = Positions { applied, leader_applied, needs_snapshot };
            lags.record(group, positions, second * 1_000_000_000);
            assert_eq!(lags.lags(group), expected, "{why}");
        }
    }
}
