//! Closes the partitions of a table before its replicas are removed. A home that vanished with
//! unfinished transactions would leave half of them in other tables (R54).
//!
//! The table's record says that all partitions are closed. A deletion that began before format 8
//! may have removed replicas without that mark, so the controller also reads the nodes' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use stator_catalog::nodes::NodeState;
use stator_catalog::records::TableRecord;
use stator_consensus::{GroupId, NodeId};
use stator_model::sync::Mutex;
use stator_replicas::transactions::{Call, Reply};
use stator_server_data::catalog::table::Table;
use stator_server_data::serve::Service;
use stator_storage::mutation::{Mutation, planted};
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
    /// The replicas that were missing at the last check of the cluster. `None` before the first.
    missing: Option<Replicas>,
}

/// Replicas, by group and node.
type Replicas = BTreeSet<(GroupId, NodeId)>;

impl Progress {
    /// The indexes of the partitions that have not closed.
    fn open(&self, table: &TableRecord) -> Vec<usize> {
        let is_open = |at: &usize| !self.closed.contains(&table.partitions[*at].group);
        (0..table.partitions.len()).filter(is_open).collect()
    }

    /// Counts the partitions as closed that need not answer.
    fn check_silent(&mut self, cluster: &ClusterState, table: &TableRecord, is_overdue: bool) {
        // A quorum has stored each commit, and only a deletion takes those replicas away. So such
        // a partition was closed by an earlier controller, or has never committed anything.
        let mut missing = missing_replicas(cluster, table);
        missing.retain(|_| !planted(Mutation::ClosingForgotten));
        self.closed
            .extend(without_quorum(cluster, table, |group, node| missing.contains(&(group, node))));
        // A node with space soon creates a replica that it has only missed.
        let mut gone = self.missing.take().unwrap_or_default();
        gone.retain(|it| missing.contains(it) && !cluster.has_full_disk(it.1));
        self.missing = Some(missing);

        let open: Vec<_> = self.open(table).iter().map(|at| table.partitions[*at].group).collect();
        if open.is_empty() || !is_overdue {
            return;
        }
        let is_abandoned = may_abandon(cluster, table, &open, &gone);
        let (table, partitions) = (&table.name, open.len());
        if is_abandoned {
            tracing::warn!(
                table,
                partitions,
                "deleting partitions that do not answer: if their nodes were removed, \
                 transactions that they coordinate may stay incomplete"
            );
            self.closed.extend(open);
        } else {
            tracing::warn!(
                table,
                partitions,
                "the deletion waits for partitions that do not answer, because a transaction may \
                 depend on them: `stator status` shows old locks and missing leaders"
            );
            self.answered = Instant::now();
        }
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
        let new = || Progress { closed: BTreeSet::new(), answered: now, asked: now, missing: None };
        let mut progress = tables().remove(&table.id).unwrap_or_else(new);

        let routes = &Arc::new(Table::new(table.clone()));
        let cx = &service.background_context(CALL_TIMEOUT + service.router.read_allowance());
        let mut answers = futures::stream::iter(progress.open(table))
            .map(
                |at| async move { (at, service.call_partition(routes, at, Call::Close, cx).await) },
            )
            .buffer_unordered(PARTITIONS_AT_ONCE);
        let mut has_silent = false;
        while let Some((at, answer)) = answers.next().await {
            has_silent |= answer.is_err();
            let Ok(Reply::Closed(is_closed)) = answer else { continue };
            progress.answered = Instant::now();
            progress.closed.extend(is_closed.then_some(table.partitions[at].group));
        }

        let is_overdue = progress.answered.elapsed() >= GIVE_UP_AFTER;
        if has_silent && (is_overdue || progress.missing.is_none()) {
            let cx = service.background_context(STATE_TIMEOUT);
            let cluster = ClusterState::read(service, status, Vec::new, &cx).await;
            progress.check_silent(&cluster, table, is_overdue);
        }
        let is_closed = progress.open(table).is_empty();
        tables().insert(table.id, Progress { asked: Instant::now(), ..progress });
        is_closed
    }
}

/// The partitions of a closed table that will never answer: the replicas of their quorum are
/// missing, or their nodes are removed.
pub(super) async fn lost_partitions(
    service: &Service,
    status: &StatusReader,
    table: &TableRecord,
) -> BTreeSet<GroupId> {
    let cx = service.background_context(STATE_TIMEOUT);
    let cluster = ClusterState::read(service, status, Vec::new, &cx).await;
    lost_without(&cluster, table, &missing_replicas(&cluster, table))
}

/// The partitions that have no quorum without the removed nodes and the replicas that are `gone`.
fn lost_without(cluster: &ClusterState, table: &TableRecord, gone: &Replicas) -> BTreeSet<GroupId> {
    without_quorum(cluster, table, |group, node| {
        cluster.state_of(node) == NodeState::Removed || gone.contains(&(group, node))
    })
}

/// The replicas of a table's partitions that their nodes do not have, although they answer. A node
/// that still has an ancestor may yet get the partition from its split.
fn missing_replicas(cluster: &ClusterState, table: &TableRecord) -> Replicas {
    let mut missing = Replicas::new();
    for partition in &table.partitions {
        let parents = table.live_parents().map(|parent| &parent.partition);
        let ancestors =
            parents.filter(|it| (it.first_hash..=it.last_hash).contains(&partition.first_hash));
        for node in partition.replicas().map(|member| member.node) {
            let mut holders = ancestors.clone().chain([partition]);
            if cluster.answers(node)
                && holders.all(|it| cluster.status_of(it.group.0, node).is_none())
            {
                missing.insert((partition.group, node));
            }
        }
    }
    missing
}

/// The partitions of a table that have no quorum without the replicas for which `is_gone` is true.
fn without_quorum(
    cluster: &ClusterState,
    table: &TableRecord,
    is_gone: impl Fn(GroupId, NodeId) -> bool,
) -> BTreeSet<GroupId> {
    let partitions = table.partitions.iter().zip(cluster.partitions_of(table));
    let lost = partitions.filter(|(record, state)| {
        let is_gone = |node| is_gone(record.group, node);
        // The record counts learners, because they may have become voters. The replicas know better.
        record.has_lost_its_quorum(is_gone) || state.has_lost_its_quorum(is_gone)
    });
    lost.map(|(record, _)| record.group).collect()
}

/// Whether the `open` partitions of a table may be removed without closing: no lock in another
/// table waits for their decision, or their quorums are `gone` or removed from the cluster.
fn may_abandon(
    cluster: &ClusterState,
    table: &TableRecord,
    open: &[GroupId],
    gone: &Replicas,
) -> bool {
    let lost = lost_without(cluster, table, gone);
    // Only a leader knows the locks of its partition.
    let is_independent = |partition: PartitionState<'_>| {
        // The locks of a split partition are in its children, which the catalog may lack.
        partition.is_parent
            || partition.leader().is_some_and(|(_, it)| {
                it.serves && !has_split(it) && !it.lock_homes.contains(&table.id)
            })
    };
    open.iter().all(|group| lost.contains(group))
        || cluster.records.is_ok() && cluster.partitions().all(is_independent)
}

#[cfg(test)]
mod tests {
    use stator_catalog::partitions::StoredPartition;
    use stator_catalog::records::SplitReason;
    use stator_catalog::records::SplitRecord;

    use super::*;
    use crate::status::testing::{cluster, table};

    #[test]
    fn silent_partitions_are_kept_while_a_transaction_may_depend_on_them() {
        let deleted = table("deleted", 9, 3);
        let may =
            |cluster: &ClusterState| may_abandon(cluster, &deleted, &[GroupId(9)], &[].into());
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
            |cluster: &ClusterState| may_abandon(cluster, &deleted, &[GroupId(9)], &[].into());
        let mut cluster = cluster(4, &[table("other", 1, 3)]);
        cluster.set_state(1, NodeState::Removed);
        assert!(!may(&cluster));
        cluster.set_state(2, NodeState::Removed);
        assert!(may(&cluster));
        cluster.silence(4);
        assert!(!may(&cluster), "the learner may have become a voter");
    }

    /// A cluster in which a lock waits for the table, and these nodes lack these groups.
    fn locked(deleted: &TableRecord, lacking: &[u64], groups: &[u64]) -> ClusterState {
        let mut cluster = cluster(4, &[table("other", 0, 3)]);
        cluster.replica(1, 0).serves = true;
        cluster.replica(1, 0).lock_homes = vec![deleted.id];
        for node in lacking {
            cluster.report(*node).groups.retain(|it| !groups.contains(&it.group));
        }
        cluster
    }

    /// The number of checks after which all partitions count as closed.
    fn checks(cluster: &ClusterState, deleted: &TableRecord) -> Option<usize> {
        let (closed, now) = (BTreeSet::new(), Instant::now());
        let mut progress = Progress { closed, answered: now, asked: now, missing: None };
        (1..=3).find(|check| {
            progress.check_silent(cluster, deleted, *check > 1);
            progress.open(deleted).is_empty()
        })
    }

    #[test]
    fn a_partition_whose_quorum_is_deleted_counts_as_closed() {
        let mut deleted = table("deleted", 1, 3);
        for (lacking, expected) in [(&[1, 2, 3][..], Some(1)), (&[1, 2], Some(1)), (&[1], None)] {
            assert_eq!(checks(&locked(&deleted, lacking, &[1]), &deleted), expected, "{lacking:?}");
        }
        let mut cluster = locked(&deleted, &[1], &[1]);
        cluster.silence(2);
        assert_eq!(checks(&cluster, &deleted), None, "node 2 may return with a commit");
        cluster.set_state(2, NodeState::Removed);
        assert_eq!(checks(&cluster, &deleted), Some(2), "node 1 gets time to create its replica");
        cluster.report(1).free_bytes = Some(0);
        assert_eq!(checks(&cluster, &deleted), None, "node 1 needs space for that");

        deleted.partitions[0].learners.extend(table("", 1, 4).partitions[0].members.pop());
        assert_eq!(checks(&locked(&deleted, &[1, 2], &[1]), &deleted), Some(1), "with a learner");
    }

    #[test]
    fn children_that_are_not_created_yet_do_not_count_as_closed() {
        let mut deleted = table("deleted", 1, 3);
        let partition = deleted.partitions[0].clone();
        let split = SplitRecord {
            hash: 100,
            children: [GroupId(2), GroupId(3)],
            index: 9,
            members: partition.members.clone(),
            streams: Vec::new(),
            reason: SplitReason::Size,
            time_ms: 0,
        };
        deleted.apply([StoredPartition { partition, split: Some(split) }]);
        assert_eq!(checks(&locked(&deleted, &[2, 3], &[2, 3]), &deleted), None);
        assert_eq!(checks(&locked(&deleted, &[2, 3], &[1, 2, 3]), &deleted), Some(1));
    }
}
