//! Handles each `Ready` of raft-rs: a batch of records to write, messages to send and entries to
//! apply (R6, R11).
//!
//! ```text
//!  ready ──▶ entries, hard state ──▶ the turn's log write ──▶ persisted(turn) ──▶ messages
//! that waited for it, snapshots to install
//!        ├─▶ a leader's messages, at once
//!        └─▶ the commit index ──▶ jobs for the applier, as many as it has room for
//! ```

use raft::StateRole;
use raft::eraftpb::{Entry, HardState, Message, Snapshot};
use stator_storage::log::{self, Mark, Record};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Fault, Group};
use crate::host::{ApplyJob, InstallJob};
use crate::outbox::PendingReady;
use crate::store::to_log;

/// The parts of a raft-rs `Ready` that are held back until the log has synced its records.
#[derive(Debug, Default)]
pub(crate) struct ReadyOutput {
    messages: Vec<Message>,
    /// The applier installs a snapshot only after the log has recorded it. Otherwise, a crash could
    /// leave the snapshot's data next to a log that does not know it.
    install: Option<InstallJob>,
}

impl<E: Evaluator, T> Group<E, T> {
    /// Releases the messages and snapshot installations that waited for the log to sync `turn`.
    pub(crate) fn persisted(&mut self, cx: &mut Context<'_, E, T>, turn: u64) {
        while let Some(ready) = self.outbox.release(turn) {
            self.node.on_persist_ready(ready.number);
            cx.effects.install.extend(ready.output.install);
            self.send(cx, ready.output.messages);
        }
    }

    /// Records that entries up to `index` are applied, and notifies raft-rs, readers and the
    /// evaluator.
    pub(crate) fn applied(&mut self, index: u64) {
        let log = &self.node.raft.raft_log;
        // Ignore an index that this replica has not reached, because raft-rs would panic. It is a
        // late report from before the replica restarted.
        if index > log.committed.min(log.persisted) || !self.apply_queue.apply(index) {
            return;
        }
        self.node.advance_apply_to(index);
        self.lease.view().set_applied(index);
        self.evaluator.applied(index);
    }

    pub(super) fn handle_readies(&mut self, cx: &mut Context<'_, E, T>) {
        while self.node.has_ready() {
            self.handle_ready(cx);
        }
    }

    fn handle_ready(&mut self, cx: &mut Context<'_, E, T>) {
        self.node.mut_store().set_listing(true);
        let mut ready = self.node.ready();
        self.node.mut_store().set_listing(false);
        // The newest request confirms the earlier ones too, and grants the longest lease.
        for state in ready.take_read_states().into_iter().rev() {
            self.confirm(&state.request_ctx, state.index);
        }
        if let Some(last) = ready.committed_entries().last() {
            let known = self.apply_queue.committed();
            let new = ready.committed_entries().iter().filter(|entry| entry.index > known);
            self.apply_queue.commit(last.index, new.map(|entry| entry.data.len()).sum());
        }
        let at_once = ready.take_messages();
        let mut output = ReadyOutput { messages: ready.take_persisted_messages(), install: None };
        let mut is_written = false;
        if !ready.snapshot().is_empty() {
            output.install = Some(self.accept_snapshot(cx, ready.snapshot()));
            if planted(Mutation::InstallBeforeReset) {
                cx.effects.install.extend(output.install.take());
            }
            is_written = true;
        }
        let entries = ready.take_entries();
        let last_index = entries.last().map(|entry| entry.index);
        is_written |= last_index.is_some();
        self.append(cx, entries);
        let mut changes_vote = false;
        if let Some(state) = ready.hs() {
            // Strong reads rely on this, so it precedes every message of a new term (R5).
            self.lease.view().set_current_term(state.term);
            let before = self.node.store().hard_state();
            changes_vote = state.term != before.term || state.vote != before.vote;
            // A replica that forgot the end of a joint configuration would wait for the old voters,
            // which may be lost by then (R25).
            let changes_members = (before.commit + 1..=state.commit)
                .contains(&self.configuration().index)
                && !planted(Mutation::OutdatedConfiguration);
            is_written |= changes_vote || changes_members;
            self.write_hard_state(cx, state.clone(), is_written);
        }
        let number = ready.number();
        self.node.advance_append_async(ready);
        let is_early = planted(Mutation::AckBeforeSync) && !changes_vote
            || planted(Mutation::VoteBeforeSync) && changes_vote;
        if is_early {
            self.send(cx, std::mem::take(&mut output.messages));
        }

        // Hold back even a leader's messages until a new term or vote is synced. Otherwise a crash
        // could make the replica forget a term in which it has sent messages.
        if changes_vote || self.outbox.has_unsynced_vote() {
            output.messages.splice(0..0, at_once);
        } else {
            self.send(cx, at_once);
        }
        let before = self.outbox.last_turn().filter(|_| !planted(Mutation::ReadyOvertakes));
        match if is_written { Some(cx.turn) } else { before } {
            Some(turn) => {
                self.outbox.push(PendingReady { number, turn, last_index, changes_vote, output });
            }
            None => {
                self.node.on_persist_ready(number);
                self.send(cx, output.messages);
            }
        }
    }

    fn append(&mut self, cx: &mut Context<'_, E, T>, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        if first.index <= self.node.store().last() {
            self.outbox.overwrite(first.index, cx.turn);
        }
        if let Some(split) = entries.iter().rfind(|it| self.evaluator.is_split_entry(&it.data)) {
            self.split_index = split.index;
        }
        let group = self.spec.group;
        let records = entries.iter().map(|entry| Record::Entry { group, entry: to_log(entry) });
        cx.effects.log.extend(records);
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.grow(entries.iter().map(|entry| entry.data.len()).sum());
        }
        self.node.mut_store().append(entries);
    }

    /// Updates the hard state in memory, and logs it if `write` is set. A new commit index alone
    /// needs no write, because recovery derives it from the applied index (R12).
    fn write_hard_state(&mut self, cx: &mut Context<'_, E, T>, state: HardState, write: bool) {
        if write {
            let HardState { term, vote, commit, .. } = state;
            let state = log::HardState { term, vote, commit };
            cx.effects.log.push(Record::HardState { group: self.spec.group, state });
        }
        self.node.mut_store().set_hard_state(state);
    }

    /// Resets the log to a received snapshot, and returns the job that installs the snapshot's data
    /// in the engine (R18).
    fn accept_snapshot(&mut self, cx: &mut Context<'_, E, T>, snapshot: &Snapshot) -> InstallJob {
        let group = self.spec.group;
        let metadata = snapshot.get_metadata();
        let (index, term) = (metadata.index, metadata.term);
        self.lease.view().expect_snapshot(index);
        self.node.mut_store().reset(index, term);
        self.apply_queue.reset(index);
        cx.effects.log.push(Record::Reset { group, mark: Mark { index, term } });
        cx.effects.snapshots_accepted += 1;
        InstallJob { group, index, term, header: snapshot.data.clone() }
    }

    /// Queues committed entries for the applier, as long as its backlog has room (R11).
    pub(super) fn queue_committed(&mut self, cx: &mut Context<'_, E, T>) -> Result<(), Fault> {
        let bytes_max = match planted(Mutation::BacklogUnbounded) {
            true => usize::MAX,
            false => cx.config.apply_backlog_bytes_max,
        };
        if cx.defers_applying
            && self.split_index <= self.apply_queue.queued()
            && self.node.raft.state == StateRole::Follower
            && self.apply_queue.defer()
        {
            cx.effects.deferred.push(self.spec.group);
            return Ok(());
        }
        while self.apply_queue.can_enqueue(bytes_max) {
            let (low, high) = (self.apply_queue.queued() + 1, self.apply_queue.committed() + 1);
            let (entries, bytes) = self
                .node
                .store()
                .committed(low, high, cx.config.apply_bytes_max)
                .map_err(|error| format!("committed entries cannot be read back: {error}"))?;
            let Some(last) = entries.last() else { break };
            self.apply_queue.enqueue(last.index, bytes);
            // The host must learn when entries are applied if clients wait for them, or if the
            // backlog is filling up.
            let is_awaited = self.node.raft.state != StateRole::Follower
                || self.apply_queue.bytes() > bytes_max / 2;
            cx.effects.apply.push(ApplyJob { group: self.spec.group, entries, is_awaited });
        }
        Ok(())
    }

    /// Shrinks the entry cache to the group's limit, or as far as possible if the host's limit is
    /// exceeded.
    pub(super) fn shrink_cache(&mut self, cx: &Context<'_, E, T>) {
        let bytes_max = if self.is_cache_over_limit(cx) { 0 } else { cx.config.cache_bytes_max };
        self.shrink_cache_to(bytes_max);
    }

    /// Whether this group caches entries while all groups together cache too many.
    pub(super) fn is_cache_over_limit(&self, cx: &Context<'_, E, T>) -> bool {
        let bytes = self.node.store().cache_bytes();
        bytes > 0 && cx.others.cache.saturating_add(bytes) > cx.config.host_cache_bytes_max
    }

    pub(super) fn shrink_cache_to(&mut self, bytes_max: usize) {
        let free = self.node.raft.raft_log.persisted.min(self.apply_queue.queued());
        self.node.mut_store().shrink_cache(bytes_max, free);
    }
}
