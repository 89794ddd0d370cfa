//! The metrics of transactions.

use prometheus_client::metrics::counter::Counter;
use stator_proto::v1::TransactionCounts;
use stator_replicas::transactions::TransactionEvent;

use super::{Level, Registration};

/// Counts what becomes of transactions, and of the requests that meet their locks.
pub struct TransactionMetrics {
    ended: [Counter; 3],
    conflicts: Counter,
    aborted_attempts: Counter,
    lock_waits: Counter,
    resolved: Counter,
    old_locks: Level,
}

impl TransactionMetrics {
    pub(super) fn register(t: &mut Registration<'_>) -> Self {
        Self {
            ended: t.labelled(
                "transactions",
                "Transactions coordinated here, except for conflicts and errors",
                "result",
                ["committed", "cancelled", "replayed"],
            ),
            conflicts: t.counter(
                "transaction_conflicts",
                "Transactions and writes that failed because an item stayed locked",
            ),
            aborted_attempts: t.counter(
                "transaction_aborts",
                "Attempts of transactions that this node aborted and began again",
            ),
            lock_waits: t.counter("lock_waits", "Waits of requests for a locked item"),
            resolved: t
                .counter("locks_resolved", "Interrupted transactions whose locks were released"),
            old_locks: t
                .level("old_locks", "Locks on this node that are older than about two seconds"),
        }
    }

    /// The numbers that `stator status` shows.
    pub fn counts(&self) -> TransactionCounts {
        let (conflicts, aborts) = (self.conflicts.get(), self.aborted_attempts.get());
        TransactionCounts { old_locks: self.old_locks.get(), conflicts, aborts }
    }

    pub fn record(&self, event: TransactionEvent) {
        let [committed, cancelled, replayed] = &self.ended;
        match event {
            TransactionEvent::Committed => committed.inc(),
            TransactionEvent::Cancelled => cancelled.inc(),
            TransactionEvent::Replayed => replayed.inc(),
            TransactionEvent::Conflict => self.conflicts.inc(),
            TransactionEvent::Retried => self.aborted_attempts.inc(),
            TransactionEvent::Waited => self.lock_waits.inc(),
            TransactionEvent::Resolved => self.resolved.inc(),
            TransactionEvent::OldLocks(locks) => self.old_locks.set(locks as u64),
        };
    }
}
