//! The leaderships of a node, as its rounds see them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures::future::{Either, select};
use stator_consensus::GroupId;
use stator_model::sync::Mutex;
use tokio::sync::Semaphore;

use crate::Replica;

/// The time in which one replica leads one range of hashes.
pub(crate) struct Leadership {
    pub(crate) replica: Arc<Replica>,
    /// False if the partition is known to have never had settings.
    pub(super) is_configured: AtomicBool,
    /// Has no permits, and is closed when the leadership ends.
    pub(super) end: Semaphore,
}

impl Leadership {
    /// Runs a step of a round. Cancels it and returns `None` if the leadership ends.
    pub(crate) async fn run<F: Future>(&self, step: F) -> Option<F::Output> {
        match select(pin!(self.end.acquire()), pin!(step)).await {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        }
    }
}

/// The leaderships at the supervisor's last poll, ordered by group.
#[derive(Clone, Default)]
pub(crate) struct Leaderships(Arc<Mutex<Vec<Arc<Leadership>>>>);

/// The partitions of a round, each with the round's progress in it.
type WithProgress<P> = BTreeMap<GroupId, (Arc<Leadership>, P)>;

impl Leaderships {
    pub(super) fn publish(&self, all: Vec<Arc<Leadership>>) {
        *self.0.lock() = all;
    }

    pub(crate) fn all(&self) -> Vec<Arc<Leadership>> {
        self.0.lock().clone()
    }

    /// Returns the partitions that have settings and have not split. Each keeps its progress from
    /// `before` while its leadership lasts.
    pub(crate) fn configured<P: Default>(&self, mut before: WithProgress<P>) -> WithProgress<P> {
        let resume = |leadership: Arc<Leadership>| {
            let group = leadership.replica.spec.group;
            let known = before.remove(&group).filter(|(it, _)| Arc::ptr_eq(it, &leadership));
            (group, known.unwrap_or_else(|| (leadership, P::default())))
        };
        self.all()
            .into_iter()
            .filter(|it| it.is_configured.load(Relaxed) && !it.replica.data.is_released())
            .map(resume)
            .collect()
    }
}
