//! Decides how long the deletion of a table waits for its partitions. Without a limit, a table whose
//! data is lost could never be deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use stator_catalog::reconcile::removed_nodes;
use stator_catalog::records::PartitionRecord;
use stator_consensus::{GroupId, NodeId};
use stator_model::Result;
use tokio::time::Instant;

use super::replicas::ReplicaJob;

/// How long the partitions may fail although their nodes are up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
/// A longer time between two steps counts as this, because nobody has asked the partitions.
const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// For how long the same number of partitions has failed each step.
#[derive(Clone, Default)]
pub(super) struct Patience {
    failed: usize,
    waited: Duration,
    checked: Option<Instant>,
}

impl Patience {
    /// Returns those of the partitions that have just failed for which the wait has ended.
    pub(super) async fn give_up(
        &mut self,
        job: &ReplicaJob,
        failed: &[&PartitionRecord],
    ) -> Result<BTreeSet<GroupId>> {
        let removed = if failed.is_empty() { BTreeSet::new() } else { removed_nodes(job).await? };
        let skipped = job.skipped.lock().clone();
        Ok(self
            .check(failed, &removed, |node| skipped.contains(&node) || job.status.is_silent(node)))
    }

    /// It waits for nodes that are down, because they may return.
    fn check(
        &mut self,
        failed: &[&PartitionRecord],
        removed: &BTreeSet<NodeId>,
        is_down: impl Fn(NodeId) -> bool,
    ) -> BTreeSet<GroupId> {
        let is_removed = |node| removed.contains(&node);
        let is_up =
            failed.iter().all(|it| !it.has_lost_its_quorum(|at| is_removed(at) || is_down(at)));
        let counted =
            self.checked.replace(Instant::now()).filter(|_| is_up && self.failed == failed.len());
        self.waited =
            counted.map_or(Duration::ZERO, |it| self.waited + it.elapsed().min(INTERVAL_MAX));
        self.failed = failed.len();
        let ended = failed
            .iter()
            .filter(|it| self.waited >= GIVE_UP_AFTER || it.has_lost_its_quorum(is_removed));
        ended.map(|it| it.group).collect()
    }
}

#[cfg(test)]
mod tests {
    use stator_consensus::{Member, ReplicaId};

    use super::*;

    /// The groups given up in each of some steps, in which the partitions on nodes 1 and 2 fail.
    async fn steps(pause_s: u64, removed: &[u64], down: &[u64]) -> Vec<Vec<u64>> {
        let [one, two] = [1, 2].map(|id| {
            let member = Member { replica: ReplicaId(1), node: NodeId(id) };
            PartitionRecord::founded(GroupId(id), (0, 0), vec![member])
        });
        let removed = removed.iter().copied().map(NodeId).collect();
        let (mut patience, mut results) = (Patience::default(), Vec::new());
        for _ in 0..12 {
            let ended = patience.check(&[&one, &two], &removed, |node| down.contains(&node.0));
            results.push(ended.iter().map(|group| group.0).collect());
            tokio::time::sleep(Duration::from_secs(pause_s)).await;
        }
        results
    }

    #[tokio::test(start_paused = true)]
    async fn only_lost_or_long_silent_partitions_are_given_up() {
        assert_eq!(steps(60, &[], &[2]).await, [[0; 0]; 12]);
        assert_eq!(steps(60, &[1], &[2]).await, [[1]; 12]);
        for (pause_s, last) in [(3, 10), (600, 6)] {
            let results = steps(pause_s, &[], &[]).await;
            assert_eq!(results[last - 1..=last], [vec![], vec![1, 2]]);
        }
    }
}
