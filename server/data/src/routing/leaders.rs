//! Remembers which nodes lead partitions that have no replica on this node.

use std::collections::BTreeMap;

use stator_consensus::{GroupId, NodeId};
use stator_model::sync::{Mutex, RwLock};

/// Maximum cached leaders. The cache is cleared when it is full.
const LEADERS_MAX: usize = 64 * 1024;
/// The minimum time between two refreshes of a table's leaders, however many clients want routes.
const REFRESH_PAUSE_NS: u64 = 500_000_000;

/// The last known leader of each partition.
#[derive(Default)]
pub struct KnownLeaders {
    leaders: RwLock<BTreeMap<GroupId, NodeId>>,
    /// When the recent refreshes began, by table id.
    refreshed_ns: Mutex<BTreeMap<u32, u64>>,
}

impl KnownLeaders {
    pub fn get(&self, group: GroupId) -> Option<NodeId> {
        self.leaders.read().get(&group).copied()
    }

    /// Records the start of a refresh of a table's leaders. Returns false if it is too early.
    pub fn begin_refresh(&self, table_id: u32, now_ns: u64) -> bool {
        let mut refreshed = self.refreshed_ns.lock();
        refreshed.retain(|_, at_ns| now_ns.saturating_sub(*at_ns) < REFRESH_PAUSE_NS);
        let is_due = !refreshed.contains_key(&table_id);
        refreshed.entry(table_id).or_insert(now_ns);
        is_due
    }

    /// Records the leader of a partition, or that it is unknown.
    pub fn set(&self, group: GroupId, leader: Option<NodeId>) {
        let mut leaders = self.leaders.write();
        if leaders.len() >= LEADERS_MAX {
            leaders.clear();
        }
        match leader {
            Some(leader) => leaders.insert(group, leader),
            None => leaders.remove(&group),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_is_refreshed_at_most_twice_a_second() {
        let known = KnownLeaders::default();
        let begun = [(1, 0), (1, 499), (2, 499), (1, 500), (2, 500)]
            .map(|(table, ms): (u32, u64)| known.begin_refresh(table, ms * 1_000_000));
        assert_eq!(begun, [true, false, true, true, false]);
    }
}
