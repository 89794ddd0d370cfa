//! Wakes the feeds of a partition, and lets a reader of a global index wait for them.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use stator_storage::partition::TableIndex;
use tokio::sync::Notify;

use super::FeedProgress;
use super::progress::Receiver;
use crate::{Clock, Replica};

/// A feed has a backlog if its oldest undelivered change is older than this.
const BACKLOG_MS: u64 = 1000;

/// The events between a replica, its feeds, and the readers that wait for them.
#[derive(Default)]
pub struct FeedSignals {
    /// Notified when the replica has applied entries.
    pub(crate) applied: Notify,
    /// The highest index that a reader has waited for. Feeds send entries up to it without
    /// batching.
    pub(super) awaited: AtomicU64,
    /// The last change that a split has waited for. Feeds store a position behind it at once.
    pub(super) handed_over: AtomicU64,
    /// Notified when a reader or a split starts to wait.
    pub(super) hurry: Notify,
    /// Notified when a feed has advanced, or the partition has split.
    pub(crate) advanced: Notify,
}

impl FeedSignals {
    /// Makes the feeds to indexes send all entries up to `applied` at once.
    fn hurry_until(&self, applied: u64) {
        self.awaited.fetch_max(applied, SeqCst);
        self.hurry.notify_waiters();
    }

    /// Makes all feeds store a position behind this entry at once, even without items to send.
    pub(super) fn store_positions_after(&self, last_change: u64) {
        self.handed_over.store(last_change, SeqCst);
        self.hurry.notify_waiters();
        self.applied.notify_waiters();
    }
}

impl FeedProgress {
    /// Waits until each partition of a global index has the entries of `replica` up to `applied`,
    /// however long it lags (R83). The caller must limit the time.
    #[doc(hidden)]
    pub async fn wait_for_delivery(&self, replica: &Replica, index: &TableIndex, applied: u64) {
        let (signals, group) = (&replica.feeds, replica.spec.group);
        signals.hurry_until(applied);
        loop {
            let advanced = signals.advanced.notified();
            match self.index_progress(group, index).delivered {
                // This node may have just become the leader.
                0 => self.reconfigure(group),
                delivered if delivered >= applied => return,
                _ => {}
            }
            advanced.await;
        }
    }

    /// Waits until a global index has received all entries that `replica` has applied so far. This
    /// node must lead the partition, and the caller must limit the time.
    ///
    /// Returns false if the index has a backlog, without waiting for it.
    pub async fn wait_for_index(&self, replica: &Replica, index: &str, clock: &dyn Clock) -> bool {
        let (signals, applied) = (&replica.feeds, replica.view.applied());
        signals.hurry_until(applied);
        let name = (replica.spec.group, Receiver::Index(index.to_owned()));
        loop {
            let advanced = signals.advanced.notified();
            // A partition splits only when its indexes have all its changes.
            if replica.data.is_released() {
                return true;
            }
            match self.progress.lock().get(&name).filter(|targets| !targets.is_empty()) {
                // This node has just become the leader.
                None => self.reconfigure(replica.spec.group),
                Some(targets) if targets.values().all(|it| it.delivered >= applied) => return true,
                Some(targets) => {
                    let oldest_ms = targets.values().filter_map(|it| it.oldest_ms).min();
                    if oldest_ms.is_some_and(|ms| clock.wall_ms().saturating_sub(ms) > BACKLOG_MS) {
                        return false;
                    }
                }
            }
            advanced.await;
        }
    }
}
