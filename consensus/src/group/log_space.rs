//! Log truncation, and the snapshots for followers that need truncated entries (R9, R14, R18).
//!
//! A leader sends one snapshot at a time:
//!
//! ```text
//!  raft-rs finds none ──▶ wanted ──▶ SnapshotPrepared ──▶ raft-rs takes it ──▶ MsgSnapshot ──▶ SnapshotSent
//!                           └── the log is kept from here on, up to a size and a time limit ────────┘
//! ```
//!
//! The time limit starts again with each [`SnapshotGoesOn`](crate::Event::SnapshotGoesOn), because
//! large snapshots take longer. Sending ends with [`SnapshotSent`](crate::Event::SnapshotSent),
//! at the time limit, when the leader loses its leadership, or when the follower has caught up
//! without it. The host's caller and raft-rs are notified: raft-rs never sends anything again to a
//! follower whose snapshot was lost without a report.

use raft::SnapshotStatus;
use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use stator_storage::log::{Mark, Record};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::status::MANY_ENTRIES;
use super::{Context, Group};
use crate::members::conf_state;
use crate::types::{Configuration, ReplicaId};

/// Ticks after which a follower repeats its request for a snapshot, which may have been lost.
const REQUEST_TICKS: u64 = 40;

/// Ticks for which outgoing snapshots may delay the truncation of a full log, which blocks the
/// writes of all groups. After that, the log is truncated and a slow receiver needs another
/// snapshot.
const FULL_TICKS: u64 = 100;

/// A snapshot that is being prepared for a follower or sent to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutgoingSnapshot {
    to: ReplicaId,
    /// The log keeps the entries after this index.
    pinned: u64,
    until_tick: u64,
    /// Bytes added to the log since the snapshot was requested.
    grown: usize,
}

impl OutgoingSnapshot {
    pub(super) const fn grow(&mut self, bytes: usize) {
        self.grown = self.grown.saturating_add(bytes);
    }

    /// The index after which truncation must keep all entries. `None` if the log has grown too much
    /// or has been full for too long.
    fn pinned<E: Evaluator, T>(&self, cx: &Context<'_, E, T>) -> Option<u64> {
        let has_waited = cx.log_full_since.is_some_and(|since| cx.tick >= since + FULL_TICKS);
        let is_kept = self.grown <= cx.config.snapshot_log_bytes_max && !has_waited;
        is_kept.then_some(self.pinned)
    }
}

impl<E: Evaluator, T> Group<E, T> {
    /// Asks the host's caller to prepare a snapshot, if raft-rs needed one for a follower and none
    /// was ready.
    pub(super) fn prepare_snapshot(&mut self, cx: &mut Context<'_, E, T>) {
        let Some(to) = self.node.store().take_snapshot_needed_by() else { return };
        if self.leading.is_none() || self.outgoing.is_some() {
            return;
        }
        let to = ReplicaId(to);
        self.outgoing = Some(OutgoingSnapshot {
            to,
            pinned: self.apply_queue.applied(),
            until_tick: cx.tick + cx.config.snapshot_ticks,
            grown: 0,
        });
        cx.effects.snapshots_wanted.push((self.spec.group, to));
    }

    /// Handles the loss of the snapshot that this replica's log starts from: stops applying entries
    /// and, on a leader, transfers the leadership.
    pub(crate) fn snapshot_lost(&mut self, cx: &Context<'_, E, T>) {
        self.sleep.wake();
        self.apply_queue.lose_snapshot();
        self.transfer_leadership(cx, None);
    }

    /// Asks the leader for a snapshot to replace a lost one, and retries until raft-rs allows the
    /// request. While the request is pending, the replica accepts no entries.
    pub(super) fn request_snapshot(&mut self, cx: &Context<'_, E, T>) {
        if !self.apply_queue.lacks_snapshot()
            || self.leading.is_some()
            || self.node.raft.leader_id == 0
        {
            return;
        }
        let raft = &mut self.node.raft;
        if raft.snap().is_some() || cx.tick < self.request_tick {
            return;
        }
        let was_pending = raft.pending_request_snapshot != raft::INVALID_INDEX;
        raft.pending_request_snapshot = raft::INVALID_INDEX;
        // Fails if the log has no entry of the leader's term yet.
        let mut is_asked = self.node.request_snapshot().is_ok();
        if !is_asked && cx.log_full_since.is_some() {
            // raft-rs wants an entry of the leader's term first, but a full log may not get that
            // far, so set the request directly; the next reply to the leader carries it. The
            // snapshot must cover the whole log, because this replica may have acknowledged all of
            // it. A pending request blocks all appends, so skip every second one: the leader may
            // need this replica to acknowledge its first, empty entry before it can commit
            // anything.
            if !was_pending {
                let raft = &mut self.node.raft;
                raft.pending_request_snapshot = raft.raft_log.last_index();
            }
            is_asked = true;
        }
        self.request_tick = cx.tick + if is_asked { REQUEST_TICKS } else { 1 };
    }

    /// Cuts an append before its first entry that would take space in a full log. Raft must still
    /// get the rest: the log may be full of entries that this replica can truncate only after it
    /// has learned that they are committed, or that a new leader's empty entry replaces them.
    pub(super) fn drop_new_entries(&self, cx: &mut Context<'_, E, T>, append: &mut Message) {
        let log = &self.node.raft.raft_log;
        let is_new =
            |entry: &Entry| !entry.data.is_empty() && !log.match_term(entry.index, entry.term);
        if let Some(first_new) = append.entries.iter().position(is_new) {
            append.entries.truncate(first_new);
            cx.effects.throttled_messages += 1;
        }
    }

    /// Removes a follower's snapshot request from `message` if the requested index is uncommitted;
    /// the follower repeats it later. Otherwise raft-rs would stop sending entries to a follower
    /// that the commit may need. Returns false if the message must be dropped.
    pub(super) fn defer_snapshot_request(&mut self, message: &mut Message) -> bool {
        let raft = &mut self.node.raft;
        if message.request_snapshot <= raft.raft_log.committed
            || message.term != raft.term
            || message.get_msg_type() != MessageType::MsgAppendResponse
        {
            return true;
        }
        if let Some(progress) = raft.mut_prs().get_mut(message.from) {
            progress.recent_active = true;
        }
        // The request names the follower's last synced entry. If the leader's log has that entry,
        // turn the message into an acknowledgement of it.
        let (index, term) = (message.reject_hint, message.log_term);
        (message.reject, message.index) = (false, index);
        message.request_snapshot = raft::INVALID_INDEX;
        term > 0 && raft.raft_log.match_term(index, term)
    }

    /// Wakes a sleeping leader if this replica needs a snapshot and knows no leader. Such a replica
    /// may not campaign, so it only sends pre-vote requests and ignores the answers.
    pub(super) fn wake_leader(&mut self, cx: &mut Context<'_, E, T>) {
        let raft = &self.node.raft;
        if !self.apply_queue.lacks_snapshot()
            || raft.leader_id != 0
            || cx.tick < self.wake_leader_tick
        {
            return;
        }
        self.wake_leader_tick = cx.tick + REQUEST_TICKS;
        let mut request = Message { from: raft.id, term: raft.term + 1, ..Message::default() };
        request.set_msg_type(MessageType::MsgRequestPreVote);
        request.index = raft.raft_log.last_index();
        request.log_term = raft.raft_log.last_term();
        let others = self.other_members().into_iter();
        let requests = others.map(|other| Message { to: other.replica.0, ..request.clone() });
        self.send(cx, requests.collect());
    }

    /// Offers a prepared snapshot to the follower that needs it.
    pub(crate) fn offer_snapshot(
        &mut self,
        cx: &mut Context<'_, E, T>,
        (index, term): (u64, u64),
        configuration: Option<&Configuration>,
        header: bytes::Bytes,
    ) {
        let is_ours =
            self.apply_queue.applied() >= index && self.node.store().term_of(index) == Some(term);
        // A replica cannot use a snapshot from before the entry that added it (R26).
        let is_usable =
            |outgoing: &&mut OutgoingSnapshot| is_ours && outgoing.to.added_at() <= index;
        let Some(outgoing) = self.outgoing.as_mut().filter(is_usable) else {
            self.outgoing = None;
            cx.effects.snapshots_over.push(self.spec.group);
            return;
        };
        outgoing.pinned = index;
        outgoing.until_tick = cx.tick + cx.config.snapshot_ticks;
        let to = outgoing.to.0;
        let mut snapshot = Snapshot { data: header, ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        metadata.index = index;
        metadata.term = term;
        metadata
            .set_conf_state(conf_state(configuration.unwrap_or(&self.spec.first_configuration())));
        self.node.mut_store().offer_configuration(configuration);
        self.node.mut_store().offer(Some((to, snapshot)));
    }

    /// Restarts the timeout of the snapshot for replica `to`, which has made progress.
    pub(crate) fn snapshot_progressed(&mut self, cx: &Context<'_, E, T>, to: ReplicaId) {
        if let Some(outgoing) = self.outgoing.as_mut().filter(|outgoing| outgoing.to == to) {
            outgoing.until_tick = cx.tick + cx.config.snapshot_ticks;
        }
    }

    /// Reports to raft-rs whether a snapshot arrived (R9).
    pub(crate) fn snapshot_sent(&mut self, to: ReplicaId, arrived: bool) {
        let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        if arrived || !planted(Mutation::SnapshotLossUnreported) {
            self.node.report_snapshot(to.0, status);
        }
        if self.outgoing.is_some_and(|outgoing| outgoing.to == to) {
            self.outgoing = None;
            self.node.mut_store().offer(None);
        }
    }

    /// Cancels the outgoing snapshot, if there is one.
    pub(super) fn cancel_snapshot(&mut self, cx: &mut Context<'_, E, T>) {
        if let Some(outgoing) = self.outgoing.take() {
            self.node.mut_store().offer(None);
            if !planted(Mutation::SnapshotLossUnreported) {
                self.node.report_snapshot(outgoing.to.0, SnapshotStatus::Failure);
            }
            cx.effects.snapshots_over.push(self.spec.group);
        }
    }

    /// Cancels a snapshot that has reached its time limit, or that its follower does not need any
    /// more.
    pub(super) fn tick_snapshot(&mut self, cx: &mut Context<'_, E, T>) {
        let Some(outgoing) = self.outgoing else { return };
        let progress = self.node.raft.prs().get(outgoing.to.0);
        let has_caught_up = progress.is_some_and(|progress| {
            progress.state != raft::ProgressState::Snapshot
                && progress.pending_request_snapshot == raft::INVALID_INDEX
                && progress.matched >= self.node.store().mark().0
                && progress.matched >= outgoing.pinned
        });
        if cx.tick >= outgoing.until_tick || has_caught_up || progress.is_none() {
            self.cancel_snapshot(cx);
        }
    }

    /// Records that the engine has flushed all entries up to `index`.
    pub(crate) fn durable(&mut self, index: u64) {
        self.apply_queue.flush(index);
    }

    /// On the leader: the number of other voters that lag. These are being sent a snapshot, cannot
    /// be reached, or lack many entries.
    pub(super) fn lagging_followers(&self) -> usize {
        let raft = &self.node.raft;
        let is_behind = |id: u64| {
            let Some(progress) = raft.prs().get(id) else { return false };
            // Only a follower in the `Replicate` state may trail the commit index. The probe state
            // alone does not mean lag: an up-to-date follower stays in it until there is something
            // to send.
            let slack =
                if progress.state == raft::ProgressState::Replicate { MANY_ENTRIES } else { 0 };
            progress.matched + slack < self.distances.expected_index(id, raft.raft_log.committed)
        };
        let others = self.configuration().voters().filter(|voter| voter.replica.0 != raft.id);
        let led = others.filter(|_| self.leading.is_some());
        led.filter(|voter| is_behind(voter.replica.0)).count()
    }

    /// Returns the last index that this replica can truncate, normally the last one that the engine
    /// has flushed. If the log needs space (`is_pressed`), a replica that waits for a snapshot can
    /// truncate all committed entries: the snapshot covers them, and a full log could block the
    /// request for it.
    fn last_unneeded(&self, is_pressed: bool) -> u64 {
        let log = &self.node.raft.raft_log;
        let covered = is_pressed
            && self.apply_queue.lacks_snapshot()
            && !self.is_alone()
            && !planted(Mutation::SnapshotBlocked);
        let to = if covered { log.committed } else { self.apply_queue.durable() };
        to.min(log.persisted)
    }

    /// Truncates entries that the engine has flushed and no follower needs. If the log needs space,
    /// `pressed_to` is the last index to truncate, and lagging followers get a snapshot instead.
    pub(crate) fn truncate(&mut self, cx: &mut Context<'_, E, T>, pressed_to: Option<u64>) {
        let mark = self.node.store().mark().0;
        let mut to = self.last_unneeded(pressed_to.is_some());
        if let Some(pinned) = self.outgoing.and_then(|outgoing| outgoing.pinned(cx)) {
            to = to.min(pinned);
        }
        if let Some(pressed_to) = pressed_to {
            to = to.min(pressed_to);
        } else {
            if self.leading.is_some() {
                for (_, progress) in self.node.raft.prs().iter() {
                    to = to.min(progress.matched);
                }
            }
            if to < mark + cx.config.truncate_entries {
                return;
            }
            // Keeps some entries, because this replica may lead next, with a follower that lags a
            // little.
            to -= cx.config.truncate_entries / 2;
        }
        if to <= mark {
            return;
        }
        let (index, term) = self.node.mut_store().truncate(to);
        cx.effects.truncations += 1;
        let group = self.spec.group;
        cx.effects.log.push(Record::Truncate { group, mark: Mark { index, term } });
    }
}
