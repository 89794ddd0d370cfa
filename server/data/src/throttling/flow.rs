//! Slows writers down while merges lag, so that the engine does not have to stop them (R89).
//!
//! This node, and each that sends entries to it, gets an equal part of the engine's limit. A leader
//! divides its part equally among the *flows* that are waiting, so a flow that needs less does not
//! wait. A flow has the small writes of one table, its large ones, or its transactions.
//!
//! Large writes also keep to the limits of the partition's other voters. Small ones do not, so that
//! one slow node does not slow down all requests.
//!
//! A transaction waits only before it begins, because its steps may hold locks. They use the rate,
//! and so delay the next transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_model::Result;
use stator_model::error::Retry;
use stator_model::sync::Mutex;
use stator_replicas::Replica;
use stator_replicas::transactions::Transaction;
use stator_storage::engine::Engine;
use stator_storage::pacer::Pacer;
use stator_storage::partition::PartitionRequest;
use stator_storage::partition::transactions::Step;
use tokio::time::Instant;

use super::{Admission, Limit};
use crate::catalog::state::Catalog;
use crate::formats::WITH_WRITE_LIMITS;
use crate::peers::{OwnLimit, Peers};

/// A write that would wait longer is refused.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A large write holds up its flow for this long at most, because the limit may rise meanwhile.
const DEBT_MAX: Duration = Duration::from_secs(10);
/// A leader accepts at least this many bytes per second. An engine with a lower limit is stuck, and
/// other nodes continue without it.
const RATE_MIN: u64 = 16 << 10;
/// A single write, a delivery of a feed or a step of a transaction is small up to this size.
const SMALL_BYTES_MAX: usize = 4 << 10;

pub(super) struct FlowControl {
    engine: Arc<dyn Engine>,
    catalog: Arc<Catalog>,
    peers: Option<Arc<Peers>>,
    started: Instant,
    flows: Mutex<Flows>,
}

impl FlowControl {
    pub(super) fn new(
        engine: Arc<dyn Engine>,
        catalog: Arc<Catalog>,
        peers: Option<Arc<Peers>>,
    ) -> Arc<Self> {
        let (started, flows) = (Instant::now(), Mutex::default());
        let control = Arc::new(Self { engine, catalog, peers, started, flows });
        if let Some(peers) = &control.peers {
            let _ = peers.write_limits.own.set(Arc::downgrade(&control) as _);
        }
        control
    }

    /// The part of a limit that each node gets.
    fn part_of(&self, limit: u64) -> u64 {
        limit / (1 + self.peers.as_ref().map_or(0, |peers| peers.write_limits.writer_count()))
    }

    fn rate(&self, replica: &Replica, is_small: bool) -> Option<u64> {
        let own = self.engine.write_limit().map(|limit| self.part_of(limit));
        let peers = self.peers.as_ref().filter(|_| !is_small);
        let others = peers.and_then(|it| it.write_limits.of_voters(|| replica.configuration()));
        Some(own.into_iter().chain(others).min()?.max(RATE_MIN))
    }

    /// Returns the flow and the rate of a request that writes items under a limit.
    fn paced(&self, replica: &Replica, request: &PartitionRequest) -> Option<PacedWrite> {
        let is_small = is_small(request);
        let rate = self.rate(replica, is_small)?;
        let kind = if is_small { FlowKind::Small } else { FlowKind::Large };
        (replica.spec.group != CATALOG_GROUP && request.writes_items()).then(|| PacedWrite {
            flow: (replica.spec.table_id, kind),
            bytes: request.estimated_bytes() as u64,
            rate,
        })
    }

    fn reserve(&self, write: PacedWrite, pause_max: Duration) -> Result<Duration, Duration> {
        self.flows.lock().reserve(write, pause_max, self.started.elapsed())
    }
}

impl OwnLimit for FlowControl {
    fn for_peers(&self) -> Option<u64> {
        let limit = self.engine.write_limit().filter(|limit| *limit >= RATE_MIN)?;
        (self.catalog.written_format() >= WITH_WRITE_LIMITS).then(|| self.part_of(limit))
    }
}

impl Admission {
    /// Returns how long a write must wait before its leader proposes it, if at all.
    ///
    /// # Errors
    /// `ThrottlingException` if that would take too long: nothing was written.
    pub(crate) fn pace_write(
        &self,
        replica: &Replica,
        request: &PartitionRequest,
        time_left: impl FnOnce() -> Duration,
    ) -> Result<Option<Duration>> {
        match self.flow.paced(replica, request).filter(|_| replica.is_led_by(self.own)) {
            Some(write) => self.pause_of(write, time_left()),
            None => Ok(None),
        }
    }

    /// Returns how long a transaction must wait before it begins, if at all.
    ///
    /// # Errors
    /// `ThrottlingException` if that would take too long: nothing was written.
    pub(crate) fn pace_transaction(
        &self,
        home: &Replica,
        transaction: &Transaction,
        time_left: impl FnOnce() -> Duration,
    ) -> Result<Option<Duration>> {
        let Some(rate) = self.flow.rate(home, false) else { return Ok(None) };
        let (mut longest, time_left) = (None, time_left());
        let shares = std::iter::once(&transaction.home).chain(&transaction.others);
        let tables = shares.filter(|it| it.work.writes()).map(|it| it.place.table_id);
        for table in BTreeSet::from_iter(tables) {
            let write = PacedWrite { flow: (table, FlowKind::Transactions), bytes: 0, rate };
            longest = longest.max(self.pause_of(write, time_left)?);
        }
        Ok(longest)
    }

    /// Takes the bytes of a transaction's step from the rate.
    pub(crate) fn count_step(&self, replica: &Replica, request: &PartitionRequest) {
        let PartitionRequest::Transaction(step) = request else { return };
        // The first piece of a prepare has counted all items.
        let is_counted = matches!(&**step, Step::Prepare(_, part) if !part.results.is_empty());
        if !is_counted && let Some(write) = self.flow.paced(replica, request) {
            let flow = (replica.spec.table_id, FlowKind::Transactions);
            let _ = self.flow.reserve(PacedWrite { flow, ..write }, Duration::MAX);
        }
    }

    fn pause_of(&self, write: PacedWrite, time_left: Duration) -> Result<Option<Duration>> {
        match self.flow.reserve(write, PAUSE_MAX.min(time_left / 2)) {
            Ok(Duration::ZERO) => Ok(None),
            Ok(pause) => {
                self.metrics.write_delayed();
                Ok(Some(pause))
            }
            Err(excess) => {
                Err(Limit::MergeLag.refuse(&self.metrics).with_retry(Retry::After(excess)))
            }
        }
    }
}

fn is_small(request: &PartitionRequest) -> bool {
    match request {
        PartitionRequest::Write(_)
        | PartitionRequest::Merge(_)
        | PartitionRequest::Transaction(_) => request.estimated_bytes() <= SMALL_BYTES_MAX,
        PartitionRequest::Metered(request) => is_small(request),
        _ => false,
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FlowKind {
    Small,
    Large,
    Transactions,
}

/// The id of a table, and the kind of its writes.
type FlowId = (u32, FlowKind);

#[derive(Clone, Copy)]
struct PacedWrite {
    flow: FlowId,
    bytes: u64,
    /// The bytes per second of all flows together.
    rate: u64,
}

/// The flows whose next write would have to wait.
#[derive(Default)]
struct Flows(BTreeMap<FlowId, Pacer>);

impl Flows {
    /// Returns the pause of a write, or by how much it is too long. A refusal uses none of the rate.
    fn reserve(
        &mut self,
        write: PacedWrite,
        pause_max: Duration,
        now: Duration,
    ) -> Result<Duration, Duration> {
        self.0.retain(|_, pacer| !pacer.pause(now).is_zero());
        let flows = self.0.len() + usize::from(!self.0.contains_key(&write.flow));
        let pacer = self.0.entry(write.flow).or_default();
        if pacer.pause(now) > pause_max {
            return Err(pacer.pause(now) - pause_max);
        }
        let pause = pacer.reserve(write.bytes, write.rate / flows as u64, now);
        pacer.limit_pause(DEBT_MAX, now);
        Ok(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_flows_share_the_rate_and_a_light_one_does_not_wait() {
        let (mut flows, mut accepted) = (Flows::default(), [0, 0]);
        for ms in 0..60_000 {
            let mut reserve = |flow, bytes| {
                let write = PacedWrite { flow, bytes, rate: 1_000_000 };
                flows.reserve(write, PAUSE_MAX, Duration::from_millis(ms))
            };
            for (table, bytes) in [(0, 10_000), (1, 100_000)] {
                if let Ok(pause) = reserve((table, FlowKind::Large), bytes) {
                    assert!(pause <= PAUSE_MAX);
                    accepted[table as usize] += bytes;
                }
            }
            if ms % 47 == 0 {
                assert_eq!(reserve((0, FlowKind::Small), 500), Ok(Duration::ZERO));
            }
        }
        assert!(accepted.iter().all(|it| (29_000_000..31_500_000).contains(it)), "{accepted:?}");
    }
}
