//! Runs the Raft groups of a node: passes events to them, and carries out the effects.
//!
//! # Turns that are larger than one batch of the log
//! The host splits a large turn into several log batches, in record order. This is as safe as a
//! single batch, which is not atomic either:
//! - *Hard states follow their entries* (R12). A group's records are in the order of its readies,
//!   and the log writes the hard states of a batch last. So whatever prefix a crash leaves, no
//!   commit index is ahead of its entries.
//! - *Nothing is sent too early* (R6). Acknowledgements, votes and all messages of a new term wait
//!   for [`Event::Persisted`], which comes after the last batch. So after a crash between two
//!   batches, no other node relies on the missing records.
//! - *The log does not know turns* (R13). Each batch contains the position that was known to be
//!   synced when the batch was written.
//!
//! # A full log
//! Shortly before the log refuses entries, the host refuses requests, and drops entries from other
//! leaders, which send them again later. Turns that the log refuses nevertheless wait in a
//! [`LogQueue`]. Records that release segments are written before all queued records, so the log
//! can always be truncated. Each group can produce such a record:
//! - A group that serves truncates the entries that the engine has flushed. Applying and flushing
//!   need no space in the log.
//! - A group that waits for a snapshot truncates committed entries, and is reset when the snapshot
//!   arrives.
//! - A removed group writes a tombstone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use stator_consensus::{
    AcceptedEntries, Answer, ApplyJob, Class, Config, Effects, Event, Host, LogReader, NodeId,
    PeerMessage,
};
use stator_storage::Error;
use stator_storage::log::{Log, LogEntry, LogQueue, Record};
use stator_storage::machine::GroupId;
use stator_storage::partition::calls::CallStep;
use stator_storage::partition::transactions::{Action, Step};
use stator_storage::partition::{PartitionEvaluator, PartitionOutcome, PartitionRequest};
use tokio::sync::oneshot;

use crate::applier::ApplyMailbox;
use crate::clock::{Clock, Now};
use crate::component::{Component, Fatal, are_small, spawn};
use crate::disk_space::DiskSpace;
use crate::mailbox::{HELD_MAX, Inbox, Mailbox};
use crate::recorder::Recorder;
use crate::registry::Replicas;
use crate::snapshots::outgoing::Order;
use crate::work::SnapshotPhase;
use crate::write_times::{TimedWrites, WriteTimes};

/// Pause before the host checks a busy or full log again, in nanoseconds.
const LOG_RETRY_NS: u64 = 2_000_000;
/// How often a host publishes the states of its groups, in nanoseconds.
const STATES_EVERY_NS: u64 = 500_000_000;

/// Maximum bytes of messages and items in a turn that another thread runs.
const QUICK_BYTES_MAX: usize = 256 << 10;
/// A merge counts as this many bytes besides its item, because it copies the positions of all
/// feeds.
const MERGE_BYTES: usize = 32 << 10;

/// An action of a transaction counts as this many bytes besides its item, so that a step with 100
/// actions runs on the host's thread.
const ACTION_BYTES: usize = 3 << 10;

/// The caller that waits for an answer.
pub struct Token {
    pub answer: oneshot::Sender<Answer<PartitionOutcome>>,
    pub claim: Claim,
}

/// Ensures that a request is either started by the host or cancelled by its caller, but not both.
#[derive(Clone, Debug, Default)]
pub struct Claim(Arc<(AtomicBool, Option<Box<WriteTimes>>)>);

impl Claim {
    /// Creates the claim of a write whose times the host records.
    #[must_use]
    pub fn timed() -> Self {
        Self(Arc::new((AtomicBool::new(false), Some(Box::default()))))
    }

    #[must_use]
    pub fn times(&self) -> Option<&WriteTimes> {
        self.0.1.as_deref()
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.0.0.load(Ordering::Acquire)
    }

    /// Whether another copy of this claim exists.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Claims the request. Returns false if the other side has already claimed it.
    #[must_use]
    pub fn take(&self) -> bool {
        !self.0.0.swap(true, Ordering::AcqRel)
    }
}

pub type HostEvent = Event<PartitionEvaluator, Token>;
pub type HostMailbox = Mailbox<HostEvent>;

/// Sends a host's messages. None of these methods waits. Messages that do not fit in a queue are
/// dropped.
pub trait Outbound: Send + Sync + 'static {
    /// Sends a message to a node. Returns whether it was accepted. If it is lost later, the host
    /// gets [`Event::Unreachable`].
    fn send(&self, node: NodeId, message: PeerMessage) -> bool;
    /// Informs a node that this one is alive.
    fn ping(&self, node: NodeId);
    /// Flushes the messages, so that those for the same node are sent together.
    fn flush_messages(&self);
    /// Passes an order to the task that sends snapshots.
    fn order_snapshot(&self, order: Order);
}

/// Sends nothing: for a node without peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Outbound for NoPeers {
    fn send(&self, _: NodeId, _: PeerMessage) -> bool {
        false
    }
    fn ping(&self, _: NodeId) {}
    fn flush_messages(&self) {}
    fn order_snapshot(&self, _: Order) {}
}

/// The parts of a node that a host uses.
pub struct HostLinks {
    pub config: Config,
    pub mailbox: HostMailbox,
    pub log: Arc<Log>,
    pub applier: ApplyMailbox,
    pub outbound: Arc<dyn Outbound>,
    pub replicas: Arc<Replicas>,
    pub disk_space: Arc<DiskSpace>,
    pub recorder: Arc<dyn Recorder>,
    /// The group whose entries are accepted on a nearly full disk, so that tables can be deleted.
    pub catalog: GroupId,
    /// The largest batch that the log accepts.
    pub batch_bytes_max: u64,
    /// Stops the node when the log fails. The host's mailbox is then closed and its thread ends,
    /// which ends all waiting requests.
    pub fatal: Fatal,
}

/// Runs the Raft groups of a node.
pub struct HostLoop {
    links: HostLinks,
    host: Host<PartitionEvaluator, Token>,
    /// Turns that the log has not accepted yet.
    waiting: LogQueue,
    /// Whether turns wait for the log, or it is full, as last reported to the registry.
    is_stalled: bool,
    /// Whether the log is full, and accepts only small records and those that release segments.
    is_full: bool,
    next_tick_ns: Option<u64>,
    next_states_ns: u64,
    /// The groups whose applied index the current turn advances.
    applied: Vec<GroupId>,
    timed: TimedWrites,
    /// Followers' jobs that wait for the next turn. That usually follows the log's write, on its
    /// thread, so the applier's thread stays asleep.
    postponed: Vec<ApplyJob>,
}

struct LogAccess(Arc<Log>);

impl LogReader for LogAccess {
    fn entries(
        &self,
        group: GroupId,
        range: std::ops::Range<u64>,
        bytes_max: u64,
    ) -> stator_storage::Result<Vec<LogEntry>> {
        self.0.entries(group, range, bytes_max)
    }
}

impl Component for HostLoop {
    type Event = HostEvent;

    fn step(&mut self, events: &mut Vec<HostEvent>, now: Now) -> Option<u64> {
        let now_ns = now.monotonic_ns;
        let tick_ns = u64::try_from(self.links.config.tick.as_nanos()).unwrap_or(u64::MAX);
        // Check whether the log is full at startup, on each tick and while stalled. Checking after
        // appends is not enough: the log may start full, or another host may fill it.
        if self.is_stalled || self.next_tick_ns.is_none_or(|due_ns| now_ns >= due_ns) {
            self.write_log();
        }
        let next_tick_ns = *self.next_tick_ns.get_or_insert(now_ns + tick_ns);
        if now_ns >= next_tick_ns {
            // Skip missed ticks, so that a process that was paused does not time out its peers when
            // it resumes.
            self.next_tick_ns = Some(now_ns + tick_ns);
            events.push(Event::Tick);
        }
        if now_ns >= self.next_states_ns {
            self.next_states_ns = now_ns + STATES_EVERY_NS;
            self.links.replicas.set_states(self.host.statuses());
        }
        let accepted = self.accepted();
        self.host.set_accepted(accepted);
        self.host.set_urgent_bytes_max(match accepted {
            AcceptedEntries::Only(_) => self.links.disk_space.urgent_bytes_max(),
            AcceptedEntries::All | AcceptedEntries::None => 0,
        });
        self.host.set_log_full(self.is_full);
        if !events.is_empty() {
            self.applied.extend(events.iter().filter_map(|event| match event {
                Event::Applied { group, .. } => Some(*group),
                _ => None,
            }));
            self.timed.before_turn(events, now_ns);
            let effects = self.host.turn(now_ns, now.wall_ms, events.drain(..));
            self.timed.after_turn(&effects, now_ns);
            self.carry_out(effects);
            self.links.replicas.wake_feeds(self.applied.drain(..));
        }
        let retry_ns = self.is_stalled.then_some(now_ns + LOG_RETRY_NS);
        self.next_tick_ns.min(retry_ns.or(self.next_tick_ns))
    }

    fn record_step(&self, took_ns: u64) {
        self.links.replicas.load.add_busy(took_ns);
    }

    /// Only a few small events are quick: reads, settings, writes of single items, and small
    /// transactions. Turns that serve a lagging follower from the disk are not.
    fn is_quick(&self, events: &[HostEvent]) -> bool {
        let bytes = |event: &HostEvent| match event {
            Event::Message(message) => Some(message.payload.len()),
            Event::Submit {
                request:
                    PartitionRequest::Configure(_) | PartitionRequest::Calls(CallStep::Fence(..)),
                ..
            } => Some(0),
            Event::Submit { request: PartitionRequest::Merge(merge), .. } => {
                let item = merge.versions.first().and_then(|version| version.item.as_ref());
                let bytes = MERGE_BYTES + item.map_or(0, |item| item.as_bytes().len());
                (merge.versions.len() <= 1).then_some(bytes)
            }
            Event::Submit { request: PartitionRequest::Transaction(step), .. } => match &**step {
                Step::Forget(..) => None,
                Step::Finish(..) => Some(ACTION_BYTES),
                // The first action counts like a single write.
                step => {
                    let bytes: usize = step.actions().iter().map(action_bytes).sum();
                    Some(bytes.saturating_sub(ACTION_BYTES))
                }
            },
            Event::Submit { request, .. } => request.single_write_bytes(),
            Event::Read { .. }
            | Event::Persisted { .. }
            | Event::Applied { .. }
            | Event::Ping(_) => Some(0),
            _ => None,
        };
        !self.host.has_read_log()
            && events.len() < HELD_MAX
            && are_small(events, QUICK_BYTES_MAX, bytes)
    }
}

fn action_bytes(action: &Action) -> usize {
    match &action.write.action {
        stator_model::write::Action::Put(item) => ACTION_BYTES + item.as_bytes().len(),
        _ => ACTION_BYTES,
    }
}

impl HostLoop {
    #[must_use]
    pub fn new(links: HostLinks) -> Self {
        let reader = Arc::new(LogAccess(links.log.clone()));
        Self {
            host: Host::new(links.config, reader).claiming(|token: &Token| token.claim.take()),
            links,
            waiting: LogQueue::default(),
            is_stalled: false,
            is_full: false,
            next_tick_ns: None,
            next_states_ns: 0,
            applied: Vec::new(),
            timed: TimedWrites::default(),
            postponed: Vec::new(),
        }
    }

    /// Starts the thread. It ends when the mailbox is closed and empty.
    ///
    /// # Errors
    /// The operating system cannot create the thread.
    pub fn spawn(
        self,
        inbox: Inbox<HostEvent>,
        clock: Arc<dyn Clock>,
    ) -> std::io::Result<JoinHandle<()>> {
        let fatal = self.links.fatal.clone();
        spawn("stator-host-0".to_owned(), self, inbox, clock, fatal)
    }

    /// Returns the host that runs this node's Raft groups.
    #[must_use]
    pub const fn groups(&self) -> &Host<PartitionEvaluator, Token> {
        &self.host
    }

    /// Accepts no entries if the log is full or too slow, because they would wait in memory. On a
    /// nearly full disk, accepts only entries of the catalog.
    fn accepted(&self) -> AcceptedEntries {
        if self.is_full || self.waiting.bytes() > self.links.batch_bytes_max {
            AcceptedEntries::None
        } else if self.links.disk_space.is_scarce() {
            AcceptedEntries::Only(self.links.catalog)
        } else {
            AcceptedEntries::All
        }
    }

    fn carry_out(&mut self, effects: Effects<PartitionEvaluator, Token>) {
        self.links.recorder.turn(&effects);
        self.links.disk_space.record_urgent_bytes(effects.urgent_bytes);
        let writes_log = !effects.log.is_empty();
        if writes_log {
            self.waiting.push(effects.turn, effects.log, self.links.batch_bytes_max);
            self.write_log();
        }
        let links = &self.links;
        // A leader sends its entries while its own log is still syncing them.
        let mut has_sent = false;
        for (node, message) in effects.send {
            if message.class == Class::Snapshot {
                links.outbound.order_snapshot(Order::Announced { node, message });
            } else {
                let (group, to) = (message.group, message.to);
                if !links.outbound.send(node, message) {
                    links.mailbox.push(Event::Dropped { group, to });
                }
                has_sent = true;
            }
        }
        if has_sent {
            links.outbound.flush_messages();
        }
        links.applier.apply(std::mem::take(&mut self.postponed));
        for job in effects.install {
            links.applier.install(job);
        }
        if writes_log && effects.apply.iter().all(|job| !job.is_awaited) {
            self.postponed = effects.apply;
        } else {
            links.applier.apply(effects.apply);
        }
        for (token, answer) in effects.answers {
            // The caller may have stopped waiting.
            let _ = token.answer.send(answer);
        }
        for node in effects.ping {
            links.outbound.ping(node);
        }
        // Send cancellations before new requests: a group may cancel a snapshot and request the
        // next one in the same turn.
        for group in effects.snapshots_over {
            links.replicas.work.transfers.record_end(group, None);
            links.outbound.order_snapshot(Order::Over { group });
        }
        for (group, to) in effects.snapshots_wanted {
            links.replicas.work.transfers.record_phase(group, SnapshotPhase::Wanted);
            links.outbound.order_snapshot(Order::Wanted { group, to });
        }
        for group in effects.removed {
            links.replicas.note_tombstone(group);
        }
        for (group, reason) in effects.faults {
            links.replicas.failed(group, reason);
        }
    }

    /// Writes the queued batches, in order. If the log cannot accept a turn, the turn waits. It is
    /// not refused, because its requests are already evaluated (R7).
    fn write_log(&mut self) {
        let mut refusal = None;
        while let Some((turn, records)) = self.waiting.front() {
            match self.append(turn, records) {
                Ok(()) => self.waiting.pop(),
                Err(Error::LogBusy(_)) => break,
                Err(Error::LogFull(why)) => {
                    self.release_segments();
                    refusal = Some(why);
                    break;
                }
                Err(error) => {
                    self.waiting.clear();
                    self.on_failure()(&error);
                }
            }
        }
        let is_full = refusal.is_some() || !self.links.log.accepts_entries();
        if is_full != self.is_full {
            if is_full {
                let why = refusal.as_deref().unwrap_or("it cannot add a segment");
                tracing::warn!(why, "the log is full: writes wait until it is truncated");
            }
            self.is_full = is_full;
            self.links.disk_space.note_log_full(is_full);
        }
        let is_stalled = is_full || !self.waiting.is_empty();
        if is_stalled != self.is_stalled {
            self.is_stalled = is_stalled;
            self.links.replicas.note_log_stalled(is_stalled);
        }
    }

    fn append(&self, turn: Option<u64>, records: &[Record]) -> stator_storage::Result<()> {
        let (mailbox, failed) = (self.links.mailbox.clone(), self.on_failure());
        self.links.recorder.offered(&self.links.log, records);
        self.links.log.append(records, move |result| match (result, turn) {
            (Ok(()), Some(turn)) => {
                mailbox.push(Event::Persisted { turn });
            }
            // Only the last batch of a turn sends `Event::Persisted`.
            (Ok(()), None) => {}
            (Err(error), _) => failed(&error),
        })?;
        self.links.recorder.staged(&self.links.log, records);
        Ok(())
    }

    /// Returns the function that handles a failure of the log. It may be called from any thread.
    fn on_failure(&self) -> impl Fn(&Error) + Send + 'static {
        let (mailbox, fatal) = (self.links.mailbox.clone(), self.links.fatal.clone());
        move |error| {
            fatal(error.to_string());
            mailbox.close();
        }
    }

    /// Writes the queued records that free log segments (truncations, resets, tombstones) ahead of
    /// the other queued records.
    fn release_segments(&mut self) {
        let log = &self.links.log;
        let releasing =
            self.waiting.releasing(self.links.batch_bytes_max, |record| log.releases(record));
        if releasing.is_empty() {
            return;
        }
        let failed = self.on_failure();
        self.links.recorder.offered(log, &releasing);
        let appended = log.append(&releasing, move |result| {
            if let Err(error) = result {
                failed(&error);
            }
        });
        match appended {
            Ok(()) => {
                self.links.recorder.staged(log, &releasing);
                self.waiting.overtake(&releasing);
            }
            // The next call of `write_log` tries again.
            Err(Error::LogBusy(_) | Error::LogFull(_)) => {}
            Err(error) => {
                self.waiting.clear();
                self.on_failure()(&error);
            }
        }
    }
}

#[cfg(test)]
mod tests;
