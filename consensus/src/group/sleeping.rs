//! When a replica sleeps, and what wakes it (R9).

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use stator_storage::machine::Evaluator;

use super::{Context, Group};
use crate::sleep::SleepMessage;
use crate::types::{Class, PeerMessage, ReplicaId};

impl<E: Evaluator, T> Group<E, T> {
    pub(crate) const fn is_asleep(&self) -> bool {
        self.sleep.asleep()
    }

    pub(crate) const fn wake(&mut self) {
        self.sleep.wake();
    }

    /// Counts a tick. Returns whether this leader should put its group to sleep.
    pub(crate) fn should_sleep(&mut self, sleep_ticks: u64) -> bool {
        let is_quiet = self.is_quiet();
        self.sleep.tick(is_quiet, sleep_ticks)
    }

    /// Whether this leader has nothing in flight and its followers have its whole log.
    fn is_quiet(&self) -> bool {
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        self.leading.is_some_and(|leading| leading.ready)
            && self.transfer.is_none()
            && self.outgoing.is_none()
            && !self.configuration().is_joint()
            && self.is_idle()
            && self.apply_queue.applied() == last
            && raft.prs().iter().all(|(_, progress)| progress.matched == last)
    }

    /// Puts the followers to sleep, and then this leader.
    pub(crate) fn put_to_sleep(&mut self, cx: &mut Context<'_, E, T>) {
        for member in self.other_members() {
            self.send_sleep(cx, member.replica);
        }
        self.go_to_sleep();
    }

    fn send_sleep(&self, cx: &mut Context<'_, E, T>, to: ReplicaId) {
        let Some(node) = self.node_of(to) else { return };
        let sleep =
            SleepMessage { term: self.node.raft.term, index: self.node.raft.raft_log.last_index() };
        let message = PeerMessage {
            group: self.spec.group,
            from: self.spec.replica,
            to,
            class: Class::Rest,
            payload: sleep.encode(),
        };
        cx.effects.send.push((node, message));
    }

    /// Handles a leader's sleep message. This replica sleeps if it is idle, follows that leader and
    /// has committed the leader's whole log.
    pub(crate) fn receive_sleep(&mut self, message: &PeerMessage) {
        let raft = &self.node.raft;
        let Some(sleep) = SleepMessage::decode(&message.payload) else { return };
        let follows = self.is_idle()
            && message.to == self.spec.replica
            && raft.term == sleep.term
            && raft.leader_id == message.from.0
            && raft.state == StateRole::Follower
            && raft.raft_log.last_index() == sleep.index
            && raft.raft_log.committed == sleep.index;
        if follows {
            self.go_to_sleep();
        }
    }

    /// Stops ticking and frees cached entries. A sleeping leader has no lease, so its first strong
    /// read asks a quorum.
    fn go_to_sleep(&mut self) {
        self.sleep.begin();
        if !self.is_alone() {
            self.lease.end();
        }
        // Only lease renewals can be waiting here.
        drop(self.reads.abandon());
        self.renewals = 0;
        self.shrink_cache_to(0);
    }

    /// Wakes the replica, unless the message was sent before the group went to sleep.
    pub(super) fn wake_for(&mut self, cx: &mut Context<'_, E, T>, message: &Message) {
        if !self.sleep.asleep() {
            return;
        }
        if !self.predates_sleep(message) {
            cx.effects.wakes += 1;
            self.sleep.wake();
        } else if self.leading.is_some() {
            // Resend the sleep message: the follower is still answering, so the first one was lost
            // or came too late.
            self.send_sleep(cx, ReplicaId(message.from));
        }
    }

    /// Whether a message was in flight when the group went to sleep, and contains nothing new. If
    /// such messages woke replicas, a group might never sleep.
    fn predates_sleep(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        if message.term != raft.term {
            return false;
        }
        match message.get_msg_type() {
            MessageType::MsgHeartbeat => {
                message.context.is_empty()
                    && message.from == raft.leader_id
                    && message.commit <= raft.raft_log.committed
            }
            // This includes the answer to a renewal, which is always in flight in a distant group.
            MessageType::MsgHeartbeatResponse => self.leading.is_some(),
            MessageType::MsgAppendResponse => {
                self.leading.is_some()
                    && !message.reject
                    && message.index == raft.raft_log.last_index()
            }
            _ => false,
        }
    }
}
