//! How a node splits its memory.

use stator_consensus::Config;
use stator_storage::engine::EngineOptions;

/// The parts of a node's memory, in bytes. Their sum is less than the whole: the rest is for memory
/// that is not counted, such as the indexes and filters of an engine, connections and code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// The engine's read cache.
    pub engine_cache: u64,
    /// Data that the engine has not written to its files yet.
    pub engine_buffers: u64,
    /// The cache of recently written items. A quarter of it filters the tokens of transactions.
    pub known_items: u64,
    /// Data that is about to be written to the log.
    pub log_buffers: u64,
    /// Log entries of all groups: in flight, waiting to be applied, kept for lagging followers, and
    /// in queues to peers. [`MemoryPlan::consensus`] and [`MemoryPlan::peer_queues`] split this
    /// part.
    pub queues: u64,
    /// Requests in flight, and their answers.
    pub in_flight_requests: u64,
}

/// The fixed overhead of a node: code, threads, and memory that the allocator keeps. It is taken
/// from the engine's cache.
const BASE: u64 = 24 << 20;

/// Larger memtables would only make flushes, merges and the replay after a crash longer.
const BUFFERS_MAX: u64 = 96 << 20;

const QUEUE_BYTES_PER_RESTORE_ENTRY: u64 = 8 << 20;

impl MemoryPlan {
    /// The smallest allowed memory: the largest request, a batch of 16 MiB, must fit into the part
    /// for requests.
    pub const TOTAL_MIN: u64 = 128 << 20;

    /// Splits `total` bytes by sixteenths: 5½ cache, ½ known items, 3 buffers, 1 log, 2 queues, 2
    /// requests, and 2 that are not counted. The log needs at most half a segment of `log_segment`
    /// bytes, and the buffers at most 96 MiB. The rest of their parts goes to the cache. 24 MiB of
    /// the cache's part are not counted either.
    #[must_use]
    pub fn new(total: u64, log_segment: u64) -> Self {
        let sixteenth = total / 16;
        let log_buffers = sixteenth.min(log_segment / 2);
        let engine_buffers = BUFFERS_MAX.min(3 * sixteenth);
        Self {
            engine_cache: (9 * sixteenth + sixteenth / 2 - log_buffers - engine_buffers)
                .saturating_sub(BASE),
            known_items: sixteenth / 2,
            engine_buffers,
            log_buffers,
            queues: 2 * sixteenth,
            in_flight_requests: 2 * sixteenth,
        }
    }

    /// The limits of the Raft groups, capped by `ceiling`. Entries in flight and entries to apply
    /// each get three eighths of `queues`. The entry cache may use whatever they leave free of
    /// these six eighths.
    #[must_use]
    pub fn consensus(&self, ceiling: Config) -> Config {
        let bytes = |eighths: u64| usize::try_from(self.queues / 8 * eighths).unwrap_or(usize::MAX);
        Config {
            in_flight_bytes_max: ceiling.in_flight_bytes_max.min(bytes(3)),
            host_in_flight_bytes_max: ceiling.host_in_flight_bytes_max.min(bytes(3)),
            apply_backlog_bytes_max: ceiling.apply_backlog_bytes_max.min(bytes(3)),
            host_apply_backlog_bytes_max: ceiling.host_apply_backlog_bytes_max.min(bytes(3)),
            host_cache_bytes_max: ceiling.host_cache_bytes_max.min(bytes(6)),
            ..ceiling
        }
    }

    /// The options of an engine with this cache and these buffers.
    #[must_use]
    pub fn engine_options(&self) -> EngineOptions {
        let mut options = EngineOptions::default();
        (options.cache_bytes, options.buffer_bytes) = (self.engine_cache, self.engine_buffers);
        options
    }

    /// The memory for the queues to all peers together: a quarter of `queues`.
    #[must_use]
    pub fn peer_queues(&self) -> usize {
        usize::try_from(self.queues / 4).unwrap_or(usize::MAX)
    }

    /// The most entries that a restored partition has in flight. Each has up to half a MiB, so two
    /// restores take an eighth of `queues`.
    #[doc(hidden)]
    pub fn restore_entries(&self) -> usize {
        (self.queues / QUEUE_BYTES_PER_RESTORE_ENTRY).clamp(1, 8) as usize
    }

    /// The sum of all parts.
    #[must_use]
    pub const fn counted(&self) -> u64 {
        self.engine_cache
            + self.known_items
            + self.engine_buffers
            + self.log_buffers
            + self.queues
            + self.in_flight_requests
    }
}
