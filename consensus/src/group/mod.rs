//! One replica of a group: a `RawNode` and the state around it.
//!
//! In each turn, the host passes the group its events one by one (`step`, `submit`, ...) and then
//! calls `finish`, which updates the leadership, evaluates requests, requests a read index, handles
//! Raft's readies, and queues entries for the applier. The order matters: requests are evaluated
//! after all messages of the turn, and the lease is checked with a time taken after the mailbox was
//! drained (R4).
//!
//! - `start`: the initial state of a replica. `leading`: leadership, evaluation, proposals.
//!   `answers`: answers to requests and reads.
//! - `incoming`: messages of peers. `ready`: Raft's readies, the log, the applier. `log_space`:
//!   truncation, and snapshots for followers.
//! - `campaign`: when a replica may campaign. `transfer`: leadership transfers. `sleeping`: sleep
//!   of idle groups.
//! - `membership`: changes of the group's members. `status`: the reported state of a replica.
//!   `crowded`: fewer messages among many groups. `distance`: followers that are far away.
//! - `stall`: urgent appends, for followers that are short of disk space.
//!
//! # Invariants
//! - Every token is answered exactly once, even if the replica stops on a fault. So tokens are
//!   always in a field of the group, never only in a local variable, while the evaluator or raft-rs
//!   runs.
//! - A replica campaigns only if `may_campaign` allows it, or `may_accept_transfer` for a
//!   leadership transfer.

mod answers;
mod campaign;
mod crowded;
mod distance;
mod incoming;
mod leading;
mod log_space;
mod membership;
mod ready;
mod sleeping;
mod stall;
mod start;
mod status;
mod transfer;

use std::sync::Arc;

use raft::RawNode;
use raft::eraftpb::{Message, MessageType};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use self::answers::Waiter;
use self::crowded::Activity;
use self::distance::Distances;
use self::leading::Leading;
use self::log_space::OutgoingSnapshot;
use self::ready::ReadyOutput;
pub(crate) use self::stall::Appends;
use self::stall::Stall;
pub use self::start::{FIRST_MARK, Recovered};
pub use self::status::GroupStatus;
use self::transfer::Transfer;
use crate::apply_queue::ApplyQueue;
use crate::config::Config;
use crate::host::Effects;
use crate::lease::{Lease, ReplicaView};
use crate::members::Members;
use crate::message_checks;
use crate::outbox::{Outbox, PendingReady};
use crate::pending::Pending;
use crate::promise::Promise;
use crate::read_back::LimitedLogReader;
use crate::read_index::ReadIndexQueue;
use crate::request_queue::RequestQueue;
use crate::sleep::Sleep;
use crate::store::Store;
use crate::types::{GroupSpec, NodeId, ReplicaId};

/// The host state that a group uses during one turn: settings, time, limits and output.
pub(crate) struct Context<'a, E: Evaluator, T> {
    pub(crate) config: &'a Config,
    /// Whether the client still waits for its request. Called once for each request.
    pub(crate) claim: fn(&T) -> bool,
    pub(crate) now_ns: u64,
    pub(crate) wall_ms: u64,
    pub(crate) tick: u64,
    pub(crate) turn: u64,
    /// How many more groups may broadcast a commit in this turn.
    pub(crate) commit_broadcasts_left: u64,
    /// Whether followers put off their committed entries in this turn.
    pub(crate) defers_applying: bool,
    /// Whether the host has many groups that are awake.
    pub(crate) is_crowded: bool,
    /// The tick at which the log became full, while it is full.
    pub(crate) log_full_since: Option<u64>,
    /// Whether the node is handing over all its leaderships before it stops. If so, its replicas do
    /// not campaign.
    pub(crate) retiring: bool,
    /// Memory used by the other groups of the host.
    pub(crate) others: Footprint,
    pub(crate) effects: &'a mut Effects<E, T>,
}

/// Memory used by a group, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Footprint {
    /// Waiting requests, and entries that are proposed and not yet applied.
    pub(crate) in_flight: usize,
    /// Entries cached in memory.
    pub(crate) cache: usize,
    /// Committed, unapplied entries from leaders on other nodes.
    pub(crate) backlog: usize,
}

/// One replica of a group.
pub(crate) struct Group<E: Evaluator, T> {
    spec: GroupSpec,
    node: RawNode<Store>,
    members: Members,
    evaluator: E,
    leading: Option<Leading>,
    /// The last commit index that this leader has broadcast, or that all followers already knew.
    last_broadcast_commit: u64,
    /// The index of the last split entry that was appended, or 0. It only affects timing, so it may
    /// be outdated.
    split_index: u64,
    /// The term and leader last reported in the effects.
    reported_leader: (u64, Option<NodeId>),
    lease: Lease,
    promise: Promise,
    reads: ReadIndexQueue<Waiter<E::Outcome, T>>,
    /// How many of the waiters in `reads` are lease renewals.
    renewals: usize,
    /// The last adjacent entries that this leader has proposed, and that no reader needs (R5).
    inert: std::ops::Range<u64>,
    pending: Pending<(T, E::Outcome)>,
    waiting: RequestQueue<E::Request, T>,
    /// The client whose request is being evaluated.
    evaluating: Option<T>,
    /// The token and outcome of each request that depends on the entry being built.
    drafted: Vec<(T, E::Outcome)>,
    outbox: Outbox<ReadyOutput>,
    apply_queue: ApplyQueue,
    transfer: Option<Transfer>,
    /// The target of the last transfer, if it failed.
    failed_target: Option<ReplicaId>,
    outgoing: Option<OutgoingSnapshot>,
    /// When to request a snapshot again in place of a lost one.
    request_tick: u64,
    /// When to wake the leader again, while this replica needs a snapshot and knows no leader.
    wake_leader_tick: u64,
    /// Whether to campaign as soon as allowed, without waiting for an election timeout.
    eager: bool,
    sleep: Sleep,
    stall: Stall,
    activity: Activity,
    distances: Distances,
}

/// The reason why a replica stops.
pub(crate) type Fault = String;

impl<E: Evaluator, T> Group<E, T> {
    /// Starts a replica.
    ///
    /// # Errors
    /// The recovered state is inconsistent, so the replica must not start.
    pub(crate) fn new(
        cx: &mut Context<'_, E, T>,
        spec: GroupSpec,
        recovered: &Recovered,
        fresh: bool,
        evaluator: E,
        (reader, view): (Arc<LimitedLogReader>, Arc<ReplicaView>),
    ) -> Result<Self, Fault> {
        let (node, members) = start::raft_node(cx.config, &spec, recovered, reader)?;
        let committed = node.raft.raft_log.committed;
        let timeout_ns = nanos(cx.config.election_timeout());
        view.set_configuration(members.current().clone());
        view.set_applied(recovered.applied.0);
        view.set_leader(None);
        let mut outbox = Outbox::new();
        if fresh {
            // Nothing is sent before the records that create the group are synced. Otherwise, a
            // crash could make the replica new again, and it would not remember what it had sent.
            outbox.push(PendingReady {
                number: 0,
                turn: cx.turn,
                last_index: None,
                changes_vote: true,
                output: ReadyOutput::default(),
            });
        }
        let mut group = Self {
            eager: fresh && spec.members.first().is_some_and(|it| it.replica == spec.replica),
            reported_leader: (node.raft.term, None),
            node,
            members,
            evaluator,
            leading: None,
            last_broadcast_commit: 0,
            split_index: 0,
            lease: Lease::new(view, nanos(cx.config.usable_lease()), cx.config),
            promise: Promise::none(timeout_ns),
            reads: ReadIndexQueue::new(cx.config.read_retry_ticks, Waiter::bytes),
            renewals: 0,
            inert: 0..0,
            pending: Pending::new(),
            waiting: RequestQueue::new(),
            evaluating: None,
            drafted: Vec::new(),
            outbox,
            apply_queue: if recovered.lacks_snapshot() {
                ApplyQueue::without_snapshot(recovered.applied.0, recovered.mark.0, committed)
            } else {
                ApplyQueue::new(recovered.applied.0, committed)
            },
            transfer: None,
            failed_target: None,
            outgoing: None,
            request_tick: 0,
            wake_leader_tick: 0,
            sleep: Sleep::default(),
            stall: Stall::default(),
            activity: Activity::default(),
            distances: Distances::default(),
            spec,
        };
        group.switch_to_committed(cx)?;
        // A replica that has lost a snapshot may have missed the entries that added other voters.
        if group.is_alone() && !recovered.lacks_snapshot() {
            group.eager = true;
        } else if !fresh && !planted(Mutation::PromiseLostByRestart) {
            group.promise = Promise::new(cx.now_ns, timeout_ns);
        }
        group.lease.view().set_current_term(group.node.raft.term);
        Ok(group)
    }

    /// The leader's node, if known.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.node_of(ReplicaId(self.node.raft.leader_id))
    }

    pub(crate) const fn is_leading(&self) -> bool {
        self.leading.is_some()
    }

    pub(crate) fn footprint(&self) -> Footprint {
        Footprint {
            in_flight: self.pending.bytes() + self.waiting.bytes() + self.reads.bytes(),
            cache: self.node.store().cache_bytes(),
            // A leader's unapplied entries are already counted in `in_flight`.
            backlog: if self.leading.is_some() { 0 } else { self.apply_queue.backlog() },
        }
    }

    /// Advances the clock by one tick. Returns whether `finish` has work to do; for most groups it
    /// has none.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_, E, T>) -> bool {
        self.expire(cx);
        self.tick_transfer(cx);
        self.tick_snapshot(cx);
        self.tick_stall();
        self.tick_distances(cx);
        let is_ready = self.node.tick() | self.campaign_if_due(cx);
        if is_ready {
            self.skip_heartbeats(cx);
        }
        is_ready || self.has_unfinished(cx)
    }

    /// Whether the passing of time may cause work: a lease to renew, a commit to broadcast, a
    /// request to retry, memory to free.
    fn has_unfinished(&self, cx: &Context<'_, E, T>) -> bool {
        let has_commit = cx.commit_broadcasts_left > 0
            && self.node.raft.raft_log.committed > self.last_broadcast_commit;
        let is_steady_leader =
            |leading: Leading| leading.ready && !has_commit && !self.renews_lease(cx);
        !self.leading.is_none_or(is_steady_leader)
            || !self.is_idle()
            || self.eager
            || self.transfer.is_some()
            || self.configuration().is_joint()
            || self.is_cache_over_limit(cx)
    }

    /// Reports an unreachable follower to raft-rs, which then probes the follower's log before it
    /// sends more entries (R9).
    pub(crate) fn unreachable(&mut self, replica: ReplicaId) {
        if self.leading.is_some() && replica != self.spec.replica {
            self.node.report_unreachable(replica.0);
        }
    }

    /// Reports this group's replica on `node` as unreachable.
    pub(crate) fn node_unreachable(&mut self, node: NodeId) {
        if let Some((member, _)) = self.configuration().on(node) {
            self.unreachable(member.replica);
        }
    }

    /// Sends the commit index to the followers once the whole log is committed, unless the host has
    /// used up its broadcasts for this tick. This replaces raft-rs's broadcast after every commit,
    /// which would double the number of messages. The commit of a split is always sent.
    fn broadcast_commit(&mut self, cx: &mut Context<'_, E, T>) {
        let log = &self.node.raft.raft_log;
        let committed = log.committed;
        let has_split = (self.last_broadcast_commit + 1..=committed).contains(&self.split_index);
        let is_new =
            has_split || committed == log.last_index() && committed > self.last_broadcast_commit;
        // Skip the broadcast if all followers already know the commit index, for example from a
        // heartbeat.
        let raft = &self.node.raft;
        let lacks = |(id, progress): (&u64, &raft::Progress)| {
            *id != raft.id && progress.committed_index < committed
        };
        let is_known = || !raft.prs().iter().any(lacks);
        if self.leading.is_some() && is_new && is_known() {
            self.last_broadcast_commit = committed;
        } else if self.leading.is_some()
            && is_new
            && (has_split || cx.effects.commit_broadcasts < cx.commit_broadcasts_left)
        {
            cx.effects.commit_broadcasts += 1;
            self.last_broadcast_commit = committed;
            self.node.raft.bcast_append();
        }
    }

    /// Finishes the group's part of a turn.
    ///
    /// # Errors
    /// A fault that stops this replica.
    pub(crate) fn finish(&mut self, cx: &mut Context<'_, E, T>) -> Result<(), Fault> {
        self.switch_to_committed(cx)?;
        if !planted(Mutation::NoAuthority) {
            self.update_leadership(cx)?;
        }
        self.leave_joint(cx);
        self.begin_transfer(cx);
        self.evaluate_waiting(cx)?;
        self.broadcast_commit(cx);
        if planted(Mutation::NoAuthority) {
            self.update_leadership(cx)?;
        }
        self.request_read_index(cx);
        self.request_snapshot(cx);
        self.handle_readies(cx);
        // Without a lease, outcomes often wait behind a request that was confirmed just now. The
        // group's next turn may be a tick away.
        if !cx.config.trusts_clock && self.reads.has_new_readers() && !self.reads.is_in_flight() {
            self.request_read_index(cx);
            self.handle_readies(cx);
        }
        self.queue_committed(cx)?;
        if self.campaign_eagerly(cx)? {
            self.handle_readies(cx);
        }
        self.answer_applied(cx);
        self.prepare_snapshot(cx);
        self.shrink_cache(cx);
        Ok(())
    }

    fn send(&self, cx: &mut Context<'_, E, T>, messages: Vec<Message>) {
        for mut message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                message.context = self.node.store().offered_configuration();
            }
            self.mark_if_urgent(cx.config, &mut message);
            let to = self.node_of(ReplicaId(message.to));
            if let (Some(node), Some(message)) = (to, message_checks::encode(&self.spec, &message))
            {
                cx.effects.send.push((node, message));
            }
        }
    }

    /// Whether no client waits for an answer, nothing waits for the log, and all committed entries
    /// are applied.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
            && self.waiting.is_empty()
            && self.reads.len() == self.renewals
            && self.outbox.is_empty()
            && !self.apply_queue.lacks_snapshot()
            && self.apply_queue.applied() == self.node.raft.raft_log.committed
    }
}

pub(crate) fn nanos(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
