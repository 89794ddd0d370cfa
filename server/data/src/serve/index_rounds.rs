//! Lets the strong reads of a global index share rounds of calls to the table's partitions (R83).
//!
//! A node runs one round at a time for each index. A read always joins the next round: the running
//! one may have asked a partition before a write that the read must show.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::Shared;
use stator_model::sync::Mutex;
use tokio::sync::oneshot;

/// The id of a table, the name and epoch of its index, and the number of the table's splits. A
/// runner keeps its list of partitions, so reads need a new one after a split.
pub(super) type IndexId = (u32, String, u64, usize);

/// The channel that reports whether a round has succeeded. A `watch` channel would wake the reads
/// in a random order, so a simulation could not be replayed.
type Round = (oneshot::Sender<bool>, RoundTicket);

fn new_round() -> Round {
    let (sender, result) = oneshot::channel();
    (sender, RoundTicket(result.shared()))
}

/// The next round of each index that has a [`RoundRunner`].
#[derive(Clone, Default)]
pub(super) struct IndexRounds(Arc<Mutex<BTreeMap<IndexId, Round>>>);

impl IndexRounds {
    /// Joins the next round. The caller must start the runner, if it gets one.
    pub(super) fn join(&self, index: &IndexId) -> (RoundTicket, Option<RoundRunner>) {
        let mut rounds = self.0.lock();
        if let Some((_, ticket)) = rounds.get(index) {
            return (ticket.clone(), None);
        }
        let (sender, ticket) = new_round();
        rounds.insert(index.clone(), (sender, ticket.clone()));
        let runner = RoundRunner { rounds: self.clone(), index: Some(index.clone()) };
        (ticket, Some(runner))
    }
}

/// A read's place in a round.
#[derive(Clone)]
pub(super) struct RoundTicket(Shared<oneshot::Receiver<bool>>);

impl RoundTicket {
    /// Waits until the round ends. Returns whether it has succeeded, or `None` if it was cancelled.
    pub(super) async fn result(self) -> Option<bool> {
        self.0.await.ok()
    }
}

/// Runs the rounds of one index.
pub(super) struct RoundRunner {
    rounds: IndexRounds,
    /// `None` once the index may have another runner.
    index: Option<IndexId>,
}

impl RoundRunner {
    /// Runs rounds for as long as reads wait for them.
    pub(super) async fn run<F: Future<Output = bool>>(mut self, ask: impl Fn() -> F) {
        while let Some(mut round) = self.begin_round() {
            tokio::select! {
                biased;
                () = round.closed() => {}
                has_succeeded = ask() => {
                    _ = round.send(has_succeeded);
                }
            }
        }
    }

    fn begin_round(&mut self) -> Option<oneshot::Sender<bool>> {
        let mut rounds = self.rounds.0.lock();
        let next = rounds.get_mut(self.index.as_ref()?)?;
        let (round, unused) = std::mem::replace(next, new_round());
        drop(unused);
        if round.is_closed() {
            rounds.remove(&self.index.take()?);
            return None;
        }
        Some(round)
    }
}

impl Drop for RoundRunner {
    fn drop(&mut self) {
        if let Some(index) = &self.index {
            self.rounds.0.lock().remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::sync::Semaphore;

    use super::*;

    #[test]
    fn reads_share_only_a_round_that_starts_after_them() {
        let (rounds, index) = (IndexRounds::default(), (1, "index".to_owned(), 1, 0));
        let answers = &Semaphore::new(0);
        let ask = || async move { answers.acquire().await.map(|it| it.forget()).is_ok() };
        let (first, runner) = rounds.join(&index);
        let mut runner = pin!(runner.expect("the first read gets it").run(ask));
        assert_eq!(runner.as_mut().now_or_never(), None);
        let [(second, None), (third, None)] = [rounds.join(&index), rounds.join(&index)] else {
            panic!("a second runner");
        };
        let mut second = pin!(second.result());

        answers.add_permits(1);
        assert_eq!(runner.as_mut().now_or_never(), None);
        assert_eq!(first.result().now_or_never(), Some(Some(true)));
        assert_eq!(second.as_mut().now_or_never(), None, "that round was running already");

        answers.add_permits(1);
        assert_eq!(runner.now_or_never(), Some(()));
        assert_eq!(second.now_or_never(), Some(Some(true)));
        assert_eq!(third.result().now_or_never(), Some(Some(true)));
        assert!(rounds.0.lock().is_empty());
    }

    #[test]
    fn cancelled_reads_and_runners_leave_nothing_behind() {
        let (rounds, index) = (IndexRounds::default(), (1, "index".to_owned(), 1, 0));
        let (read, runner) = rounds.join(&index);
        drop(runner);
        assert_eq!(read.result().now_or_never(), Some(None));

        let (read, runner) = rounds.join(&index);
        let mut runner = pin!(runner.expect("a new one").run(std::future::pending::<bool>));
        assert_eq!(runner.as_mut().now_or_never(), None);
        drop(read);
        assert_eq!(runner.now_or_never(), Some(()));
        assert!(rounds.0.lock().is_empty());
    }
}
