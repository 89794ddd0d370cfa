//! Decides whether the result of a read may be returned (R5).
//!
//! ```text
//! lease valid? ──▶ data complete? ──▶ read the engine ──▶ same lease, same data? ──▶ answer
//!     └─ no ─▶ a majority confirms ─┘                          └─ no ─▶ start again
//! ```
//! A majority confirms by the terms of its replicas, or else by a read index.
//! An eventually consistent read skips the lease, and checks only the data. Before it reads the
//! engine, a leader waits for the locks on the request's items (R50), and for a proposed split (R63).

use futures::future::BoxFuture;
use stator_consensus::NodeId;
use stator_consensus::lease::ReadTicket;
use stator_storage::mutation::{Mutation, planted};
use stator_storage::partition::generation::GenerationTicket;
use stator_storage::partition::transactions::{LockState, SplitPhase};

use crate::Replica;

/// Maximum attempts of a read on this replica before another node is tried. A read is retried if
/// the lease ends or the data is replaced while it runs.
pub const READ_ATTEMPTS: u8 = 8;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The read sees every write that was acknowledged before the read arrived. Only the leader can
    /// serve it.
    Strong,
    /// The read may return stale data. Any replica can serve it.
    Eventual,
}

impl Freshness {
    #[must_use]
    pub const fn of(consistent_read: bool) -> Self {
        if consistent_read { Self::Strong } else { Self::Eventual }
    }
}

/// The request that a read belongs to.
pub trait ReadRequest {
    /// Why a majority has not confirmed the leader, or a lock has stayed.
    type Error;

    /// When the request arrived, by the node's monotonic clock.
    fn arrived_ns(&self) -> u64;
    /// The current time by the node's monotonic clock.
    fn now_ns(&self) -> u64;
    /// Sends [`Event::Read`](stator_consensus::Event::Read) to the replica's host, and waits for
    /// the answer.
    fn confirm_leadership<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> BoxFuture<'a, Result<(), Self::Error>>;

    /// Tries to confirm the leadership without the host. Returns the replica's served term, if a
    /// quorum has been in that term after the client sent the request.
    fn confirm_term<'a>(&'a self, _replica: &'a Replica) -> BoxFuture<'a, Option<u64>> {
        Box::pin(std::future::ready(None))
    }

    /// Calls [`before_read`](crate::transactions::Transactions::before_read) with the ranges of the
    /// request's items. `None` if the request reads no items.
    fn await_locks<'a>(
        &'a self,
        replica: &'a Replica,
        freshness: Freshness,
    ) -> Option<BoxFuture<'a, Result<(), Self::Error>>>;

    /// Whether the request reads only the change log, which a split parent still serves.
    #[doc(hidden)]
    fn reads_only_changes(&self) -> bool {
        false
    }
}

/// Why a replica has not served a read.
pub enum NotRead<E> {
    /// Another replica has to serve the read. Contains the leader's node, if known.
    Elsewhere(Option<NodeId>),
    /// A majority has not confirmed this replica as the leader, or an item has stayed locked.
    Unconfirmed(E),
}

/// Identifies the data of a replica at the start of a read.
#[derive(Clone, Copy)]
struct DataTicket(GenerationTicket, ReadTicket);

/// What must still hold after the engine was read.
#[derive(Clone, Copy)]
enum LeaderTicket {
    Lease(ReadTicket),
    /// The replica still serves in this confirmed term.
    Term(u64),
    /// The read is eventually consistent, or the replica has applied its read index.
    Unneeded,
}

impl Replica {
    /// Runs `read` with the checks that `freshness` requires. Retries if the lease ends or the data
    /// is replaced meanwhile, up to `READ_ATTEMPTS` attempts.
    #[expect(
        clippy::manual_async_fn,
        reason = "the future of an `async fn` has its arguments twice"
    )]
    pub fn read_checked<R: ReadRequest, F: Future>(
        &self,
        freshness: Freshness,
        request: R,
        read: impl Fn() -> F,
    ) -> impl Future<Output = Result<F::Output, NotRead<R::Error>>> {
        async move {
            if self.compared.is_suspect() {
                return Err(NotRead::Elsewhere(None));
            }
            for attempt in 0..READ_ATTEMPTS {
                if self.data.is_released() && !request.reads_only_changes() {
                    return Err(NotRead::Elsewhere(None));
                }
                let leader = if freshness == Freshness::Strong {
                    // The first attempt uses the arrival time instead of reading the clock. This is
                    // safe, because the lease is checked again after the read with the current
                    // time.
                    let now_ns = if attempt == 0 { request.arrived_ns() } else { request.now_ns() };
                    if let Some(lease) = self.view.begin(now_ns) {
                        LeaderTicket::Lease(lease)
                    } else if let Some(term) = request.confirm_term(self).await {
                        LeaderTicket::Term(term)
                    } else {
                        request.confirm_leadership(self).await.map_err(NotRead::Unconfirmed)?;
                        LeaderTicket::Unneeded
                    }
                } else {
                    LeaderTicket::Unneeded
                };
                match self.locks.state() {
                    LockState::Unknown if freshness == Freshness::Strong => break,
                    LockState::Unknown | LockState::Free => {}
                    LockState::Held if planted(Mutation::ReadIgnoresLocks) => {}
                    LockState::Held => {
                        if let Some(wait) = request.await_locks(self, freshness) {
                            wait.await.map_err(NotRead::Unconfirmed)?;
                        }
                    }
                }
                let is_unchecked = planted(match freshness {
                    Freshness::Strong => Mutation::NoSecondLook,
                    Freshness::Eventual => Mutation::EventualUnchecked,
                });
                let Some(data) = self.data_ticket() else { break };
                let result = read().await;
                // Check this before the ticket: a deposed leader forgets its proposal only after its
                // lease and its service have ended.
                if !self.serves_items() && !request.reads_only_changes() {
                    continue;
                }
                let still_leads = match leader {
                    LeaderTicket::Lease(lease) => self.view.holds(lease, request.now_ns()),
                    LeaderTicket::Term(term) => self.view.served_term() == Some(term),
                    LeaderTicket::Unneeded => true,
                };
                if still_leads && self.has_same_data(data) || is_unchecked {
                    return Ok(result);
                }
            }
            Err(NotRead::Elsewhere(self.view.leader()))
        }
    }

    /// Does an eventually consistent read, once. Returns `None` if the data cannot be read, or was
    /// replaced during the read.
    pub fn read<T>(&self, read: impl FnOnce() -> Option<T>) -> Option<T> {
        let data = self.data_ticket().filter(|_| !self.compared.is_suspect())?;
        read().filter(|_| self.serves_items() && self.has_same_data(data))
    }

    /// False if children may have changed the items, on this node or on another one (R63).
    #[inline]
    fn serves_items(&self) -> bool {
        let is_proposed = self.locks.split_phase() == SplitPhase::Proposed;
        (!is_proposed || planted(Mutation::ReadsUntilSplitApplied)) && !self.data.is_released()
    }

    /// Captures the data generation before a read. Returns `None` while the replica's data is
    /// incomplete.
    #[inline]
    fn data_ticket(&self) -> Option<DataTicket> {
        Some(DataTicket(self.data.note()?, self.view.begin_unleased()?))
    }

    #[inline]
    fn has_same_data(&self, DataTicket(data, view): DataTicket) -> bool {
        self.data.holds(data) && self.view.holds_unleased(view)
    }
}
