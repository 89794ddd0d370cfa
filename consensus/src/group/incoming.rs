//! Checks the messages of peers before Raft gets them.

use raft::INVALID_INDEX;
use raft::eraftpb::{Message, MessageType};
use stator_storage::machine::Evaluator;
use stator_storage::mutation::{Mutation, planted};

use super::{Appends, Context, Fault, Group};
use crate::message_checks;
use crate::types::PeerMessage;

impl<E: Evaluator, T> Group<E, T> {
    /// Checks a peer's message and passes it to Raft.
    pub(crate) fn step(
        &mut self,
        cx: &mut Context<'_, E, T>,
        peer: &PeerMessage,
        accepted: Appends,
    ) -> Result<(), Fault> {
        // Messages for the previous replica of the group on this node are normal for a while (R30).
        if peer.to.added_at() < self.spec.replica.added_at() {
            return Ok(());
        }
        let mut message = match message_checks::admit(peer, &self.spec, &self.node.raft) {
            Ok(message) => message,
            Err(reason) => {
                cx.effects.refused_messages += 1;
                let (group, from) = (peer.group.0, peer.from.0);
                tracing::warn!(group, from, reason, "dropped a peer's message");
                return Ok(());
            }
        };
        self.wake_for(cx, &message);
        let is_promised = self.promise.is_valid(cx.now_ns) && !planted(Mutation::NoPromise);
        if message_checks::requests_vote(&message) && is_promised {
            cx.effects.promises_kept += 1;
            return Ok(());
        }
        match message.get_msg_type() {
            MessageType::MsgAppend if cx.log_full_since.is_some() => {
                self.drop_new_entries(cx, &mut message);
            }
            // Drop new entries if this follower applies too slowly or its node lacks disk space or
            // memory (R11, R12); the leader resends them. Only committed entries count as backlog,
            // because uncommitted ones may need the dropped entries to commit.
            MessageType::MsgAppend
                if !message.entries.is_empty()
                    && (!accepted.include(&message, peer.payload.len())
                        || self.has_large_backlog(cx)) =>
            {
                cx.effects.throttled_messages += 1;
                return Ok(());
            }
            MessageType::MsgTimeoutNow if !self.may_accept_transfer(cx, &message) => return Ok(()),
            MessageType::MsgAppendResponse if self.is_stale_rejection(&message) => return Ok(()),
            MessageType::MsgHeartbeatResponse => self.time_answer(cx, &message),
            MessageType::MsgRequestPreVote => self.yield_to_rival(&message),
            _ => {}
        }
        if !self.defer_snapshot_request(&mut message) {
            return Ok(());
        }
        if message_checks::is_from_leader(&message) && message.term >= self.node.raft.term {
            self.promise.renew(cx.now_ns);
        }
        let message =
            if planted(Mutation::MatchesAnything) { self.force_match(message) } else { message };
        let offered = self.offered_in(&message);
        let is_urgent = matches!(accepted, Appends::Urgent(_))
            && message.get_msg_type() == MessageType::MsgAppend;
        let last_before = is_urgent.then(|| self.node.raft.raft_log.last_index());
        match self.node.step(message) {
            Ok(()) | Err(raft::Error::StepPeerNotFound | raft::Error::ProposalDropped) => {}
            Err(error) => return Err(format!("Raft refused a message: {error}")),
        }
        if last_before.is_some_and(|last| self.node.raft.raft_log.last_index() > last) {
            cx.effects.urgent_bytes += peer.payload.len() as u64;
        }
        self.accept_offered(cx, offered);
        self.switch_to_committed(cx)
    }

    /// Whether too many entries are left to apply, in this group or in all groups of the host.
    fn has_large_backlog(&self, cx: &Context<'_, E, T>) -> bool {
        let host_backlog = cx.others.backlog.saturating_add(self.footprint().backlog);
        self.apply_queue.bytes() > cx.config.apply_backlog_bytes_max
            || host_backlog > cx.config.host_apply_backlog_bytes_max
    }

    /// Whether this is an outdated rejection of an index that the follower has since acknowledged.
    /// It could make raft-rs go back to truncated entries, and then never send to that follower
    /// again.
    fn is_stale_rejection(&self, answer: &Message) -> bool {
        let matched = self.node.raft.prs().get(answer.from).map_or(0, |progress| progress.matched);
        answer.reject && answer.request_snapshot == INVALID_INDEX && answer.index <= matched
    }

    /// A deliberate bug for mutation tests: changes an append so that it passes Raft's log matching
    /// check.
    fn force_match(&self, mut message: Message) -> Message {
        if message.get_msg_type() == MessageType::MsgAppend
            && message.index <= self.node.raft.raft_log.last_index()
            && let Ok(term) = self.node.raft.raft_log.term(message.index)
        {
            message.log_term = term;
        }
        message
    }
}
