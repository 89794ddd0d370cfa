//! Decides which followers on this node lag behind their leaders. Does no IO.
//!
//! A count of entries says little: a hundred can be a millisecond of writes, or 100 MB. So a
//! follower takes its leader's applied index as a target, and lag is the time to reach it.

use std::collections::BTreeMap;

use stator_consensus::GroupId;
use stator_model::sync::Mutex;

/// A follower lags if it has not reached its target after this time.
const LAGS_AFTER_NS: u64 = 10_000_000_000;
/// It has caught up when it reaches a target within this time, or two in a row without lagging.
const CAUGHT_UP_NS: u64 = 3_000_000_000;
/// Rounds of comparisons begin more often than this, unless the process is paused.
const STALE_AFTER_NS: u64 = 6_000_000_000;
/// After a pause, a leader learns within this time that it was replaced.
const DEPOSED_WITHIN_NS: u64 = 3_000_000_000;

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
    /// Whether it has reached the previous target without lagging.
    was_in_time: bool,
    lags: bool,
}

impl Follower {
    /// It lags until a comparison clears it.
    const UNCHECKED: Self = Self { target: None, was_in_time: false, lags: true };

    fn update(&mut self, positions: Positions, now_ns: u64) {
        let Positions { applied, leader_applied, needs_snapshot } = positions;
        let (index, since_ns) = *self.target.get_or_insert((leader_applied, now_ns));
        let age_ns = now_ns.saturating_sub(since_ns);
        if applied >= leader_applied {
            *self = Self::default();
        } else if applied >= index {
            let is_in_time = age_ns <= LAGS_AFTER_NS;
            let keeps_up = age_ns <= CAUGHT_UP_NS || is_in_time && self.was_in_time;
            self.lags &= !keeps_up;
            self.was_in_time = is_in_time;
            self.target = Some((leader_applied, now_ns));
        } else {
            self.lags |= age_ns > LAGS_AFTER_NS;
        }
        self.lags |= needs_snapshot;
    }
}

/// The followers of the latest round of comparisons.
struct Round {
    followers: BTreeMap<GroupId, Follower>,
    begun_ns: u64,
    /// Until then, a new follower may be a leader that was replaced while the process was paused.
    resuming_until_ns: u64,
}

impl Round {
    const fn is_stale(&self, now_ns: u64) -> bool {
        now_ns.saturating_sub(self.begun_ns) > STALE_AFTER_NS
    }

    fn follower(&self, group: GroupId, now_ns: u64) -> Follower {
        match self.followers.get(&group) {
            _ if self.is_stale(now_ns) => Follower::UNCHECKED,
            Some(known) => *known,
            None if self.begun_ns < self.resuming_until_ns => Follower::UNCHECKED,
            None => Follower::default(),
        }
    }
}

/// The followers on this node. After a start or a pause, each lags until a comparison clears it.
#[derive(Default)]
pub struct FollowerLags(Mutex<Option<Round>>);

impl FollowerLags {
    /// Begins a round of comparisons with these followers, and forgets all others.
    pub(crate) fn begin_round(&self, groups: impl Iterator<Item = GroupId>, now_ns: u64) {
        let mut round = self.0.lock();
        let last = round.as_ref();
        let state = |group| last.map_or(Follower::UNCHECKED, |it| it.follower(group, now_ns));
        let followers = groups.map(|group| (group, state(group))).collect();
        let resuming_until_ns = match last {
            Some(last) if last.is_stale(now_ns) => now_ns.saturating_add(DEPOSED_WITHIN_NS),
            Some(last) => last.resuming_until_ns,
            None => 0,
        };
        *round = Some(Round { followers, begun_ns: now_ns, resuming_until_ns });
    }

    pub(crate) fn record(&self, group: GroupId, positions: Positions, now_ns: u64) {
        if let Some(follower) = self.0.lock().as_mut().and_then(|it| it.followers.get_mut(&group)) {
            follower.update(positions, now_ns);
        }
    }

    /// Records that a follower is cut off. It may miss any number of writes, as if it were down.
    pub(crate) fn record_cut_off(&self, group: GroupId) {
        if let Some(follower) = self.0.lock().as_mut().and_then(|it| it.followers.get_mut(&group)) {
            *follower = Follower::UNCHECKED;
        }
    }

    pub(crate) fn lags(&self, group: GroupId, now_ns: u64) -> bool {
        self.0.lock().as_ref().is_none_or(|round| round.follower(group, now_ns).lags)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);
    const SECOND: u64 = 1_000_000_000;

    /// Runs a round, and returns whether the follower lags.
    fn compare(lags: &FollowerLags, second: u64, applied: u64, leader_applied: u64) -> bool {
        let now_ns = second * SECOND;
        lags.begin_round([GROUP].into_iter(), now_ns);
        lags.record(GROUP, Positions { applied, leader_applied, needs_snapshot: false }, now_ns);
        lags.lags(GROUP, now_ns)
    }

    #[test]
    fn a_follower_that_was_cut_off_lags_until_it_has_caught_up() {
        let lags = FollowerLags::default();
        assert!(lags.lags(GROUP, 0), "not compared yet");
        assert!(!compare(&lags, 0, 10, 10) && !compare(&lags, 0, 10, 11));
        lags.record_cut_off(GROUP);
        assert!(compare(&lags, 0, 11, 118) && !compare(&lags, 0, 118, 120));
    }

    #[test]
    fn comparisons_from_before_a_pause_do_not_count() {
        let (lags, new) = (FollowerLags::default(), GroupId(2));
        assert!(!compare(&lags, 0, 10, 10) && !lags.lags(new, 0));
        assert!(lags.lags(GROUP, 7 * SECOND), "before the next round");
        assert!(compare(&lags, 7, 10, 500) && !compare(&lags, 8, 500, 510));
        assert!(lags.lags(new, 8 * SECOND), "a leader that was replaced");
        assert!(!compare(&lags, 10, 510, 510) && !lags.lags(new, 10 * SECOND));
    }

    #[test]
    fn a_restarted_follower_may_stay_as_far_behind_as_any_other() {
        for (delay, ready_at) in [(2, Some(2)), (5, Some(10)), (10, Some(20)), (11, None)] {
            let lags = FollowerLags::default();
            assert_eq!((0..60).find(|now| !compare(&lags, *now, *now, *now + delay)), ready_at);
        }
    }

    #[test]
    fn lag_is_measured_in_time_and_not_in_entries() {
        let mut follower = Follower::UNCHECKED;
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
            follower.update(positions, second * SECOND);
            assert_eq!(follower.lags, expected, "{why}");
        }
    }
}
