//! Leadership transfers (R3).
//!
//! The leader accepts no more requests and names the target as the leader instead. It waits for the
//! entries in flight, gives up its lease for the rest of the term, and then asks raft-rs for the
//! transfer. It must give up the lease, because followers obey an order to campaign in spite of
//! their promises, even if it arrives late. If the transfer fails, the leader serves again, and
//! confirms strong reads with a quorum.
//!
//! The target is the replica with the longest log among those that are reachable and seem to have
//! their data. A leader cannot know this for sure: a replica whose engine is being rebuilt refuses
//! the transfer, but may not have requested its snapshot yet. So the target of a failed transfer is
//! tried again last.
//!
//! After an election timeout, entries in flight only have to be committed, not applied, because a
//! full engine may not be able to apply them. Their clients are answered "uncertain" when the
//! leadership ends.

use raft::{INVALID_INDEX, ProgressState};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Context, Group};
use crate::types::{ReplicaId, Role};

/// A pending leadership transfer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    pub(super) to: ReplicaId,
    /// Whether raft-rs has started the transfer. Before that, the leader waits for the entries in
    /// flight.
    begun: bool,
    /// Until this tick, the transfer waits until entries in flight are applied. After it, they only
    /// have to be committed.
    apply_until_tick: u64,
    until_tick: u64,
}

impl<E: Evaluator, T> Group<E, T> {
    /// Transfers the leadership to `to`, or to the replica with the longest log. Does nothing if
    /// that replica is not known to be reachable, or needs a snapshot first.
    pub(crate) fn transfer_leadership(&mut self, cx: &Context<'_, E, T>, to: Option<ReplicaId>) {
        if self.leading.is_none() || self.transfer.is_some() {
            return;
        }
        self.sleep.wake();
        let configuration = self.configuration();
        let candidates = configuration.with_role(Role::is_new_voter).filter(|member| {
            member.replica != self.spec.replica && to.is_none_or(|to| to == member.replica)
        });
        let eligible = candidates.filter_map(|member| {
            let progress = self.node.raft.prs().get(member.replica.0)?;
            let has_data = progress.state != ProgressState::Snapshot
                && progress.pending_request_snapshot == INVALID_INDEX;
            // A former learner campaigns only once it knows that it votes.
            let knows_role = progress.committed_index >= configuration.index;
            let is_eligible = progress.recent_active && has_data && knows_role;
            let is_untried = self.failed_target != Some(member.replica);
            is_eligible.then_some((is_untried, progress.matched, member.replica))
        });
        if let Some((_, _, to)) = eligible.max() {
            let election_ticks = cx.config.election_ticks as u64;
            let apply_until_tick = cx.tick + election_ticks;
            let until_tick = apply_until_tick + election_ticks;
            self.transfer = Some(Transfer { to, begun: false, apply_until_tick, until_tick });
        }
    }

    /// Once the entries in flight are done, gives up the lease for the rest of the term and starts
    /// the transfer in raft-rs.
    pub(super) fn begin_transfer(&mut self, cx: &mut Context<'_, E, T>) {
        let committed = self.node.raft.raft_log.committed;
        let Some(transfer) = self.transfer.as_mut().filter(|transfer| !transfer.begun) else {
            return;
        };
        let waits_until_applied = cx.tick < transfer.apply_until_tick;
        if self.pending.last_index().is_none_or(|last| !waits_until_applied && last <= committed) {
            transfer.begun = true;
            if !planted(Mutation::LeaseOverTransfer) {
                self.lease.forbid();
            }
            self.node.transfer_leader(transfer.to.0);
            cx.effects.transfers += 1;
        }
    }

    /// Aborts a leadership transfer that failed or timed out. Starts one if the node is about to
    /// stop, or if the leader has lost its data.
    pub(super) fn tick_transfer(&mut self, cx: &Context<'_, E, T>) {
        if let Some(transfer) = self.transfer {
            let is_refused = transfer.begun && self.node.raft.lead_transferee.is_none();
            if cx.tick >= transfer.until_tick || is_refused {
                self.node.raft.abort_leader_transfer();
                self.transfer = None;
                // Record the target as failed only if raft-rs actually started the transfer to it.
                if transfer.begun {
                    self.failed_target = Some(transfer.to);
                }
                if planted(Mutation::LeaseAfterTransfer) {
                    self.lease.begin_term(self.node.raft.term);
                }
            }
        } else if (cx.retiring || self.apply_queue.lacks_snapshot()) && !self.is_alone() {
            self.transfer_leadership(cx, None);
        }
    }
}
