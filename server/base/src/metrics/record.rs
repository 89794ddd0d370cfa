//! The functions that record what happens on a node.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use stator_model::api::OperationKind;
use stator_replicas::SnapshotStep;
use stator_storage::engine::EngineSize;
use stator_storage::log::LogStats;

use super::{GroupCounts, Metrics, RequestGuard, RequestKind};

impl Metrics {
    /// Records the start of a request. The guard records its outcome.
    #[must_use]
    pub fn request(&self, kind: RequestKind) -> RequestGuard<'_> {
        self.requests.begin(OperationKind::from_name(kind.name()))
    }

    /// Like [`Metrics::request`], for any operation.
    #[inline]
    #[doc(hidden)]
    pub fn operation(&self, kind: OperationKind) -> RequestGuard<'_> {
        self.requests.begin(Some(kind))
    }

    /// The number of requests in flight.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.requests.in_flight()
    }

    /// How often [`Self::throttled`] was called.
    #[doc(hidden)]
    pub fn overloads(&self) -> u64 {
        self.throttled.get()
    }

    /// Counts a throttled request.
    pub fn throttled(&self) {
        self.throttled.inc();
    }

    /// Counts a write that waits because merges lag.
    #[doc(hidden)]
    pub fn write_delayed(&self) {
        self.writes_delayed.inc();
    }

    /// Counts a request that was forwarded to another node.
    pub fn forwarded(&self) {
        self.forwarded.inc();
    }

    /// Counts a forwarded request that could not use a lane.
    #[doc(hidden)]
    pub fn forwarded_by_grpc(&self) {
        self.forwarded_by_grpc.inc();
    }

    /// Counts a request of DynamoDB's API that hyper has read.
    #[inline]
    #[doc(hidden)]
    pub fn http_fallback(&self) {
        self.http_fallbacks.inc();
    }

    /// Counts a signed request whose body is not signed.
    #[doc(hidden)]
    pub fn unsigned_body(&self) {
        self.unsigned_bodies.inc();
    }

    /// Counts settings that were read again and refused.
    #[doc(hidden)]
    pub fn reload_failed(&self) {
        self.failed_reloads.inc();
    }

    #[doc(hidden)]
    pub fn large_page(&self) {
        self.large_pages.inc();
    }

    /// Counts a read of an item that starts on a thread for the disk.
    #[doc(hidden)]
    pub fn disk_read_started(&self) {
        self.disk_reads.inc();
        self.disk_reads_in_flight.inc();
    }

    #[doc(hidden)]
    pub fn disk_read_ended(&self) {
        self.disk_reads_in_flight.dec();
    }

    /// A connection was opened.
    pub fn connection_opened(&self) {
        self.connections.inc();
    }

    /// A connection was closed.
    pub fn connection_closed(&self) {
        self.connections.dec();
    }

    /// Adds to the buffered bytes of incomplete requests.
    pub fn reading(&self, bytes: usize) {
        self.reading_bytes.inc_by(bytes as u64);
    }

    /// Subtracts the bytes of requests that were completed or dropped.
    #[inline]
    pub fn read(&self, bytes: usize) {
        self.reading_bytes.dec_by(bytes as u64);
    }

    /// Adds the bytes of an answer that waits for its client.
    pub fn answer_waits(&self, bytes: usize) {
        self.waiting_answers_bytes.inc_by(bytes as u64);
    }

    /// Subtracts the bytes of an answer that was sent or dropped.
    pub fn answer_went(&self, bytes: usize) {
        self.waiting_answers_bytes.dec_by(bytes as u64);
    }

    /// Sets the numbers of replicas by state.
    pub fn groups(&self, counts: GroupCounts) {
        self.replicas.set(counts.replicas);
        self.leading.set(counts.leading);
        self.leaderless.set(counts.leaderless);
        self.asleep.set(counts.asleep);
        self.failed.set(counts.failed);
        self.unapplied.set(counts.unapplied);
        self.behind.set(counts.behind);
    }

    /// How often the node has restarted recently without an orderly stop.
    pub fn recent_crashes(&self, count: u32) {
        self.recent_crashes.set(count.into());
    }

    /// Whether the node is ready.
    pub fn ready(&self, is_ready: bool) {
        self.ready.set(u64::from(is_ready));
    }

    /// Counts the work of a host's turn.
    pub fn raft_turn(
        &self,
        elections: u64,
        leases: u64,
        proposed: u64,
        truncations: u64,
        refused_messages: u64,
    ) {
        // Skip zeros, which are the usual case: an atomic addition on a counter that cores share is
        // costly.
        let add = |counter: &Counter, more| {
            if more > 0 {
                counter.inc_by(more);
            }
        };
        add(&self.elections, elections);
        add(&self.leases, leases);
        add(&self.proposals, proposed);
        add(&self.truncations, truncations);
        add(&self.refused_messages, refused_messages);
    }

    /// Counts a read that had no lease, and so had to confirm the leadership with a majority.
    pub fn read_index(&self) {
        self.read_index.inc();
    }

    /// Counts a read of all table records.
    #[doc(hidden)]
    pub fn catalog_listed(&self) {
        self.catalog_listings.inc();
    }

    /// Counts a change of a table that is answered before it is complete.
    #[doc(hidden)]
    pub fn table_change_unfinished(&self) {
        self.unfinished_table_changes.inc();
    }

    /// Counts an eventually consistent read that has given up on the leader.
    #[doc(hidden)]
    pub fn read_without_leader(&self) {
        self.reads_without_leader.inc();
    }

    /// Counts a strong read of a global index.
    #[doc(hidden)]
    pub fn strong_index_read(&self, is_confirmed: bool) {
        self.strong_index_reads.inc();
        self.failed_strong_index_reads.inc_by((!is_confirmed).into());
    }

    /// Counts a round of calls that strong reads of a global index share.
    #[doc(hidden)]
    pub fn strong_index_round(&self) {
        self.strong_index_rounds.inc();
    }

    /// Counts a read that has waited for a global index.
    #[doc(hidden)]
    pub fn index_awaited(&self, is_current: bool) {
        self.index_waits.inc();
        self.failed_index_waits.inc_by((!is_current).into());
    }

    /// Counts a proposal with an unknown outcome.
    pub fn uncertain(&self) {
        self.uncertain.inc();
    }

    /// Counts a write that was refused because its connection had closed, or else for a pause.
    pub fn late_write(&self, is_closed: bool) {
        self.late_writes[usize::from(!is_closed)].inc();
    }

    /// Counts a retry that has found an earlier attempt of its call applied.
    pub fn recognized_retry(&self) {
        self.recognized_retries.inc();
    }

    /// Counts a snapshot that has reached this step.
    pub fn snapshot(&self, step: SnapshotStep) {
        // The counters are indexed by step.
        if let Some(counter) = self.snapshots.get(step as usize) {
            counter.inc();
        }
    }

    /// Records the size and duration of a log sync.
    pub fn log_sync(&self, bytes: u64, took: Duration) {
        self.log_written_bytes.inc_by(bytes);
        self.log_sync_seconds.observe(took.as_secs_f64());
    }

    /// Records the log's statistics.
    pub fn log(&self, stats: &LogStats, budget_bytes: u64) {
        raise(&self.log_syncs, stats.syncs);
        raise(&self.log_writes, stats.writes);
        raise(&self.log_rewritten, stats.rewritten);
        self.log_file_bytes.set(stats.file_bytes);
        self.log_live_bytes.set(stats.live_bytes);
        self.log_pending_bytes.set(stats.pending_bytes);
        self.log_segments.set(stats.segments as u64);
        self.log_budget_bytes.set(budget_bytes);
    }

    /// Sets whether the disk is slow compared to those of other nodes.
    pub fn disk_slow(&self, is_slow: bool) {
        self.disk_slow.set(is_slow.into());
    }

    /// How large the engine is.
    pub fn engine(&self, size: EngineSize) {
        self.engine_disk_bytes.set(size.disk_bytes);
        self.engine_buffer_bytes.set(size.buffer_bytes);
        raise(&self.engine_journal_written_bytes, size.journal_written_bytes);
        raise(&self.engine_tables_written_bytes, size.tables_written_bytes);
    }

    /// Sets whether the engine compresses its new files.
    #[doc(hidden)]
    pub fn engine_compression(&self, compresses: bool) {
        self.engine_compresses.set(compresses.into());
    }

    /// Records how long the engine's merges have paused so far.
    #[doc(hidden)]
    pub fn merge_pauses(&self, total: Duration) {
        raise_seconds(&self.engine_merge_paused_seconds, total);
    }

    /// The engine failed, and is opened again.
    pub fn engine_failed(&self) {
        self.engine_failures.inc();
    }

    /// Records the duration of an engine flush.
    pub fn engine_flush(&self, took: Duration) {
        self.engine_flush_seconds.observe(took.as_secs_f64());
    }

    /// Sets the free space of the data directory's file system.
    pub fn disk_free(&self, bytes: u64) {
        self.disk_free_bytes.set(bytes);
    }

    /// Sets the length of a host's mailbox. Ignores unknown hosts.
    pub fn mailbox(&self, host: usize, waiting: usize) {
        if let Some(level) = self.mailboxes.get(host) {
            level.set(waiting as u64);
        }
    }

    /// Sets the number of jobs that wait to be applied.
    pub fn apply_backlog(&self, jobs: usize) {
        self.apply_waiting.set(jobs as u64);
    }

    /// All replicas of a partition were compared, and the comparison ended at `at_ms` by the wall
    /// clock.
    pub fn compared(&self, differ: bool, at_ms: u64) {
        self.compared.inc();
        self.compared_ms.set(at_ms);
        if differ {
            self.different.inc();
        }
    }

    /// Sets the number of local replicas in groups whose replicas differ.
    pub fn differing(&self, replicas: u64) {
        self.differing.set(replicas);
    }

    /// Counts bytes of items that were read for verification.
    pub fn scrubbed_items(&self, bytes: u64) {
        self.scrubbed_items_bytes.inc_by(bytes);
    }

    /// Counts bytes of the log that were read for verification.
    pub fn scrubbed_log(&self, bytes: u64) {
        self.scrubbed_log_bytes.inc_by(bytes);
    }

    /// Sets the total size of the change logs on this node.
    pub fn change_logs(&self, bytes: u64) {
        self.change_log_bytes.set(bytes);
    }

    /// Counts processed items of the expiry queue, and sets the expiry lag.
    pub fn expired(&self, items: usize, late: Duration) {
        self.expired.inc_by(items as u64);
        self.expiry_lag_seconds.set(late.as_secs());
    }

    /// Sets how far this node's wall clock is ahead of the cluster's time, and whether a majority
    /// of the clocks agree.
    #[inline]
    #[doc(hidden)]
    pub fn clock(&self, ahead_ms: i64, is_agreed: bool) {
        self.clock_ahead_seconds.set(ahead_ms as f64 / 1000.0);
        self.clocks_agree.set(is_agreed.into());
    }

    /// Counts a message to a peer that was dropped because the queue was full.
    pub fn peer_dropped(&self) {
        self.peer_dropped.inc();
    }
}

/// Raises a counter to a total that another component maintains.
fn raise(counter: &Counter, to: u64) {
    counter.inner().fetch_max(to, Ordering::Relaxed);
}

/// Raises a counter of seconds. The bits of positive floats sort like their values.
pub(super) fn raise_seconds(counter: &Counter<f64, AtomicU64>, to: Duration) {
    counter.inner().fetch_max(to.as_secs_f64().to_bits(), Ordering::Relaxed);
}
