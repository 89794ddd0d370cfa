//! Lets strong reads share the calls that ask another node for the terms of its replicas.
//!
//! One call at a time is in flight to each node, for all groups. A read always joins the next call:
//! the running one may have been answered before the read arrived. Among distant nodes that wait would
//! cost another round trip, so each read has a call of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_consensus::NodeId;
use stator_model::sync::Mutex;
use stator_proto::peer::v1::ReplicaTerm;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A node is not asked for this long after a failed call. A silent one is unreachable by then.
const AVOID_FOR: Duration = Duration::from_secs(3);

/// A group, and the read that waits for its term.
type Question = (u64, oneshot::Sender<ReplicaTerm>);

/// A node, and the number of a read with its own call. Shared calls have the number 0.
type Queue = (NodeId, u64);

#[derive(Clone, Default)]
pub(super) struct TermRounds(Arc<Mutex<Rounds>>);

#[derive(Default)]
struct Rounds {
    /// The questions for the next call of each [`TermRunner`].
    next: BTreeMap<Queue, Vec<Question>>,
    unshared_calls: u64,
    failed_at: BTreeMap<NodeId, Instant>,
}

impl TermRounds {
    /// Joins the next call to `node`. The caller must start the runner, if it gets one. The channel
    /// closes if the node does not answer.
    pub(super) fn join(
        &self,
        node: NodeId,
        group: u64,
        is_shared: bool,
    ) -> (oneshot::Receiver<ReplicaTerm>, Option<TermRunner>) {
        let (sender, answer) = oneshot::channel();
        let mut rounds = self.0.lock();
        rounds.unshared_calls += u64::from(!is_shared);
        let queue = (node, if is_shared { 0 } else { rounds.unshared_calls });
        let needs_runner = !rounds.next.contains_key(&queue);
        rounds.next.entry(queue).or_default().push((group, sender));
        (answer, needs_runner.then(|| TermRunner { rounds: self.clone(), queue, is_done: false }))
    }

    pub(super) fn has_just_failed(&self, node: NodeId) -> bool {
        self.0.lock().failed_at.get(&node).is_some_and(|at| at.elapsed() < AVOID_FOR)
    }
}

/// Makes the calls to one node.
pub(super) struct TermRunner {
    rounds: TermRounds,
    queue: Queue,
    /// Whether the queue may have another runner.
    is_done: bool,
}

impl TermRunner {
    /// Calls for as long as reads wait. `ask` returns one term for each group, in their order.
    pub(super) async fn run<F>(mut self, ask: impl Fn(Vec<u64>) -> F)
    where
        F: Future<Output = Option<Vec<ReplicaTerm>>>,
    {
        while let Some(questions) = self.take_questions() {
            let mut groups: Vec<u64> = questions.iter().map(|(group, _)| *group).collect();
            groups.sort_unstable();
            groups.dedup();
            let Some(terms) = ask(groups.clone()).await else {
                self.rounds.0.lock().failed_at.insert(self.queue.0, Instant::now());
                return;
            };
            for (group, read) in questions {
                if let Some(term) = groups.binary_search(&group).ok().and_then(|at| terms.get(at)) {
                    // The read may have been cancelled.
                    let _ = read.send(*term);
                }
            }
        }
    }

    fn take_questions(&mut self) -> Option<Vec<Question>> {
        let mut rounds = self.rounds.0.lock();
        let questions = std::mem::take(rounds.next.get_mut(&self.queue)?);
        if questions.is_empty() {
            rounds.next.remove(&self.queue);
            self.is_done = true;
            return None;
        }
        Some(questions)
    }
}

impl Drop for TermRunner {
    fn drop(&mut self) {
        if !self.is_done {
            self.rounds.0.lock().next.remove(&self.queue);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use tokio::sync::Semaphore;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    const NODE: NodeId = NodeId(2);

    #[test]
    fn reads_share_only_a_call_that_starts_after_them() {
        let (rounds, answers) = (TermRounds::default(), &Semaphore::new(0));
        let calls = &Mutex::new(Vec::new());
        let term = |group: u64| ReplicaTerm { replica_id: 2, term: group * 10 };
        let ask = |groups: Vec<u64>| async move {
            calls.lock().push(groups.clone());
            answers.acquire().await.ok()?.forget();
            Some(groups.into_iter().map(term).collect::<Vec<_>>())
        };
        let (mut first, runner) = rounds.join(NODE, 7, true);
        let mut runner = pin!(runner.expect("the first read gets it").run(ask));
        assert_eq!(runner.as_mut().now_or_never(), None);
        let mut later = [8, 7, 8].map(|group| rounds.join(NODE, group, true).0);

        answers.add_permits(1);
        assert_eq!(runner.as_mut().now_or_never(), None);
        assert_eq!(first.try_recv(), Ok(term(7)));
        assert_eq!(later[1].try_recv(), Err(TryRecvError::Empty), "that call had started");

        answers.add_permits(1);
        assert_eq!(runner.now_or_never(), Some(()));
        assert_eq!(later.map(|mut it| it.try_recv()), [8, 7, 8].map(|it| Ok(term(it))));
        assert_eq!(*calls.lock(), [vec![7], vec![7, 8]]);
        assert!(rounds.join(NODE, 7, true).1.is_some() && !rounds.has_just_failed(NODE));
    }

    #[test]
    fn a_read_among_distant_nodes_waits_for_no_other_call() {
        let rounds = TermRounds::default();
        let joined = [true, false, false].map(|is_shared| rounds.join(NODE, 7, is_shared));
        assert!(joined.iter().all(|(_, runner)| runner.is_some()));
    }

    #[tokio::test]
    async fn a_failed_call_releases_its_reads_and_the_node_is_avoided() {
        let rounds = TermRounds::default();
        let (answer, runner) = rounds.join(NODE, 7, true);
        runner.expect("the first read gets it").run(|_| std::future::ready(None)).await;
        assert!(answer.await.is_err());
        assert!(rounds.0.lock().next.is_empty());
        assert!(rounds.has_just_failed(NODE) && !rounds.has_just_failed(NodeId(3)));
    }
}
