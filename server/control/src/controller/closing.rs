//! Closes the partitions of a table before its replicas are removed. A home that vanished with
//! unfinished transactions would leave half of them in other tables (R54).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use stator_catalog::nodes::NodeState;
use stator_catalog::records::{PartitionRecord, TableRecord};
use stator_consensus::GroupId;
use stator_model::sync::Mutex;
use stator_server_data::catalog::table::Table;
use stator_server_data::serve::Service;
use tokio::time::Instant;

use crate::status::partitions::PartitionState;
use crate::status::state::ClusterState;
use crate::status::{StatusReader, has_split};

/// How long a partition may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long it may take to read the state of the cluster.
const STATE_TIMEOUT: Duration = Duration::from_secs(5);

/// If no open partition has answered for so long, the table is deleted without closing them,
/// unless a transaction may depend on them. Otherwise a table whose data is lost could never be
/// deleted.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);

/// A table that no pass has asked about for so long is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(30);

const PARTITIONS_AT_ONCE: usize = 64;

/// The progress of one table.
struct Progress {
    closed: BTreeSet<GroupId>,
    /// When a partition that was still open last answered.
    answered: Instant,
    asked: Instant,
}

impl Progress {
    /// The indexes of the partitions that have not closed.
    fn open(&self, table: &TableRecord) -> Vec<usize> {
        let is_open = |at: &usize| !self.closed.contains(&table.partitions[*at].group);
        (0..table.partitions.len()).filter(is_open).collect()
    }
}

/// The tables that are being closed, by id.
#[derive(Default)]
pub struct Closing(Mutex<BTreeMap<u32, Progress>>);

impl Closing {
    /// Asks the open partitions to close. Returns whether the replicas may be removed.
    pub(super) async fn close(
        &self,
        service: &Service,
        status: &StatusReader,
        table: &TableRecord,
    ) -> bool {
        let tables = || self.0.lock();
        let now = Instant::now();
        tables().retain(|_, progress| now - progress.asked < FORGET_AFTER);
        let new = || Progress { closed: BTreeSet::new(), answered: now, asked: now };
        let mut progress = tables().remove(&table.id).unwrap_or_else(new);

        let routes = &Arc::new(Table::new(table.clone()));
        let cx = &service.background_context(CALL_TIMEOUT + service.router.read_allowance());
        let mut answers = futures::stream::iter(progress.open(table))
            .map(|at| async move { (at, service.close_partition(routes, at, cx).await) })
            .buffer_unordered(PARTITIONS_AT_ONCE);
        while let Some((at, answer)) = answers.next().await {
            let Some(is_closed) = answer else { continue };
            progress.answered = Instant::now();
            progress.closed.extend(is_closed.then_some(table.partitions[at].group));
        }

        let mut open: Vec<_> =
            progress.open(table).into_iter().map(|at| &table.partitions[at]).collect();
        if !open.is_empty() && progress.answered.elapsed() >= GIVE_UP_AFTER {
            let cx = service.background_context(STATE_TIMEOUT);
            let cluster = ClusterState::read(service, status, Vec::new, &cx).await;
            let is_abandoned = may_abandon(&cluster, table, &open);
            let (table, partitions) = (&table.name, open.len());
            if is_abandoned {
                tracing::warn!(
                    table,
                    partitions,
                    "deleting partitions that do not answer: if their nodes were removed, \
                     transactions that they coordinate may stay incomplete"
                );
                progress.closed.extend(open.drain(..).map(|partition| partition.group));
            } else {
                tracing::warn!(
                    table,
                    partitions,
                    "the deletion waits for partitions that do not answer, because a transaction \
                     may depend on them: `stator status` shows old locks and missing leaders"
                );
                progress.answered = Instant::now();
            }
        }
        tables().insert(table.id, Progress { asked: Instant::now(), ..progress });
        open.is_empty()
    }
}

/// Whether the `open` partitions of a table may be removed without closing: no lock in another
/// table waits for their decision, or their quorums are removed from the cluster.
fn may_abandon(cluster: &ClusterState, table: &TableRecord, open: &[&PartitionRecord]) -> bool {
    // The record counts learners, because they may have become voters. The replicas know better.
    let lost = cluster.partitions_of(table).filter(PartitionState::has_lost_its_quorum);
    let lost: BTreeSet<_> = lost.map(|partition| partition.group).collect();
    let is_lost = |partition: &&PartitionRecord| {
        lost.contains(&partition.group.0)
            || partition.has_lost_its_quorum(|node| cluster.state_of(node) == NodeState::Removed)
    };
    // Only a leader knows the locks of its partition.
    let is_independent = |partition: PartitionState<'_>| {
        // The locks of a split partition are in its children, which the catalog may lack.
        partition.is_parent
            || partition.leader().is_some_and(|(_, it)| {
                it.serves && !has_split(it) && !it.lock_homes.contains(&table.id)
            })
    };
    open.iter().all(is_lost) || cluster.records.is_ok() && cluster.partitions().all(is_independent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::testing::{cluster, table};

    #[test]
    fn silent_partitions_are_kept_while_a_transaction_may_depend_on_them() {
        let deleted = table("deleted", 9, 3);
        let may =
            |cluster: &ClusterState| may_abandon(cluster, &deleted, &[&deleted.partitions[0]]);
        let mut cluster = cluster(3, &[table("other", 1, 3)]);
        cluster.replica(1, 0).serves = true;
        assert!(!may(&cluster), "the locks of the other table are unknown");
        cluster.replica(1, 1).serves = true;
        cluster.replica(1, 1).lock_homes = vec![8];
        assert!(may(&cluster));
        cluster.replica(1, 1).lock_homes.push(9);
        assert!(!may(&cluster));
        cluster.set_state(3, NodeState::Removed);
        assert!(!may(&cluster), "the other two nodes may return");
        cluster.set_state(2, NodeState::Removed);
        assert!(may(&cluster));
    }

    #[test]
    fn a_learner_does_not_keep_a_partition_whose_voters_are_removed() {
        let mut deleted = table("deleted", 9, 4);
        let partition = &mut deleted.partitions[0];
        partition.learners.extend(partition.members.pop());
        let may =
            |cluster: &ClusterState| may_abandon(cluster, &deleted, &[&deleted.partitions[0]]);
        let mut cluster = cluster(4, &[table("other", 1, 3)]);
        cluster.set_state(1, NodeState::Removed);
        assert!(!may(&cluster));
        cluster.set_state(2, NodeState::Removed);
        assert!(may(&cluster));
        cluster.silence(4);
        assert!(!may(&cluster), "the learner may have become a voter");
    }
}
