//! The nodes that report a full log or a nearly full disk. They report it with every batch of
//! messages.
//!
//! A leader here proposes no entry that a majority of a partition's replicas would soon refuse,
//! because the entry would wait and its result would be unknown. A node reports a full disk when
//! less than its reserve is free, but refuses entries only when less than half of it is free, so
//! that entries in flight still fit. It always accepts entries of the catalog. It reports a full
//! log when it already accepts no entries.
//!
//! A report ends when the node reports something else, when its stream ends, or when it has sent
//! nothing for a while, because the node may have failed.

use std::sync::Arc;

use stator_consensus::{Configuration, NodeId};
use stator_replicas::disk_space::Full;

use super::reports::Reports;

/// The voters that keep a partition from committing writes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BlockedQuorum {
    pub(crate) full_disks: Vec<NodeId>,
    pub(crate) full_logs: Vec<NodeId>,
    /// Empty if the full voters alone block it.
    pub(crate) unreachable: Vec<NodeId>,
}

#[derive(Debug, Default)]
pub struct FullNodes(Reports<Full>);

impl FullNodes {
    /// Records that a node's disk or log is full, or clears its report if `full` is `None`.
    pub fn update(&self, node: NodeId, full: Option<Full>) {
        if self.0.set(node, full) == full {
            return;
        }
        match full {
            Some(on) => tracing::warn!(node = node.0, ?on, "a node's disk or log is full"),
            None => tracing::info!(node = node.0, "a node no longer reports a full disk or log"),
        }
    }

    /// The nodes that report `full` or worse: with `Full::Disk`, full logs count too.
    pub fn nodes(&self, full: Full) -> Vec<NodeId> {
        self.0.valid().into_iter().filter(|(_, on)| *on >= full).map(|(node, _)| node).collect()
    }

    /// Whether a node reports a nearly full disk, and no full log.
    pub fn has_full_disk(&self, node: NodeId) -> bool {
        self.nodes(Full::Disk).contains(&node) && !self.nodes(Full::Log).contains(&node)
    }

    /// Finds out whether a partition has no quorum because voters are `full`. Voters that are not
    /// `reachable` accept no entries either.
    pub(crate) fn block_quorum(
        &self,
        configuration: impl FnOnce() -> Arc<Configuration>,
        full: Full,
        reachable: impl Fn(NodeId) -> bool,
    ) -> Option<BlockedQuorum> {
        let mut full = Some(self.nodes(full)).filter(|nodes| !nodes.is_empty())?;
        let configuration = configuration();
        let voters = || configuration.voters().map(|voter| voter.node);
        full.retain(|node| voters().any(|voter| voter == *node));
        let blocked = |unreachable| {
            let (full_disks, full_logs) = full.iter().partition(|node| self.has_full_disk(**node));
            BlockedQuorum { full_disks, full_logs, unreachable }
        };
        if !configuration.has_quorum(|it| !full.contains(&it.node)) {
            return Some(blocked(Vec::new()));
        }
        let accepts = |node| reachable(node) && !full.contains(&node);
        let is_blocked = !full.is_empty() && !configuration.has_quorum(|it| accepts(it.node));
        let unreachable = voters().filter(|node| !reachable(*node));
        is_blocked.then(|| blocked(unreachable.collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use stator_consensus::{Member, ReplicaId};

    use super::Full::{Disk, Log};
    use super::*;
    use crate::peers::reports::REPORT_LIFETIME;

    fn members(count: u64) -> impl FnOnce() -> Arc<Configuration> {
        let member = |id| Member { replica: ReplicaId(id), node: NodeId(id) };
        move || Configuration::founding((1..=count).map(member)).into()
    }

    impl FullNodes {
        fn blocks(&self, members: impl FnOnce() -> Arc<Configuration>, full: Full) -> bool {
            self.block_quorum(members, full, |_| true).is_some()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_voter_accepts_no_entries() {
        let full_nodes = FullNodes::default();
        let blocked = |voters| {
            full_nodes.block_quorum(members(voters), Disk, |node| node.0 == 1 || node.0 > 2)
        };
        full_nodes.update(NodeId(4), Some(Disk));
        assert_eq!(blocked(2), None, "no disk is the cause");
        full_nodes.update(NodeId(4), None);
        full_nodes.update(NodeId(3), Some(Disk));
        let expected = BlockedQuorum {
            full_disks: vec![NodeId(3)],
            full_logs: Vec::new(),
            unreachable: vec![NodeId(2)],
        };
        assert_eq!([blocked(3), blocked(5)], [Some(expected), None]);
        full_nodes.update(NodeId(3), Some(Log));
        assert!(
            blocked(3).is_some_and(|it| it.full_disks.is_empty() && it.full_logs == [NodeId(3)])
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_needs_space() {
        let full_nodes = FullNodes::default();
        assert!(!full_nodes.blocks(members(3), Disk));
        full_nodes.update(NodeId(2), Some(Disk));
        assert!(!full_nodes.blocks(members(3), Disk), "two are enough");
        assert!(full_nodes.blocks(members(2), Disk), "one is not");
        full_nodes.update(NodeId(3), Some(Disk));
        assert!(full_nodes.blocks(members(3), Disk));
        assert!(!full_nodes.blocks(members(5), Disk));
        assert!(!full_nodes.blocks(members(1), Disk), "the disks of other nodes do not matter");
        full_nodes.update(NodeId(2), None);
        assert!(!full_nodes.blocks(members(3), Disk), "there is space again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_log_refuses_more_than_a_full_disk() {
        let full_nodes = FullNodes::default();
        let blocks = || [Disk, Log].map(|full| full_nodes.blocks(members(3), full));
        full_nodes.update(NodeId(2), Some(Disk));
        full_nodes.update(NodeId(3), Some(Log));
        assert_eq!(
            blocks(),
            [true, false],
            "a node with a full disk still accepts entries of the catalog"
        );
        full_nodes.update(NodeId(2), Some(Log));
        assert_eq!(blocks(), [true, true]);
        full_nodes.update(NodeId(2), Some(Disk));
        assert_eq!(blocks(), [true, false], "the latest report counts");
        full_nodes.update(NodeId(2), None);
        assert_eq!(blocks(), [false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn reports_expire() {
        let full_nodes = FullNodes::default();
        full_nodes.update(NodeId(2), Some(Disk));
        full_nodes.update(NodeId(3), Some(Disk));
        tokio::time::advance(REPORT_LIFETIME - Duration::from_millis(1)).await;
        assert!(full_nodes.blocks(members(3), Disk));
        full_nodes.update(NodeId(2), Some(Disk));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(!full_nodes.blocks(members(3), Disk), "one report has expired");
        full_nodes.update(NodeId(3), Some(Disk));
        assert!(full_nodes.blocks(members(3), Disk));
    }
}
