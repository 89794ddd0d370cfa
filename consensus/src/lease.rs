//! The leader's lease: strong reads without asking other nodes (R2, R3, R5).
//!
//! `Lease` belongs to the host. [`ReplicaView`] is the part that it shares with readers, which run
//! on their clients' tasks:
//!
//! ```text
//! now := clock, after the request arrived
//! ticket := view.begin(now)?      -- the lease is valid; the ticket has its term and the data's generation
//! read the engine
//! view.holds(ticket, clock now)?  -- the lease is still valid, and the ticket too; otherwise try again, or use a read index
//! ```
//!
//! A node that does not trust its clock uses a timed lease only for eventually consistent reads.
//! Its strong reads compare [`ReplicaView::served_term`] with the terms of the other voters.
//!
//! # Invariants
//! - A replica publishes its term before it sends any message of that term.
//! - A lease ends no later than the shortest promise of the quorum that granted it, because it
//!   counts from before the request.
//! - A lease is valid only after the replica has applied the read index that granted it.
//! - Once a leadership transfer may have started, the leader has no lease for the rest of its term.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use stator_model::sync::RwLock;
use stator_storage::mutation::{Mutation, planted};

use crate::config::Config;
use crate::lag::LagBound;
use crate::types::{Configuration, NodeId};

/// The longest round trip between nodes that the timeouts allow for (R81).
#[doc(hidden)]
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(250);

/// The state of a replica that readers check.
#[derive(Debug, Default)]
pub struct ReplicaView {
    /// When the lease for strong reads ends, in nanoseconds of the monotonic clock; 0 without one.
    until_ns: AtomicU64,
    /// The same for eventually consistent reads.
    eventual_until_ns: AtomicU64,
    /// The last term that this replica has led, which is the term of the lease.
    term: AtomicU64,
    /// Raft's current term; 0 unless the replica runs.
    current_term: AtomicU64,
    /// Incremented before the replica's data is replaced, for example by a snapshot.
    generation: AtomicU64,
    /// Entries up to this index are visible in the engine.
    applied: AtomicU64,
    /// Entries up to this index must be applied before the replica can be read. Until then, an
    /// installed snapshot is inconsistent (R18).
    readable_from: AtomicU64,
    /// Whether the engine's data is incomplete, because it is being replaced or restored.
    broken: AtomicBool,
    /// The leader's node; 0 if unknown.
    leader: AtomicU64,
    /// Whether this replica leads and evaluates requests.
    serves: AtomicBool,
    /// Whether a follower was distant when this replica last led.
    is_distant: AtomicBool,
    /// Whether a read has used the lease since the host last checked.
    was_read: AtomicBool,
    /// The configuration in effect. `None` until the replica has started.
    configuration: RwLock<Option<Arc<Configuration>>>,
    /// How far the replica may lag behind its group.
    pub lag: LagBound,
}

/// The lease term and data generation at the start of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadTicket {
    term: u64,
    generation: u64,
}

impl ReplicaView {
    /// Begins a strong read, if the lease is valid at `now_ns`.
    #[must_use]
    pub fn begin(&self, now_ns: u64) -> Option<ReadTicket> {
        let ticket =
            ReadTicket { term: self.term.load(SeqCst), generation: self.generation.load(SeqCst) };
        (now_ns < self.until_ns.load(SeqCst) && self.is_readable()).then_some(ticket)
    }

    /// Whether the lease and the data have been valid since [`ReplicaView::begin`], so that the
    /// result may be returned.
    #[must_use]
    pub fn holds(&self, ticket: ReadTicket, now_ns: u64) -> bool {
        // Loading first keeps the cache line shared between readers.
        if !self.was_read.load(SeqCst) {
            self.was_read.store(true, SeqCst);
        }
        now_ns < self.until_ns.load(SeqCst)
            && self.term.load(SeqCst) == ticket.term
            && self.is_generation(ticket)
            && self.is_readable()
    }

    /// Begins a read that needs no lease: an eventually consistent one, or one that a read index
    /// has confirmed. Returns `None` while the replica's data is being replaced.
    #[must_use]
    pub fn begin_unleased(&self) -> Option<ReadTicket> {
        let ticket = ReadTicket { term: 0, generation: self.generation.load(SeqCst) };
        self.is_readable().then_some(ticket)
    }

    /// Whether the data has not been replaced since [`ReplicaView::begin_unleased`].
    #[must_use]
    pub fn holds_unleased(&self, ticket: ReadTicket) -> bool {
        self.is_generation(ticket) && self.is_readable()
    }

    /// Whether an eventually consistent read that arrived at `now_ns` may use this replica, because
    /// it has a lease or is known to lag little. Also starts the checks of its lag.
    #[inline]
    #[must_use]
    pub fn admits_eventual_read(&self, now_ns: u64) -> bool {
        self.lag.record_read(now_ns);
        self.has_eventual_lease(now_ns) || self.lag.holds(now_ns, || self.applied())
    }

    /// Whether this replica leads at `now_ns`, provided that its clock has not stopped.
    #[inline]
    #[must_use]
    pub fn has_eventual_lease(&self, now_ns: u64) -> bool {
        now_ns < self.eventual_until_ns.load(SeqCst)
    }

    /// The replica's term. It has neither voted nor acknowledged an entry in a later one. 0 if the
    /// replica does not run.
    #[must_use]
    pub fn current_term(&self) -> u64 {
        self.current_term.load(SeqCst)
    }

    /// The current term, if this replica leads and serves in it. Its engine then has every write
    /// that was answered in this term or an earlier one.
    #[must_use]
    pub fn served_term(&self) -> Option<u64> {
        // In this order, `serves` cannot belong to another term.
        let term = self.term.load(SeqCst);
        (self.serves() && self.current_term() == term).then_some(term)
    }

    pub(crate) fn set_current_term(&self, term: u64) {
        self.current_term.store(term, SeqCst);
    }

    fn is_generation(&self, ticket: ReadTicket) -> bool {
        self.generation.load(SeqCst) == ticket.generation || planted(Mutation::GenerationKept)
    }

    fn is_readable(&self) -> bool {
        !self.broken.load(SeqCst) && self.applied.load(SeqCst) >= self.readable_from.load(SeqCst)
    }

    /// The last applied entry.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.applied.load(SeqCst)
    }

    /// The leader's node, if known. Requests that this replica cannot serve go there.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        match self.leader.load(SeqCst) {
            0 => None,
            node => Some(NodeId(node)),
        }
    }

    /// Whether this replica leads and evaluates requests.
    #[must_use]
    pub fn serves(&self) -> bool {
        self.serves.load(SeqCst)
    }

    /// The last configuration that this replica knows to be committed. `None` until the replica has
    /// started.
    #[must_use]
    pub fn configuration(&self) -> Option<Arc<Configuration>> {
        self.configuration.read().clone()
    }

    /// Sets the configuration in effect.
    pub fn set_configuration(&self, configuration: Arc<Configuration>) {
        *self.configuration.write() = Some(configuration);
    }

    /// The time that a leader's timeouts add for each round trip. Zero if all followers are near.
    #[doc(hidden)]
    #[must_use]
    pub fn round_trip_allowance(&self) -> Duration {
        if self.is_distant.load(SeqCst) { ROUND_TRIP_MAX } else { Duration::ZERO }
    }

    pub(crate) fn set_distant(&self, is_distant: bool) {
        self.is_distant.store(is_distant, SeqCst);
    }

    pub(crate) fn take_was_read(&self) -> bool {
        self.was_read.swap(false, SeqCst)
    }

    pub(crate) fn set_serves(&self, serves: bool) {
        self.serves.store(serves, SeqCst);
    }

    pub(crate) fn set_leader(&self, leader: Option<NodeId>) {
        self.leader.store(leader.map_or(0, |node| node.0), SeqCst);
    }

    /// Sets the last applied entry.
    pub fn set_applied(&self, index: u64) {
        self.applied.store(index, SeqCst);
    }

    /// Blocks reads and evaluations until [`ReplicaView::data_restored`] is called and entry
    /// `readable_from` is applied. Call this before replacing the data; reads in progress must
    /// restart. Pass the sender's applied index at the last chunk for a snapshot (R18), or the
    /// previous applied index for a reopened engine.
    pub fn replace_data(&self, readable_from: u64) {
        self.broken.store(true, SeqCst);
        self.readable_from.fetch_max(readable_from, SeqCst);
        self.generation.fetch_add(1, SeqCst);
    }

    /// Marks the replica's data as complete again after `replace_data`.
    pub fn data_restored(&self) {
        self.broken.store(false, SeqCst);
    }

    /// Blocks reads until the snapshot that ends at `index` is installed.
    pub(crate) fn expect_snapshot(&self, index: u64) {
        self.readable_from.fetch_max(index, SeqCst);
        self.generation.fetch_add(1, SeqCst);
    }
}

/// The lease state that the host updates and publishes to readers through `ReplicaView`.
#[derive(Debug)]
pub(crate) struct Lease {
    view: Arc<ReplicaView>,
    length_ns: u64,
    term: u64,
    until_ns: u64,
    is_forbidden: bool,
    enabled: bool,
    trusts_clock: bool,
}

impl Lease {
    pub(crate) fn new(view: Arc<ReplicaView>, length_ns: u64, config: &Config) -> Self {
        let (enabled, trusts_clock) = (config.leases, config.trusts_clock);
        Self { view, length_ns, term: 0, until_ns: 0, is_forbidden: false, enabled, trusts_clock }
    }

    pub(crate) fn view(&self) -> &Arc<ReplicaView> {
        &self.view
    }

    /// Resets the lease when the replica becomes leader of `term`.
    pub(crate) fn begin_term(&mut self, term: u64) {
        self.end();
        self.term = term;
        self.is_forbidden = false;
        self.view.term.store(term, SeqCst);
    }

    /// Extends the lease, counting from `requested_ns`. Call this once a quorum has confirmed the
    /// leadership of `term` and the read index is applied.
    pub(crate) fn grant(&mut self, term: u64, requested_ns: u64) {
        if self.enabled && !self.is_forbidden && term == self.term {
            self.extend(requested_ns.saturating_add(self.length_ns));
        }
    }

    /// Grants a lease that never expires. This is safe for a group's only voter, because no other
    /// replica can lead. End it before a second voter is proposed (R29).
    pub(crate) fn grant_forever(&mut self, term: u64) {
        if !self.is_forbidden && term == self.term {
            self.extend(u64::MAX);
        }
    }

    fn extend(&mut self, until_ns: u64) {
        if until_ns > self.until_ns {
            self.until_ns = until_ns;
            self.view.eventual_until_ns.store(until_ns, SeqCst);
            if self.covers_strong_reads() {
                self.view.until_ns.store(until_ns, SeqCst);
            }
        }
    }

    /// The lease of an only voter needs no clock.
    const fn covers_strong_reads(&self) -> bool {
        self.trusts_clock || self.until_ns == u64::MAX
    }

    /// Forbids a lease for the rest of this term, because a transfer is about to start (R3).
    pub(crate) fn forbid(&mut self) {
        self.end();
        self.is_forbidden = true;
    }

    /// Ends the lease.
    pub(crate) fn end(&mut self) {
        self.until_ns = 0;
        self.view.until_ns.store(0, SeqCst);
        self.view.eventual_until_ns.store(0, SeqCst);
    }

    /// Whether the lease covers an outcome without a change (R4).
    pub(crate) fn holds(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns && self.covers_strong_reads()
    }

    /// Whether half of the lease is over, so that it should be renewed.
    pub(crate) fn needs_renewal(&self, now_ns: u64) -> bool {
        self.enabled
            && !self.is_forbidden
            && now_ns.saturating_add(self.length_ns / 2) >= self.until_ns
    }
}

#[cfg(test)]
mod tests;
