//! A node's Prometheus metrics.
//!
//! Each node has its own [`Metrics`], so several nodes can run in one process. Each metric has its
//! own function, which makes its uses easy to find. Names include their units.
//!
//! # Bounds
//! Label values come from fixed sets (operation, result, host number, step), and are never keys or
//! addresses. So the number of series is fixed when the node starts. Only tables and global indexes
//! add series, see `cluster`, `copies` and `regions`.
//!
//! # Cost
//! Requests and turns use handles that are looked up at the start, so they cost an atomic addition
//! per counter and a short lock per histogram. Gauges (sizes, lengths, numbers of groups) are set
//! at each scrape: see `admin::AdminSource::gather`.

use std::fmt;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

#[doc(hidden)]
pub use self::process::{count_lost_log_line, cpu_time, resident_bytes};
pub use self::registration::Level;
use self::registration::Registration;
pub use self::requests::{Outcome, RequestGuard, RequestKind};
use stator_replicas::SnapshotStep;

mod access;
mod backups;
mod cluster;
mod copies;
mod process;
mod record;
mod recorder;
mod regions;
mod registration;
mod requests;
#[cfg(test)]
mod tests;
mod transactions;
mod triggers;
mod vectors;

/// How many replicas a node has, and in what state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// All replicas.
    pub replicas: u64,
    /// Replicas that lead their partition.
    pub leading: u64,
    /// Replicas that know no leader.
    pub leaderless: u64,
    /// Hibernating replicas.
    pub asleep: u64,
    /// Replicas stopped by a fault.
    pub failed: u64,
    /// Replicas with at least 100 committed entries left to apply, for example while they install a
    /// snapshot.
    pub unapplied: u64,
    /// Followers on other nodes that lag far behind a leader on this node.
    pub behind: u64,
}

/// A node's metrics.
pub struct Metrics {
    registry: Registry,
    requests: requests::Requests,
    triggers: triggers::TriggerMetrics,
    #[doc(hidden)]
    pub transactions: transactions::TransactionMetrics,
    #[doc(hidden)]
    pub job_failures: Counter,
    #[doc(hidden)]
    pub injected_faults: Counter,
    #[doc(hidden)]
    pub backups: backups::BackupMetrics,
    #[doc(hidden)]
    pub vectors: vectors::VectorMetrics,
    #[doc(hidden)]
    pub access: access::AccessMetrics,
    #[doc(hidden)]
    pub cluster: cluster::ClusterMetrics,
    /// The spans that were sent, and those that were lost.
    #[cfg_attr(not(feature = "otlp"), expect(dead_code, reason = "nothing is traced"))]
    pub(crate) spans: [Counter; 2],
    throttled: Counter,
    /// The writes whose connection had closed, and those that met a pause.
    late_writes: [Counter; 2],
    writes_delayed: Counter,
    forwarded: Counter,
    forwarded_by_grpc: Counter,
    http_fallbacks: Counter,
    unsigned_bodies: Counter,
    failed_reloads: Counter,
    large_pages: Counter,
    disk_reads: Counter,
    disk_reads_in_flight: Level,
    recent_crashes: Level,
    ready: Level,
    connections: Level,
    reading_bytes: Level,
    waiting_answers_bytes: Level,

    replicas: Level,
    leading: Level,
    leaderless: Level,
    asleep: Level,
    failed: Level,
    unapplied: Level,
    behind: Level,
    elections: Counter,
    leases: Counter,
    proposals: Counter,
    truncations: Counter,
    refused_messages: Counter,
    read_index: Counter,
    uncertain: Counter,
    recognized_retries: Counter,
    catalog_listings: Counter,
    unfinished_table_changes: Counter,
    reads_without_leader: Counter,
    index_waits: Counter,
    failed_index_waits: Counter,
    strong_index_reads: Counter,
    failed_strong_index_reads: Counter,
    strong_index_rounds: Counter,
    cancelled_snapshots: Counter,
    snapshot_sent: Counter,
    snapshot_saved: Counter,
    snapshots: [Counter; SnapshotStep::ALL.len()],

    log_syncs: Counter,
    log_writes: Counter,
    log_rewritten: Counter,
    log_written_bytes: Counter,
    log_sync_seconds: Histogram,
    log_file_bytes: Level,
    log_live_bytes: Level,
    log_pending_bytes: Level,
    log_budget_bytes: Level,
    log_segments: Level,
    disk_slow: Level,

    engine_disk_bytes: Level,
    engine_buffer_bytes: Level,
    engine_compresses: Level,
    engine_journal_written_bytes: Counter,
    engine_tables_written_bytes: Counter,
    engine_merge_paused_seconds: Counter<f64, AtomicU64>,
    engine_flush_seconds: Histogram,
    engine_failures: Counter,
    disk_free_bytes: Level,

    mailboxes: Vec<Level>,
    apply_waiting: Level,
    peer_dropped: Counter,

    compared: Counter,
    different: Counter,
    compared_ms: Level,
    differing: Level,
    scrubbed_items_bytes: Counter,
    scrubbed_log_bytes: Counter,

    change_log_bytes: Level,
    expired: Counter,
    expiry_lag_seconds: Level,
    clock_ahead_seconds: Gauge<f64, AtomicU64>,
    clocks_agree: Level,
    regions: regions::Regions,
    copies: copies::CopyGauges,

    process: process::Process,
}

impl Metrics {
    /// Creates the metrics of a node with `hosts` hosts. `started_ms` is its start time by the wall
    /// clock.
    #[must_use]
    pub fn new(hosts: usize, started_ms: u64) -> Self {
        let mut registry = Registry::default();
        let mut table = Registration(registry.sub_registry_with_prefix("stator"));
        let t = &mut table;
        let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        t.0.register("build", "The version of this node", build);
        Self {
            requests: requests::Requests::new(t.0),
            throttled: t.counter("throttled", "Requests refused because of overload or a lack of space"),
            late_writes: t.labelled("late_writes", "Writes refused because their connection had closed, or this node had been paused", "cause", ["closed", "pause"]),
            writes_delayed: t.counter("writes_delayed", "Writes that their leader has delayed, because the merges of a replica lag"),
            forwarded: t.counter("forwarded", "Requests forwarded to another node"),
            forwarded_by_grpc: t.counter("forwarded_by_grpc", "Requests forwarded to another node by gRPC, which is slower than the usual connection"),
            http_fallbacks: t.counter("http_fallbacks", "Requests of DynamoDB's API that missed the fast path"),
            unsigned_bodies: t.counter("unsigned_bodies", "Requests with a valid signature that leaves out their body"),
            failed_reloads: t.counter("failed_reloads", "Times that the node kept its access keys, certificates or credentials, because the new ones were refused"),
            large_pages: t.counter("large_pages", "Pages of queries and scans that needed one of the query threads"),
            disk_reads: t.counter("disk_reads", "Reads of items on threads that may wait for the disk"),
            disk_reads_in_flight: t.level("disk_reads_in_flight", "Reads of items that wait for the disk"),
            recent_crashes: t.level("recent_crashes", "Restarts without an orderly stop in the last ten minutes"),
            ready: t.level("ready", "Whether this node is ready, as in /readyz"),
            connections: t.level("connections", "Connections that are open"),
            reading_bytes: t.bytes("reading", "Size of requests that are still arriving"),
            waiting_answers_bytes: t.bytes("waiting_answers", "Size of answers that clients have not read yet"),

            replicas: t.level("raft_replicas", "Replicas on this node"),
            leading: t.level("raft_leaders", "Replicas on this node that lead their partition"),
            leaderless: t.level(
                "raft_leaderless",
                "Replicas on this node without a known leader",
            ),
            asleep: t.level("raft_asleep", "Replicas on this node that are idle"),
            failed: t.level("raft_failed", "Replicas on this node that stopped with an error"),
            unapplied: t.level(
                "raft_unapplied",
                "Replicas on this node that have a hundred entries or more to apply, or a snapshot to install",
            ),
            behind: t.level(
                "raft_followers_behind",
                "Followers of this node's leaders that are receiving a snapshot, unreachable, or more than a hundred entries behind",
            ),
            elections: t.counter("raft_elections", "Elections won by replicas on this node"),
            leases: t.counter("raft_leases", "Leases granted or renewed"),
            proposals: t.counter("raft_proposals", "Entries proposed"),
            truncations: t.counter("raft_truncations", "Truncations of the logs of partitions"),
            refused_messages: t.counter("raft_refused_messages", "Messages of peers refused"),
            read_index: t.counter("raft_read_index", "Reads confirmed by a majority"),
            uncertain: t.counter("raft_uncertain", "Proposals whose result is unknown"),
            recognized_retries: t.counter(
                "recognized_retries",
                "Retries that were not applied, because an earlier attempt of their call was",
            ),
            catalog_listings: t.counter(
                "catalog_listings",
                "Times this node read all table records instead of the changed ones",
            ),
            unfinished_table_changes: t.counter(
                "unfinished_table_changes",
                "Changes of tables that were answered before they were complete",
            ),
            transactions: transactions::TransactionMetrics::register(t),
            job_failures: t.counter("job_failures", "Failed steps of background jobs, which the node retries"),
            injected_faults: t.counter("injected_faults", "Faults that `stator local` has injected into requests"),
            backups: backups::BackupMetrics::register(t),
            triggers: triggers::TriggerMetrics::register(t),
            vectors: vectors::VectorMetrics::register(t),
            access: access::AccessMetrics::register(t),
            cluster: cluster::ClusterMetrics::register(t),
            spans: t.labelled("trace_spans", "Spans of traces that were offered to the collector", "result", ["sent", "lost"]),
            reads_without_leader: t.counter("reads_without_leader", "Reads that may have missed a write of this node, because no leader answered"),
            index_waits: t.counter("index_waits", "Reads that waited for a global index"),
            strong_index_reads: t.counter("strong_index_reads", "Strongly consistent reads of global indexes"),
            failed_strong_index_reads: t.counter("failed_strong_index_reads", "Strongly consistent reads whose global index was not confirmed in time"),
            strong_index_rounds: t.counter("strong_index_rounds", "Rounds that asked all partitions of a table to confirm a global index"),
            failed_index_waits: t.counter(
                "failed_index_waits",
                "Reads that stopped waiting for a global index, and may have missed writes",
            ),
            cancelled_snapshots: t.counter("raft_snapshots_cancelled", "Snapshots that a leader has stopped sending, for example because another node leads"),
            snapshot_sent: t.byte_counter("raft_snapshot_sent", "Snapshot data sent to other nodes, after compression"),
            snapshot_saved: t.byte_counter("raft_snapshot_compression_saved", "The amount by which compression has shrunk the snapshots sent to other nodes"),
            snapshots: t.labelled(
                "raft_snapshots",
                "Snapshots of partitions",
                "step",
                SnapshotStep::ALL.map(SnapshotStep::name),
            ),

            log_syncs: t.counter("log_syncs", "Syncs of log files"),
            log_writes: t.counter("log_writes", "Writes to log files"),
            log_rewritten: t.counter("log_rewritten_records", "Log records that were copied so that an old log file can be deleted"),
            log_written_bytes: t.byte_counter("log_written", "Bytes written to the log"),
            log_sync_seconds: t.seconds("log_sync", "Time of a write and sync of the log"),
            log_file_bytes: t.bytes("log_file", "Size of all log files"),
            log_live_bytes: t.bytes("log_live", "Size of the log records that are still needed"),
            log_pending_bytes: t
                .bytes("log_pending", "Size of the records waiting to be written to the log"),
            log_budget_bytes: t.bytes("log_budget", "Maximum size of the log files"),
            log_segments: t.level("log_segments", "Log files in use"),
            disk_slow: t.level(
                "disk_slow",
                "Whether this node gave up its leaderships because its log syncs too slowly",
            ),

            engine_disk_bytes: t.bytes("engine_disk", "Size of the engine's files"),
            engine_buffer_bytes: t.bytes("engine_buffer", "Size of the engine's unwritten buffers"),
            engine_compresses: t.level("engine_compresses", "Whether the engine compresses its new sorted files"),
            engine_journal_written_bytes: t
                .byte_counter("engine_journal_written", "Bytes written to the engine's journal"),
            engine_tables_written_bytes: t.byte_counter(
                "engine_tables_written",
                "Bytes of the engine's sorted files, written by flushes and compaction",
            ),
            engine_merge_paused_seconds: t.in_seconds("engine_merge_paused", "Time that merges of the engine's files have paused, to keep writes fast"),
            engine_flush_seconds: t.seconds("engine_flush", "Time to make the engine durable"),
            engine_failures: t.counter("engine_failures", "Failures of the engine, each followed by reopening it"),
            disk_free_bytes: t.bytes("disk_free", "Free disk space in the data directory"),

            mailboxes: t.numbered("mailbox_waiting", "Requests and messages that wait for a Raft thread", "host", hosts),
            apply_waiting: t.level("apply_waiting", "Batches of committed writes that wait for the engine"),
            peer_dropped: t.counter("peer_dropped_messages", "Messages to peers dropped because a queue was full"),

            compared: t.counter("verify_compared", "Comparisons of a partition's replicas"),
            different: t.counter("verify_different", "Comparisons in which replicas differed"),
            compared_ms: t.level(
                "verify_compared_at_ms",
                "When this node last ended a comparison, in milliseconds since the Unix epoch",
            ),
            differing: t.level("verify_differing", "Replicas on this node whose partition has replicas that differ"),
            scrubbed_items_bytes: t
                .byte_counter("verify_read_items", "Items read to verify them, in bytes"),
            scrubbed_log_bytes: t
                .byte_counter("verify_read_log", "Records of the log read again, in bytes"),

            change_log_bytes: t.bytes("change_log", "Size of the changes kept for streams"),
            expired: t.counter(
                "expired",
                "Items that this node has checked for expiry",
            ),
            expiry_lag_seconds: t.level(
                "expiry_lag_seconds",
                "Delay between the expiry time of an item and its deletion, for the last items deleted here",
            ),
            clock_ahead_seconds: t.in_seconds(
                "clock_ahead",
                "How far this node's wall clock is ahead of the time that a majority of the nodes agrees on",
            ),
            clocks_agree: t.level(
                "clocks_agree",
                "Whether a majority of the nodes' clocks agrees: otherwise nothing expires",
            ),
            regions: regions::Regions::register(t),
            copies: copies::CopyGauges::new(t.0),

            process: process::Process::register(&mut registry, started_ms),
            registry,
        }
    }

    /// Encodes all metrics in the OpenMetrics text format. Does not refresh the gauges.
    #[must_use]
    pub fn encode(&self) -> String {
        self.process.refresh();
        let mut text = String::with_capacity(64 << 10);
        // Writing to a string cannot fail.
        let _ = encode(&mut text, &self.registry);
        text
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}
