//! Compares the replicas of partitions in the background before they are copied (R32).

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use stator_catalog::moves::ComparisonState;
use stator_consensus::{GroupId, NodeId};
use stator_model::sync::Mutex;
use stator_proto::v1;
use stator_replicas::runtime::Executor;
use stator_server_data::serve::Service;
use tokio::time::{Instant, sleep};

use crate::verify::{VERIFY_TIME_MAX, Verify};

/// How many comparisons a node takes part in at the same time.
const RUNNING_MAX: usize = 4;
/// How long a result is valid.
const LIFETIME: Duration = Duration::from_secs(600);
/// How often a comparison is tried. A partition that cannot be compared is copied anyway, because
/// it may be about to lose its last copy.
const ATTEMPTS: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The result of a comparison and its time, once it has ended.
type Outcome = Arc<OnceLock<(ComparisonState, Instant)>>;

/// The running and recent comparisons.
pub(super) struct Comparisons {
    /// By group, leader and the index of the configuration.
    outcomes: Mutex<BTreeMap<(GroupId, NodeId, u64), Outcome>>,
    /// The comparisons that may still run on each node.
    running: Mutex<BTreeMap<NodeId, Vec<Outcome>>>,
    verify: Arc<Verify>,
    service: Arc<Service>,
    executor: Arc<dyn Executor>,
}

impl Comparisons {
    pub(super) fn new(
        verify: Arc<Verify>,
        service: Arc<Service>,
        executor: Arc<dyn Executor>,
    ) -> Self {
        Self { outcomes: Mutex::default(), running: Mutex::default(), verify, service, executor }
    }

    /// Forgets the comparisons that have ended.
    pub(super) fn clear(&self) {
        self.outcomes.lock().retain(|_, outcome| outcome.get().is_none());
    }

    /// Returns the state of a comparison. Starts it if it is unknown, unless too many run on one
    /// of its `nodes`.
    pub(super) fn get_or_start(
        &self,
        leader: NodeId,
        group: GroupId,
        version: u64,
        nodes: Vec<NodeId>,
    ) -> ComparisonState {
        let (mut outcomes, key) = (self.outcomes.lock(), (group, leader, version));
        let is_valid = |it: &Outcome| it.get().is_none_or(|(_, ended)| ended.elapsed() < LIFETIME);
        if let Some(outcome) = outcomes.get(&key).filter(|outcome| is_valid(outcome)) {
            return outcome.get().map_or(ComparisonState::Pending, |(state, _)| *state);
        }
        let mut running = self.running.lock();
        let has_capacity = nodes.iter().all(|node| {
            let on_node = running.entry(*node).or_default();
            on_node.retain(|outcome| outcome.get().is_none());
            on_node.len() < RUNNING_MAX
        });
        if has_capacity {
            outcomes.retain(|_, outcome| is_valid(outcome));
            let outcome = outcomes.entry(key).or_default().clone();
            for node in nodes {
                running.entry(node).or_default().push(outcome.clone());
            }
            let (verify, service) = (self.verify.clone(), self.service.clone());
            self.executor.spawn(Box::pin(async move {
                // Without an outcome, moves would wait forever.
                let compared = AssertUnwindSafe(compare(&verify, &service, leader, group));
                let state = compared.catch_unwind().await.unwrap_or(ComparisonState::Failed);
                outcome.get_or_init(|| (state, Instant::now()));
            }));
        }
        ComparisonState::Pending
    }
}

async fn compare(
    verify: &Verify,
    service: &Service,
    leader: NodeId,
    group: GroupId,
) -> ComparisonState {
    for _ in 0..ATTEMPTS {
        let cx = service.background_context(VERIFY_TIME_MAX);
        // The search for another leader asks every node, and only a few may run at once.
        let compared = match verify.verify_on(leader, group, &cx).await {
            Some(compared) => Ok(compared),
            None => verify.verify_partition(group, &cx).await,
        };
        match compared {
            Ok(compared) if compared.replicas.is_empty() => {}
            Ok(compared) if may_be_copied(&compared) => return ComparisonState::Passed,
            Ok(compared) => {
                tracing::error!(
                    partition = group.name_in(&compared.table_name),
                    "a partition is not copied, because its replicas differ and no majority says which are right: see `stator admin verify`"
                );
                return ComparisonState::Failed;
            }
            Err(_) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
    tracing::warn!(
        group = group.0,
        "cannot compare the replicas of a partition before it is copied"
    );
    ComparisonState::Passed
}

/// Whether all replicas that can become the source of a copy have the same items, as far as the
/// comparison shows. Suspects send no snapshots.
fn may_be_copied(compared: &v1::VerifyPartitionResponse) -> bool {
    let sources = compared.replicas.iter().filter(|replica| !replica.suspect);
    let mut sums = sources.filter_map(|replica| replica.sum);
    compared.verdict() != v1::Verdict::Different
        || sums.next().is_some_and(|first| sums.all(|sum| sum == first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_that_differ_without_a_majority_are_not_copied() {
        let may = |verdict: v1::Verdict, replicas: &[(Option<u64>, bool)]| {
            let replicas = replicas.iter();
            let replicas = replicas.map(|&(sum, suspect)| v1::ReplicaSum {
                sum,
                suspect,
                ..Default::default()
            });
            let (verdict, replicas) = (verdict.into(), replicas.collect());
            may_be_copied(&v1::VerifyPartitionResponse { verdict, replicas, ..Default::default() })
        };
        let (one, other, dead) = ((Some(1), false), (Some(2), false), (None, false));
        assert!(may(v1::Verdict::Incomplete, &[one, one, dead]));
        assert!(may(v1::Verdict::Different, &[one, one, (Some(2), true)]));
        assert!(!may(v1::Verdict::Different, &[one, other, dead]));
        assert!(!may(v1::Verdict::Different, &[dead, dead, dead]), "all are damaged");
    }
}
