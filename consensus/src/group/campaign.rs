//! When a replica may campaign.

use raft::eraftpb::Message;
use raft::{INVALID_ID, StateRole};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Fault, Group};
use crate::config::Config;
use crate::types::Role;

/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

impl<E: Evaluator, T> Group<E, T> {
    /// Campaigns if the election timeout has passed. Returns whether it has.
    pub(super) fn campaign_if_due(&mut self, cx: &mut Context<'_, E, T>) -> bool {
        let raft = &self.node.raft;
        if raft.state == StateRole::Leader || raft.election_elapsed < self.election_ticks(cx.config)
        {
            return false;
        }
        if self.may_campaign(cx) {
            self.node.raft.election_elapsed = 0;
            // This only fails for messages of other types.
            let _ = self.node.campaign();
        } else {
            self.wake_leader(cx);
        }
        true
    }

    /// The election timeout of this replica. It depends on the rank, so that no two replicas
    /// campaign at once and the simulator can replay a run.
    fn election_ticks(&self, config: &Config) -> usize {
        let (raft, configuration) = (&self.node.raft, self.configuration());
        let rank = configuration.all().position(|member| member.replica == self.spec.replica);
        // Replicas with different configurations can have the same rank, and would split the vote
        // for ever (R26).
        let jitter = match raft.state {
            StateRole::Candidate => (raft.id ^ raft.term << 8).wrapping_mul(GOLDEN_RATIO) >> 63,
            _ => 0,
        };
        config.election_ticks + 2 * rank.unwrap_or(0) + jitter as usize
    }

    /// Ends this replica's pre-vote if it is about to grant that of a rival with a lower id.
    ///
    /// If a message takes longer than the time between two ranks, both would win their pre-votes
    /// and then split the vote (R81). Ids decide, because replicas can disagree about ranks.
    pub(super) fn yield_to_rival(&mut self, request: &Message) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::PreCandidate
            && request.from < raft.id
            && request.term > raft.term
            && raft.raft_log.is_up_to_date(request.index, request.log_term)
        {
            // The timer keeps running, because the rival may be unable to win.
            let (term, elapsed) = (raft.term, raft.election_elapsed);
            raft.become_follower(term, INVALID_ID);
            raft.election_elapsed = elapsed;
        }
    }

    /// Whether this replica may campaign now: it must have its data (R12, R18), and its promise not
    /// to vote must have expired (R2). A sole voter wins at once, so it must have synced its log
    /// first (R6).
    pub(super) fn may_campaign(&self, cx: &Context<'_, E, T>) -> bool {
        let log = &self.node.raft.raft_log;
        let wins_at_once = self.configuration().is_only_voter(self.spec.replica);
        let is_synced = self.outbox.is_empty() && log.persisted == log.last_index();
        let is_promised = self.promise.is_valid(cx.now_ns) && !planted(Mutation::NoPromise);
        self.role().is_some_and(Role::votes)
            && (is_synced || !wins_at_once)
            && (self.is_alone() || !is_promised && !cx.retiring)
            && self.has_caught_up(cx.config)
    }

    /// Whether to accept a leadership transfer (`MsgTimeoutNow`). The current leader must have sent
    /// it (R3), and this replica must have its data. The transfer releases the replica from its
    /// promise not to campaign.
    pub(super) fn may_accept_transfer(&self, cx: &Context<'_, E, T>, order: &Message) -> bool {
        let raft = &self.node.raft;
        (order.term, order.from) == (raft.term, raft.leader_id)
            && !cx.retiring
            && !self.configuration().is_only_voter(self.spec.replica)
            && self.has_caught_up(cx.config)
    }

    /// Whether the replica has data, has installed its snapshot, and has little left to apply. When
    /// raft-rs campaigns, it loads all committed, unapplied entries, and panics if one is missing.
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
