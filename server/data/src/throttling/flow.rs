//! Slows writers down while merges lag, so that the engine does not have to stop them (R89).
//!
//! This node, and each that sends entries to it, gets an equal part of the engine's limit. A leader
//! divides its part equally among the *flows* that are waiting, so a flow that needs less does not
//! wait. A flow has the small writes of one table, its large ones, or those of its feeds.
//!
//! Large writes also keep to the limits of the partition's other voters. Small ones do not, so that
//! one slow node does not slow down all requests.
//!
//! A transaction counts as one write of its home. It waits before it begins, because its steps hold
//! locks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_catalog::records::CATALOG_GROUP;
use stator_model::api::TransactAction;
use stator_model::error::Retry;
use stator_model::sync::Mutex;
use stator_model::write::{Action, PreparedWrite};
use stator_model::{EncodedItem, Result};
use stator_replicas::Replica;
use stator_replicas::transactions::{Share, Transaction, Work};
use stator_storage::engine::Engine;
use stator_storage::pacer::Pacer;
use stator_storage::partition::PartitionRequest;
use stator_storage::partition::evaluator::ArchiveStep;
use tokio::time::Instant;

use super::{Admission, Limit};
use crate::peers::{OwnLimit, Peers};

/// A client's write that would wait longer is refused.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A feed waits longer, because a refusal restarts all feeds of its sender. This is half of the time
/// in which the sender expects an answer.
const FEED_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A large write holds up its flow for this long at most, because the limit may rise meanwhile.
const DEBT_MAX: Duration = Duration::from_secs(10);
/// A leader accepts at least this many bytes per second. An engine with a lower limit is stuck, and
/// other nodes continue without it.
const RATE_MIN: u64 = 16 << 10;
/// A write other than a batch is small up to this size.
const SMALL_BYTES_MAX: usize = 4 << 10;
/// What an item adds to a memtable besides its bytes: its key, its header and its node.
const ITEM_OVERHEAD_BYTES: usize = 128;
/// A guess, because the size of an updated item is not known yet.
const UPDATE_BYTES: usize = 1 << 10;

pub(super) struct FlowControl {
    engine: Arc<dyn Engine>,
    peers: Option<Arc<Peers>>,
    started: Instant,
    flows: Mutex<Flows>,
}

impl FlowControl {
    pub(super) fn new(engine: Arc<dyn Engine>, peers: Option<Arc<Peers>>) -> Arc<Self> {
        let (started, flows) = (Instant::now(), Mutex::default());
        let control = Arc::new(Self { engine, peers, started, flows });
        if let Some(peers) = &control.peers {
            let _ = peers.write_limits.own.set(Arc::downgrade(&control) as _);
        }
        control
    }

    /// The part of a limit that each node gets.
    fn part_of(&self, limit: u64) -> u64 {
        limit / (1 + self.peers.as_ref().map_or(0, |peers| peers.write_limits.writer_count()))
    }

    /// `None` if no voter of the partition has a limit.
    fn rates(&self, replica: &Replica) -> Option<Rates> {
        let own = self.engine.write_limit().map(|limit| self.part_of(limit));
        let peers = self.peers.as_ref();
        let others = peers.and_then(|it| it.write_limits.of_voters(|| replica.configuration()));
        let large = own.into_iter().chain(others).min()?.max(RATE_MIN);
        Some(Rates { small: own.map(|rate| rate.max(RATE_MIN)), large })
    }
}

/// The bytes per second that a leader accepts, by the size of the writes.
struct Rates {
    small: Option<u64>,
    large: u64,
}

impl OwnLimit for FlowControl {
    fn for_peers(&self) -> Option<u64> {
        let limit = self.engine.write_limit().filter(|limit| *limit >= RATE_MIN)?;
        Some(self.part_of(limit))
    }
}

impl Admission {
    /// Whether the merges of any voter of this partition limit its writes.
    pub(crate) fn limits_writes(&self, replica: &Replica) -> bool {
        self.flow.rates(replica).is_some()
    }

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
        let write = || kind_and_bytes(request).map(|it| (replica.spec.table_id, it));
        self.pace(replica, write, time_left)
    }

    /// Like [`Self::pace_write`], for a transaction. It counts for the table of its largest share.
    pub(crate) fn pace_transaction(
        &self,
        home: &Replica,
        transaction: &Transaction,
        time_left: impl FnOnce() -> Duration,
    ) -> Result<Option<Duration>> {
        let write = || {
            let shares = || std::iter::once(&transaction.home).chain(&transaction.others);
            let table = shares().max_by_key(|share| share_bytes(share))?.place.table_id;
            let bytes = shares().map(share_bytes).sum();
            (bytes > 0).then(|| (table, (FlowKind::of_size(bytes), bytes)))
        };
        self.pace(home, write, time_left)
    }

    /// `write` returns the table, the kind and the size of a write that uses the rate.
    fn pace(
        &self,
        replica: &Replica,
        write: impl FnOnce() -> Option<(u32, (FlowKind, usize))>,
        time_left: impl FnOnce() -> Duration,
    ) -> Result<Option<Duration>> {
        let Some(rates) = self.flow.rates(replica) else { return Ok(None) };
        let is_paced = replica.spec.group != CATALOG_GROUP && replica.is_led_by(self.own);
        let Some((table, (kind, bytes))) = is_paced.then(write).flatten() else { return Ok(None) };
        let is_small = kind != FlowKind::Large && bytes <= SMALL_BYTES_MAX;
        let rate = if is_small { rates.small } else { Some(rates.large) };
        let Some(rate) = rate else { return Ok(None) };
        let pause_max = kind.pause_max().min(time_left() / 2);
        let write = PacedWrite { flow: (table, kind), bytes: bytes as u64, pause_max };
        match self.flow.flows.lock().reserve(write, rate, self.flow.started.elapsed()) {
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

/// The flow of a request that writes items, and roughly the bytes that it adds to a memtable.
fn kind_and_bytes(request: &PartitionRequest) -> Option<(FlowKind, usize)> {
    let write_bytes = |write: &PreparedWrite| match &write.action {
        Action::Put(item) => item_bytes(Some(item)),
        Action::Update(_) => UPDATE_BYTES,
        Action::Delete => item_bytes(None),
    };
    match request.inner() {
        PartitionRequest::Write(write) => {
            let bytes = write_bytes(write);
            Some((FlowKind::of_size(bytes), bytes))
        }
        PartitionRequest::Writes(items)
        | PartitionRequest::Archive(ArchiveStep::Load { items, .. }) => {
            Some((FlowKind::Large, items.iter().map(write_bytes).sum()))
        }
        PartitionRequest::Merge(merge) if !merge.versions.is_empty() => {
            let bytes = merge.versions.iter().map(|version| item_bytes(version.item.as_ref()));
            Some((FlowKind::Feeds, bytes.sum()))
        }
        _ => None,
    }
}

fn share_bytes(share: &Share) -> usize {
    let Work::Writes { actions, .. } = &share.work else { return 0 };
    let bytes = actions.iter().map(|action| match action {
        TransactAction::Put(put) => item_bytes(Some(&put.item)),
        TransactAction::Update(_) => UPDATE_BYTES,
        TransactAction::Delete(_) => item_bytes(None),
        _ => 0,
    });
    bytes.sum()
}

fn item_bytes(item: Option<&EncodedItem>) -> usize {
    ITEM_OVERHEAD_BYTES + item.map_or(0, |item| item.as_bytes().len())
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FlowKind {
    Small,
    Large,
    /// The entries of an index, and the writes of other regions.
    Feeds,
}

impl FlowKind {
    const fn of_size(bytes: usize) -> Self {
        if bytes <= SMALL_BYTES_MAX { Self::Small } else { Self::Large }
    }

    const fn pause_max(self) -> Duration {
        if matches!(self, Self::Feeds) { FEED_PAUSE_MAX } else { PAUSE_MAX }
    }
}

/// The id of a table, and the kind of its writes.
type FlowId = (u32, FlowKind);

#[derive(Clone, Copy)]
struct PacedWrite {
    flow: FlowId,
    bytes: u64,
    pause_max: Duration,
}

/// The flows whose next write would have to wait.
#[derive(Default)]
struct Flows(BTreeMap<FlowId, Pacer>);

impl Flows {
    /// Returns the pause of a write, or by how much it is too long. A refusal uses none of the rate.
    fn reserve(
        &mut self,
        write: PacedWrite,
        rate: u64,
        now: Duration,
    ) -> Result<Duration, Duration> {
        self.0.retain(|_, pacer| !pacer.pause(now).is_zero());
        let flows = self.0.len() + usize::from(!self.0.contains_key(&write.flow));
        let pacer = self.0.entry(write.flow).or_default();
        if pacer.pause(now) > write.pause_max {
            return Err(pacer.pause(now) - write.pause_max);
        }
        let pause = pacer.reserve(write.bytes, rate / flows as u64, now);
        pacer.limit_pause(DEBT_MAX, now);
        Ok(pause)
    }
}

#[cfg(test)]
mod tests {
    use stator_storage::partition::evaluator::Merge;
    use stator_storage::partition::source::SourceName;

    use super::*;

    #[test]
    fn a_delivery_without_items_does_not_wait() {
        let from = SourceName { region: Default::default(), group: 1 };
        let question = Merge { from, source: Default::default(), versions: Vec::new() };
        assert!(kind_and_bytes(&PartitionRequest::Merge(question)).is_none());
    }

    #[test]
    fn busy_flows_share_the_rate_and_a_light_one_does_not_wait() {
        let (mut flows, mut accepted) = (Flows::default(), [0, 0]);
        for ms in 0..60_000 {
            let mut reserve = |flow, bytes| {
                let write = PacedWrite { flow, bytes, pause_max: PAUSE_MAX };
                flows.reserve(write, 1_000_000, Duration::from_millis(ms))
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
