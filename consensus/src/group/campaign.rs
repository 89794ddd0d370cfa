//! When a replica may campaign.

use raft::eraftpb::Message;
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Fault, Group};
use crate::config::Config;

impl<E: Evaluator, T> Group<E, T> {
    /// Whether this replica may campaign now: it must have its data (R12, R18), and its promise not to vote must have
    /// expired (R2). A sole voter wins at once, so it must have synced its log first (R6).
    pub(super) fn may_campaign(&self, cx: &Context<'_, E, T>) -> bool {
        let log = &self.node.raft.raft_log;
        let may_vote = if self.is_alone() {
            self.outbox.is_empty() && log.persisted == log.last_index()
        } else {
            let is_promised = self.promise.is_valid(cx.now_ns) && !planted(Mutation::NoPromise);
            !is_promised && !cx.retiring
        };
        may_vote && self.has_caught_up(cx.config)
    }

    /// Whether to accept a leadership transfer (`MsgTimeoutNow`). The current leader must have sent it (R3), and this
    /// replica must have its data. The transfer releases the replica from its promise not to campaign.
    pub(super) fn may_accept_transfer(&self, cx: &Context<'_, E, T>, order: &Message) -> bool {
        let raft = &self.node.raft;
        (order.term, order.from) == (raft.term, raft.leader_id)
            && !cx.retiring
            && self.has_caught_up(cx.config)
    }

    /// Whether the replica has data, has installed its snapshot, and has little left to apply. When raft-rs campaigns,
    /// it loads all committed, unapplied entries, and panics if one is missing.
    fn has_caught_up(&self, config: &Config) -> bool {
        self.node.raft.raft_log.last_index() > 0
            && !self.apply_queue.lacks_snapshot()
            && self.apply_queue.applied() >= self.node.raft.raft_log.first_index() - 1
            && self.apply_queue.is_nearly_applied(config.apply_backlog_bytes_max)
    }

    /// Campaigns without waiting for an election timeout, if `eager` is set.
    pub(super) fn campaign_eagerly(&mut self, cx: &Context<'_, E, T>) -> Result<bool, Fault> {
        self.eager &= self.node.raft.leader_id == 0;
        if !self.eager || !self.may_campaign(cx) {
            return Ok(false);
        }
        self.eager = false;
        self.node.campaign().map_err(|error| error.to_string())?;
        Ok(true)
    }
}
