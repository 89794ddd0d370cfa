//! Decides which partition is compared next. Does no IO.
//!
//! A partition is due at once when this node starts to lead it. It is due again after an hour if it
//! has changed, after a day if not, to find disk damage, and after five minutes if the last
//! comparison found a problem. Among those that are due, the least recently compared one is first.

use std::collections::BTreeMap;
use std::time::Duration;

use stator_consensus::GroupId;

const CHANGED_EVERY: Duration = Duration::from_secs(60 * 60);
const UNCHANGED_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
const DIFFERENT_EVERY: Duration = Duration::from_secs(5 * 60);

/// A partition that this node leads, and its applied index.
pub(super) type LedPartition = (GroupId, u64);

/// The last comparison of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastComparison {
    /// The time by the monotonic clock, in nanoseconds.
    pub(super) at_ns: u64,
    /// The applied index at that time.
    pub(super) applied: u64,
    pub(super) is_equal: bool,
}

/// The last comparison of each partition.
#[derive(Debug, Default)]
pub(super) struct Schedule(BTreeMap<GroupId, LastComparison>);

impl Schedule {
    /// Returns the partition that is due, if any. `led` is in the order of the groups. `ended_ms`
    /// returns when any leader last compared a partition.
    pub(super) fn next(
        &mut self,
        led: &[LedPartition],
        now_ns: u64,
        ended_ms: impl Fn(GroupId) -> u64,
    ) -> Option<GroupId> {
        // Forget partitions that another node leads now.
        self.0.retain(|group, _| led.binary_search_by_key(group, |(led, _)| *led).is_ok());
        let due = led.iter().map(|(group, applied)| (self.due_ns(*group, *applied), *group));
        let due = due.filter(|(due_ns, _)| *due_ns <= now_ns);
        due.min_by_key(|(due_ns, group)| (ended_ms(*group), *due_ns)).map(|(_, group)| group)
    }

    pub(super) fn record(&mut self, group: GroupId, past: LastComparison) {
        self.0.insert(group, past);
    }

    fn due_ns(&self, group: GroupId, applied: u64) -> u64 {
        let Some(past) = self.0.get(&group) else { return 0 };
        let pause = match (past.is_equal, past.applied == applied) {
            (false, _) => DIFFERENT_EVERY,
            (true, false) => CHANGED_EVERY,
            (true, true) => UNCHANGED_EVERY,
        };
        past.at_ns.saturating_add(u64::try_from(pause.as_nanos()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_NS: u64 = 3_600_000_000_000;

    #[test]
    fn unchanged_partitions_are_compared_least_often() {
        let [still, changes, differing, new] = [1, 2, 3, 4].map(GroupId);
        let mut schedule = Schedule::default();
        for (group, is_equal) in [(still, true), (changes, true), (differing, false)] {
            schedule.record(group, LastComparison { at_ns: HOUR_NS, applied: 10, is_equal });
        }
        let mut led = vec![(still, 10), (changes, 11), (differing, 10), (new, 10)];
        let mut next = |led: &[LedPartition], hours: u64| {
            schedule.next(led, hours * HOUR_NS + HOUR_NS / 2, |_| 0)
        };
        assert_eq!(next(&led, 1), Some(new), "it was never compared");
        led.pop();
        assert_eq!(next(&led, 1), Some(differing));
        led.pop();
        assert_eq!(next(&led, 1), None);
        assert_eq!(next(&led, 2), Some(changes));
        led.pop();
        assert_eq!(next(&led, 24), None);
        assert_eq!(next(&led, 25), Some(still));
        assert_eq!(next(&[], 25), None);
        assert_eq!(next(&led, 1), Some(still), "partitions of other leaders are forgotten");
    }
}
