//! What a node knows about a request while it serves it: its caller, its id, its deadline, the size
//! of its answer, and the capacity that it consumes.

mod allowance;
mod caller;
mod pinned;
mod usage;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use stator_consensus::{GroupId, NodeId};
use stator_model::call::CallAttempt;
use stator_model::limits::PAGE_BYTES_MAX;
use stator_proto::peer::v1::ReplicaTerm;
use stator_server_base::traces::Trace;

pub use self::caller::Caller;
#[cfg(feature = "server")]
pub use self::caller::{Identity, KeyName};
pub(crate) use self::usage::{usage_from_wire, usage_to_wire};

/// How many bytes of the client's largest message are reserved for keys, positions in streams, and
/// field tags.
const RESERVED_BYTES: usize = 128 << 10;

/// The longest deadline of a request, unless the node's own setting is longer. A request that
/// waits, for example for a quorum, uses memory and a place in admission control.
pub const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// The context of a request.
#[derive(Clone, Debug)]
pub struct CallContext {
    pub caller: Caller,
    /// The client's id for the request, or a generated one, for logs.
    pub request_id: Arc<str>,
    /// Set if the request writes, and its call has an id.
    pub call: Option<CallAttempt>,
    /// When the request, or this attempt at it, began, by the node's monotonic clock, in
    /// nanoseconds.
    pub arrived_ns: u64,
    /// The deadline, by the node's monotonic clock, in nanoseconds.
    pub deadline_ns: u64,
    /// The target partition, if another node has forwarded the request to be served here. Such a
    /// request is not forwarded again.
    pub target: Option<Target>,
    /// Whether this is the node's own request to the catalog.
    pub(crate) of_catalog: bool,
    /// Whether the caller retries by itself. If so, routing gives up after a few attempts instead
    /// of retrying until the deadline, and the caller delays the refusals of a limit.
    pub caller_retries: bool,
    /// Whether the caller had closed its connection when the request was read.
    pub is_abandoned: bool,
    /// Whether the console has sent the request for a visitor.
    pub is_from_console: bool,
    /// Whether a global index refuses strong reads unless it has opted in, as over HTTP.
    pub needs_index_opt_in: bool,
    /// Whether the caller may never notice the children of a shard (R72). Only set for requests
    /// about shards from gRPC clients that announce nothing else.
    pub lists_shards_once: bool,
    /// Whether the client accepts an eventually consistent read from a replica of any lag.
    pub allows_stale: bool,
    /// The span of the request, if it is traced.
    pub trace: Option<Arc<Trace>>,
    /// The node that served the request, if it was forwarded; otherwise 0.
    forwarded: Arc<AtomicU64>,
    /// How many bytes a page of Scan may still read. Its parts come from several partitions,
    /// perhaps on several nodes. `None` for other requests, which may read a whole page.
    page_room: Option<Arc<AtomicU64>>,
    /// How many bytes of items the answer can contain. Unlimited for callers in this process and
    /// for other nodes.
    answer_bytes_max: usize,
    /// Measures the consumed capacity, if the caller asks for it.
    meter: Option<Arc<usage::Meter>>,
    /// Set if the request counts against the provisioned throughput of its tables.
    allowance: Option<Arc<allowance::Allowance>>,
    /// Set if the caller's permissions may depend on the keys of tables.
    pinned: Option<Arc<pinned::PinnedTables>>,
}

/// The partition for which a request was forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub group: GroupId,
    /// Whether an eventually consistent read must show the writes that the sender has answered.
    pub needs_leader: bool,
    /// The sender's vote for a strong read. Its term is 0 if it has sent none.
    pub sender: ReplicaTerm,
}

impl CallContext {
    #[must_use]
    pub(crate) fn new(
        caller: Caller,
        request_id: Arc<str>,
        arrived_ns: u64,
        deadline_ns: u64,
    ) -> Self {
        Self {
            caller,
            request_id,
            arrived_ns,
            deadline_ns,
            call: None,
            target: None,
            of_catalog: false,
            caller_retries: false,
            is_abandoned: false,
            is_from_console: false,
            needs_index_opt_in: false,
            lists_shards_once: false,
            allows_stale: false,
            trace: None,
            forwarded: Arc::default(),
            page_room: None,
            answer_bytes_max: usize::MAX,
            meter: None,
            allowance: None,
            pinned: None,
        }
    }

    /// Limits the answer to messages of `bytes_max`.
    #[inline]
    pub fn with_message_bytes_max(self, bytes_max: usize) -> Self {
        Self { answer_bytes_max: bytes_max.saturating_sub(RESERVED_BYTES), ..self }
    }

    /// Returns a copy of the context whose answer size limit is reduced by the `bytes` already in
    /// the answer.
    pub fn with_answered(&self, bytes: usize) -> Self {
        Self { answer_bytes_max: self.answer_bytes_max.saturating_sub(bytes), ..self.clone() }
    }

    /// How many bytes of items the answer can contain.
    pub const fn answer_bytes_max(&self) -> usize {
        self.answer_bytes_max
    }

    /// If a page of `count` items and `bytes` is too large for the answer, returns a smaller item
    /// limit for reading it again. `None` if the page fits; a single item always does.
    pub(crate) fn shorter_page(&self, bytes: usize, count: u32) -> Option<u32> {
        if bytes <= self.answer_bytes_max || count <= 1 {
            return None;
        }
        let part = self.answer_bytes_max as f64 / bytes as f64;
        // Aim 10% below the estimate, because item sizes vary. The new limit is always less than
        // `count`.
        Some(((f64::from(count) * part * 0.9) as u32).clamp(1, count - 1))
    }

    /// Returns the context for a catalog request made on behalf of this request, with the same id
    /// and deadline.
    pub fn to_catalog(&self) -> Self {
        let new = Self::new(
            self.caller.clone(),
            self.request_id.clone(),
            self.arrived_ns,
            self.deadline_ns,
        );
        Self { of_catalog: true, ..new }
    }

    /// Returns a copy of the context whose deadline is at most `timeout` after `now_ns`.
    pub fn for_at_most(&self, timeout: Duration, now_ns: u64) -> Self {
        let timeout_ns = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX);
        let deadline_ns = self.deadline_ns.min(now_ns.saturating_add(timeout_ns));
        Self { deadline_ns, ..self.clone() }
    }

    /// Returns the context for one attempt of a caller that retries by itself. The attempt starts
    /// at `now_ns` and lasts at most `timeout`.
    pub fn for_an_attempt(&self, timeout: Duration, now_ns: u64) -> Self {
        Self { caller_retries: true, arrived_ns: now_ns, ..self.for_at_most(timeout, now_ns) }
    }

    /// Returns a copy of the context with a new read budget of `bytes_max` for a page, capped at 1
    /// MB. Zero also means 1 MB.
    #[inline]
    pub fn with_page_budget(&self, bytes_max: u64) -> Self {
        let whole = PAGE_BYTES_MAX as u64;
        let room = if bytes_max == 0 { whole } else { bytes_max.min(whole) };
        Self { page_room: Some(Arc::new(AtomicU64::new(room))), ..self.for_a_part() }
    }

    /// How many bytes the page may still read.
    #[inline]
    pub fn page_room(&self) -> u64 {
        let room = self.page_room.as_ref().map(|room| room.load(Ordering::Relaxed));
        room.unwrap_or(PAGE_BYTES_MAX as u64)
    }

    /// Records that a part of the page has read `bytes`.
    pub(crate) fn took_of_page(&self, bytes: u64) {
        if let Some(room) = &self.page_room {
            room.store(self.page_room().saturating_sub(bytes), Ordering::Relaxed);
        }
    }

    /// Whether another node has forwarded an eventually consistent read that only the leader may
    /// serve.
    pub fn needs_leader(&self) -> bool {
        self.target.is_some_and(|target| target.needs_leader)
    }

    /// Whether the request is a retry that a client has sent to this node. Its answer must not ask
    /// for a part of it again: an earlier attempt may have applied that part, and the client's next
    /// call has another id.
    pub fn is_clients_retry(&self) -> bool {
        self.target.is_none() && self.call.is_some_and(CallAttempt::is_retry)
    }

    /// Records which other node served the request.
    pub(crate) fn forwarded_to(&self, node: NodeId) {
        self.forwarded.store(node.0, Ordering::Relaxed);
    }

    /// The other node that served the request, if it was forwarded.
    pub fn served_by(&self) -> Option<NodeId> {
        match self.forwarded.load(Ordering::Relaxed) {
            0 => None,
            node => Some(NodeId(node)),
        }
    }

    /// The time until the deadline.
    #[inline]
    pub fn left(&self, now_ns: u64) -> Duration {
        Duration::from_nanos(self.deadline_ns.saturating_sub(now_ns))
    }
}
