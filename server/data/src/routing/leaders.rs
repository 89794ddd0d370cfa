//! Remembers which nodes lead partitions that have no replica on this node.

use std::collections::BTreeMap;

use stator_consensus::{GroupId, NodeId};
use stator_model::sync::RwLock;

/// Maximum cached leaders. The cache is cleared when it is full.
const LEADERS_MAX: usize = 64 * 1024;

/// The last known leader of each partition.
#[derive(Default)]
pub struct KnownLeaders(RwLock<BTreeMap<GroupId, NodeId>>);

impl KnownLeaders {
    pub fn get(&self, group: GroupId) -> Option<NodeId> {
        self.0.read().get(&group).copied()
    }

    /// Records the leader of a partition, or that it is unknown.
    pub fn set(&self, group: GroupId, leader: Option<NodeId>) {
        let mut leaders = self.0.write();
        if leaders.len() >= LEADERS_MAX {
            leaders.clear();
        }
        match leader {
            Some(leader) => leaders.insert(group, leader),
            None => leaders.remove(&group),
        };
    }
}
